"""The HTTP side of the receiver: signatures, routes and status codes."""

import base64
import hashlib
import hmac
import json
import logging
import time
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .errors import Rejected, Unavailable, Unfinished

PATH = "/orders"
LARGEST_BODY = 16 * 1024 * 1024

log = logging.getLogger(__name__)


def is_signed(secret, headers, body, now):
    timestamp = headers.get("webhook-timestamp", "")
    if not timestamp.isdecimal() or abs(now - int(timestamp)) > 300:
        return False

    key = base64.b64decode(secret.removeprefix("whsec_"))
    signed = f"{headers.get('webhook-id', '')}.{timestamp}.".encode() + body
    expected = b"v1," + base64.b64encode(hmac.digest(key, signed, hashlib.sha256))
    return any(hmac.compare_digest(expected, given) for given in headers.get("webhook-signature", "").encode().split())


def respond(receiver, method, path, body):
    """The status and the body of the response to a signed request."""
    try:
        if method == "POST" and path == PATH:
            return 200, receiver.receive(json.loads(body))

        if method == "GET" and path.startswith(PATH + "/"):
            answer = receiver.look_up(urllib.parse.unquote(path.removeprefix(PATH + "/")))
            return (200, answer) if answer else (404, {"code": "sale_not_found"})

        return 404, {"message": f"The adapter's URL ends in {PATH}."}
    except Rejected as error:
        return 422, {"message": str(error)}
    except Unavailable as error:
        # With `Retry-After`, the service would pause the messages of all other orders too.
        return 503, {"message": str(error)}
    except Unfinished as error:
        return 500, {"message": str(error)}


def listen(receiver, secret, port):
    """Returns a server on the loopback address. For a service on another machine, put a proxy with TLS before it."""

    class Handler(BaseHTTPRequestHandler):
        timeout = 30

        def do_GET(self):
            self.do_POST()

        def do_POST(self):
            length = self.headers.get("Content-Length", "0")
            if not length.isdecimal() or int(length) > LARGEST_BODY:
                self.send_json(413, {"message": "The message is too large."})
                return

            body = self.rfile.read(int(length))
            if not is_signed(secret, self.headers, body, time.time()):
                self.send_json(401, {"message": "The signature is wrong or too old."})
                return

            try:
                status, answer = respond(receiver, self.command, self.path, body)
            except Exception:
                log.exception("A request has failed.")
                status, answer = 500, {"message": "The adapter has failed. See its log."}
            self.send_json(status, answer)

        def send_json(self, status, answer):
            log.info("%s %s: %s %s", self.command, self.path, status, answer.get("message", ""))
            body = json.dumps(answer).encode()
            self.send_response_only(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Cache-Control", "no-store")
            self.end_headers()
            self.wfile.write(body)

    return ThreadingHTTPServer(("127.0.0.1", port), Handler)
