"""Generates a shop's year of orders for `make bench ONLY=wide`, through the API and the sandbox ERP, from a fixed seed."""

import http.client
import itertools
import json
import random
import select
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import date, timedelta
from typing import Any

from fixtures import Service, until

Json = dict[str, Any]

THREADS = 8
SHARE_PAID = 0.9
TODAY = date.today()
# What is copied, in an order that satisfies the foreign keys, and the columns that a copy needs its own values of.
TABLES = ["orders", "order_lines", "order_names", "order_checks", "payments", "refunds", "shipments", "issues"]
TABLES += ["claims", "operations", "outbox", "attempts", "stock", "reservations", "reservation_lines"]
TABLES += ["statement_orders"]
IDS = {"order_id", "operation_id", "message_id", "payment_id", "refund_id", "shipment_id", "issue_id"}
IDS |= {"reservation_id"}
NAMES = {"idempotency_key", "external_order_id", "reference", "customer_id"}

FIRST_NAMES = ["Anna", "Ben", "Chloé", "Dávid", "Emma", "Finn", "Greta", "Hugo", "Iva", "Jürgen", "Kaja", "Luca"]
SYLLABLES = ["ber", "ko", "lin", "mar", "no", "ová", "sch", "son", "ta", "vák", "wei", "ž"]
COUNTRIES = ["DE"] * 6 + ["AT", "FR", "NL", "SK"]
METHODS = ["card"] * 6 + ["paypal"] * 3 + ["bacs"]
# What the sandbox's staff do with an order. Without a value, it stays open. Enough orders differ to fill the second
# page of their list at both sizes.
STAFF = ["ship"] * 88 + [None] * 7 + ["cancel"] * 2 + ["overcharge"] * 3


class Failed(Exception):
    """A request or a command didn't succeed."""


class Client:
    """One connection to the API."""

    def __init__(self, service: Service) -> None:
        self.address, self.key = service.address, service.key
        self.connection = http.client.HTTPConnection(self.address, timeout=600)

    def send(
        self, method: str, path: str, body: Json | str | None = None, headers: dict[str, str] | None = None
    ) -> Any:
        """Returns the JSON of a successful response, or else its bytes. A body that is text is a form."""
        headers = {"Authorization": f"Bearer {self.key}"} | (headers or {})
        if isinstance(body, str):
            headers["Content-Type"] = "application/x-www-form-urlencoded"
        elif body is not None:
            headers |= {"Content-Type": "application/json", "Idempotency-Key": str(uuid.uuid4())}
            body = json.dumps(body)

        # The service closes an idle connection, and then it's readable.
        if self.connection.sock and select.select([self.connection.sock], [], [], 0)[0]:
            self.connection.close()
        self.connection.request(method, path, body, headers)

        response = self.connection.getresponse()
        content = response.read()
        if response.status >= 400:
            raise Failed(f"{method} {path} returned {response.status}: {content[:150]!r}")
        return json.loads(content) if "json" in response.getheader("Content-Type", "") else content


def order(number: int, staff: str | None = None) -> Json:
    """The order with this number, which is the same in every run."""
    dice = random.Random(number)
    first, last = dice.choice(FIRST_NAMES), "".join(dice.choices(SYLLABLES, k=3)).title()

    items: list[Json] = []
    for line in range(min(1 + int(dice.expovariate(0.6)), 30)):
        product, qty = int(dice.paretovariate(0.5)) % 5_000, dice.choice([1, 1, 1, 2, 3])
        total = qty * (5 + product % 90)
        items.append(
            {"lineId": str(line), "sku": f"SKU-{product}", "name": f"Product {product}", "qty": qty, "total": total}
        )

    address = {"lines": [f"{last}weg {dice.randint(1, 99)}"], "city": "Berlin", "country": dice.choice(COUNTRIES)}
    return {
        "channel": dice.choice(["web", "web", "web", "marketplace"]),
        "externalOrderId": str(number),
        "customerId": f"cus_{dice.randint(1, number)}",
        "customer": {"firstName": first, "lastName": last, "email": f"buyer{number}@example.org"},
        "shippingAddress": address,
        "currency": "EUR",
        "items": items,
        "totals": {"gross": sum(item["total"] for item in items)},
        "extensions": {"sandbox.staff": staff} if staff else {},
    }


def finished_order() -> int:
    """The number of the first order that is shipped and paid."""
    dice = ((number, random.Random(-number)) for number in itertools.count(1))
    return next(number for number, die in dice if die.choice(STAFF) == "ship" and die.random() < SHARE_PAID)


