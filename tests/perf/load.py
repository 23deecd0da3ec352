"""Load generators: pgbench, wrk, and a loop for SQLite. An unexpected response aborts the run."""

import json
import os
import re
import sqlite3
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).parent
BASELINE = HERE / "baseline"
TEXTS = json.loads((BASELINE / "texts.json").read_text())
# A database plans for empty tables until it has analysed the new ones, which it does by itself within a minute; until then it may
# read many rows to find one. So a measurement of orders begins when these have come and were analysed.
FIRST_ORDERS = 320
# The number of the next order. Some more than the first ones are sent, because 16 are under way at a time.
NEXT = 1_000


@dataclass
class Figures:
    """What one measurement tells. The service's own share is missing where it had none."""

    count: int
    """How many orders, or responses, there were."""
    rate: float
    """How many a second."""
    p50: float | None = None
    """Milliseconds, as all latencies."""
    p99: float | None = None
    cpu: float | None = None
    """The microseconds that the service computed for each."""
    memory: float | None = None
    """The most memory that the service had, in MiB."""


def pgbench(postgres, database, script, connections, *options):
    """Lets pgbench run a script of the baseline."""
    texts = [f"--define={name}={text}" for name, text in TEXTS.items()]
    threads = min(connections, os.cpu_count())
    log = postgres.home / "latencies"
    said = postgres.run(
        "pgbench",
        "--no-vacuum",
        "--protocol=prepared",
        f"--client={connections}",
        f"--jobs={threads}",
        *texts,
        "--define=turn=0",
        f"--file={BASELINE / script}",
        "--log",
        f"--log-prefix={log}",
        *options,
        database,
        cwd=postgres.home,
    )
    rate = float(find(r"tps = ([\d.]+)", said))
    latencies = []
    for file in postgres.home.glob("latencies.*"):
        latencies += [int(line.split()[2]) / 1000 for line in file.read_text().splitlines()]
        file.unlink()
    return figures(rate, latencies, connections)


def find(pattern, said):
    """What a program says of its result; the end of the run where it has none."""
    if not (found := re.search(pattern, said, re.M)):
        raise SystemExit(f"there is no result:\n{said}")
    return found[1]


def first_orders(postgres, database, service):
    """Sends the first orders, numbered from 1 on, within a second."""
    wrk(service.serve(), 16, 1, "create", 1, FIRST_ORDERS)
    postgres.query(database, "ANALYZE")


def sqlite_alone(file, seconds):
    """One connection that writes one order after the other to a migrated database: each waits once for the disk."""
    database = sqlite3.connect(file, isolation_level=None)
    database.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON;")
    database.execute("PRAGMA wal_autocheckpoint = 4000")
    lines = (BASELINE / "order.sql").read_text().splitlines()
    statements = "\n".join(line for line in lines if not line.startswith(("\\", "--"))).split(";")
    latencies = []
    begin = now = time.perf_counter()
    while now < begin + seconds:
        number = 1_000_000_000_000 + len(latencies)
        values = TEXTS | {"number": number, "spread": number * 0x9E3779B97F4A7C15 % 2**63}
        for statement in statements:
            database.execute(statement, values)
        last, now = now, time.perf_counter()
        latencies.append((now - last) * 1000)
    database.close()
    return figures(len(latencies) / (now - begin), latencies, 1)


def figures(rate, latencies, connections):
    """The percentiles as wrk has them: while a request took much longer than the others, its connection would have sent more,
    and those would have waited as well."""
    count, usual = len(latencies), connections / rate * 1000
    missed = [later for latency in latencies for later in missing(latency, usual)]
    latencies = sorted(latencies + missed)
    return Figures(count, rate, latencies[len(latencies) // 2], latencies[len(latencies) * 99 // 100])


def missing(latency, usual):
    """The latencies of the requests that were not sent while one took so long."""
    while latency >= 2 * usual:
        latency -= usual
        yield latency


def wrk(service, connections, seconds, *what, header="Accept: */*"):
    """Lets wrk do what `orders.lua` describes."""
    command = [
        "wrk",
        "--threads=1",
        f"--connections={connections}",
        f"--duration={seconds}s",
        "--timeout=60s",
        f"--header=Authorization: Bearer {service.key}",
        f"--header={header}",
        f"--script={HERE / 'orders.lua'}",
        f"http://{service.address}",
        "--",
        *map(str, what),
    ]
    before = service.cpu()
    done = subprocess.run(command, capture_output=True, text=True)
    result = find(r"^result\s(.*)$", done.stdout + done.stderr)
    responses, wrong, microseconds, p50, p99 = map(float, result.split())
    if wrong or not responses:
        raise SystemExit(
            f"{wrong:.0f} of {responses:.0f} responses to '{what[0]}' were wrong; the service's log:\n{service.log()}"
        )
    cpu = (service.cpu() - before) / responses * 1e6
    return Figures(int(responses), responses / microseconds * 1e6, p50 / 1000, p99 / 1000, cpu, service.memory())
