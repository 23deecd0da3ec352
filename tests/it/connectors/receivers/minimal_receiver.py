"""The least that an ERP's receiver can do. It verifies the signature, and creates each document once, however
often a message is delivered. It follows no change of an order, and reports no sale.

    ORDERS_SECRET_ACME=... python3 minimal_receiver.py 8090 erp.db
"""

import base64
import hashlib
import hmac
import json
import os
import sqlite3
import sys
import time
import urllib.parse
from http.server import BaseHTTPRequestHandler, HTTPServer

SECRET = base64.b64decode(os.environ["ORDERS_SECRET_ACME"].removeprefix("whsec_"))
ERP = sqlite3.connect(sys.argv[2], isolation_level=None)
ERP.execute("CREATE TABLE IF NOT EXISTS documents (number INTEGER PRIMARY KEY, name TEXT UNIQUE, body TEXT)")


def name_of(message, message_id):
    """The document's permanent identity. After a restore, the service may resend it under a new message id."""
    reference = message["reference"]
    if message["type"] == "payment.received":
        return f"payment {reference} {message['payment'].get('reference', message_id)}"
    if message["type"] == "refund.created":
        return f"refund {reference} {message['refund'].get('externalRefundId', message_id)}"
    return f"cancel {reference}" if message["type"] == "order.cancelled" else f"order {reference}"


def make(name, body):
    """Creates the document unless it exists. The unique constraint decides between concurrent requests."""
    return ERP.execute("INSERT OR IGNORE INTO documents (name, body) VALUES (?, ?)", (name, body)).rowcount == 1


def number_of(name):
    return ERP.execute("SELECT number FROM documents WHERE name = ?", (name,)).fetchone()


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.is_signed(body):
            name = name_of(json.loads(body), self.headers["Webhook-Id"])
            self.respond(200 if make(name, body.decode()) else 409, name)
        else:
            self.respond(401)

    def do_GET(self):
        """The lookup that `--unknown-outcome lookup` requires."""
        if self.is_signed(b""):
            name = "order " + urllib.parse.unquote(self.path.rpartition("/")[2])
            self.respond(200 if number_of(name) else 404, name)
        else:
            self.respond(401)

    def is_signed(self, body):
        sent_at = self.headers.get("Webhook-Timestamp", "0")
        text = f"{self.headers.get('Webhook-Id')}.{sent_at}.".encode() + body
        expected = b"v1," + base64.b64encode(hmac.digest(SECRET, text, hashlib.sha256))
        # While the secret is rotated, the service signs with both the new and the old one.
        signatures = self.headers.get("Webhook-Signature", "").encode().split()
        return (
            any(hmac.compare_digest(expected, signature) for signature in signatures)
            and abs(time.time() - int(sent_at)) < 300
        )

    def respond(self, status, name=""):
        number = number_of(name)
        body = json.dumps({"erpReference": f"SO-{number[0]}"} if number else {}).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Cache-Control", "no-store")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


HTTPServer(("127.0.0.1", int(sys.argv[1])), Receiver).serve_forever()
