"""`make bench`: the service's throughput, compared with the database alone writing the same rows.

The measurements are interleaved and repeated three times, so that a noisy machine affects all alike.
`--quick` runs one short round and only prints; `ONLY=backlog` runs one part. `--against BINARY` also compares
the service with another build, and `checks.py` describes `ONLY=checks`, which includes `ONLY=statements`.
`orders_a_day.py` describes `ONLY=day`, and `busy_tenants.py` `ONLY=tenants`. `ONLY=rates` leaves all these out.
A run fails if a result that it writes to the page is beyond its limit.
"""

import argparse
import random
import time
from collections import defaultdict
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from statistics import median

import busy_tenants
import chart
import checks
import orders_a_day
import report
import statements
from bulk_load import ORDER
from fixtures import PROGRAM, TENANT, Erp, Postgres, Service, until
from load import FIRST_ORDERS, NEXT, Figures, first_orders, pgbench, sqlite_alone, wrk
from peer_service import Peer

# The lines of the table.
STATEMENTS = "pgbench, an order in six statements"
AT_ONCE = "pgbench, an order in one statement"
CREATE = "`POST /v1/orders`"
SELECT = "pgbench, the query of a replay"
REPLAY_MANY = "replays of many keys"
REPLAY_ONE = "replays of one key"
READ = "`GET /v1/orders/{id}`"
SELECT_OPERATION = "pgbench, reading one operation"
POLL_PENDING = "polls of a pending operation"
POLL_FINISHED = "polls of a finished operation"
SQLITE_ALONE = "SQLite, one commit per order"
SQLITE = "`POST /v1/orders` on SQLite"
PEER = "the peer, new orders"
PEER_MANY = "the peer, replays of many keys"
PEER_ONE = "the peer, replays of one key"
BACKLOG = "backlog to the ERP"
SQLITE_BACKLOG = "backlog to the ERP on SQLite"
IDLE = "to the sandbox ERP when idle, median ms"
# × is the ratio to a baseline with as many connections. That's STATEMENTS, except for these lines.
BASELINES = dict.fromkeys((SELECT_OPERATION, POLL_PENDING, POLL_FINISHED), SELECT_OPERATION)
HEAD = ["", "connections", "×", *report.CELLS]

BACKLOG_LENGTH = 2_000
IDLE_ORDERS = 21
# How many finished operations the database has while it's polled, and how many pending ones.
OPERATIONS = 1_000
# How often each of two builds is measured.
PAIRS = 7


@contextmanager
def baseline(postgres):
    """A database with the service's tables and indexes, and the baseline's first orders."""
    with postgres.database() as database, Service(postgres.url(database)):
        # Their numbers are above those of all that follow.
        first = f"--define=turn={10**8}", f"--transactions={FIRST_ORDERS // 16}"
        pgbench(postgres, database, "order_at_once.sql", 16, *first)
        postgres.query(database, "ANALYZE")
        yield database


@contextmanager
def service_on(postgres, program=PROGRAM):
    """The service on a database of the server, with its first orders."""
    with postgres.database() as database, Service(postgres.url(database), program) as service:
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


