"""Measures the memory and the requests of a round over a large catalogue, without and with prices.

The shop and the Odoo are fakes in this process, so the times say little about real ones.
"""

import argparse
import collections
import json
import sqlite3
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import fixtures
from fixtures import TENANT, Service, until

LIMIT_MIB = 100
# How much prices may add to the requests of an idle round.
LIMIT_PRICE_REQUESTS = 0.5
# The variations of each variable product. They are a fifth of the SKUs.
VARIATIONS = 5
# WooCommerce returns each updated product in full.
PRODUCT_BYTES = 2_400


class Systems:
    """A shop without stock, and an Odoo that has some of every SKU, at a higher price."""

    def __init__(self, skus):
        self.requests = collections.Counter()
        self.figures = {number: 1 + number % 50 for number in range(1, skus + 1)}
        self.products = {}
        for number in self.figures:
            parent = skus + 1 + (number - 1) // VARIATIONS if number <= skus // 5 else 0
            self.add(number, "variation" if parent else "simple", parent)
            if parent:
                self.add(parent, "variable", 0)

    def add(self, number, kind, parent):
        product = {"id": number, "type": kind, "parent_id": parent, "sku": f"ARTICLE-{number:08}"}
        prices = {"regular_price": "" if kind == "variable" else "11.00", "sale_price": ""}
        self.products[number] = product | prices | {"manage_stock": kind != "variable", "stock_quantity": 0}

    def shop(self, path, query, body):
        """The response of WooCommerce."""
        self.requests["shop writes" if body else "shop reads"] += 1
        if body:
            for update in body["update"]:
                product = self.products[update["id"]]
                product["stock_quantity"] += update.get("inventory_delta", 0)
                product["regular_price"] = update.get("regular_price", product["regular_price"])
            padding = {"description": "x" * PRODUCT_BYTES}
            return {"update": [self.products[update["id"]] | padding for update in body["update"]]}
        if path.startswith("settings/"):
            settings = {"currency": "EUR", "calc_taxes": "yes", "prices_include_tax": "yes", "default_country": "DE"}
            return [{"id": f"woocommerce_{name}", "value": value} for name, value in settings.items()]
        if "include" in query:
            return [self.products[int(number)] for number in query["include"].split(",")]
        if path not in ("products", "variations"):
            return []
        listed = [one for one in self.products.values() if bool(one["parent_id"]) == (path == "variations")]
        return listed[100 * (int(query["page"]) - 1) :][:100]

    def odoo(self, method, body):
        """The response of Odoo."""
        self.requests["ERP reads"] += 1
        if method == "res.users/has_group":
            return True
        if method == "sale.order/default_get":
            return {"company_id": 1}
        if method == "account.tax/search_read":
            return [{"id": 1, "name": "19%", "amount": 19, "price_include": False}]
        if method == "product.product/get_external_id":
            return dict.fromkeys(body["ids"], "")
        if method.endswith("/web_search_read"):
            return {"length": 0, "records": []}
        if method != "product.product/search_read":
            return []
        if body["domain"][0][0] == "stock_move_ids":
            return [{"id": number} for number in self.figures]
        after = body["domain"][0][2]
        return [
            {"id": number, "default_code": self.products[number]["sku"], "is_storable": True, "outgoing_qty": 0}
            | {"qty_available": figure, "virtual_available": figure}
            | {"lst_price": 10, "currency_id": [1, "EUR"], "taxes_id": [1]}
            for number, figure in list(self.figures.items())[after : after + body["limit"]]
        ]

    def agree(self):
        return all(self.products[number]["stock_quantity"] == figure for number, figure in self.figures.items())

    def have_same_prices(self):
        return all(self.products[number]["regular_price"] == "11.90" for number in self.figures)

    def serve(self):
        """Starts a server for both, and returns its URL."""
        systems = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                url = urlsplit(self.path)
                body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
                if url.path.startswith(("/json/2/", "/web/")):
                    result = systems.odoo(url.path.removeprefix("/json/2/"), body)
                else:
                    result = systems.shop(url.path.removeprefix("/wp-json/wc/v3/"), dict(parse_qsl(url.query)), body)
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps(result).encode())

            do_POST = do_GET

            def log_message(self, *_):
                """Logs nothing."""

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return f"http://127.0.0.1:{server.server_port}"


