"""Fills tables with millions of realistic orders.

The rows of one delivered order are copied as text, with new ids and timestamps, so the copies follow
any schema change. Indexes are built afterwards, which is much faster.
"""

import json
import re
from datetime import datetime
from pathlib import Path

from fixtures import Erp, Service, until

TABLES = ("orders", "order_lines", "order_names", "order_checks", "claims", "operations", "outbox", "attempts")
RESTORE_MARKER = Path(__file__).parents[2] / "migrations/postgres/2027-01-18-000201_restore_marker/up.sql"
TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)?"
# A copy came `at` some time. Of its names one kind begins with that time, the other falls all over an index.
COPIES = """
    SELECT number, at, md5(number::text) AS random,
        lpad(to_hex((extract(epoch FROM at) * 1000)::bigint), 12, '0') || right(md5(number::text), 20) AS by_time
    FROM generate_series(1, {rows}) AS number, LATERAL (
        SELECT now() AT TIME ZONE 'UTC' - interval '{oldest} days' + number / {rows}::float8 * interval '{span} days' AS at
    ) AS time"""


# The number of the model. Each copy has its own, also in the values that contain it.
NUMBER = "000000001"
ORDER = {
    "channel": "web",
    "externalOrderId": NUMBER,
    "externalOrderNumber": f"WEB-{NUMBER}",
    "customerId": f"cus_{NUMBER}",
    "customer": {"firstName": f"Jana{NUMBER}", "lastName": "Novak", "email": f"jana{NUMBER}@example.org"},
    "payment": {"method": "card", "reference": f"pi_{NUMBER}"},
    "currency": "EUR",
    "items": [
        {"sku": "COFFEE-1KG", "name": "Coffee beans", "qty": 1, "unitPrice": "20.00"},
        {"sku": "MUG-01", "name": "Mug", "qty": 2, "unitPrice": "9.00"},
    ],
}
INVOICE = {"kind": "invoice", "number": f"INV/{NUMBER}", "posted": True, "total": "38"}
COMPARISON = {
    "shopNetSale": "38",
    "erpNetSale": "38",
    "books": {"total": "38", "toInvoice": "0", "reversed": "0", "documents": [INVOICE]},
    "lines": [
        {"name": line["name"], "ordered": line["qty"], "credited": 0, "shipped": line["qty"], "returned": 0}
        for line in ORDER["items"]
    ],
}


class Model:
    """The order that is copied, in a database of its own."""

    def __init__(self, postgres, database):
        self.postgres, self.database = postgres, database
        with Service(postgres.url(database)) as service, Erp() as erp:
            service.connect(erp)
            service.serve().post("/v1/orders", ORDER)
            until("the order is delivered", lambda: self.query("SELECT status FROM operations") == "succeeded")
        # Most orders are past the response TTL, and the retention job has run.
        self.query("UPDATE operations SET response_body = NULL, field_digests = NULL")
        # The search term of a parcel. The parcel itself would need a second operation.
        self.query(
            f"INSERT INTO order_names (tenant_id, name, order_id) SELECT tenant_id, 'jd{NUMBER}', order_id FROM orders"
        )
        self.query(
            "INSERT INTO order_checks (tenant_id, order_id, ordered_at, verdict, comparison, checked_at)"
            f" SELECT tenant_id, order_id, created_at, 'agrees', '{json.dumps(COMPARISON)}', created_at FROM orders;"
            f"INSERT INTO order_names (tenant_id, name, order_id) SELECT tenant_id, 'inv/{NUMBER}', order_id FROM orders"
        )
        # The monthly statement would otherwise read every copy in the background. No release has newer rules.
        self.query(
            "INSERT INTO statement_cursors SELECT tenant_id, created_at, order_id, created_at, order_id, 999"
            " FROM orders"
        )
        # Each table has one order.
        names = "order_id, claims.operation_id, idempotency_key, message_id, external_order_id, orders.created_at"
        found = self.query(f"SELECT orders.{names} FROM orders, claims, outbox")
        order, operation, key, message, number, created = found.split("|")
        self.created = datetime.fromisoformat(created)
        self.new_names = {
            order: "'ord_' || by_time",
            operation: "'op_' || random",
            key: "random::uuid",
            message: "'msg_' || by_time",
            number: "lpad(number::text, 9, '0')",
        }

    def query(self, sql):
        """Queries the model's database."""
        return self.postgres.query(self.database, sql)

    def dump(self, *options):
        """The model's database as SQL."""
        return self.postgres.run("pg_dump", *options, self.database)

    def copy(self, database, rows, oldest, newest=0):
        """Fills an empty database with so many orders, which came evenly between two numbers of days ago."""
        others = [f"--exclude-table-data={table}" for table in (*TABLES, "connections")]
        copies = COPIES.format(rows=rows, oldest=oldest, span=oldest - newest)
        inserts = [
            f"INSERT INTO {table} SELECT (copy.row).*"
            f" FROM (SELECT ({self.renamed(row)})::{table} AS row FROM ({copies}) AS copies OFFSET 0) AS copy;"
            for table in TABLES
            for row in self.query(f"SELECT model::text FROM {table} AS model").splitlines()
        ]
        # In the transaction that made a table, and with the least `wal_level`, its rows are written once and not twice.
        script = ["BEGIN;", self.dump("--section=pre-data", "--section=data", *others), "SET search_path = public;"]
        script += [*inserts, self.dump("--section=post-data"), "COMMIT;"]
        # Otherwise the service would take the copy for a restore, and look up every new order.
        script += ["SET search_path = public;", RESTORE_MARKER.read_text(), "VACUUM ANALYZE;"]
        self.postgres.query(database, "\n".join(script))

    def renamed(self, row):
        """An expression that makes this row of a copy."""

        def expression(piece):
            if piece in self.new_names:
                return self.new_names[piece]
            if re.fullmatch(TIME, piece):
                return f"at + interval '{(datetime.fromisoformat(piece) - self.created).total_seconds()} seconds'"
            return "'" + piece.replace("'", "''") + "'"

        pieces = re.split(f"({'|'.join(self.new_names)}|{TIME})", row)
        return " || ".join(f"({expression(piece)})" for piece in pieces)
