"""`make bench ONLY=wide`: times the API's routes, the desk and the commands at two sizes, on both databases.

The run fails if ten times the data makes an operation on one order or page more than twice as slow, or one on all
rows more than twelve times as slow. The two sizes alternate, one operation at a time. Slow operations are timed only
once, and again if that timing is beyond the limit. Desk pages are found by following links. Routes and commands that no
step calls are listed, so that a new one is noticed.
"""

import argparse
import json
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path

import report
import wide_commands
import wide_data
from fixtures import PROGRAM, TENANT, Postgres, Service
from wide_commands import Commands
from wide_desk import Desk
from wide_timer import NUMBERS, REPEATS, Timer, Turns, days_ago

ORDERS = 5_000
# The smaller size has so many orders for each one that has gone through the service.
COPIES = 10
# Ten times the data may make an operation so many times as slow.
ONE_CEILING, ALL_CEILING = 2, 12
# A difference of fewer milliseconds is noise.
NOISE = 5
# What has to read every row: of the orders, of the open issues, or of a month.
OF_ALL_ROWS = re.compile(
    r"\.csv|\.xlsx|all orders\)|^(backup|restore.*|migrate delete-all-data)$|/desk/issues(/apply)?$|^/desk/statement"
)
# An operation is beyond its limit only if the median of at least so many timings is.
CONFIRMATIONS = 3
# The lists that are known to grow with the data, for the reasons in docs/benchmarks.md. They must stay under so many
# milliseconds at the larger size.
KNOWN_LIMIT = 100
KNOWN_TO_GROW = re.compile(
    r"verdict=not_checked|status=(attention|late)|owed=|stock\?changedSince|[?&]q(=SKU|$)|^/desk$"
)
SCOPES = (
    "orders:read,orders:write,payments:read,payments:write,shipments:read,shipments:write,cancellations:write,"
    "checks:write,stock:read,stock:write,messages:read,messages:write,operations:read,operations:manage"
)

Sql = Callable[[str], str]
# Makes a copy of a stopped service's database.
Copy = Callable[[Timer], AbstractContextManager[Service]]


def one_order(timer: Timer) -> None:
    """Takes a new order through every command, and reads what each has created."""
    api, body = timer.api, wide_data.order(next(NUMBERS))
    created = timer.delivered(api("POST /v1/orders", body))
    order, about = created["orderId"], {"orderId": created["orderId"]}
    api("GET /v1/operations/{operationId}", of=created["operationId"])
    timer.delivered(api("PUT /v1/orders/{orderId}", body | {"note": "Ring twice."}, order, {"If-Match": "*"}))
    for verb in ("hold", "release", "cancel", "reopen"):
        timer.delivered(api(f"POST /v1/orders/{{orderId}}/{verb}", {}, order))

    money = about | {"currency": "EUR"}
    payment = {"amount": body["totals"]["gross"], "method": "card", "reference": order}
    payment_id = api("POST /v1/payments", money | payment)["paymentId"]
    api("GET /v1/payments/{paymentId}", of=payment_id)

    parcel = about | {"externalShipmentId": order, "trackingNumber": order}
    api("GET /v1/shipments/{shipmentId}", of=api("POST /v1/shipments", parcel)["shipmentId"])
    api("PUT /v1/shipments", parcel | {"carrier": "DHL"})

    for verb, change in (("withdraw", {}), ("return", {"returnedVia": "bank"})):
        refund = api("POST /v1/refunds", money | {"amount": 1, "externalRefundId": verb, "returnedVia": "none"})
        api("GET /v1/refunds/{refundId}", of=refund["refundId"])
        api(f"POST /v1/refunds/{{refundId}}/{verb}", change, refund["refundId"])
    api("POST /v1/payments/{paymentId}/reverse", {"reference": "first", "amount": 1}, payment_id)
    api("POST /v1/reversals", about | {"paymentReference": order, "reference": "second", "amount": 1})

    message = api("POST /v1/messages", about | {"template": "order-confirmation"})
    api("GET /v1/messages/{messageId}", of=message["messageId"])
    api("POST /v1/checks", {"references": [f"{body['channel']}/{body['externalOrderId']}"]})
    for part in ("", "/check", "/history", "/refunds"):
        api(f"GET /v1/orders/{{orderId}}{part}", of=order)

    shipped, cancelled = (timer.new_order()["orderId"] for _ in range(2))
    api("POST /v1/orders/{orderId}/fulfil", {}, shipped)
    api("POST /v1/cancellations", {"orderId": cancelled})


