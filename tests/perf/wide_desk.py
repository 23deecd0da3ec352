"""The desk's pages and forms, for `make bench ONLY=wide`."""

import html
import re
import uuid
from collections import deque
from functools import partial
from typing import NamedTuple
from urllib.parse import parse_qsl, urlencode, urlsplit

from fixtures import TENANT
from wide_data import Failed, Json
from wide_timer import REPEATS, Timer, days_ago

# The query parameters whose value decides how a page is read. Pages that differ only in others count as one.
SELECTORS = {"status", "verdict", "payment", "owed", "shipping", "received", "show"}
# A month that has generated orders at both sizes.
MONTH = days_ago(41)[:7]

# The pages that only a form leads to, or a link that this shop may not get.
FILTERS = ["q=anna", "verdict=not_checked", "owed=to_customers", "owed=by_customers", "received=month", "currency=CHF"]
FILTERS += [f"status={situation}" for situation in ("attention", "waiting", "late", "closed")]
FILTERS += [f"from={days_ago(210)}&to={days_ago(200)}"]
UNLINKED_PAGES = [f"/desk/orders?{query}" for query in FILTERS]
UNLINKED_PAGES += ["/desk/mappings", "/desk/mappings/edit?source=sku:MUG", "/desk/unbooked", "/desk/sign-in"]
UNLINKED_PAGES += [f"/desk/{name}.{kind}" for name in ("orders", "differences", "unbooked") for kind in ("csv", "xlsx")]
UNLINKED_PAGES += [f"/desk/statement{kind}?month={MONTH}" for kind in ("", ".csv", ".xlsx")]


class Form(NamedTuple):
    action: str
    fields: dict[str, str]


def forms_of(page: str) -> list[Form]:
    """The forms that post, each with the values that its inputs have."""
    forms = []
    for action, content in re.findall(r'<form[^>]* method="post" action="([^"]+)"(.*?)</form>', page, re.DOTALL):
        inputs = re.findall(r'<input(?![^>]*checkbox)[^>]* name="([^"]+)" value="([^"]*)"', content)
        forms.append(Form(html.unescape(action), {name: html.unescape(value) for name, value in inputs}))
    return forms


def find(page: str, action: str, **having: str) -> Form:
    """The first form whose action matches this pattern, and that has these values."""
    for form in forms_of(page):
        if re.search(action, form.action) and having.items() <= form.fields.items():
            return form
    raise Failed(f"the desk offers no form for {action} with {having}")


def name_of(link: str) -> str:
    url = urlsplit(link)
    query = sorted(f"{key}={value}" if key in SELECTORS else key for key, value in parse_qsl(url.query))
    return re.sub(r"/[a-z]+_\w+", "/{id}", url.path) + ("?" + "&".join(query) if query else "")


