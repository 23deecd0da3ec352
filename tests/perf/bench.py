"""`make bench`: the service's throughput, compared with the database alone writing the same rows.

The measurements are interleaved and repeated three times, so that a noisy machine affects all alike.
`QUICK=1` runs one short round and only prints; `ONLY=backlog` runs one part.
"""

import argparse
import time
from collections import defaultdict
from contextlib import contextmanager
from functools import partial

import chart
import report
from fixtures import Erp, Postgres, Service
from load import BASELINE, FIRST_ORDERS, NEXT, Figures, first_orders, pgbench, sqlite_alone, wrk

# The lines of the table.
STATEMENTS = "pgbench, an order in five statements"
AT_ONCE = "pgbench, an order in one statement"
CREATE = "`POST /v1/orders`"
SELECT = "pgbench, the query of a replay"
REPLAY_MANY = "replays of many keys"
REPLAY_ONE = "replays of one key"
READ = "`GET /v1/orders/{id}`"
SQLITE_ALONE = "SQLite, one commit per order"
SQLITE = "`POST /v1/orders` on SQLite"
BACKLOG = "backlog to the ERP"
SQLITE_BACKLOG = "backlog to the ERP on SQLite"
# × is the ratio to the first line of the same number at a time.
HEAD = ["", "connections", "×", *report.CELLS]

BACKLOG_LENGTH = 2_000


@contextmanager
def baseline(postgres):
    """A database with the tables of the baseline, and its first orders."""
    with postgres.database() as database:
        postgres.query(database, (BASELINE / "schema.sql").read_text())
        # Their numbers are above those of all that follow.
        first = f"--define=turn={10**8}", f"--transactions={FIRST_ORDERS // 16}"
        pgbench(postgres, database, "order_at_once.sql", 16, *first)
        postgres.query(database, "ANALYZE")
        yield database


@contextmanager
def service_on(postgres):
    """The service on a database of the server, with its first orders."""
    with postgres.database() as database, Service(postgres.url(database)) as service:
        first_orders(postgres, database, service)
        yield service


def orders(postgres, seconds, connections):
    """New orders: what the database does with their rows, and the service."""
    for title, script in ((STATEMENTS, "order.sql"), (AT_ONCE, "order_at_once.sql")):
        with baseline(postgres) as database:
            yield title, connections, pgbench(postgres, database, script, connections, f"--time={seconds}")
    with service_on(postgres) as service:
        yield CREATE, connections, wrk(service, connections, seconds, "create", NEXT)


def replays(postgres, seconds):
    """The same orders again, and reads."""
    with baseline(postgres) as database:
        pgbench(postgres, database, "order_at_once.sql", 16, "--transactions=100")
        yield SELECT, 16, pgbench(postgres, database, "replay.sql", 16, f"--time={seconds}")
    with service_on(postgres) as service:
        # The last ones may have been cut off with the load.
        known = NEXT + wrk(service, 16, 2, "create", NEXT).count // 2
        yield REPLAY_MANY, 16, wrk(service, 16, seconds, "replay", NEXT, known)
        yield REPLAY_ONE, 16, wrk(service, 16, seconds, "replay", NEXT, NEXT)
        paths = [f"/v1/orders/{order['orderId']}" for order in service.get("/v1/orders?limit=100")["orders"]]
        yield READ, 16, wrk(service, 16, seconds, "read", *paths)


def sqlite(_, seconds):
    """New orders on SQLite, and its limit: each waits once for the disk."""
    with Service() as service:
        yield SQLITE_ALONE, 1, sqlite_alone(service.home / "alone.db", seconds)
        yield SQLITE, 16, wrk(service.serve(), 16, seconds, "create", 1)


def backlog(postgres, seconds):
    """Orders that came while no relay ran, on tables without statistics, to an ERP that responds at once."""
    with postgres.database() as database, Service(postgres.url(database)) as service:
        yield BACKLOG, 4, deliver(service, 2 * seconds)
    with Service() as service:
        yield SQLITE_BACKLOG, 4, deliver(service, 2 * seconds)


