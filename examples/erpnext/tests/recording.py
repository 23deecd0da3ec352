"""Replays a test's conversation with ERPNext, or records it again if ERPNEXT_URL is set.

A recording has one line for each request with its response. A line that would repeat an earlier one has only that
line's number. The replay fails at the first request that differs, so a change in what the adapter sends must be tried
on a real ERPNext. The README says how.
"""

import functools
import json
import os
import re
import time
import unittest
from pathlib import Path

from adapter import site
from adapter.erpnext import ErpNext, over_http
from adapter.memory import Memory
from adapter.receiver import Receiver

from .staff import Staff

HERE = Path(__file__).parent
SETTINGS = json.loads((HERE.parent / "settings.example.json").read_text())
ERPNEXT_URL = os.environ.get("ERPNEXT_URL")

# A document has about 200 fields. A recording keeps those whose names occur in the adapter as strings.
SOURCE = "".join(path.read_text() for path in (HERE.parent / "adapter").glob("*.py"))
KNOWN_FIELDS = set(re.findall(r"""(?<=["'.])\w+(?=["'])""", SOURCE))
UNUSED_IN_ROWS = {"creation", "modified", "docstatus", "doctype", "description", "transaction_date", "warehouse"}


class Conversation:
    def __init__(self, name):
        self.path = HERE / "recordings" / f"{name}.jsonl"
        self.lines = [] if ERPNEXT_URL else read_lines(self.path.read_text())

    def value(self, label, obtain):
        """Calls `obtain` while recording, and returns what it returned then in a replay."""
        label = json.loads(json.dumps(label, default=float))
        if ERPNEXT_URL:
            self.lines.append([label, obtain()])
            return self.lines[-1][1]

        recorded_label, value = self.lines.pop(0) if self.lines else ("nothing more", None)
        if recorded_label != label:
            raise AssertionError(f"The recording has\n{recorded_label}\nbut the test asks for\n{label}")
        return value

    def send(self, method, path, parameters):
        def ask_erpnext():
            status, text = over_http(ERPNEXT_URL, os.environ["ERPNEXT_TOKEN"])(method, path, parameters)
            return status, shortened(json.loads(text))

        status, body = self.value([method, path, parameters], ask_erpnext)
        return status, json.dumps(body)

    def end(self):
        if ERPNEXT_URL:
            self.path.write_text(as_text(self.lines))
        elif self.lines:
            raise AssertionError(f"The adapter has not sent {self.lines[0][0]}")


def as_text(lines):
    text = ""
    for number, line in enumerate(lines, start=1):
        first = lines.index(line) + 1
        text += json.dumps(line if first == number else first, separators=(",", ":")) + "\n"
    return text


def read_lines(text):
    lines = [json.loads(line) for line in text.splitlines()]
    return [lines[line - 1] if isinstance(line, int) else line for line in lines]


def shortened(value):
    if isinstance(value, list):
        return [shortened(item) for item in value if not is_unused_field_description(item)]
    if not isinstance(value, dict):
        return value

    kept = KNOWN_FIELDS
    if "fieldname" in value:
        kept = {"fieldname", "unique", "precision"}
    elif "parent" in value:
        kept = KNOWN_FIELDS - UNUSED_IN_ROWS
    return {key: shortened(item) for key, item in value.items() if key in kept}


def is_unused_field_description(item):
    if not isinstance(item, dict) or "fieldname" not in item:
        return False
    return not re.fullmatch(r"order_service_\w+|rate", item["fieldname"] or "")


@functools.cache
def checked_site():
    conversation = Conversation("site")
    checked = site.check(ErpNext(conversation.send), SETTINGS)
    conversation.end()
    return checked


class RecordedTest(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.conversation = Conversation(self._testMethodName.removeprefix("test_"))
        self.addCleanup(self.conversation.end)

        # The time makes the references of each recording new, and dates its messages.
        self.started = self.conversation.value("start", time.time)
        self.seconds_skipped = 0
        self.writes_until_loss = None
        self.erp = ErpNext(self.send)
        self.receiver = Receiver(self.erp, checked_site(), Memory(":memory:"), self.now)

    def now(self):
        return self.conversation.value("time", time.time) + self.seconds_skipped

    def send(self, method, path, parameters):
        response = self.conversation.send(method, path, parameters)
        if method != "GET" and self.writes_until_loss is not None:
            self.writes_until_loss -= 1
            if self.writes_until_loss == 0:
                raise TimeoutError("The test has lost the response.")
        return response

    def staff(self, action, *arguments, **options):
        """Lets staff do something in ERPNext. A replay has only its effect on the later responses."""

        def act():
            staff = Staff(ErpNext(over_http(ERPNEXT_URL, os.environ["ERPNEXT_STAFF_TOKEN"])))
            return getattr(staff, action)(*arguments, **options)

        return self.conversation.value(["staff", action, arguments, options], act)