class Desk:
    """A browser that has signed in."""

    def __init__(self, timer: Timer) -> None:
        self.timer = timer
        self.cookie = timer.timed("POST /desk/sign-in", timer.service.sign_in)

    def get(self, link: str) -> str:
        return self.timer.client.send("GET", link, None, {"Cookie": self.cookie}).decode(errors="replace")

    def submit(self, form: Form, **typed: str) -> str:
        headers = {"Cookie": self.cookie, "Sec-Fetch-Site": "same-origin"}
        send = partial(self.timer.client.send, "POST", form.action, urlencode(form.fields | typed), headers)
        return self.timer.timed(f"POST {name_of(form.action)}", send).decode()

    def post(self, action: str, /, **typed: str) -> str:
        """Submits a form that has only the hidden fields of every form."""
        return self.submit(Form(action, {"key": str(uuid.uuid4()), "tenant": TENANT, "back": "/desk"}), **typed)

    def page_of(self, order_id: str) -> str:
        return self.get(f"/desk/orders/{order_id}")

    def pages(self) -> None:
        """Follows the links from the overview, to one page of each kind."""
        waiting, seen = deque([*UNLINKED_PAGES, "/desk"]), set()
        while waiting:
            link = waiting.popleft()
            name = name_of(link)
            is_combination = name.startswith("/desk/orders") and name.count("&") > 1
            if name in seen or is_combination or "/assets/" in name:
                continue

            seen.add(name)
            times = 1 if ".csv" in name or ".xlsx" in name else REPEATS
            page = self.timer.attempt(self.timer.timed, name, partial(self.get, link), times=times)
            waiting += map(html.unescape, re.findall(r'href="(/desk[^"#]*)', page or ""))

    def forms(self) -> None:
        steps = [self.address, self.cancel, self.payment, self.refund, self.rejection, self.bulk, self.difference]
        for step in [*steps, self.answer, self.connections, self.session]:
            self.timer.attempt(step, times=REPEATS)

    def address(self) -> None:
        page = self.get(f"/desk/orders/{self.timer.new_order()['orderId']}/address?kind=shipping")
        address = {"lastName": "Novak", "lines": "Hauptstraße 1", "postalCode": "53111", "city": "Bonn"}
        self.submit(find(page, "/address$"), **address)

    def cancel(self) -> None:
        self.submit(find(self.page_of(self.timer.new_order()["orderId"]), "/cancel$"), reason="Ordered twice.")

    def partly_paid(self) -> Json:
        """The order and the currency, for further money."""
        money = {"orderId": self.timer.new_order()["orderId"], "currency": "EUR"}
        self.timer.delivered(self.timer.client.send("POST", "/v1/payments", money | {"amount": 2, "method": "card"}))
        return money

    def payment(self) -> None:
        form = find(self.page_of(self.partly_paid()["orderId"]), "/money", direction="received")
        page = self.submit(form, amount="1", method="card")
        if form.action.endswith("/review"):
            review = find(page, "/money$")
            self.submit(review._replace(action="/desk/back"))
            self.submit(review)

    def refund(self) -> None:
        timer, money = self.timer, self.partly_paid()
        timer.delivered(timer.client.send("POST", "/v1/refunds", money | {"amount": 1, "returnedVia": "none"}))
        self.submit(find(self.page_of(money["orderId"]), "/return$"), returnedVia="bank")

    def answer(self) -> None:
        """Calls a second refund a duplicate, and corrects that."""
        money = self.partly_paid()
        for refund_id in ("first", "second"):
            refund = {"amount": 1, "externalRefundId": refund_id, "returnedVia": "bank"}
            self.timer.client.send("POST", "/v1/refunds", money | refund)

        question = find(self.page_of(money["orderId"]), "/resolve$", outcome="answer")
        self.submit(question, answer="same_money")
        self.submit(find(self.page_of(money["orderId"]), "/answer$"), answer="separate_money")

    def rejection(self) -> None:
        retried, closed = (self.page_of(self.timer.new_order(is_rejected=True)["orderId"]) for _ in range(2))
        self.submit(find(retried, "/retry$"))
        self.submit(find(closed, "/resolve$", outcome="abandoned"), reason="Ordered by phone.")

    def bulk(self) -> None:
        rejected = self.timer.new_order(is_rejected=True)
        since = find(self.page_of(rejected["orderId"]), "/retry$").fields["since"]
        preview = self.post("/desk/issues", issue=f"{rejected['operationId']}@{since}", action="retry")
        self.submit(find(preview, "/apply$"))

    def difference(self) -> None:
        issue = self.timer.difference()
        form = find(self.page_of(issue["orderId"]), f"/{issue['issueId']}/resolve$")
        self.submit(form, outcome="accept", reason="Agreed.")

    def mapping(self) -> None:
        """The sandbox has no products or mappings, so this needs another ERP."""
        link = "/desk/products/new?source=sku:ARTICLE-00000100&channel=shop"
        self.timer.timed(name_of(link), partial(self.get, link))
        for target in ("SKU-1", ""):
            self.post("/desk/mappings", source="sku:MUG", target=target)

    def connections(self) -> None:
        self.submit(find(self.get("/desk/connections"), "/connections$", connection="erp"))
        for paused in ("true", "false"):
            self.submit(find(self.get("/desk/connections"), "/pause$", connection="erp", paused=paused))

    def session(self) -> None:
        Desk(self.timer).post("/desk/sign-out")
