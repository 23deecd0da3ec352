"""Keeps one draft credit note for whatever the sale is too high. Staff check it, and submit it.

Three mugs for 30 have shipped, and the shop grants 5. The order and its invoice stay at 30, so the draft is for 5.
If the shop grants another 2 before staff have submitted that draft, it becomes 7.
"""

from collections import Counter
from decimal import Decimal

from .erpnext import DRAFT, digest
from .rows import document_fields, priced_row
from .sale import cents, is_ours

# A difference of up to two cents comes from rounding, and the service ignores it too.
TOLERANCE = Decimal("0.02")


def match_net_sale(sale, desired):
    if "netSale" not in desired:
        return

    draft = our_draft(sale)
    total, taxes = books_without(sale, draft)
    credit = total - Decimal(desired["netSale"])
    if credit <= TOLERANCE:
        delete_draft(sale)
        return

    for tax in desired.get("taxes", []):
        taxes[Decimal(tax["rate"])] -= Decimal(tax["amount"])

    # ERPNext counts the pieces of a product that are credited, so an amount needs an item of its own.
    item = sale.site.settings["credit_item"]
    amounts = split_by_rate(credit, taxes, rates_of(sale))
    rows = [priced_row(sale.site, item, -1, amount, rate) for rate, amount in amounts.items()]
    if draft:
        sale.erp.update(draft, {"items": rows})
        return

    # The rows do not name the sales order, because a linked draft would prevent its cancellation.
    note = {
        **document_fields(sale.site),
        "order_service_id": next_unique_id(sale),
        "order_service_reference": sale.reference,
        "is_return": 1,
        "customer": sale.order["customer"],
        "customer_address": sale.order.get("customer_address"),
        "remarks": f"Credit for {sale.order['name']}",
        "items": rows,
    }
    sale.erp.insert("Sales Invoice", note)


def next_unique_id(sale):
    """Two attempts at one credit note get the same id. A number can be taken if staff have deleted a draft invoice."""
    taken = {invoice.get("order_service_id") for invoice in sale.all_invoices}
    number = len(sale.all_invoices)
    while digest(sale.reference, "credit note", number) in taken:
        number += 1
    return digest(sale.reference, "credit note", number)


def delete_draft(sale):
    draft = our_draft(sale)
    if draft:
        sale.erp.delete(draft)


def our_draft(sale):
    return next((note for note in sale.invoices if note["docstatus"] == DRAFT and is_ours(note)), None)


def books_without(sale, draft):
    """The net sale and its tax by rate, as they would be without our draft once everything is invoiced."""
    total, taxes = Decimal(0), Counter()

    for invoice in sale.invoices:
        if invoice is not draft:
            invoice_total, invoice_taxes = sale.share_of(invoice)
            total += invoice_total
            taxes.update(invoice_taxes)

    to_invoice = sale.to_invoice(is_closed=sale.order["status"] == "Closed")
    for rate, template in sale.site.templates.items():
        taxes[rate] += to_invoice[template] * rate / (100 + rate)
    return total + cents(sum(to_invoice.values())), taxes


def rates_of(sale):
    used = {row.get("item_tax_template") for row in sale.order["items"]}
    return [rate for rate, template in sale.site.templates.items() if template in used] or list(sale.site.templates)


def split_by_rate(credit, excess_taxes, rates):
    """Divides a credit so that it has these taxes: 22.60 with 1.90 at 19 % and 0.70 at 7 % are 11.90 and 10.70."""
    amounts = {
        rate: cents(excess_taxes[rate] * (100 + rate) / rate)
        for rate in rates
        if rate and excess_taxes[rate] > TOLERANCE
    }

    # One cent of tax at 7 % stands for 15 cents of goods, so the parts do not add up exactly.
    taxed = sum(amounts.values())
    imprecision = sum(TOLERANCE * (100 + rate) / rate for rate in amounts)
    if 0 in rates and credit - taxed > imprecision:
        return {**amounts, Decimal(0): credit - taxed}
    if not amounts:
        return {max(rates, key=lambda rate: excess_taxes[rate]): credit}

    amounts = {rate: cents(amount * credit / taxed) for rate, amount in amounts.items()}
    amounts[max(amounts, key=amounts.get)] += credit - sum(amounts.values())
    return amounts
