"""An example client that creates each order exactly once, despite lost responses. Needs Python 3.9 and nothing else.

    SHOP_KEY=osk_... python3 order_client.py http://127.0.0.1:8080 intents < order.json

Each run persists the order from standard input, then sends all pending orders. Give every order a
`channel` (your shop) and an `externalOrderId` (your order id): the pair prevents duplicates even after the key expires.
The exit code is 1 if an order was rejected, is a duplicate or is still pending.
"""

import json
import os
import random
import sys
import time
import uuid
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

TIMEOUT = 10  # seconds per attempt: above the service's wait limit (5 s)
BUDGET = float(os.environ.get("SHOP_BUDGET", "60"))  # seconds per order and run; the next run continues
# The order itself is wrong. An expired key without a link to an order stands for an earlier rejection.
REJECTED = ("InvalidRequest", "MalformedRequest", "IdempotencyKeyExpired")


def remember(folder: Path, order: str) -> None:
    """Persists the order under a new idempotency key. In a shop, do this in the transaction that stores the purchase."""
    intent = folder / f"{uuid.uuid4()}.json"
    with open(intent.with_suffix(".new"), "w", encoding="utf-8") as file:
        file.write(order)
        file.flush()
        os.fsync(file.fileno())
    intent.with_suffix(".new").rename(intent)


def attempt(url: str, key: str, order: bytes) -> tuple[int, dict, float]:
    """Makes one attempt. Returns the status (0: outcome unknown), the body and the Retry-After delay."""
    headers = {"Authorization": f"Bearer {os.environ['SHOP_KEY']}", "Content-Type": "application/json"}
    request = Request(f"{url.rstrip('/')}/v1/orders", order, {**headers, "Idempotency-Key": key})
    try:
        try:
            response = urlopen(request, timeout=TIMEOUT)
        except HTTPError as error:  # still a response
            response = error
        with response:
            status, text = response.status, response.read()
            pause = response.headers.get("Retry-After", "")
    except (OSError, HTTPException) as error:
        print(f"no response from {request.full_url}: {error}", file=sys.stderr)
        return 0, {}, 0
    try:
        reply = json.loads(text)
    except ValueError:  # such as a proxy's error page
        reply = {}
    if not isinstance(reply, dict) or not ("links" in reply or "error" in reply):
        print(f"{status} from {request.full_url} is not the order service's response", file=sys.stderr)
        status, reply = 0, {}
    in_progress = reply.get("error") == "IdempotencyKeyInProgress"  # a 409 to retry, unlike a conflict
    is_created = status in (200, 201) and "links" in reply
    is_client_error = 400 <= status < 500 and status not in (408, 429) and not in_progress
    return status if is_created or is_client_error else 0, reply, float(pause) if pause.isdigit() else 0


def send(url: str, intent: Path) -> tuple[bool, str]:
    """Retries with the same key and payload until the outcome is known. Returns whether it was created, and a summary."""
    end, longest = time.monotonic() + BUDGET, 0.5
    previous_error = None
    while True:
        status, reply, wait = attempt(url, intent.stem, intent.read_bytes())
        error = reply.get("error")
        # A body that was cut off on its way is malformed too, so that error counts only if it repeats.
        if status and (error != "MalformedRequest" or error == previous_error):
            break
        previous_error = error
        pause, longest = max(wait, random.uniform(0, longest)), min(longest * 2, 30)
        if time.monotonic() + pause > end:
            return False, "pending: outcome unknown, the next run retries"
        time.sleep(pause)
    intent.with_suffix(".response").write_text(json.dumps(reply), encoding="utf-8")
    links = reply.get("links", {})
    link = links.get("order") or links.get("self")
    if link and (status < 300 or error == "IdempotencyKeyExpired"):
        intent.unlink()
        return True, link
    if error == "DuplicateOrder":
        intent.rename(intent.with_suffix(".duplicate"))
        return False, f"duplicate: {link} already exists, and this payload was not applied"
    if error in REJECTED:
        intent.rename(intent.with_suffix(".rejected"))
        return False, f"rejected: {error}: {reply['message']}"
    # Any other error, such as a wrong URL or API key, is no verdict on the order. Keep it.
    return False, f"pending: {status} from {url}: {reply.get('detail', 'check the URL')}"


if __name__ == "__main__":
    address, place = sys.argv[1], Path(sys.argv[2])
    place.mkdir(exist_ok=True)
    if purchase := sys.stdin.read().strip():
        remember(place, purchase)
    exit_code = 0
    for waiting in place.glob("*.json"):
        is_created, summary = send(address, waiting)
        print(waiting.stem, summary, flush=True)
        if not is_created:
            exit_code = 1
    sys.exit(exit_code)
