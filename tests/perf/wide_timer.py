"""The stopwatch of `make bench ONLY=wide`."""

import re
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable
from datetime import date, timedelta
from functools import partial
from itertools import count
from statistics import median
from typing import Any
from urllib.parse import urlencode

import wide_data
from fixtures import Service
from wide_data import Client, Failed, Json

REPEATS = 5
# Numbers that the generated orders don't have.
NUMBERS = count(1_000_000_000)


def days_ago(days: int) -> str:
    return str(date.today() - timedelta(days=days))


class Turns:
    """Runs one thread at a time. Threads that alternate are affected alike when the machine slows down."""

    def __init__(self) -> None:
        self.queue: deque[int] = deque()
        self.changed = threading.Condition()

    def __enter__(self) -> None:
        with self.changed:
            self.queue.append(threading.get_ident())
            self.changed.wait_for(lambda: self.queue[0] == threading.get_ident())

    def __exit__(self, *_: object) -> None:
        with self.changed:
            self.queue.popleft()
            self.changed.notify_all()

    def give_way(self) -> None:
        """Lets each waiting thread have its turn."""
        with self.changed:
            self.__exit__()
            self.__enter__()


class Timer:
    """Times operations on one service. Its caller must have a turn."""

    def __init__(self, service: Service, turns: Turns) -> None:
        self.service, self.client, self.turns = service, Client(service), turns
        self.milliseconds: dict[str, list[float]] = defaultdict(list)
        self.failures: list[str] = []

    def timed(self, name: str, operation: Callable[[], Any]) -> Any:
        self.turns.give_way()
        began = time.perf_counter()
        result = operation()
        self.milliseconds[name].append((time.perf_counter() - began) * 1000)
        return result

    def attempt(self, step: Callable[..., Any], *arguments: Any, times: int = 1) -> Any:
        """Repeats a step until it fails. A failure is noted, so that the run goes on."""
        try:
            return [step(*arguments) for _ in range(times)][-1]
        except Failed as failure:
            self.failures.append(str(failure))
            return None

    def on(self, service: Service) -> "Timer":
        """A timer for another service, which adds to the same results."""
        other = Timer(service, self.turns)
        other.milliseconds, other.failures = self.milliseconds, self.failures
        return other

    def medians(self) -> dict[str, float]:
        return {name: median(times) for name, times in self.milliseconds.items()}

    def api(self, route: str, body: Json | None = None, of: str = "", headers: dict[str, str] | None = None) -> Any:
        """`of` fills the route's placeholder."""
        method, template = route.split()
        path = re.sub(r"\{\w+\}", of, template)
        return self.timed(route, partial(self.client.send, method, path, body, headers))

    def delivered(self, command: Json) -> Json:
        self.client.send("GET", command["links"]["operation"], headers={"Prefer": "wait=30"})
        return command

    def new_order(self, is_rejected: bool = False) -> Json:
        """The response to an order that the ERP has accepted or rejected."""
        fault = {"extensions": {"sandbox.fault": "reject"}} if is_rejected else {}
        return self.delivered(self.api("POST /v1/orders", wide_data.order(next(NUMBERS)) | fault))

    def difference(self) -> Json:
        """An open issue that an operator can accept."""
        query = {"limit": 100}
        while True:
            page = self.client.send("GET", f"/v1/issues?{urlencode(query)}")
            for issue in page["issues"]:
                if issue["code"] == "net_sale_differs":
                    return issue

            if not page.get("nextCursor"):
                raise Failed("no order differs from the ERP")
            query["cursor"] = page["nextCursor"]
