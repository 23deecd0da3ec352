"""The changes that the adapter makes to a sales order. Each takes the `Sale`, and keeps it up to date."""

import json
from decimal import Decimal

from .erpnext import CANCELLED, SUBMITTED, digest
from .errors import Rejected, Unfinished
from .parties import digest_of_parties, party_fields
from .rows import document_fields, line_id_of
from .sale import cents


def match_rows(sale, message, rows):
    """Gives the sale these rows: in place if ERPNext allows that, and otherwise in a new sales order."""
    if not sale.is_active:
        create(sale, message, rows)
        return

    obstacle = why_not_in_place(sale, message["order"], rows)
    if obstacle is None:
        update_rows(sale, rows)
        return

    name = sale.order["name"]
    if sale.shipments or any(sale.rows_in(invoice) for invoice in sale.invoices):
        raise Rejected(f"{obstacle} ERPNext needs a new order for that, but {name} is already shipped or invoiced.")
    if not all(row.get("order_service_line") for row in sale.order["items"]):
        raise Rejected(f"{obstacle} ERPNext needs a new order for that, which would lose what staff added to {name}.")
    create(sale, message, rows)


def why_not_in_place(sale, order, rows):
    """ERPNext can change a submitted order's quantities and prices. A row that is added would have no tax."""
    if sale.order["order_service_parties"] != digest_of_parties(sale.reference, order):
        return "The customer or an address has changed."

    existing = [identity(row) for row in sale.order["items"]]
    for row in rows:
        if identity(row) not in existing:
            return f"The line with {row['item_code']} is new, or has another product or tax rate."
    return None


def identity(row):
    # ERPNext finds an item whatever the case of its code, and stores the item's own spelling.
    return row.get("order_service_line"), row["item_code"].lower(), row.get("item_tax_template")


def create(sale, message, rows):
    """Creates a sales order, and cancels the one that it replaces.

    The draft comes first, because it is the step that ERPNext is likely to reject, and can still be deleted.
    """
    order, previous = message["order"], sale.order
    save_draft(sale, message, rows)

    try:
        check_draft(sale.leftover, rows)
        correct_rounding(sale, message, rows)
        if sale.is_active:
            cancel_order(sale)
    except Rejected:
        delete_leftover(sale)
        raise

    submission = {
        "docstatus": SUBMITTED,
        # The hold is a part of the submission, so that the warehouse never sees the order without it.
        "status": "Draft" if message["desired"]["mayShip"] else "On Hold",
        # ERPNext accepts these two only once the previous order is cancelled.
        "amended_from": previous["name"] if previous else None,
        "po_no": order.get("externalOrderNumber") or order.get("externalOrderId"),
    }
    try:
        sale.orders.append(sale.erp.update(sale.leftover, submission))
        sale.leftover = None
    except Rejected as rejection:
        if previous:
            raise Unfinished(f"The draft {sale.leftover['name']} cannot be submitted. {rejection}") from rejection
        delete_leftover(sale)
        raise


def save_draft(sale, message, rows):
    date = sale.site.date_of(message["order"].get("placedAt") or message["occurredAt"])
    fields = {
        **document_fields(sale.site),
        **party_fields(sale.erp, sale.reference, message["order"]),
        # Two attempts at the same step get the same id, and ERPNext's unique index lets only one of them through.
        "order_service_id": digest(sale.reference, len(sale.orders)),
        "order_service_reference": sale.reference,
        "transaction_date": date,
        "delivery_date": date,
        "set_warehouse": sale.site.settings["warehouse"],
        "items": rows,
    }
    if sale.leftover:
        sale.leftover = sale.erp.update(sale.leftover, fields)
    else:
        sale.leftover = sale.erp.insert("Sales Order", fields)


def check_draft(draft, rows):
    """Rejects a draft in which ERPNext has replaced our values."""
    for position, row in enumerate(rows):
        saved = draft["items"][position]
        if saved.get("item_tax_template") != row["item_tax_template"]:
            raise Rejected(f'The item {row["item_code"]} does not allow the tax template "{row["item_tax_template"]}".')
        if saved["conversion_factor"] != 1:
            raise Rejected(f"The item {row['item_code']} is sold by the {saved['uom']}, and not by the piece.")


