"""Tells the service which sales have changed in ERPNext, so that it checks them within seconds.

This only makes the service faster. Whatever a poll misses, the service finds in its own next check.
"""

import json
import logging
import time
import urllib.request

from .erpnext import CANCELLED, open_url

INTERVAL_SECONDS = 15
# A document gets its `modified` before its transaction commits, so each poll reaches back into the previous one.
OVERLAP_SECONDS = 15
FIRST_POLL_SECONDS = 3600

log = logging.getLogger(__name__)


def run(erp, site, service_key):
    since = time.time() - FIRST_POLL_SECONDS
    while True:
        started = time.time()
        try:
            request_checks(site.settings["service_url"], service_key, changed_references(erp, site, since, started))
            since = started - OVERLAP_SECONDS
        except Exception as error:
            log.warning("The poll has failed, and will be repeated: %s", error)
        time.sleep(INTERVAL_SECONDS)


def changed_references(erp, site, since, now):
    """A draft invoice, a credit note or a payment does not change its order's `modified`, so each type is asked."""
    is_recent = ["modified", ">=", site.local_time_of(since)]

    # `names` collects the sales orders and invoices to which a changed document refers.
    payments = erp.rows("Payment Entry", ["order_service_reference", "references.reference_name"], [is_recent])
    names = values(payments, "reference_name")

    invoice_fields = ["order_service_reference", "items.sales_order"]
    invoices = erp.rows("Sales Invoice", invoice_fields, [is_recent]) + named(
        erp, "Sales Invoice", invoice_fields, names
    )
    notes = erp.rows("Delivery Note", ["items.against_sales_order"], [is_recent])
    names |= values(invoices, "sales_order") | values(notes, "against_sales_order")

    # A cancellation by staff becomes news only when the time for an amendment is over.
    wait = 60 * site.settings["amendment_minutes"]
    has_become_final = [
        ["docstatus", "=", CANCELLED],
        ["modified", ">=", site.local_time_of(since - wait)],
        ["modified", "<=", site.local_time_of(now - wait)],
    ]

    fields = ["order_service_reference"]
    orders = erp.rows("Sales Order", fields, [is_recent]) + erp.rows("Sales Order", fields, has_become_final)
    orders += named(erp, "Sales Order", fields, names)
    return sorted(values(payments + invoices + orders, "order_service_reference"))


def named(erp, doctype, fields, names):
    # The names are a part of the URL, whose length is limited.
    return [row for batch in batches(sorted(names), 50) for row in erp.rows(doctype, fields, [["name", "in", batch]])]


def request_checks(service_url, service_key, references):
    headers = {"Authorization": f"Bearer {service_key}", "Content-Type": "application/json"}
    for batch in batches(references, 100):
        body = json.dumps({"references": batch}).encode()
        request = urllib.request.Request(service_url.rstrip("/") + "/v1/checks", body, headers)
        open_url(request, timeout=30).close()


def values(rows, field):
    return {row[field] for row in rows if row.get(field)}


def batches(items, size):
    return [items[start : start + size] for start in range(0, len(items), size)]
