"""Reads everything that ERPNext has for one reference, and answers questions about it."""

from collections import Counter
from decimal import ROUND_HALF_UP, Decimal
from functools import cached_property

from .erpnext import CANCELLED, DRAFT, SUBMITTED


def cents(amount):
    return Decimal(amount).quantize(Decimal("0.01"), ROUND_HALF_UP)


class Sale:
    """A sale is a series of sales orders, because ERPNext amends an order by cancelling it and making another.

    Amend copies our reference to the new order, and our line ids to its rows.
    """

    def __init__(self, erp, site, reference):
        self.erp = erp
        self.site = site
        self.reference = reference

        found = erp.documents("Sales Order", [["order_service_reference", "=", reference]])
        self.orders = [order for order in found if self.has_our_reference(order)]

        # A draft with our unique id is left over from an attempt that was interrupted before it could submit.
        is_interrupted = self.orders and self.orders[-1]["docstatus"] == DRAFT and is_ours(self.orders[-1])
        self.leftover = self.orders.pop() if is_interrupted else None

    def has_our_reference(self, document):
        """ERPNext's filters ignore case, but `web/a1` and `web/A1` are two orders."""
        return document.get("order_service_reference") == self.reference

    @property
    def order(self):
        """The newest sales order, or None."""
        return self.orders[-1] if self.orders else None

    @property
    def order_names(self):
        return [order["name"] for order in self.orders]

    @property
    def is_active(self):
        return self.order is not None and self.order["docstatus"] == SUBMITTED

    def was_just_cancelled(self, now):
        """Whether staff may still be typing the order that is to replace the cancelled one."""
        if self.order["docstatus"] != CANCELLED:
            return False
        return now < self.site.seconds_of(self.order["modified"]) + 60 * self.site.settings["amendment_minutes"]

    @cached_property
    def all_invoices(self):
        """Invoices and credit notes, with the cancelled ones. Our own credit notes name only the reference."""
        links = [
            ["Sales Invoice Item", "sales_order", "in", self.order_names],
            ["order_service_reference", "=", self.reference],
        ]
        found = self.erp.documents("Sales Invoice", any_of=links)
        return [invoice for invoice in found if self.has_our_reference(invoice) or self.rows_in(invoice)]

    @property
    def invoices(self):
        return [invoice for invoice in self.all_invoices if invoice["docstatus"] != CANCELLED]

    @cached_property
    def all_movements(self):
        """Delivery notes, and invoices that move stock themselves, with drafts and cancelled ones."""
        link = ["Delivery Note Item", "against_sales_order", "in", self.order_names]
        notes = self.erp.documents("Delivery Note", [link])
        invoices = [invoice for invoice in self.all_invoices if invoice["update_stock"]]
        return sorted(notes + invoices, key=lambda document: document["creation"])

    @property
    def shipments(self):
        return [note for note in self.all_movements if note["docstatus"] == SUBMITTED and not note["is_return"]]

    @property
    def returns(self):
        return [note for note in self.all_movements if note["docstatus"] == SUBMITTED and note["is_return"]]

    def rows_in(self, document):
        """This sale's rows of a delivery note or an invoice, which may also have rows of other orders."""
        names = self.order_names
        return [row for row in document["items"] if row.get("against_sales_order", row.get("sales_order")) in names]

    def quantity_in(self, documents, order_row):
        rows = [row for document in documents for row in document["items"]]
        return sum(abs(row["qty"]) for row in rows if row.get("so_detail") == order_row["name"])

    def shipped(self, row):
        return self.quantity_in(self.shipments, row)

    def returned(self, row):
        return self.quantity_in(self.returns, row)

    def invoiced(self, row):
        return self.quantity_in([invoice for invoice in self.invoices if not invoice["is_return"]], row)

    @property
    def product_rows(self):
        charges = self.site.settings["charge_items"].values()
        return [row for row in self.order["items"] if row["item_code"] not in charges]

    @property
    def has_undelivered_goods(self):
        """Whether ERPNext's rows still ask for goods. A returned piece counts as undelivered there."""
        return any(row["qty"] > row["delivered_qty"] for row in self.product_rows)

    def to_invoice(self, is_closed):
        """What staff are still going to invoice, including tax, by the name of its item tax template.

        ERPNext's `billed_amt` ignores drafts, and takes a discount on an invoice for an amount that is still
        to be invoiced. So this counts pieces. Of a closed order, only what has shipped is invoiced.
        """
        amounts = Counter()
        if not self.order["total"] or (is_closed and not self.shipments):
            return amounts

        # The factor differs from 1 if the order has a discount or a rounding charge.
        factor = self.order["grand_total"] / self.order["total"]
        products = self.product_rows
        for row in self.order["items"]:
            sold = self.shipped(row) if is_closed and row in products else max(row["qty"], self.shipped(row))
            pieces = max(0, sold - self.returned(row) - self.invoiced(row))
            amounts[row.get("item_tax_template")] += row["amount"] * pieces / row["qty"] * factor
        return amounts

    def share_of(self, invoice):
        """This sale's part of an invoice: its total, and its tax by rate. Both are negative for a credit note.

        The tax is None for an invoice that also covers other orders, because ERPNext does not divide it.
        """
        own_rows = self.rows_in(invoice)
        has_other_orders = any(row.get("sales_order") and row not in own_rows for row in invoice["items"])
        if has_other_orders:
            share = sum(row["amount"] for row in own_rows) / (invoice["total"] or 1)
            return cents(invoice["grand_total"] * share), None

        taxes = Counter()
        for row in invoice["taxes"]:
            # A row without any rate is a charge, such as the rounding.
            rate = self.site.tax_accounts.get(row["account_head"], row["rate"])
            if rate:
                taxes[rate] += row["tax_amount_after_discount_amount"]
        return cents(invoice["grand_total"]), taxes


def is_ours(document):
    """Whether the adapter has made a document. Staff clear the unique id in their amended copies."""
    return bool(document.get("order_service_id"))