def connect(service, url):
    """Connects the tenant to both systems."""
    service.settings |= {"ORDERS_SECRET_WOO": "secret", "ORDERS_SECRET_API": "ck_1:cs_1"}
    service.run(
        *f"erp set --tenant {TENANT} --kind odoo --url {url} --database x --secret-env ORDERS_SECRET_ERP".split()
    )
    shop = f"shop set --tenant {TENANT} --channel shop --kind woocommerce --secret-env ORDERS_SECRET_WOO"
    service.run(*f"{shop} --url {url} --api-key-env ORDERS_SECRET_API".split())


def run_round(service, systems, database, command):
    """Runs one round after this `stock` or `prices` command, and returns its seconds and requests."""
    systems.requests.clear()
    began = time.monotonic()
    service.run(*f"{command} --tenant {TENANT} --channel shop".split())
    # The first round begins by itself.
    database.execute(
        "UPDATE stock_syncs SET next_round_at = '2000-01-01 00:00:00', synced_at = NULL WHERE synced_at IS NOT NULL"
    )
    ended = "SELECT error FROM stock_syncs WHERE synced_at IS NOT NULL OR error IS NOT NULL"
    (error,) = until("the round has ended", lambda: database.execute(ended).fetchone(), seconds=600)
    if error or not systems.agree():
        raise SystemExit(f"the round has failed: {error}\n{service.log()}")
    return time.monotonic() - began, systems.requests.copy()


def approve_prices(service, database):
    """Answers the question about the prices that wait."""
    (issue_id,) = database.execute("SELECT issue_id FROM issues WHERE code = 'prices_waiting'").fetchone()
    service.post(f"/v1/issues/{issue_id}/resolve", {"outcome": "answer", "answer": "approve"})


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--skus", type=int, default=10_000)
    parser.add_argument("--program", type=Path, default=fixtures.PROGRAM, help="default: the dist build")
    options = parser.parse_args()
    systems = Systems(options.skus)
    with Service(program=options.program.resolve()) as service:
        connect(service, systems.serve())
        service.serve(ORDERS_STOCK_INTERVAL="15m")
        database = sqlite3.connect(service.home / "orders.db", isolation_level=None, timeout=30)
        until("the shop is polled", lambda: systems.requests["shop reads"])
        before = service.status("VmRSS") / 1024
        print(f"{options.skus:,} SKUs, {options.program}, {before:.1f} MiB before the first round")

        def measure(name, command):
            seconds, requests = run_round(service, systems, database, command)
            counts = ", ".join(f"{requests[kind]} {kind}" for kind in ("ERP reads", "shop reads", "shop writes"))
            print(f"{name}: {seconds:.1f} s, peak +{service.memory() - before:.1f} MiB, {counts}")
            return requests

        measure("every SKU changes", "stock enable")
        idle = measure("idle", "stock enable")

        waiting = measure("every price waits", "prices enable")
        approve_prices(service, database)
        measure("every price changes", "prices enable")
        idle_with_prices = measure("idle, with prices", "prices enable")

        added = idle_with_prices.total() / idle.total() - 1
        print(f"prices add {added:.0%} to the requests of an idle round")

        if not systems.have_same_prices():
            raise SystemExit("the shop does not have the ERP's prices")
        if idle["shop writes"] or waiting["shop writes"] or idle_with_prices["shop writes"]:
            raise SystemExit("a round wrote something although it was idle, or had no approval")
        if added > LIMIT_PRICE_REQUESTS:
            raise SystemExit(f"prices may add at most {LIMIT_PRICE_REQUESTS:.0%}")
        if service.memory() - before > LIMIT_MIB:
            raise SystemExit(f"the rounds took more than {LIMIT_MIB} MiB")


if __name__ == "__main__":
    main()
