"""The commands, for `make bench ONLY=wide`."""

import base64
import hashlib
import hmac
import json
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from typing import Any

import wide_data
from fixtures import ROOT, SECRET, TENANT, Erp, Place, Service, free_port, start, until
from statements import SHIPPED
from wide_data import Failed, Json
from wide_desk import Desk
from wide_timer import NUMBERS, REPEATS, Timer, days_ago

import stock

SECONDS_OF_A_COMMAND = 300
SKUS_OF_THE_SHOP = 200
CUSTOMER = f"--customer buyer{wide_data.finished_order()}@example.org"


class Systems(stock.Systems):
    """An Odoo, and a shop that keeps its webhooks."""

    def __init__(self) -> None:
        super().__init__(SKUS_OF_THE_SHOP)
        self.webhooks: list[Json] = []

    def shop(self, path: str, query: dict[str, str], body: Json | None) -> Any:
        if path == "orders":
            return []
        if "sku" in query:
            return [product for product in self.products.values() if product["sku"] == query["sku"]]
        if path != "webhooks":
            return super().shop(path, query, body)
        if body is None:
            return self.webhooks if query.get("page", "1") == "1" else []
        self.webhooks.append(body | {"id": len(self.webhooks) + 1})
        return self.webhooks[-1]

    def odoo(self, method: str, body: Json) -> Any:
        """Finds no product by its reference, so there is always one to create."""
        if method == "res.company/search_read":
            return [{"id": 1, "name": "Acme", "currency_id": [1, "EUR"], "account_sale_tax_id": [1, "19%"]}]
        if method.endswith("/has_access"):
            return True
        if method == "product.product/search_read" and body["domain"][0][0] != "id":
            return []
        return super().odoo(method, body)


def all_of(service: Service, *group: str) -> Iterator[str]:
    """Every command that `--help` lists."""
    listing = service.run(*group, "--help").partition("Options:")[0]
    has_commands = "<COMMAND>" in listing or "[COMMAND]" in listing
    if "<COMMAND>" not in listing:
        yield " ".join(group)
    for name in re.findall(r"^  ([a-z][a-z-]+)  ", listing, re.MULTILINE) if has_commands else []:
        if name != "help":
            yield from all_of(service, *group, name)


def is_listening(port: int) -> bool:
    with socket.socket() as attempt:
        return attempt.connect_ex(("127.0.0.1", port)) == 0