def peer(postgres, seconds):
    """The same load on the peer, once Node.js has warmed up."""
    with postgres.database() as database, Peer(postgres.url(database)) as service:
        known = wrk(service, 16, 3, "create", 1).count
        postgres.query(database, "ANALYZE")
        yield PEER, 16, wrk(service, 16, seconds, "create", known + NEXT)
        yield PEER_MANY, 16, wrk(service, 16, seconds, "replay", 1, known // 2)
        yield PEER_ONE, 16, wrk(service, 16, seconds, "replay", 1, 1)


@contextmanager
def pollable(postgres, program=PROGRAM):
    """The service, and the paths of 100 operations of each kind. The relay is off, so that pending ones stay pending."""
    with postgres.database() as database, Service(postgres.url(database), program) as service:

        def paths(status):
            operations = service.get(f"/v1/operations?status={status}&limit=100")["operations"]
            return [operation["links"]["self"] for operation in operations]

        service.run("erp", "set", "--tenant", TENANT, "--kind", "sandbox")
        wrk(service.serve(), 16, 2, "create", 1, OPERATIONS)
        until("the orders are delivered", lambda: not paths("processing"))
        wrk(service.serve(ORDERS_RELAY="off"), 16, 2, "create", 2 * OPERATIONS, OPERATIONS)
        postgres.query(database, "ANALYZE")

        yield service, {POLL_PENDING: paths("processing"), POLL_FINISHED: paths("succeeded")}


def polls(postgres, seconds):
    """`GET /v1/operations/{id}`, and the database alone reading an operation's row."""
    with baseline(postgres) as database:
        pgbench(postgres, database, "order_at_once.sql", 16, "--transactions=100")
        yield SELECT_OPERATION, 16, pgbench(postgres, database, "poll.sql", 16, f"--time={seconds}")
    with pollable(postgres) as (service, kinds):
        for title, paths in kinds.items():
            yield title, 16, wrk(service, 16, seconds, "read", *paths)


def sqlite(_, seconds):
    """New orders on SQLite, and its limit: each waits once for the disk."""
    with Service() as service:
        yield SQLITE_ALONE, 1, sqlite_alone(service.home / "orders.db", seconds)
    with Service() as service:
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


def idle_delivery(program):
    """The median milliseconds from an order's transaction to the record of its delivery to the sandbox ERP."""

    def one(number):
        # Orders arrive at any moment between two polls of the relay.
        time.sleep(random.uniform(0, 0.5))
        path = service.post("/v1/orders", ORDER | {"externalOrderId": str(number)})["links"]["operation"]
        end = until("the order is delivered", lambda: service.get(path).get("completedAt"))
        took = datetime.fromisoformat(end) - datetime.fromisoformat(service.get(path)["createdAt"])
        return took.total_seconds() * 1000

    with Service(program=program) as service:
        service.run("erp", "set", "--tenant", TENANT, "--kind", "sandbox")
        service.serve()
        return median(map(one, range(IDLE_ORDERS)))


def side_by_side(pairs, title, measure, old_build, new_build):
    """A row with the median rate of each build, and their ratio. The builds take turns to go first."""
    before, now = [], []
    for pair in range(pairs):
        turns = [(before, old_build), (now, new_build)]
        for rates, build in reversed(turns) if pair % 2 else turns:
            rates.append(measure(build))

    ratios = [new / old for old, new in zip(before, now, strict=True)]
    ratio = f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
    return [title, report.number(median(before)), report.number(median(now)), ratio]


def compare(postgres, seconds, pairs, other):
    """The rows of a table: the other build, this one, and the median ratio of pairs of runs."""

    def on_postgres(connections, program):
        with service_on(postgres, program) as service:
            return wrk(service, connections, seconds, "create", NEXT).rate

    def replaying(program):
        with service_on(postgres, program) as service:
            return wrk(service, 16, seconds, "replay", 1, 1).rate

    def on_sqlite(connections, program):
        with Service(program=program) as service:
            wrk(service.serve(), 16, 1, "create", 1, FIRST_ORDERS)
            return wrk(service, connections, seconds, "create", NEXT).rate

    def polling(title, build):
        service, kinds = build
        return wrk(service, 16, seconds, "read", *kinds[title]).rate

    for database, measure in (("PostgreSQL", on_postgres), ("SQLite", on_sqlite)):
        yield side_by_side(pairs, f"new orders per second, {database}", partial(measure, 16), other, PROGRAM)
        yield side_by_side(pairs, "the same, one connection", partial(measure, 1), other, PROGRAM)
    yield side_by_side(pairs, f"{REPLAY_ONE} per second, PostgreSQL", replaying, other, PROGRAM)
    with pollable(postgres, other) as old, pollable(postgres) as new:
        for title in (POLL_PENDING, POLL_FINISHED):
            yield side_by_side(pairs, f"{title} per second, PostgreSQL", partial(polling, title), old, new)
    yield [IDLE, *(report.number(idle_delivery(program)) for program in (other, PROGRAM)), ""]


def limits(measured):
    """What counts as a regression: each result with its floor and its ceiling, of which it has one at most."""
    rate = {key: report.medians(runs).rate for key, runs in measured.items()}
    base, one_row = rate[STATEMENTS, 16], rate[SELECT_OPERATION, 16]
    ours = [run for (title, _), runs in measured.items() if title not in (PEER, PEER_MANY, PEER_ONE) for run in runs]
    return [
        ("new orders on PostgreSQL, × the peer", rate[CREATE, 16] / rate[PEER, 16], None, None),
        ("new orders on SQLite, × the peer", rate[SQLITE, 16] / rate[PEER, 16], None, None),
        ("replays of many keys, × the peer", rate[REPLAY_MANY, 16] / rate[PEER_MANY, 16], None, None),
        ("replays of one key, × the peer", rate[REPLAY_ONE, 16] / rate[PEER_ONE, 16], None, None),
        ("new orders, 16 connections, × baseline", rate[CREATE, 16] / base, 0.7, None),
        ("new orders, 64 connections, × baseline", rate[CREATE, 64] / rate[STATEMENTS, 64], 0.9, None),
        ("replays of many keys, × baseline", rate[REPLAY_MANY, 16] / base, 1.2, None),
        (f"{POLL_PENDING}, × reading one operation", rate[POLL_PENDING, 16] / one_row, 0.09, None),
        (f"{POLL_FINISHED}, × reading one operation", rate[POLL_FINISHED, 16] / one_row, 0.12, None),
        ("new orders on SQLite, × SQLite alone", rate[SQLITE, 16] / rate[SQLITE_ALONE, 1], 0.6, None),
        ("backlog on PostgreSQL, × baseline", rate[BACKLOG, 4] / base, 0.2, None),
        (IDLE, idle_delivery(PROGRAM), None, 50),
        ("peak memory, MB", max(run.memory or 0 for run in ours) * 2**20 / 1e6, None, 70),
    ]


def line(measured, key, runs):
    """A line of the table, of these runs."""
    title, at_a_time = key
    baseline = measured.get((BASELINES.get(title, STATEMENTS), at_a_time))
    ratio = report.medians(runs).rate / report.medians(baseline).rate if baseline else None
    return [title, str(at_a_time), report.number(ratio), *report.cells(runs)]


def table_of_limits(limited):
    """Each result beside its floor and its ceiling."""
    rows = [[name, *map(report.number, values)] for name, *values in limited]
    return report.table(["", "measured", "floor", "ceiling"], rows)


def measure_checks(postgres, asked):
    """Prints what checks cost, and writes that section of the page after a run of the full size. Returns the limits."""
    seconds, pairs = (2, 1) if asked.quick else (4, asked.pairs or checks.PAIRS)
    rows, limited = checks.measure(postgres, asked.program.resolve(), seconds, asked.open_orders, pairs)

    heading = f"{report.machine(postgres)}, {asked.open_orders:,} open orders, {pairs} pairs of {seconds} s."
    section = f"{heading}\n\n{report.table(checks.HEAD, rows)}\n\n{table_of_limits(limited)}"
    print(section, flush=True)
    if asked.quick or asked.open_orders != checks.OPEN_ORDERS:
        return []

    report.put("make bench ONLY=checks", section)
    return limited


def count_statements(asked):
    """Prints the statements of an order and of its checks, and writes that section of the page. Returns the limits."""
    rows, limited = statements.measure(asked.program.resolve())

    section = f"{report.table(statements.HEAD, rows)}\n\n{table_of_limits(limited)}"
    print(section, flush=True)
    report.put("make bench ONLY=statements", section)
    return limited


def measure_days(postgres, asked, part):
    """Prints the orders a day, and writes that section of the page after a full run. Returns the limits."""
    seconds = 10 if asked.quick else orders_a_day.SECONDS
    rows, limited = orders_a_day.measure(asked.program.resolve(), part, seconds)
    if asked.quick:
        return []

    heading = f"{report.machine(postgres)}, {seconds} s per measurement."
    report.put(f"make bench ONLY={part}", f"{heading}\n\n{report.table(orders_a_day.HEAD, rows)}")
    return limited


def measure_tenants(postgres, asked):
    """Prints how long an order takes beside many tenants' checks, and writes that section. Returns the limits."""
    limited = busy_tenants.measure(postgres, asked.program.resolve())

    section = f"{report.machine(postgres)}.\n\n{table_of_limits(limited)}"
    print(section, flush=True)
    report.put("make bench ONLY=tenants", section)
    return limited


def write(machine, measured, limited):
    """Writes the page and its picture."""
    figures = {key: report.medians(runs) for key, runs in measured.items()}
    results = report.table(HEAD, [line(measured, key, runs) for key, runs in measured.items()])
    report.put("make bench", f"{machine}.\n\n{results}\n\n{table_of_limits(limited)}")

    def bar(name, *key):
        rates = [run.rate for run in measured[key]]
        return name, figures[key].rate, min(rates), max(rates)

    groups = {
        f"concurrency {connections}": [
            bar("PostgreSQL alone, six statements", STATEMENTS, connections),
            bar("PostgreSQL alone, one statement", AT_ONCE, connections),
            bar("the service", CREATE, connections),
        ]
        for connections in (1, 16, 64)
    }
    alone = bar("SQLite alone, one commit per order", SQLITE_ALONE, 1)
    groups["concurrency 16"].append(bar("the peer", PEER, 16))
    groups["SQLite"] = [alone, bar("the service, 16 connections", SQLITE, 16)]
    report.PAGE.with_suffix(".svg").write_text(chart.bars("New orders per second", groups))


def main():
    """Measures and prints, and writes the page where everything was measured."""
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--quick", action="store_true", help="one short round, which writes no page")
    arguments.add_argument("--only", default="", help="the part to measure, such as rates or orders-16")
    arguments.add_argument("--seconds", type=int, default=10, help="the length of each measurement")
    arguments.add_argument("--pairs", type=int, help="how often two builds, or runs with and without checks, alternate")
    arguments.add_argument("--against", type=Path, help="another build; with --only against, nothing else runs")
    arguments.add_argument("--program", type=Path, default=PROGRAM, help="the build whose checks are measured")
    arguments.add_argument("--open-orders", type=int, default=checks.OPEN_ORDERS, help="how many orders are checked")
    asked = arguments.parse_args()
    rounds, seconds = (1, 3) if asked.quick else (3, asked.seconds)
    parts = {f"orders-{connections}": partial(orders, connections=connections) for connections in (1, 16, 64)}
    parts |= {"peer": peer, "replays": replays, "polls": polls, "sqlite": sqlite, "backlog": backlog}
    has_all_rates = asked.only in ("", "rates")
    chosen = [part for name, part in parts.items() if has_all_rates or name.startswith(asked.only)]
    measured = defaultdict(list)
    with Postgres() as postgres:
        machine = f"{report.machine(postgres)}, {seconds} s per measurement"
        if asked.against:
            other = asked.against.resolve()
            with Service(program=other) as service:
                head = ["", service.run("--version"), "this build", "ratio"]
            pairs = asked.pairs or PAIRS
            table = report.table(head, compare(postgres, seconds, pairs, other))
            print(table, flush=True)
            if not asked.quick:
                report.put("make bench ONLY=against", f"{machine}, {pairs} pairs.\n\n{table}")
        limited = measure_checks(postgres, asked) if "checks".startswith(asked.only) else []
        if not asked.quick and any(name.startswith(asked.only) for name in ("checks", "statements")):
            limited += count_statements(asked)
        if not asked.quick and "tenants".startswith(asked.only):
            limited += measure_tenants(postgres, asked)
        for name in orders_a_day.SCENARIOS:
            if name.startswith(asked.only):
                limited += measure_days(postgres, asked, name)
        if chosen:
            print(report.aligned(HEAD))
        for part in chosen * rounds:
            for *key, figures in part(postgres, seconds):
                measured[*key].append(figures)
                print(report.aligned(line(measured, key, [figures])), flush=True)
    if not asked.quick and has_all_rates:
        limits_of_parts = limits(measured)
        print(table_of_limits(limits_of_parts))
        write(machine, measured, limits_of_parts)
        limited += limits_of_parts
    beyond = [name for name, value, floor, ceiling in limited if not (floor or 0) <= value <= (ceiling or value)]
    if beyond:
        raise SystemExit(f"beyond the limit: {'; '.join(beyond)}")


if __name__ == "__main__":
    main()