def deliver(service, seconds):
    """How fast the relay brings a backlog to the ERP, from the first order to the last, or for so many seconds."""
    with Erp() as erp:
        service.connect(erp)
        waiting = wrk(service.serve(ORDERS_RELAY="off"), 16, 4, "create", 1, BACKLOG_LENGTH).count
        before, end = service.serve().cpu(), time.monotonic() + seconds
        while len(arrivals := erp.arrivals()) < waiting and time.monotonic() < end:
            time.sleep(0.05)
        cpu = service.cpu() - before
    came = len(arrivals)
    if came > len({name for _, name in arrivals}):
        raise SystemExit("the ERP received an order twice")
    took = seconds if came < waiting else arrivals[-1][0] - arrivals[0][0]
    return Figures(came, came / took, cpu=cpu / max(came, 1) * 1e6, memory=service.memory())


def goals(figures):
    """What we want to reach: what was measured, the least, and the aim, all in one unit."""
    statements, create = figures[STATEMENTS, 16], figures[CREATE, 16]
    base, reading = statements.rate, figures[SELECT, 16].rate / statements.rate
    alone, flood = figures[SQLITE_ALONE, 1].rate, figures[STATEMENTS, 64].rate
    return [
        ("new orders, 16 connections", create.rate / base, 0.9, 1.0, "× baseline"),
        ("new orders, 64 connections", figures[CREATE, 64].rate / flood, 1.1, 1.28, "× baseline"),
        ("p99 latency, 16 connections", create.p99 / statements.p99, 1, None, "× baseline, at most"),
        ("replays of many keys", figures[REPLAY_MANY, 16].rate / base, 1.5, 0.8 * reading, "× baseline"),
        ("replays of one key", figures[REPLAY_ONE, 16].rate / base, 1.5, 0.8 * reading, "× baseline"),
        ("new orders on SQLite", figures[SQLITE, 16].rate / alone, 0.8, 0.9, "× one commit per order"),
        ("backlog, PostgreSQL", figures[BACKLOG, 4].rate, 500, create.rate, "orders per second"),
        ("backlog, SQLite", figures[SQLITE_BACKLOG, 4].rate, 500, figures[SQLITE, 16].rate, "orders per second"),
    ]


def line(measured, key, runs):
    """A line of the table, of these runs."""
    title, at_a_time = key
    baseline = measured.get((STATEMENTS, at_a_time))
    ratio = report.medians(runs).rate / report.medians(baseline).rate if baseline else None
    return [title, str(at_a_time), report.number(ratio), *report.cells(runs)]


def write(machine, measured):
    """Writes the page and its picture."""
    figures = {key: report.medians(runs) for key, runs in measured.items()}
    results = report.table(HEAD, [line(measured, key, runs) for key, runs in measured.items()])
    reached = [[name, *map(report.number, values), unit] for name, *values, unit in goals(figures)]
    report.put(
        "make bench", f"{machine}.\n\n{results}\n\n{report.table(['', 'measured', 'minimum', 'goal', ''], reached)}"
    )

    def bar(name, *key):
        rates = [run.rate for run in measured[key]]
        return name, figures[key].rate, min(rates), max(rates)

    groups = {
        f"concurrency {connections}": [
            bar("PostgreSQL alone, five statements", STATEMENTS, connections),
            bar("PostgreSQL alone, one statement", AT_ONCE, connections),
            bar("the service", CREATE, connections),
        ]
        for connections in (1, 16, 64)
    }
    alone = bar("SQLite alone, one commit per order", SQLITE_ALONE, 1)
    groups["SQLite"] = [alone, bar("the service, 16 connections", SQLITE, 16)]
    report.PAGE.with_suffix(".svg").write_text(chart.bars("New orders per second", groups))


def main():
    """Measures and prints, and writes the page where everything was measured."""
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--quick", action="store_true", help="one short round, which writes no page")
    arguments.add_argument("--only", default="", help="the part to measure, such as orders-16; it writes no page")
    arguments.add_argument("--seconds", type=int, default=10, help="the length of each measurement")
    asked = arguments.parse_args()
    rounds, seconds = (1, 3) if asked.quick else (3, asked.seconds)
    parts = {f"orders-{connections}": partial(orders, connections=connections) for connections in (1, 16, 64)}
    parts |= {"replays": replays, "sqlite": sqlite, "backlog": backlog}
    chosen = [part for name, part in parts.items() if name.startswith(asked.only)]
    measured = defaultdict(list)
    with Postgres() as postgres:
        machine = report.machine(postgres)
        print(report.aligned(HEAD))
        for part in chosen * rounds:
            for *key, figures in part(postgres, seconds):
                measured[*key].append(figures)
                print(report.aligned(line(measured, key, [figures])), flush=True)
    if not asked.quick and not asked.only:
        write(f"{machine}, {seconds} s per measurement", measured)


if __name__ == "__main__":
    main()
