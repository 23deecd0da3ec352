"""Saves a SQLite and a PostgreSQL database that a release's own binary has written.

    python3 -B tests/tools/save_release.py BINARY tests/it/db/upgrade/releases/VERSION

Then add VERSION to `RELEASES` in tests/it/db/upgrade.rs. tests/it/db/upgrade/README.md describes
the files and the history that they hold. The binary may be that of any release since 0.2.0.
"""

import argparse
import base64
import contextlib
import gzip
import hmac
import json
import re
import sqlite3
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[1] / "perf"))

from fixtures import ROOT, TENANT, Postgres, Service, until  # noqa: E402

Json = dict[str, Any]

# The names are stored, and the tests define them too.
SECRETS = {"ORDERS_SECRET_HOOK": "whsec_" + "c2VjcmV0" * 4, "ORDERS_SECRET_WOO": "throwaway-secret"}
SCOPES = (
    "orders:read,orders:write,payments:read,payments:write,shipments:read,shipments:write,"
    "stock:read,stock:write,operations:read,operations:manage"
)
CAPTURE = ROOT / "tests/payloads/woocommerce/12c_paid.http"
ORDER_FIELDS = ("status", "erpReference", "paidAmount", "refundedAmount", "balance")


class Erp(ThreadingHTTPServer):
    """A webhook ERP. It goes down while it handles the order `web/unknown-arrived`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), ErpHandler)
        self.url = f"http://127.0.0.1:{self.server_port}/erp"
        self.numbers: dict[str, str] = {}
        self.is_down = False
        threading.Thread(target=self.serve_forever, daemon=True).start()


class ErpHandler(BaseHTTPRequestHandler):
    server: Erp

    def do_GET(self) -> None:
        self.respond(503 if self.server.is_down else 404, {})

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        is_payment = json.loads(body)["type"] == "payment.received"

        if self.server.is_down:
            self.respond(503, {})
        elif "web/unknown-arrived" in body:
            self.server.is_down = True
        elif "web/rejected" in body or (is_payment and "web/by-hand" in body):
            self.respond(422, {"message": "Not accepted."})
        else:
            numbers = self.server.numbers
            number = numbers.setdefault(self.headers["Idempotency-Key"], f"DOC-{len(numbers) + 1}")
            self.respond(200, {"erpReference": number})

    def respond(self, status: int, document: Json) -> None:
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Logs nothing."""


