"""`make bench ONLY=growth`: large tables, the cost of the retention job, and 1,000 long polls.

Needs PostgreSQL 15 or later, and 6.5 GB of disk per million orders. `ONLY=desk` measures only the desk.
"""

import argparse
import os
import shutil
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

import report
from bulk_load import Model
from fixtures import DISK, PROGRAM, Erp, Postgres, Service, start
from load import first_orders, wrk

SPENT_KEYS = 2_000_000
# The cleaner is watched for so many seconds at most.
WATCHED = 240
POLLS = 1_000
# The orders behind the desk.
DESK = 1_000_000
# Requests per page, one at a time.
DESK_REQUESTS = 50
# Of 16 connections that rest for so many milliseconds before each order, some 200 orders per second come.
PAUSE = 75
# Where the numbers of new orders begin, a range for each load; the orders that are there have the numbers below.
FIRSTS = count(100_000_000, 1_000_000)
BYTES_OF_AN_ORDER = 6_500
MEMORY = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
MORE_SETTINGS = (
    "autovacuum = on",
    "maintenance_work_mem = 1GB",
    # As docs/scale.md advises for millions of orders.
    f"shared_buffers = {MEMORY // 4 >> 20}MB",
    "wal_compression = lz4",
    "max_wal_size = 16GB",
    "checkpoint_timeout = 30min",
)
# What stays free on the disk, in bytes.
RESERVE = 20_000_000_000
# Checks count only for an Odoo. The exceptions are the oldest orders, which a scan would find last.
BOOKS = """
    INSERT INTO connections (tenant_id, destination, kind, url, options, created_at, updated_at, paused_at)
    SELECT tenant_id, 'erp', 'odoo', 'http://127.0.0.1:1/', '{}', created_at, created_at, created_at FROM tenants;
    UPDATE order_checks SET verdict = 'differs'
    WHERE order_id IN (SELECT order_id FROM orders ORDER BY created_at LIMIT 100);
    UPDATE orders SET payment_status = 'refund_due', debt = 100
    WHERE order_id IN (SELECT order_id FROM orders ORDER BY created_at LIMIT 100)"""


@contextmanager
def filled(postgres, model, rows, oldest, newest=0):
    """A database with so many orders, where the disk has room for them."""
    needed, free = rows * BYTES_OF_AN_ORDER + RESERVE, shutil.disk_usage(DISK).free
    if free < needed:
        raise SystemExit(
            f"{rows:,} orders need {needed / 1e9:.0f} GB free in {DISK}, and there are {free / 1e9:.0f}; set ROWS"
        )
    with postgres.database() as database:
        begin = time.monotonic()
        model.copy(database, rows, oldest, newest)
        size = int(postgres.query(database, "SELECT pg_database_size(current_database())"))
        print(f"{rows:,} orders, {size / rows:,.0f} bytes each, filled in {time.monotonic() - begin:.0f} s", flush=True)
        yield database


def full_tables(postgres, model, sizes):
    """New orders in full tables, and in empty ones in turn."""
    for rows in sizes:
        # No key is spent yet, so that the cleaner has nothing to do.
        with (
            filled(postgres, model, rows, oldest=399) as full,
            postgres.database() as empty,
            Service(postgres.url(full)) as old,
            Service(postgres.url(empty)) as new,
        ):
            old.serve()
            first_orders(postgres, empty, new)
            runs = [[wrk(service, 16, 30, "create", next(FIRSTS)) for service in (new, old)] for _ in range(3)]
        in_empty, in_full = zip(*runs, strict=True)
        ratio = report.medians(in_full).rate / report.medians(in_empty).rate
        yield [f"{rows:,}", report.number(ratio), report.cells(in_empty)[0], *report.cells(in_full)]


def desk(postgres, model, rows):
    """The latency of each desk page and each search, with a year of orders of which 500 are rejected."""
    with filled(postgres, model, rows, oldest=365) as database, Service(postgres.url(database)) as service:
        postgres.query(
            database,
            "UPDATE orders SET status = 'rejected'"
            " WHERE order_id IN (SELECT order_id FROM orders ORDER BY created_at DESC LIMIT 500)",
        )
        postgres.query(database, BOOKS)
        cookie = service.serve().sign_in()
        number = f"{rows // 2:09}"
        order = postgres.query(database, f"SELECT order_id FROM orders WHERE external_order_id = '{number}'")
        # Each path, and a text that shows that the page has what was asked for.
        pages = {
            "overview": ("", "500 issues need attention"),
            "500 issues": ("/issues", "Safe to retry"),
            "the newest orders": ("/orders", "Needs attention"),
            "rejected orders of a channel": ("/orders?status=rejected&channel=web", "Needs attention"),
            "orders that agree": ("/orders?verdict=agrees", "Novak"),
            "100 old orders that differ": ("/orders?verdict=differs", "Novak"),
            "their export": ("/differences.csv", "Novak"),
            "100 old refunds due": ("/orders?payment=refund_due", "Novak"),
            "no match: pending": ("/orders?status=accepted", "No orders match"),
            "no match: not checked": ("/orders?verdict=not_checked", "No orders match"),
            "no match: refunded": ("/orders?payment=refunded", "No orders match"),
            "no match: shipped in part": ("/orders?shipping=partly", "No orders match"),
            "an order": (f"/orders/{order}", order),
            "its address form": (f"/orders/{order}/address", order),
            "connections": ("/connections", "Mail server"),
            "mappings": ("/mappings", "Mappings"),
            "the mapping form, without the ERP's response": ("/mappings/edit?source=sku:A", "Map SKU A"),
            "audit log": ("/audit-log", "Audit log"),
            "search: order number": (f"/orders?q=WEB-{number}", order),
            "search: full name": (f"/orders?q=JANA{number}+NOVAK", order),
            "search: e-mail address": (f"/orders?q=Jana{number}@example.org", order),
            "search: invoice number": (f"/orders?q=INV/{number}", order),
            "search: tracking number": (f"/orders?q=JD{number}", order),
            "search: payment reference": (f"/orders?q=pi_{number}", order),
            "search: a surname in every order": ("/orders?q=Novak", "Older"),
            "search: a SKU in every order": ("/orders?q=MUG-01", "Older"),
            "search: no match": ("/orders?q=Nobody", "No orders found"),
        }
        for name, (path, expected) in pages.items():
            milliseconds = []
            for _ in range(DESK_REQUESTS):
                begin = time.monotonic()
                page = service.page(f"/desk{path}", cookie)
                milliseconds.append((time.monotonic() - begin) * 1000)
                if expected not in page:
                    raise SystemExit(f"/desk{path} lacks '{expected}'")
            yield [name, *(report.number(figure(milliseconds), " ms") for figure in (statistics.median, max))]