def operator(timer: Timer) -> None:
    """Retries and resolves a rejected order, and accepts a difference."""
    for verb, decision in (("retry", {}), ("resolve", {"outcome": "abandoned", "reason": "Ordered by phone."})):
        rejected = timer.new_order(is_rejected=True)
        timer.api(f"POST /v1/operations/{{operationId}}/{verb}", decision, rejected["operationId"])

    acceptance = {"outcome": "accept", "reason": "Agreed."}
    timer.api("POST /v1/issues/{issueId}/resolve", acceptance, timer.difference()["issueId"])


def stock(timer: Timer) -> None:
    api, sku = timer.api, f"NEW-{next(NUMBERS)}"
    api("PUT /v1/stock/{sku}", {"onHand": 9}, sku)
    api("PUT /v1/stock", {"items": [{"sku": sku, "onHand": 8, "asOf": f"{days_ago(1)}T00:00:00Z"}]})
    api("GET /v1/stock/{sku}", of=sku)
    reservation = api("POST /v1/reservations", {"items": [{"sku": sku, "qty": 1}]})["reservationId"]
    api("GET /v1/reservations/{reservationId}", of=reservation)
    api("POST /v1/reservations/{reservationId}/release", {}, reservation)


def lists(timer: Timer) -> None:
    """Every list with every value that the spec has for a filter, and with samples for the other filters."""
    filters = ["channel=marketplace", "channel=web&externalOrderId=7", "customerId=cus_7"]
    filters += ["q=anna", "q=buyer7@example.org", "q=SKU-1", "q=nobody"]
    filters += [f"changedSince={days_ago(days)}T00:00:00Z" for days in (1, 200)]
    filters += [f"createdTo={days_ago(200)}T00:00:00Z"]
    paths = ["/healthz", "/readyz", "/openapi.json", "/v1/connections", "/v1/idempotency-policy", "/v1/issues"]
    paths += ["/v1/operations", "/v1/operations?command=refunds.create", "/v1/operations?command=orders.reopen"]
    paths += ["/v1/stock", f"/v1/stock?changedSince={days_ago(1)}T00:00:00Z", "/v1/orders"]
    paths += [f"/v1/orders?{query}" for query in filters]

    for path, methods in timer.client.send("GET", "/openapi.json")["paths"].items():
        for parameter in methods.get("get", {}).get("parameters", []):
            paths += [f"{path}?{parameter['name']}={value}" for value in parameter.get("schema", {}).get("enum", [])]

    for path in paths:
        timer.attempt(timer.api, f"GET {path}", times=REPEATS)


@contextmanager
def restored_backup(timer: Timer) -> Iterator[Service]:
    with Service(program=timer.service.program) as copy:
        backup = str(copy.home / "backup.db")
        Commands(timer, timer.service).run("backup", backup)
        Commands(timer, copy).run("restore", backup)
        yield copy


@contextmanager
def cloned_database(postgres: Postgres, database: str, timer: Timer) -> Iterator[Service]:
    with postgres.database(database) as clone, Service(postgres.url(clone), timer.service.program) as copy:
        for name in ("restored --nothing-lost", "restored"):
            timer.attempt(Commands(timer, copy).run, name)
        yield copy


def everything(timer: Timer, copy_of: Copy) -> None:
    service, desk = timer.service, Desk(timer)
    lists(timer)
    desk.pages()
    for step in (one_order, operator, stock):
        timer.attempt(step, timer, times=REPEATS)
    desk.forms()
    Commands(timer, service).beside_the_service()

    service.stop()
    with copy_of(timer) as copy:
        Commands(timer, copy).on_a_copy()
    for _ in range(REPEATS):
        timer.timed("serve (until it's ready)", service.serve)


def beyond_limit(small: Timer, large: Timer) -> set[str]:
    """The operations that ten times the data has slowed down too much."""
    before, after = small.medians(), large.medians()

    def limit(name: str) -> float:
        ceiling = ALL_CEILING if OF_ALL_ROWS.search(name) else ONE_CEILING
        return max(ceiling * before[name], before[name] + NOISE, KNOWN_LIMIT if KNOWN_TO_GROW.search(name) else 0)

    return {name for name in before.keys() & after.keys() if after[name] > limit(name)}