class Recorder:
    """Serves a new database, and records the commands and webhooks that it sends there."""

    def __init__(self, service: Service, erp: Erp, query: Callable[[str], str]) -> None:
        self.service = service
        self.query = query
        self.requests: list[Json] = []
        self.webhooks: list[Json] = []
        self.started_at = datetime.now(UTC)

        service.settings |= SECRETS
        self.key = self.run(f"key add --client shop --scopes {SCOPES}")
        self.run(f"erp set --kind webhook --url {erp.url} --secret-env ORDERS_SECRET_HOOK --unknown-outcome lookup")
        shop = self.run("shop set --channel woocommerce/sk --kind woocommerce --secret-env ORDERS_SECRET_WOO")
        self.shop_path = re.findall(r"/v1/shops/\w+", shop)[0]
        service.serve()

    def run(self, command: str) -> str:
        return self.service.run(*command.split(), "--tenant", TENANT)

    def send(self, method: str, path: str, body: str | None, headers: dict[str, str]) -> Json:
        data = None if body is None else body.encode()
        headers = {"Content-Type": "application/json", **headers}
        request = urllib.request.Request(f"http://{self.service.address}{path}", data, headers, method=method)
        try:
            response = urllib.request.urlopen(request, timeout=60)
        except urllib.error.HTTPError as error:
            response = error

        with response:
            return {
                "status": response.status,
                "contentType": response.headers["Content-Type"],
                "location": response.headers["Location"],
                "body": response.read().decode(),
            }

    def get(self, path: str) -> Json:
        return expect(200, self.send("GET", path, None, {"Authorization": f"Bearer {self.key}"}))

    def command(self, key: str, route: str, document: Json, status: int = 201) -> Json:
        """Sends a command to a route such as `POST /v1/orders`, and returns the response's body."""
        method, path = route.split()
        body = json.dumps(document)
        headers = {"If-None-Match": "*"} if route.startswith("PUT /v1/orders/") else {}
        response = self.send(
            method, path, body, headers | {"Authorization": f"Bearer {self.key}", "Idempotency-Key": key}
        )

        request = {"tenant": TENANT, "method": method, "path": path, "idempotencyKey": key}
        self.requests.append(request | {"headers": headers, "body": body, "response": response})
        return expect(status, response)

    def create(self, name: str) -> str:
        return self.command(f"create-{name}", "POST /v1/orders", order(name))["orderId"]

    def pay(self, name: str, order_id: str) -> Json:
        payment = {"amount": "39.90", "currency": "EUR", "method": "card", "reference": f"pi_{name}"}
        return self.command(f"pay-{name}", "POST /v1/payments", {"orderId": order_id, **payment})

    def refund(self, name: str, order_id: str) -> None:
        refund = {"orderId": order_id, "amount": "5", "currency": "EUR", "externalRefundId": name}
        self.command(f"refund-{name}", "POST /v1/refunds", refund)

    def save_in_shop(self, number: int, **changes: Any) -> None:
        """Sends the webhook of a paid order of 12.50 with these changes, and waits for its effects."""
        modified_at = self.started_at + timedelta(seconds=len(self.webhooks) + 1)
        dates = {"date_created": self.started_at, "date_paid": self.started_at, "date_modified": modified_at}
        changes = {
            "id": number,
            "number": str(number),
            "order_key": f"wc_order_{number}",
            **{name + zone: f"{date:%Y-%m-%dT%H:%M:%S}" for name, date in dates.items() for zone in ("", "_gmt")},
            **changes,
        }
        body = json.dumps(json.loads(CAPTURE.read_text().partition("\n\n")[2]) | changes)
        signature = base64.b64encode(hmac.digest(SECRETS["ORDERS_SECRET_WOO"].encode(), body.encode(), "sha256"))
        headers = {"X-WC-Webhook-Topic": "order.updated", "X-WC-Webhook-Signature": signature.decode()}

        expect(200, self.send("POST", self.shop_path, body, headers))
        self.webhooks.append({"path": self.shop_path, "topic": "order.updated", "capture": "12c", "changes": changes})
        self.settle()

    def settle(self) -> None:
        """Waits until every webhook is processed and no message is pending."""
        work = "SELECT 1 FROM inbox_events WHERE due_at IS NOT NULL"
        work += " UNION SELECT 1 FROM outbox WHERE state IN ('waiting', 'leased')"
        until("the service is idle", lambda: not self.query(work), pause=0.1)

    def issues(self) -> Json:
        """The page of open issues, which had another path before 0.4.0."""
        return self.get("/v1/issues" if "/v1/issues" in self.get("/openapi.json")["paths"] else "/v1/stuck")

    def close_shop_issues(self) -> None:
        page = self.issues()
        # Before 0.5.0, a shop's issues were listed as deliveries.
        paths = [f"/v1/deliveries/{entry['deliveryId']}" for entry in page.get("deliveries", [])]
        paths += [f"/v1/issues/{issue['issueId']}" for issue in page.get("issues", []) if issue["channel"] != "web"]

        for number, path in enumerate(paths):
            self.command(f"close-{number}", f"POST {path}/resolve", {"outcome": "done", "reason": "By hand."}, 200)
        self.settle()

    def orders(self) -> list[Json]:
        """What the release says about each order."""
        orders = []
        for order_id in self.query("SELECT order_id FROM orders ORDER BY 1").split():
            found = self.get(f"/v1/orders/{order_id}")
            reference = f"{found['channel']}/{found['externalOrderId']}"
            fields = {name: found[name] for name in ORDER_FIELDS if name in found}
            orders.append({"tenant": TENANT, "orderId": order_id, "reference": reference, **fields})
        return orders


def expect(status: int, response: Json) -> Json:
    if response["status"] != status:
        raise SystemExit(f"expected the status {status}, but got {response}")
    return json.loads(response["body"] or "{}")


def order(name: str) -> Json:
    return {
        "channel": "web",
        "externalOrderId": name,
        "customerId": "cus_123",
        "customer": {"email": "jana@shop.example"},
        "currency": "EUR",
        "items": [{"lineId": "1", "sku": "ABC", "qty": 2, "unitPrice": "19.95"}],
        "totals": {"gross": "39.90"},
    }


