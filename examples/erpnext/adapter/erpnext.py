"""A client of ERPNext's REST API. Each call is one transaction there."""

import hashlib
import html
import http.client
import json
import re
import urllib.error
import urllib.parse
import urllib.request
from decimal import Decimal

from .errors import Rejected, Unfinished

# The values of a document's `docstatus`.
DRAFT, SUBMITTED, CANCELLED = 0, 1, 2

# ERPNext reports these like broken rules, but they only mean that another request was faster.
RACES = {"DuplicateEntryError", "TimestampMismatchError", "UniqueValidationError", "UpdateAfterSubmitError"}


class NoRedirects(urllib.request.HTTPRedirectHandler):
    """By default, urllib hands the `Authorization` header to a redirect's target, and turns a POST into a GET."""

    def redirect_request(self, *arguments):
        return None


# A redirect raises `HTTPError`, like any other status that is no success.
open_url = urllib.request.build_opener(NoRedirects).open


def digest(*parts):
    """A value for a custom field. ERPNext's indexes ignore case and hold 140 characters, so it is a hash."""
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:32]


def over_http(url, token):
    """Returns a function that sends one request to ERPNext, and returns the response's status and text."""

    def send(method, path, parameters):
        address = url.rstrip("/") + urllib.parse.quote(path)
        headers = {"Authorization": f"token {token}", "Accept": "application/json"}
        body = None

        if method == "GET":
            texts = {key: value if isinstance(value, str) else json.dumps(value) for key, value in parameters.items()}
            address += "?" + urllib.parse.urlencode(texts)
        else:
            headers["Content-Type"] = "application/json"
            body = json.dumps(parameters, default=float).encode()

        request = urllib.request.Request(address, body, headers, method=method)
        try:
            with open_url(request, timeout=60) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode(errors="replace")

    return send


class ErpNext:
    """Raises `Rejected` if ERPNext has said no, and `Unfinished` for every other failure."""

    def __init__(self, send):
        self.send = send

    def get(self, doctype, name):
        return self.request("GET", f"/api/resource/{doctype}/{name}", {})["data"]

    def rows(self, doctype, fields, filters=(), any_of=()):
        """Lists documents, oldest first. A field such as `items.qty` gives one row for each item."""
        query = {
            "fields": fields,
            "filters": filters,
            "or_filters": any_of,
            "order_by": f"`tab{doctype}`.creation asc",
            # ERPNext returns 20 rows by default. The text "0" lifts the limit.
            "limit_page_length": "0",
        }
        return self.request("GET", f"/api/resource/{doctype}", query)["data"]

    def documents(self, doctype, filters=(), any_of=()):
        """Reads whole documents, oldest first."""
        names = dict.fromkeys(row["name"] for row in self.rows(doctype, ["name"], filters, any_of))
        return [self.get(doctype, name) for name in names]

    def find(self, doctype, unique_id):
        """The name of the document with this `order_service_id`, or None."""
        rows = self.rows(doctype, ["name"], [["order_service_id", "=", unique_id]])
        return rows[0]["name"] if rows else None

    def insert(self, doctype, fields):
        try:
            return self.request("POST", f"/api/resource/{doctype}", fields)["data"]
        except Rejected as rejection:
            # ERPNext checks its rules before the unique index. If an earlier attempt has just booked a payment,
            # this one therefore fails with "already fully paid", which is no rejection of the message.
            unique_id = fields.get("order_service_id")
            if unique_id and self.find(doctype, unique_id):
                raise Unfinished(f"An earlier attempt has just created the {doctype}.") from rejection
            raise

    def update(self, document, fields):
        """Changes a document, unless somebody else has changed it since it was read."""
        path = f"/api/resource/{document['doctype']}/{document['name']}"
        return self.request("PUT", path, {**fields, "modified": document["modified"]})["data"]

    def delete(self, document):
        self.request("DELETE", f"/api/resource/{document['doctype']}/{document['name']}", {})

    def call(self, method, **arguments):
        return self.request("POST", f"/api/method/{method}", arguments).get("message")

    def request(self, method, path, parameters):
        try:
            status, text = self.send(method, path, parameters)
        except (OSError, http.client.HTTPException) as error:
            raise Unfinished(f"ERPNext did not respond: {error}") from error

        if 300 <= status < 400:
            raise Unfinished(f"ERPNext responded {status}. Redirects are not followed, so correct `erpnext_url`.")

        try:
            body = json.loads(text, parse_float=Decimal)
        except ValueError as error:
            raise Unfinished(f"ERPNext, or a proxy before it, responded {status} without JSON.") from error

        if status < 300:
            return body

        # A wrong key or a missing role (401 and 403) is no fault of the message. Nor is a read that fails.
        kind = body.get("exc_type")
        breaks_a_rule = method != "GET" and status in (404, 409, 417) and kind and kind not in RACES
        if breaks_a_rule:
            raise Rejected(f"ERPNext says: {explanation(body)}")
        raise Unfinished(f"ERPNext responded {status}: {explanation(body)}")


def explanation(body):
    """ERPNext's own words for an error, without their HTML."""
    messages = [json.loads(message) for message in json.loads(body.get("_server_messages", "[]"))]
    errors = [str(message["message"]) for message in messages if message.get("raise_exception")]
    text = " ".join(errors) or body.get("exception") or body.get("exc_type") or "no reason"
    return html.unescape(re.sub(r"<[^>]+>", "", text))