class Commands:
    """An operator's terminal."""

    def __init__(self, timer: Timer, service: Service) -> None:
        self.timer, self.service = timer, service

    def run(self, name: str, options: str = "", succeeds: tuple[int, ...] = (0,)) -> str:
        """Times a command. The results show `name`, which can end with a remark in brackets, but no `options`."""
        command = [self.service.program, *name.partition(" (")[0].split(), *options.split()]

        def execute() -> str:
            try:
                done = subprocess.run(
                    command,
                    env=self.service.settings,
                    cwd=self.service.home,
                    stdin=subprocess.DEVNULL,
                    capture_output=True,
                    text=True,
                    timeout=SECONDS_OF_A_COMMAND,
                )
            except subprocess.TimeoutExpired:
                raise Failed(f"{name} took more than {SECONDS_OF_A_COMMAND} s") from None
            if done.returncode not in succeeds:
                raise Failed(f"{name} exited with {done.returncode}: {(done.stderr or done.stdout)[-300:]!r}")
            return done.stdout.strip()

        return self.timer.timed(name, execute)

    def of_tenant(self, name: str, options: str = "", succeeds: tuple[int, ...] = (0,)) -> str:
        return self.run(name, f"--tenant {TENANT} {options}", succeeds)

    def beside_the_service(self) -> None:
        """The commands that leave the orders and their connections as they are."""
        attempt = partial(self.timer.attempt, times=REPEATS)
        for name in ["status", "migrate", "migrate status", "retention run --dry-run", "retention run"]:
            attempt(self.run, name)
        for name in ["docs", "docs nginx.conf", "settings", "openapi", "man", "completions bash"]:
            attempt(self.run, name)
        for group in ("key", "person", "erp", "shop", "mail", "notify"):
            attempt(self.run, f"{group} list")

        for group in ("erp", "mail"):
            for verb in ("show", "check", "pause", "resume", "set --kind sandbox"):
                attempt(self.of_tenant, f"{group} {verb}")
        for name in ("stock status", "prices status"):
            attempt(self.of_tenant, name)
        for step in (self.key, self.shop):
            attempt(step)

        attempt(self.of_tenant, "erase --dry-run (one customer)", CUSTOMER)

    def erp_option(self) -> None:
        self.of_tenant("erp change", "--unknown-outcome hold")
        self.of_tenant("erp change", "--unknown-outcome lookup")

    def key(self) -> None:
        key = self.of_tenant("key add", "--client other --scopes orders:read")
        key_hash = hashlib.sha256(key.encode()).hexdigest()
        listed = re.findall(r"^[0-9a-f]+\b", self.run("key list"), re.MULTILINE)
        self.run("key revoke", "".join(key_id for key_id in listed if key_hash.startswith(key_id)))

    def shop(self) -> None:
        """Registers a shop, takes a webhook from it, and removes it."""
        shop = f"--channel woo{next(NUMBERS)}"
        said = self.of_tenant("shop set", f"{shop} --kind woocommerce --secret-env ORDERS_SECRET_ERP")
        path = re.findall(r"/v1/shops/(\S+)", said)[0]

        draft = {"id": next(NUMBERS), "status": "checkout-draft"}
        digest = hmac.digest(SECRET["ORDERS_SECRET_ERP"].encode(), json.dumps(draft).encode(), "sha256")
        headers = {"X-WC-Webhook-Topic": "order.updated", "X-WC-Webhook-Signature": base64.b64encode(digest).decode()}
        self.timer.api("POST /v1/shops/{path}", draft, path, headers)

        for verb in ("show", "pause", "resume"):
            self.of_tenant(f"shop {verb}", shop)
        self.of_tenant("shop change", f"{shop} --setting skus.MUG=SKU-1")
        self.of_tenant("shop remove", f"{shop} --discard")

    def on_a_copy(self) -> None:
        """The commands that connect other systems or destroy data."""
        attempt = self.timer.attempt
        with Erp(json.dumps({"erpReference": "SO-1", "sale": SHIPPED})) as receiver:
            attempt(self.people, receiver, times=REPEATS)
            attempt(self.recipient, receiver, times=REPEATS)
            attempt(self.mail_server, receiver, times=REPEATS)
            attempt(self.erasure)
            attempt(self.reconcile, receiver)
            attempt(self.erp_option, times=REPEATS)
            attempt(self.receiver_test, receiver)
            self.syncs(receiver)

            self.service.key = self.timer.service.key
            attempt(Desk(self.timer.on(self.service.serve(ORDERS_RELAY="off"))).mapping, times=REPEATS)
            self.service.stop()
            attempt(self.relay, times=REPEATS)
        attempt(self.run, "migrate delete-all-data", "--yes")

    def people(self, provider: Erp) -> None:
        self.service.settings |= {
            "ORDERS_OIDC_ISSUER": f"https://{provider.address}",
            "ORDERS_OIDC_CLIENT_ID": "desk",
            "ORDERS_SECRET_OIDC": "secret",
        }
        self.of_tenant("person add", "--name anna --role viewer --email anna@example.org")
        self.of_tenant("person remove", "--name anna")

    def recipient(self, chat: Erp) -> None:
        self.service.settings["ORDERS_SECRET_CHAT"] = f"http://{chat.address}/chat"
        self.of_tenant("notify add", "--webhook-env ORDERS_SECRET_CHAT --allow-private")
        self.of_tenant("notify remove", "--webhook-env ORDERS_SECRET_CHAT")

    def mail_server(self, server: Erp) -> None:
        self.of_tenant("mail set", f"--kind smtp --url smtp://{server.address} --from a@example.org --allow-private")
        self.of_tenant("mail change", "--from b@example.org")

    def erasure(self) -> None:
        self.of_tenant("erase (one customer)", f"{CUSTOMER} --reason asked --yes")
        before = f"--before {days_ago(100)} --channel marketplace"
        self.of_tenant("erase --dry-run (all orders)", before)
        self.of_tenant("erase (all orders)", f"{before} --reason age --yes")

    def reconcile(self, erp: Erp) -> None:
        """Looks every order up, and then compares those of the last week. It exits with 1 for a difference."""
        webhook = f"--kind webhook --url http://{erp.address}/hooks --secret-env ORDERS_SECRET_ERP"
        self.of_tenant("erp set (another ERP for all orders)", webhook)
        self.of_tenant("erp reconcile (all orders)", f"--since {days_ago(400)}", (0, 1))
        self.of_tenant("erp change --reports-sales (first checks for all orders)")
        self.of_tenant("erp reconcile (one week)", f"--since {days_ago(7)}", (0, 1))

    def receiver_test(self, service: Erp) -> None:
        """Tests the manual's receiver. `service` stands in for the API, which that announces its changes to."""
        with Place() as place:
            port, settings = str(free_port()), SECRET | {"URL": f"http://{service.address}"}
            receiver = ROOT / "docs/clients/erp_receiver.py"
            place.process = start(place.home, sys.executable, "-B", receiver, "serve", port, env=settings)
            self.of_tenant("erp change (another address)", f"--url http://127.0.0.1:{port}/")
            until("the receiver listens", lambda: is_listening(int(port)))
            self.of_tenant("erp test", "--only wrong-signature --yes")

    def relay(self) -> None:
        with Place() as place:

            def begin() -> None:
                place.process = start(place.home, self.service.program, "relay", env=self.service.settings)
                until("the relay has started", lambda: "relay started" in place.log(), pause=0.005)

            self.timer.timed("relay (until it has started)", begin)

    def syncs(self, receiver: Erp) -> None:
        attempt, shop = partial(self.timer.attempt, self.of_tenant, times=REPEATS), "--channel shop"
        url = Systems().serve()
        self.service.settings |= {"ORDERS_SECRET_API": "ck_1:cs_1"}
        secret = "--secret-env ORDERS_SECRET_ERP"
        attempt("erp set --kind odoo", f"--url {url} --database x {secret}")
        attempt("shop set", f"{shop} --kind woocommerce {secret} --url {url} --api-key-env ORDERS_SECRET_API")
        attempt("erp create-products")
        for group in ("stock", "prices"):
            for verb in ("preview", "enable", "disable") * REPEATS:
                attempt(f"{group} {verb}", shop, times=1)

        connection = f"--url {url} --api-key-env ORDERS_SECRET_API --public-url http://{receiver.address}"
        attempt("shop connect", f"{shop} {connection} --skip-url-check", times=1)
        # The check exits with 1 for a shop that has never sent an event.
        attempt("shop check", shop, (0, 1))
        webhook = f"--kind webhook --url http://{receiver.address}/shop {secret} --allow-private"
        attempt("shop notify", f"{shop} {webhook} --rejections --results")
