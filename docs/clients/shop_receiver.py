"""An example webhook receiver for a shop without a connector. It learns of parcels, of orders that were
cancelled elsewhere or rejected by the ERP, and of each command's result. Replace `apply` with your shop's code. Needs
Python 3.9.

    ORDERS_SECRET_SHOP=... python3 shop_receiver.py 8091

SHOP_DATABASE names its file (shop.db). docs/guides/own-shop.md shows how to connect it.
"""

import base64
import hashlib
import hmac
import json
import os
import sqlite3
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

SECRET = base64.b64decode(os.environ["ORDERS_SECRET_SHOP"].removeprefix("whsec_"))

SHOP = sqlite3.connect(os.environ.get("SHOP_DATABASE", "shop.db"), timeout=30)
SHOP.executescript("""
CREATE TABLE IF NOT EXISTS messages (id TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS orders (reference TEXT PRIMARY KEY, status DEFAULT 'active', fulfilment DEFAULT 'open');
CREATE TABLE IF NOT EXISTS parcels (reference TEXT, name TEXT, tracking_number TEXT, PRIMARY KEY (reference, name));
CREATE TABLE IF NOT EXISTS results (command TEXT, key TEXT, status TEXT, error TEXT, PRIMARY KEY (command, key));
""")


def receive(message_id, message):
    """Applies a message once. Its id is stored in the same transaction as its effect."""
    # The shop may reopen a cancelled order. A late copy of the cancellation must not cancel it again.
    with SHOP:
        is_new = SHOP.execute("INSERT OR IGNORE INTO messages VALUES (?)", (message_id,)).rowcount == 1
        if is_new:
            apply(message)


def apply(message):
    reference = message["reference"]

    # A real shop has this row already, and finds it by `externalOrderId`.
    SHOP.execute("INSERT OR IGNORE INTO orders (reference) VALUES (?)", (reference,))

    # A parcel comes again when its tracking changes, and under a new message id after a restore of the service.
    if message["type"] == "order.shipped":
        shipment = message["shipment"]
        SHOP.execute(
            "REPLACE INTO parcels VALUES (?, ?, ?)",
            (reference, shipment["externalShipmentId"], shipment.get("trackingNumber")),
        )

    # The fulfilment is 'open', 'partly' or 'shipped'. A message that only changes the tracking has none.
    if "fulfilment" in message:
        SHOP.execute("UPDATE orders SET fulfilment = ? WHERE reference = ?", (message["fulfilment"], reference))

    if message["type"] == "order.cancelled_at_erp":
        set_status(reference, "cancelled")

    if message["type"] == "order.rejected":
        set_status(reference, "rejected")

    # A real shop finds the command that it has stored under this key, and alerts its staff if that has failed.
    if message["type"] == "operation.updated":
        operation = message["operation"]
        SHOP.execute(
            "INSERT INTO results VALUES (?, ?, ?, ?) ON CONFLICT (command, key) DO UPDATE"
            " SET status = excluded.status, error = excluded.error WHERE status NOT IN ('succeeded', 'failed')",
            (operation["command"], message["idempotencyKey"], operation["status"], operation["error"]),
        )


def set_status(reference, status):
    SHOP.execute("UPDATE orders SET status = ? WHERE reference = ?", (status, reference))


class Receiver(BaseHTTPRequestHandler):
    # Requests are served one at a time, so a client that has stalled must not keep its turn.
    timeout = 10

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if not self.is_signed(body):
            self.respond(401)
            return

        receive(self.headers["Webhook-Id"], json.loads(body))
        self.respond(200)

    def is_signed(self, body):
        sent_at = self.headers.get("Webhook-Timestamp", "")
        if not sent_at.isdecimal() or abs(time.time() - int(sent_at)) > 300:
            return False

        signed = f"{self.headers.get('Webhook-Id')}.{sent_at}.".encode() + body
        expected = b"v1," + base64.b64encode(hmac.digest(SECRET, signed, hashlib.sha256))

        # While the secret is rotated, the service signs with both the new and the old one.
        signatures = self.headers.get("Webhook-Signature", "").encode().split()
        return any(hmac.compare_digest(expected, signature) for signature in signatures)

    def do_GET(self):
        """Says whether the message with this id has arrived. The service also tests the connection in this way."""
        if not self.is_signed(b""):
            self.respond(401)
            return

        found = SHOP.execute("SELECT 1 FROM messages WHERE id = ?", (self.path.rpartition("/")[2],)).fetchall()
        self.respond(200 if found else 404)

    def respond(self, status):
        self.send_response(status)
        self.send_header("Cache-Control", "no-store")
        self.send_header("Content-Length", "0")
        self.end_headers()


server = HTTPServer(("127.0.0.1", int(sys.argv[1])), Receiver)
print(f"listening on 127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
