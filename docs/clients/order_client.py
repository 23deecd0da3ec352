"""Sends orders so that each becomes one order, whatever is lost on the way. Needs Python 3.9 and nothing else.

    SHOP_KEY=osk_... python3 order_client.py http://127.0.0.1:8080 intents < order.json

A run writes down the order that it reads, and then sends all that is not done yet, also of earlier runs. Every order has a
`channel` (your shop) and an `externalOrderId` (your id of the order): the service makes one order of the two, for ever.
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

TIMEOUT = 10  # seconds for one try: longer than the service may wait (5 s)
BUDGET = float(os.environ.get("SHOP_BUDGET", "60"))  # seconds for one order in one run; the next run goes on


def remember(folder: Path, order: str) -> None:
    """Writes the order down under a new key. A shop does this in the transaction that stores the purchase."""
    intent = folder / f"{uuid.uuid4()}.json"
    with open(intent.with_suffix(".new"), "w", encoding="utf-8") as file:
        file.write(order)
        file.flush()
        os.fsync(file.fileno())
    intent.with_suffix(".new").rename(intent)


def attempt(url: str, key: str, order: bytes) -> tuple[int, dict, float]:
    """Sends once. Returns the status, the answer and the pause that the service asks for; 0 is "no clear answer"."""
    headers = {"Authorization": f"Bearer {os.environ['SHOP_KEY']}", "Content-Type": "application/json"}
    request = Request(f"{url}/v1/orders", order, {**headers, "Idempotency-Key": key})
    try:
        try:
            response = urlopen(request, timeout=TIMEOUT)
        except HTTPError as error:  # an answer, too
            response = error
        with response:
            status, text = response.status, response.read()
            pause = response.headers.get("Retry-After", "")
    except (OSError, HTTPException):
        return 0, {}, 0
    try:
        answer = json.loads(text)
    except ValueError:  # a page of a proxy is no answer of the service
        answer = {}
    is_ours = "links" in answer or "error" in answer
    in_progress = answer.get("error") == "IdempotencyKeyInProgress"  # a 409 to retry, unlike a conflict
    is_clear = is_ours and status < 500 and status not in (408, 429) and not in_progress
    return status if is_clear else 0, answer, float(pause) if pause.isdigit() else 0


def send(url: str, intent: Path) -> str:
    """Sends an order until the answer is clear: always the same key, always the same bytes. Says what became of it."""
    end, longest = time.monotonic() + BUDGET, 0.5
    while True:
        status, answer, asked = attempt(url, intent.stem, intent.read_bytes())
        if status in (401, 403):
            return f"waits for a valid API key: {answer['error']}"
        if status:
            break
        pause, longest = max(asked, random.uniform(0, longest)), min(longest * 2, 30)
        if time.monotonic() + pause > end:
            return "waits for the next run: no clear answer yet"
        time.sleep(pause)
    intent.with_suffix(".answer").write_text(json.dumps(answer), encoding="utf-8")
    intent.unlink()
    # Of these two the order is there already, made under another key or long ago.
    if status < 300 or answer["error"] in ("DuplicateOrder", "IdempotencyKeyExpired"):
        links = answer["links"]
        return links.get("order") or links.get("self") or links["operation"]
    # Anything else is refused for good. Correct the order: that is a new intent, with a new key.
    return f"refused: {answer['error']}: {answer['message']}"


if __name__ == "__main__":
    address, place = sys.argv[1], Path(sys.argv[2])
    place.mkdir(exist_ok=True)
    if purchase := sys.stdin.read().strip():
        remember(place, purchase)
    for waiting in place.glob("*.json"):
        print(waiting.stem, send(address, waiting), flush=True)