def write_desk(postgres, model):
    """Measures the desk, and writes its section of the page."""
    table = report.table([f"{DESK:,} orders", "median", "slowest"], desk(postgres, model, DESK))
    print(table)
    report.put("make bench ONLY=desk", f"{report.machine(postgres)}.\n\n{table}")


def cleaner(postgres, model, keys):
    """200 orders per second, first alone, and then while the cleaner forgets so many keys."""
    with filled(postgres, model, keys, oldest=500, newest=401) as database, Service(postgres.url(database)) as service:
        alone = wrk(service.serve(ORDERS_CLEANER_INTERVAL="off"), 16, 20, "trickle", next(FIRSTS), PAUSE)
        yield ["alone", "", *report.cells([alone])]
        # By hand: the service would take keys that are months overdue for a jump of the clock, and wait for a day.
        cleaning = start(service.home, PROGRAM, "retention", "run", "--force", env=service.settings)
        begin, left, beside = time.monotonic(), keys, []
        while left and time.monotonic() < begin + WATCHED:
            beside.append(wrk(service, 16, 20, "trickle", next(FIRSTS), PAUSE))
            left = int(
                postgres.query(
                    database, "SELECT count(*) FROM operations WHERE retain_until < now() AT TIME ZONE 'UTC'"
                )
            )
            print(f"{left:,} expired keys are left", flush=True)
        cleaning.kill()
        yield [
            "with the retention job",
            report.number((keys - left) / (time.monotonic() - begin)),
            *report.cells(beside),
        ]


def long_polls(postgres):
    """So many clients that each wait for an operation of their own, which does not end."""

    def state(name):
        memory, connections = (
            service.status("VmRSS") / 1024,
            postgres.query("postgres", f"SELECT count(*) FROM pg_stat_activity WHERE datname = '{database}'"),
        )
        sockets = len(os.listdir(f"/proc/{service.process.pid}/fd"))
        return [name, report.number(memory, " MiB"), str(service.status("Threads")), connections, str(sockets)]

    with postgres.database() as database, Service(postgres.url(database)) as service, Erp() as erp:
        service.connect(erp)
        wrk(service.serve(ORDERS_RELAY="off"), 16, 5, "create", next(FIRSTS), POLLS)
        paths = postgres.query(
            database, f"SELECT '/v1/operations/' || operation_id FROM operations LIMIT {POLLS}"
        ).split()
        yield state("before")
        with ThreadPoolExecutor() as beside:
            polls = beside.submit(wrk, service, POLLS, 30, "poll", *paths, header="Prefer: wait=20")
            time.sleep(15)
            yield state(f"{POLLS:,} long polls")
            polls.result()


def main():
    """Fills, measures, and writes its section of the page."""
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument(
        "--rows", type=int, nargs="+", default=[1_000_000, 10_000_000], help="orders in the full tables"
    )
    arguments.add_argument("--only", choices=["desk"], help="measure only this part")
    options = arguments.parse_args()
    sizes = options.rows
    with Postgres(*MORE_SETTINGS) as postgres, postgres.database() as database:
        machine, model = report.machine(postgres), Model(postgres, database)
        write_desk(postgres, model)
        if options.only:
            return
        tables = [
            report.table(
                ["stored orders", "× empty tables", "empty tables", *report.CELLS], full_tables(postgres, model, sizes)
            ),
            report.table(
                ["200 orders per second", "keys deleted per second", *report.CELLS],
                cleaner(postgres, model, min(SPENT_KEYS, max(sizes))),
            ),
            report.table(["", "memory", "threads", "database connections", "open files"], long_polls(postgres)),
        ]
    print("\n\n".join(tables))
    report.put("make bench ONLY=growth", "\n\n".join([f"{machine}.", *tables]))


if __name__ == "__main__":
    main()
