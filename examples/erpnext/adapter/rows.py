"""Translates an order's lines into rows of a sales order. Every price is sent with its tax included.

ERPNext rounds the tax once for a whole document, and a shop may round it for each line. Seven lines of 0.83 at 19 %
therefore cost 6.91 there and 6.93 in the shop. Seven lines of 0.99 including tax cost 6.93 in both.
"""

from decimal import Decimal

from .errors import Rejected
from .sale import cents
from .site import RATE_DECIMALS

PIECE = "C62"


def wanted_rows(site, order, desired):
    """The rows that the sales order is to have. A line of which nothing is to ship has none."""
    if order["currency"] != site.currency:
        raise Rejected(f"The order is in {order['currency']}. The adapter supports only {site.currency}.")

    quantities = {line["lineId"]: line["qty"] for line in desired["lines"] if "lineId" in line}
    # Lines without an id have the same sequence as in the order.
    quantities_without_id = (line["qty"] for line in desired["lines"] if "lineId" not in line)
    rows = []

    for position, line in enumerate(order["items"], start=1):
        qty = Decimal(line["qty"])
        if line["kind"] == "product":
            qty = Decimal(quantities.get(line["lineId"], 0) if "lineId" in line else next(quantities_without_id))

        # This comes before the price, which a line that only repeats its parent need not have.
        if not qty:
            continue

        tax_rate = tax_rate_of(site, order, line, position)
        price = gross_total_of(order, line, position, tax_rate) / Decimal(line["qty"])

        key = f"id:{line['lineId']}" if "lineId" in line else f"position:{position}"
        row = priced_row(site, item_code_of(site, line, position), qty, price, tax_rate)
        rows.append({**row, "order_service_line": key})
    return rows


def line_id_of(row):
    """The `lineId` of a sales order's row. It is None if the line has none, or if staff have added the row."""
    kind, _, value = (row.get("order_service_line") or "").partition(":")
    return value if kind == "id" else None


def priced_row(site, item_code, qty, price, tax_rate):
    return {
        "item_code": item_code,
        "qty": qty,
        "rate": round(price, RATE_DECIMALS),
        # Otherwise ERPNext would charge the list price for a free gift.
        "price_list_rate": 0,
        "item_tax_template": site.templates[tax_rate],
    }


def document_fields(site):
    """What a sales order and a credit note have in common. The tax rows take their rates from each row's template."""
    taxes = [
        {
            "charge_type": "On Net Total",
            "account_head": account,
            "description": f"{rate} %",
            "rate": 0,
            "included_in_print_rate": 1,
        }
        for account, rate in site.tax_accounts.items()
    ]
    return {
        "company": site.settings["company"],
        "currency": site.currency,
        "selling_price_list": site.settings["price_list"],
        "ignore_pricing_rule": 1,
        "disable_rounded_total": 1,
        "taxes": taxes,
    }


def item_code_of(site, line, position):
    if line["unit"] != PIECE:
        raise Rejected(f"Line {position} has the unit {line['unit']}. The adapter supports only pieces.")

    if line["kind"] == "product":
        if "sku" not in line:
            raise Rejected(f"Line {position} has no SKU.")
        return line["sku"]

    if line["kind"] not in site.settings["charge_items"]:
        raise Rejected(f'The setting charge_items names no item for a line of the kind "{line["kind"]}".')
    return site.settings["charge_items"][line["kind"]]


def tax_rate_of(site, order, line, position):
    has_tax_data = any(item.get("taxes") for item in order["items"]) or order.get("totals", {}).get("tax") == "0"
    if not has_tax_data:
        raise Rejected("The order does not state its taxes.")

    taxes = line.get("taxes") or [{"rate": "0"}]
    if len(taxes) > 1 or "rate" not in taxes[0]:
        raise Rejected(f"Line {position} must have exactly one tax rate.")

    rate = Decimal(taxes[0]["rate"])
    if rate not in site.templates:
        raise Rejected(f"The setting tax_templates names no template for {rate} %.")
    return rate


def gross_total_of(order, line, position, tax_rate):
    if "total" in line:
        total = Decimal(line["total"])
    elif "unitPrice" in line:
        total = cents(Decimal(line["unitPrice"]) * Decimal(line["qty"]) / Decimal(line["priceBaseQty"]))
    else:
        raise Rejected(f"Line {position} has no price.")

    if order["pricesIncludeTax"]:
        return total

    stated_taxes = [Decimal(tax["amount"]) for tax in line.get("taxes", []) if "amount" in tax]
    return total + (stated_taxes[0] if stated_taxes else cents(total * tax_rate / 100))
