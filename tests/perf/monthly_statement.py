"""`make bench ONLY=month`: the monthly statement for 100,000 orders among 1,000,000, on both databases.

Two hundred orders go through the API, the sandbox ERP and their checks. Their rows in `orders` and `statement_orders`
are then copied onto earlier days, each posted two days after it was placed. A statement reads no other table that
grows. The run fails if the page needs five seconds or the process 100 MB.
"""

import argparse
import random
import re
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import date, timedelta
from decimal import Decimal
from functools import partial
from html import unescape
from typing import NamedTuple
from urllib.request import Request, urlopen

import report
from fixtures import SCOPES, TENANT, Postgres, Service, until

Sql = Callable[[str], str]

MODELS = 200
DAYS = 295
# Copies of each model on each day, which gives 3,400 orders a day.
COPIES = 17
MAX_SECONDS, MAX_MIB = 5, 100e6 / 2**20
RATES = {"DE": (19, 7), "AT": (20, 10), "FR": (20, 5), "NL": (21, 9)}


class Cost(NamedTuple):
    """What one request took: seconds, seconds of the service's CPU, and its peak memory in MiB."""

    seconds: float
    cpu: float
    memory: float


def place(service: Service, number: int) -> None:
    """An order with two tax rates and its payment. One in ten has a refund, and one in a hundred a wrong invoice."""
    dice = random.Random(number)
    country = dice.choice(list(RATES))
    totals = [dice.randint(10, 90), dice.randint(10, 90)]
    lines = zip(totals, RATES[country], strict=True)
    order = {
        "channel": "web",
        "externalOrderId": str(number),
        "customerId": f"cus_{number}",
        "shippingAddress": {"country": country},
        "currency": "EUR",
        "pricesIncludeTax": True,
        "items": [{"sku": f"SKU-{rate}", "qty": 1, "total": total, "taxes": [{"rate": rate}]} for total, rate in lines],
        "totals": {"gross": sum(totals)},
        "extensions": {"sandbox.staff": "ship" if number % 100 else "overcharge"},
    }
    money = {"orderId": service.post("/v1/orders", order)["orderId"], "currency": "EUR"}
    service.post("/v1/payments", money | {"amount": sum(totals), "method": dice.choice(["card", "paypal", "bacs"])})
    if number % 10 == 1:
        service.post("/v1/refunds", money | {"amount": 5})


def shop_turnover(page: str) -> Decimal:
    return Decimal(re.findall(r"In the shop.*?</th><td[^>]*><a[^>]*>([\d.]+)", page)[0])


def copy_models(sql: Sql, columns: list[str], today: date, copies: int) -> None:
    """`columns` are those of `orders`."""
    numbers = ", ".join(f"('{number:03}')" for number in range(copies))
    sql(
        "CREATE TABLE model_orders AS SELECT * FROM orders; CREATE TABLE model_sides AS SELECT * FROM statement_orders;"
        f"CREATE TABLE copies (copy TEXT); INSERT INTO copies VALUES {numbers}"
    )

    for age in range(DAYS, 0, -1):
        day = today - timedelta(days=age)
        posted = day + timedelta(days=2)
        order_id = f"'ord_0{day:%Y%m%d}' || copy || substr(order_id, 17)"
        noon = f"'{day} 12:00:00'"
        changed = {"order_id": order_id, "external_order_id": order_id, "created_at": noon, "updated_at": noon}
        values = ", ".join(changed.get(column, column) for column in columns)
        sql(
            f"INSERT INTO orders ({', '.join(columns)}) SELECT {values} FROM copies, model_orders;"
            "INSERT INTO statement_orders (tenant_id, order_id, version, rules, first_at, last_at, shop, erp)"
            f" SELECT tenant_id, {order_id}, version, rules, {noon}, '{posted} 00:00:00',"
            f" replace(shop, '{today}', '{day}'), replace(erp, '{today}', '{posted}') FROM copies, model_sides"
        )