def fill(service: Service, sql: Sql, is_sqlite: bool, originals: int, orders: int) -> None:
    """Starts the service, and gives it a year of orders."""
    service.key = service.run(*f"key add --tenant {TENANT} --client all --scopes {SCOPES}".split())
    service.run(*f"erp set --tenant {TENANT} --kind sandbox".split())
    service.run(*f"mail set --tenant {TENANT} --kind sandbox".split())
    wide_data.Year(service.serve(), sql, is_sqlite, originals).grow(orders)


def measure(postgres: Postgres | None, program: Path, orders: int) -> list[Timer]:
    """The times with so many orders, and with ten times as many. Without `postgres`, it uses SQLite."""
    turns = Turns()
    timers: list[Timer] = []
    copies: list[Copy] = []

    def in_turns(timer: Timer, copy_of: Copy) -> None:
        with turns:
            everything(timer, copy_of)

    # A service ends with the thread that started it, so the threads last for all rounds.
    with ThreadPoolExecutor() as threads, ExitStack() as stack:
        for size in (orders, 10 * orders):
            if postgres:
                database = stack.enter_context(postgres.database())
                service = stack.enter_context(Service(postgres.url(database), program))
                fill(service, partial(postgres.query, database), False, orders // COPIES, size)
                copies.append(partial(cloned_database, postgres, database))
            else:
                service = stack.enter_context(Service(program=program))
                fill(service, service.query, True, orders // COPIES, size)
                copies.append(restored_backup)
            timers.append(Timer(service, turns))

        small, large = timers
        for _ in range(CONFIRMATIONS):
            list(threads.map(in_turns, timers, copies))
            if all(len(large.milliseconds[name]) >= CONFIRMATIONS for name in beyond_limit(small, large)):
                break
    return timers


def untimed(program: Path, timed: set[str]) -> list[str]:
    with Service(program=program) as service:
        paths = json.loads(service.run("openapi"))["paths"]
        commands = list(wide_commands.all_of(service))
    routes = [f"{method.upper()} {path}" for path, methods in paths.items() for method in methods]
    return [name for name in routes + commands if not any(f"{one} ".startswith(f"{name} ") for one in timed)]


def main() -> None:
    """Prints every operation, and writes the slowest to the page after a run of the usual size."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--orders", type=int, default=ORDERS, help="the smaller size")
    parser.add_argument("--earlier", type=Path, help="only print the times of this build, and skip what it lacks")
    arguments = parser.parse_args()
    orders, program = arguments.orders, (arguments.earlier or PROGRAM).resolve()

    results = {"SQLite": measure(None, program, orders)}
    with Postgres() as postgres:
        machine = report.machine(postgres)
        results["PostgreSQL"] = measure(postgres, program, orders)

    head = ["operation", "database", f"{orders:,} orders", f"{10 * orders:,} orders", "×"]
    rows, faults = [], set()
    for database, timers in results.items():
        faults |= {
            f"{'Skipped' if arguments.earlier else 'Failed'} on {database}: {failure}"
            for timer in timers
            for failure in timer.failures
        }
        small, large = (timer.medians() for timer in timers)
        for name in small.keys() & large.keys():
            times = [report.number(times[name], " ms") for times in (small, large)]
            rows.append((large[name], [f"`{name}`", database, *times, report.number(large[name] / small[name])]))
        faults |= {f"Beyond the limit on {database}: {name}" for name in beyond_limit(*timers)}

    slowest_first = [row for _, row in sorted(rows, reverse=True)]
    print(report.table(head, slowest_first), *sorted(faults), sep="\n", flush=True)
    timed = {name for timers in results.values() for name in timers[0].milliseconds}
    print("Not timed:", ", ".join(untimed(program, timed)))
    if arguments.earlier:
        return

    if orders == ORDERS:
        report.put("make bench ONLY=wide", f"{machine}.\n\n{report.table(head, slowest_first[:10])}")
    if faults:
        raise SystemExit(f"{len(faults)} operations failed or are beyond the limit")


if __name__ == "__main__":
    main()