def correct_rounding(sale, message, rows):
    """Adds charges of some cents, so that the draft has the shop's total and the shop's tax.

    ERPNext rounds each row's net amount, and then the tax of their sum. Forty rows of 0.99 at 19 % thus come to 39.51
    with 6.31 of tax, where the shop has 39.60 with 6.40.
    """
    draft, desired = sale.leftover, message["desired"]
    limit = Decimal("0.01") * len(rows)

    rounding = Decimal(message["order"].get("totals", {}).get("rounding", 0))
    total = sum(cents(row["qty"] * row["rate"]) for row in rows) + rounding
    missing = total - cents(draft["grand_total"])
    if abs(missing - rounding) > limit:
        raise Rejected(f"ERPNext calculates a total of {draft['grand_total']} instead of {total}.")

    # The desired tax is that of these rows only while nothing is credited. A gap above the limit is no rounding, and
    # is left for the service to report.
    amounts = {}
    if "taxes" in desired and "netSale" in desired and Decimal(desired["netSale"]) == total:
        amounts = {account: gap for account, gap in missing_taxes(sale, desired).items() if abs(gap) <= limit}
    amounts[sale.site.round_off_account] = missing - sum(amounts.values())

    charges = [
        {"charge_type": "Actual", "account_head": account, "description": "Rounding", "tax_amount": amount}
        for account, amount in amounts.items()
        if amount
    ]
    if charges:
        sale.leftover = sale.erp.update(draft, {"taxes": document_fields(sale.site)["taxes"] + charges})


def missing_taxes(sale, desired):
    """How much tax the draft lacks, by account."""
    wanted = {Decimal(tax["rate"]): Decimal(tax["amount"]) for tax in desired["taxes"]}
    charged = {row["account_head"]: row["tax_amount"] for row in sale.leftover["taxes"]}
    return {account: wanted.get(rate, 0) - charged[account] for account, rate in sale.site.tax_accounts.items()}


def match_quantities(sale, desired):
    """Changes only the quantities of products. Nothing more ships of one that the shop has removed or replaced."""
    quantities = {(line.get("lineId"), line.get("sku", "").lower()): Decimal(line["qty"]) for line in desired["lines"]}
    rows = []

    for row in sale.order["items"]:
        line_id = line_id_of(row)
        is_product_with_id = line_id and row in sale.product_rows
        qty = quantities.get((line_id, row["item_code"].lower()), 0) if is_product_with_id else row["qty"]
        rows.append({**row, "qty": qty})
    update_rows(sale, rows)


def update_rows(sale, rows):
    """Changes quantities and prices. Rows that staff have added stay, and so does what has shipped."""
    wanted = {row.get("order_service_line"): row for row in rows}
    changed = []

    for row in sale.order["items"]:
        qty, rate = row["qty"], row["rate"]
        if row.get("order_service_line"):
            qty, rate = new_quantity_and_rate(sale, row, wanted.get(row["order_service_line"]))

        # ERPNext deletes a row that is left out.
        if qty:
            kept = {field: row[field] for field in ("item_code", "uom", "conversion_factor", "delivery_date")}
            changed.append({**kept, "docname": row["name"], "qty": qty, "rate": rate})

    before = [(row["name"], row["qty"], row["rate"]) for row in sale.order["items"]]
    if [(row["docname"], row["qty"], row["rate"]) for row in changed] == before:
        return

    sale.erp.call(
        "erpnext.controllers.accounts_controller.update_child_qty_rate",
        parent_doctype="Sales Order",
        parent_doctype_name=sale.order["name"],
        trans_items=json.dumps(changed, default=float),
    )
    sale.orders[-1] = sale.erp.get("Sales Order", sale.order["name"])


def new_quantity_and_rate(sale, row, wanted):
    qty = max(wanted["qty"] if wanted else 0, min(row["qty"], sale.shipped(row)))
    if not row["billed_amt"]:
        return qty, wanted["rate"] if wanted else row["rate"]

    # An invoiced row keeps its price, and an invoiced charge stays. The credit note makes up the difference.
    if row not in sale.product_rows:
        return max(qty, row["qty"]), row["rate"]

    if qty < row["qty"] and cents(qty * row["rate"]) < row["billed_amt"]:
        raise Rejected(
            f"ERPNext cannot reduce {row['item_code']} on {sale.order['name']}, because it is already invoiced. "
            "Credit those pieces, and close the order once the rest has shipped."
        )
    return qty, row["rate"]


def cancel_order(sale):
    if sale.order["status"] == "Closed":
        raise Rejected(f"Staff have closed {sale.order['name']}, and ERPNext cancels no closed order.")
    sale.orders[-1] = sale.erp.update(sale.order, {"docstatus": CANCELLED})


def delete_leftover(sale):
    try:
        sale.erp.delete(sale.leftover)
    except Rejected as rejection:
        # An earlier attempt may just have submitted the draft.
        raise Unfinished(f"The draft {sale.leftover['name']} could not be deleted. {rejection}") from rejection
    sale.leftover = None


def set_status(sale, status):
    """Sets "On Hold" or "Closed". "Draft" is ERPNext's word for ending either."""
    name = sale.order["name"]
    sale.erp.call("erpnext.selling.doctype.sales_order.sales_order.update_status", name=name, status=status)
    sale.orders[-1] = sale.erp.get("Sales Order", name)