def fill(service: Service, sql: Sql, columns: str, copies: int) -> tuple[date, Decimal]:
    """Returns the models' day, and their turnover."""
    service.key = service.run(*f"key add --tenant {TENANT} --client all --scopes {SCOPES},payments:write".split())
    service.run(*f"erp set --tenant {TENANT} --kind sandbox".split())
    service.serve()
    for number in range(MODELS):
        place(service, number)

    checked = "SELECT count(*) FROM order_checks WHERE verdict <> 'not_checked'"
    until("the orders are checked", lambda: sql(checked) == str(MODELS), 900, pause=1)
    cookie = service.sign_in()
    until("the statement is ready", lambda: "In the shop" in service.page("/desk/statement", cookie))
    turnover = shop_turnover(service.page("/desk/statement", cookie))
    service.stop()

    today = date.fromisoformat(sql("SELECT min(created_at) FROM orders")[:10])
    copy_models(sql, sql(columns).split(), today, copies)
    return today, turnover


def measure(service: Service, today: date, turnover: Decimal, copies: int) -> Iterator[tuple[str, Cost]]:
    """The cost of each request, in a process of its own. The month is an early one."""
    month = (today - timedelta(days=DAYS - 62)).replace(day=1)
    days = ((month + timedelta(days=31)).replace(day=1) - month).days
    print(f"{days * copies * MODELS:,} orders among {(DAYS * copies + 1) * MODELS:,}", flush=True)

    def timed(path: str) -> tuple[bytes, Cost]:
        cookie = service.serve(ORDERS_RELAY="off").sign_in()
        began, cpu = time.monotonic(), service.cpu()
        with urlopen(Request(f"http://{service.address}{path}", headers={"Cookie": cookie})) as response:
            return response.read(), Cost(time.monotonic() - began, service.cpu() - cpu, service.memory())

    page, cost = timed(f"/desk/statement?month={month:%Y-%m}")
    if shop_turnover(page.decode()) != turnover * days * copies:
        raise SystemExit("the statement has the wrong turnover")
    yield "the page", cost

    link = unescape(re.findall(r'Differences <small>.*?</th><td[^>]*><a href="([^"]+)', page.decode())[0])
    yield "the orders of a rare figure", timed(link)[1]
    yield "the workbook", timed(f"/desk/statement.xlsx?month={month:%Y-%m}")[1]


def on_sqlite(service: Service, statements: str) -> str:
    with closing(sqlite3.connect(service.home / "orders.db", timeout=600, isolation_level=None)) as database:
        database.execute("PRAGMA synchronous = OFF")
        return "\n".join(str(value) for one in statements.split(";") for (value,) in database.execute(one))


def main() -> None:
    """Prints the figures, and writes them to the page after a run of the usual size."""
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--copies", type=int, default=COPIES, help="copies of each model on each day")
    copies = arguments.parse_args().copies

    results = {}
    with Service() as service:
        columns = "SELECT name FROM pragma_table_info('orders')"
        filled = fill(service, partial(on_sqlite, service), columns, copies)
        results["SQLite"] = list(measure(service, *filled, copies))
        print(results, flush=True)
    with Postgres() as postgres, postgres.database() as database, Service(postgres.url(database)) as service:
        columns = "SELECT column_name FROM information_schema.columns WHERE table_name = 'orders'"
        filled = fill(service, partial(postgres.query, database), columns, copies)
        postgres.query(database, "VACUUM ANALYZE")
        results["PostgreSQL"] = list(measure(service, *filled, copies))
        machine = report.machine(postgres)

    rows = [
        [request, name, *map(report.number, cost, [" s", " s", " MiB"])]
        for name, requests in results.items()
        for request, cost in requests
    ]
    table = report.table(["request", "database", "time", "service CPU", "peak memory"], rows)
    print(table)

    too_slow = any(requests[0][1].seconds >= MAX_SECONDS for requests in results.values())
    too_large = any(cost.memory >= MAX_MIB for requests in results.values() for _, cost in requests)
    if copies == COPIES:
        report.put("make bench ONLY=month", f"{machine}.\n\n{table}")
    if too_slow or too_large:
        raise SystemExit("the statement is beyond its limits")


if __name__ == "__main__":
    main()
