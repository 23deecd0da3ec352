"""`make bench ONLY=idle`: the CPU time that PostgreSQL spends on tenants that do nothing.

Two services run side by side, on a database with one tenant and on one with a thousand. Each tenant has a receiver that
reports its sales, and one settled order from yesterday whose next check is days away.
"""

import argparse
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import report
from bulk_load import ORDER
from fixtures import PROGRAM, TENANT, Erp, Postgres, Service, free_port, until

TENANTS = 1_000
# How many times the CPU time of one tenant all of them may take.
CEILING = 3
# The cleaner and the gauges run once a minute, so a measurement takes whole minutes.
MINUTES = 2

SETTLE = """
    UPDATE operations SET created_at = created_at - INTERVAL '1 day';
    UPDATE orders SET created_at = created_at - INTERVAL '1 day', updated_at = updated_at - INTERVAL '1 day';
    UPDATE order_checks SET due_at = now() + INTERVAL '3 days', requested_at = NULL;
    DELETE FROM issues;
    -- The monthly statement reads each order once, within minutes. No release has rules as new as these.
    DELETE FROM statement_cursors;
    INSERT INTO statement_cursors SELECT tenant_id, created_at, order_id, updated_at, order_id, 999 FROM orders;
"""
TABLES = "tenants", "connections", "operations", "orders", "outbox", "order_checks", "statement_cursors"


def fill(postgres, database, service, erp, tenants):
    """Gives one tenant its order through the API, and copies its rows for the others."""
    service.connect(erp, "--reports-sales")
    path = service.serve().post("/v1/orders", ORDER)["links"]["operation"]
    until("the order is delivered", lambda: service.get(path).get("completedAt"))
    service.stop()

    postgres.query(database, SETTLE)
    for table in TABLES:
        postgres.query(
            database,
            f"""INSERT INTO {table}
                SELECT (jsonb_populate_record(original, jsonb_build_object('tenant_id', 'tenant-' || number))).*
                FROM {table} AS original, generate_series(2, {tenants}) AS number WHERE tenant_id = '{TENANT}'""",
        )
    postgres.query(database, "VACUUM ANALYZE")


def cpu_ms(postgres, database):
    """The CPU time of each of the database's sessions so far, by process id."""
    sessions = postgres.query("postgres", f"SELECT pid FROM pg_stat_activity WHERE datname = '{database}'")
    return {pid: int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e6 for pid in sessions.split()}


def serve_with_gauges(service):
    """Starts the service, and returns when it has read the gauges of all tenants."""
    address = f"127.0.0.1:{free_port()}"
    service.serve(ORDERS_METRICS_BIND=address)

    def has_gauges():
        with urllib.request.urlopen(f"http://{address}/metrics") as response:
            return b"\norders_figures_read_timestamp_seconds " in response.read()

    until("the gauges are read", has_gauges, seconds=300)


def measure(program):
    """The CPU milliseconds per minute, for each number of tenants."""
    with Postgres() as postgres, Erp() as erp, ExitStack() as stack:
        databases, first_round = {}, {}
        for tenants in (TENANTS, 1):
            database = databases[tenants] = stack.enter_context(postgres.database())
            service = stack.enter_context(Service(postgres.url(database), program))
            fill(postgres, database, service, erp, tenants)
            serve_with_gauges(service)
            first_round[tenants] = sum(cpu_ms(postgres, database).values())

        before = {tenants: cpu_ms(postgres, database) for tenants, database in databases.items()}
        time.sleep(MINUTES * 60)

        per_minute = {}
        for tenants, database in databases.items():
            after = cpu_ms(postgres, database)
            if not before[tenants].keys() <= after.keys():
                raise SystemExit("a session ended during the measurement, and took its CPU time with it")

            # The first round reads every tenant's gauges, and the service repeats that once an hour.
            spent = sum(after.values()) - sum(before[tenants].values())
            per_minute[tenants] = spent / MINUTES + first_round[tenants] / 60
        return report.machine(postgres), per_minute


def main():
    """Measures and prints, and writes the page for the build that is shipped."""
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--program", type=Path, default=PROGRAM, help="another build, which writes no page")
    program = arguments.parse_args().program.resolve()

    machine, per_minute = measure(program)
    rows = [
        [f"{tenants:,}", report.number(milliseconds), report.number(milliseconds / per_minute[1])]
        for tenants, milliseconds in sorted(per_minute.items())
    ]
    section = f"{machine}.\n\n" + report.table(["idle tenants", "CPU of PostgreSQL, ms per minute", "×"], rows)
    print(section)

    if program == PROGRAM.resolve():
        report.put("make bench ONLY=idle", section)
    if per_minute[TENANTS] > CEILING * per_minute[1]:
        raise SystemExit(f"beyond the limit of {CEILING} times one tenant")


if __name__ == "__main__":
    main()