def sell_through_the_api(recorder: Recorder) -> None:
    paid, shipped, cancelled, by_hand = map(recorder.create, ["paid", "shipped", "cancelled", "by-hand"])
    recorder.create("rejected")
    recorder.command("put", "PUT /v1/orders/own-id", order("own-id"))
    recorder.command("duplicate", "POST /v1/orders", order("paid"), 409)
    recorder.command("invalid", "POST /v1/orders", {"items": []}, 400)
    recorder.settle()

    recorder.pay("paid", paid)
    recorder.refund("paid", paid)
    recorder.pay("shipped", shipped)
    shipment = {"orderId": shipped, "externalShipmentId": "OUT/1", "carrier": "DHL", "trackingNumber": "JJD01"}
    recorder.command("ship", "POST /v1/shipments", shipment | {"items": [{"lineId": "1", "qty": 2}]})
    recorder.command("cancel", f"POST /v1/orders/{cancelled}/cancel", {}, 200)
    rejected_payment = recorder.pay("by-hand", by_hand)["operationId"]
    recorder.settle()

    resolution = {"outcome": "delivered", "erpReference": "PAY-1", "reason": "Booked by hand."}
    recorder.command("resolve", f"POST /v1/operations/{rejected_payment}/resolve", resolution, 200)
    recorder.command("stock", "PUT /v1/stock/ABC", {"onHand": 5})
    recorder.command("reserve", "POST /v1/reservations", {"items": [{"sku": "ABC", "qty": 2}]})


def sell_through_the_shop(recorder: Recorder) -> None:
    for number in (41, 42, 44):
        recorder.save_in_shop(number)
    recorder.save_in_shop(43, date_paid=None, date_paid_gmt=None, payment_method="cod")

    recorder.save_in_shop(42, refunds=[{"id": 52, "reason": "", "total": "-5.00"}])
    recorder.save_in_shop(43, currency="USD")
    recorder.save_in_shop(44, refunds=[{"id": 54, "reason": "", "total": "-50.00"}])
    recorder.close_shop_issues()


def sell_during_an_outage(recorder: Recorder, erp: Erp) -> None:
    confirmed = recorder.create("payment-waiting")
    recorder.settle()
    recorder.create("unknown-arrived")
    until("the ERP is down", lambda: erp.is_down)

    recorder.pay("payment-waiting", confirmed)
    waiting = recorder.create("all-waiting")
    recorder.pay("all-waiting", waiting)
    recorder.refund("all-waiting", waiting)


def record(service: Service, query: Callable[[str], str]) -> dict[str, str]:
    """Runs the history, and stops the service. Returns the JSON files by their extensions."""
    with Erp() as erp:
        recorder = Recorder(service, erp, query)
        sell_through_the_api(recorder)
        sell_through_the_shop(recorder)
        sell_during_an_outage(recorder, erp)

        recording = {
            "apiKeys": {TENANT: recorder.key},
            "requests": recorder.requests,
            "webhooks": recorder.webhooks,
            "issues": {TENANT: recorder.issues()},
        }
        orders = recorder.orders()
        service.process.terminate()
        service.process.wait()
        erp.shutdown()

    return {"json": json.dumps(recording, indent=1), "balances.json": json.dumps(orders, indent=1)}


def record_on_sqlite(binary: Path) -> dict[str, str]:
    with Service(program=binary) as service:
        files = record(service, service.query)
        with contextlib.closing(sqlite3.connect(service.home / "orders.db")) as database:
            return files | {"sql": "\n".join(["PRAGMA foreign_keys=OFF;", *database.iterdump()])}


def record_on_postgres(binary: Path) -> dict[str, str]:
    with Postgres() as postgres, postgres.database() as name, Service(postgres.url(name), binary) as service:
        files = record(service, lambda sql: postgres.query(name, sql))
        dump = postgres.run("pg_dump", "--rows-per-insert=100", "--no-owner", "--no-privileges", name)

    # The tests load a dump without psql, on any version of PostgreSQL, and go on using the session.
    session_settings = r"^(SET \w+ = .*;|SELECT pg_catalog\.set_config\(.*|\\(un)?restrict .*)\n"
    return files | {"sql": re.sub(session_settings, "", dump, flags=re.MULTILINE)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the release's order-service")
    parser.add_argument("folder", type=Path, help="where to save the databases; it must not exist")
    arguments = parser.parse_args()

    binary, folder = arguments.binary.resolve(), arguments.folder
    if not binary.is_file():
        parser.error(f"{binary} is not a file")
    if folder.exists():
        parser.error(f"{folder} exists, and a saved database is never replaced")

    engines = {"sqlite": record_on_sqlite(binary), "postgres": record_on_postgres(binary)}
    folder.mkdir(parents=True)
    for engine, files in engines.items():
        for extension, text in files.items():
            (folder / f"{engine}.{extension}.gz").write_bytes(gzip.compress(f"{text}\n".encode(), mtime=0))


if __name__ == "__main__":
    main()