def place(service: Service, numbers: range) -> None:
    client = Client(service)
    for number in numbers:
        dice = random.Random(-number)
        body = order(number, dice.choice(STAFF))
        money = {"orderId": client.send("POST", "/v1/orders", body)["orderId"], "currency": "EUR"}

        reservation = client.send("POST", "/v1/reservations", {"items": [{"sku": "BOX", "qty": 1}]})
        client.send("POST", f"/v1/reservations/{reservation['reservationId']}/release", {})

        if dice.random() < SHARE_PAID:
            payment = {"amount": body["totals"]["gross"], "method": dice.choice(METHODS), "reference": f"pi_{number}"}
            client.send("POST", "/v1/payments", money | payment)
            if dice.random() < 0.05:
                client.send("POST", "/v1/refunds", money | {"amount": 2, "externalRefundId": str(number)})
        if number % 10 == 0:
            client.send("PUT", f"/v1/stock/SKU-{number // 10}", {"onHand": dice.randint(0, 500)})


class Year:
    """A shop's orders. The first ones go through the service, and the others are copies of their rows."""

    def __init__(self, service: Service, sql: Callable[[str], str], is_sqlite: bool, originals: int) -> None:
        self.sql, self.is_sqlite, self.originals = sql, is_sqlite, originals
        self.copies = 0
        # An earlier release lacks some.
        self.tables = [table for table in TABLES if self.columns(table)]

        Client(service).send("PUT", "/v1/stock/BOX", {"onHand": originals})
        with ThreadPoolExecutor(THREADS) as threads:
            shares = [range(1 + offset, originals + 1, THREADS) for offset in range(THREADS)]
            list(threads.map(lambda numbers: place(service, numbers), shares))
        self.come_to_rest()
        if "statement_orders" in self.tables:
            cookie = service.sign_in()
            until("the statement is ready", lambda: "In the shop" in service.page("/desk/statement", cookie))

        for table in self.tables:
            sql(f"CREATE TABLE original_{table} AS SELECT * FROM {table}")
        sql("CREATE TABLE common_names AS SELECT name FROM order_names GROUP BY name HAVING count(*) > 1")

        # The copies are past the response TTL, and the retention job has run.
        sql("UPDATE original_operations SET response_body = NULL, field_digests = NULL")

    def come_to_rest(self) -> None:
        """Waits until every message is delivered and every order is checked, and ends the routine checks."""
        is_urgent = "coalesce(prompted_at, requested_at, leased_until) IS NOT NULL"
        if not any(column.startswith("prompted_at|") for column in self.columns("order_checks")):
            # In version 1.0, only its time tells an urgent check.
            soon = "datetime('now', '10 seconds')" if self.is_sqlite else "timezone('UTC', now()) + '10 seconds'"
            is_urgent = f"due_at < {soon}"

        busy = f"""SELECT (SELECT count(*) FROM outbox WHERE state IN ('waiting', 'leased'))
            + (SELECT count(*) FROM order_checks WHERE {is_urgent})"""
        until("the orders are delivered and checked", lambda: self.sql(busy) == "0", 900, pause=0.5)
        self.sql("UPDATE order_checks SET due_at = NULL WHERE due_at IS NOT NULL")

    def grow(self, orders: int) -> None:
        """Adds copies until there are so many orders. Each copy of the originals falls on another day."""
        self.come_to_rest()
        numbers = range(self.copies + 1, orders // self.originals)
        self.copies += len(numbers)
        ages = {number: 8 + number * 7919 % 357 for number in numbers}
        copies = ", ".join(f"('{number:08x}', {age}, '{TODAY - timedelta(age)}')" for number, age in ages.items())

        for table in self.tables:
            values = ", ".join(self.copied(table, *column.split("|")) for column in self.columns(table))
            self.sql(
                f"WITH copies (tag, days, day) AS (VALUES {copies})"
                f" INSERT INTO {table} SELECT {values} FROM copies CROSS JOIN original_{table}"
            )
        if not self.is_sqlite:
            self.sql("VACUUM ANALYZE")

    def columns(self, table: str) -> list[str]:
        """Each column as `name|type`."""
        if self.is_sqlite:
            return self.sql(f"SELECT name || '|' || type FROM pragma_table_info('{table}')").splitlines()
        return self.sql(
            "SELECT column_name, data_type FROM information_schema.columns"
            f" WHERE table_name = '{table}' ORDER BY ordinal_position"
        ).splitlines()

    def copied(self, table: str, column: str, kind: str) -> str:
        """The expression for a column of a copy."""
        if kind.lower().startswith("timestamp"):
            if self.is_sqlite:
                return f"strftime('%Y-%m-%d %H:%M:%f', {column}, -days || ' days')"
            return f"{column} - days * interval '1 day'"
        if column in IDS:
            # An ID ends with 32 hexadecimal digits. The tag replaces so many that no original begins with it.
            return f"substr({column}, 1, length({column}) - 32) || tag || substr({column}, length({column}) - 23)"
        if column in NAMES or table == "stock" and column == "sku":
            return f"{column} || '-' || tag"
        if table == "statement_orders" and column in ("shop", "erp"):
            return f"replace({column}, '{TODAY}', day)"
        if table == "order_names" and column == "name":
            return "CASE WHEN name IN (SELECT name FROM common_names) THEN name ELSE tag || name END"
        return f'"{column}"'
