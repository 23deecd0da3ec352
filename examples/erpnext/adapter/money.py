"""Books each payment, refund and reversal once, as a payment entry on the bank account of the settings."""

from decimal import Decimal

from .erpnext import CANCELLED, SUBMITTED, digest
from .errors import Rejected


def book(sale, memory, message):
    """Books the message's money, if it has any."""
    if message["type"] == "payment.received":
        payment = message["payment"]
        identity = "payment:" + payment.get("reference", payment["paymentId"])
        book_once(sale, identity, "Receive", payment["amount"], payment.get("paidAt", message["occurredAt"]))

    if message["type"] == "payment.reversed":
        reversal = message["reversal"]
        identity = "reversal:" + reversal["reference"]
        book_once(sale, identity, "Pay", reversal["amount"], reversal.get("reversedAt", message["occurredAt"]))

    if message["type"] == "refund.created":
        refund = message["refund"]
        identity = identity_of_refund(refund)
        if not memory.is_withdrawn(digest(sale.reference, identity)):
            book_once(sale, identity, "Pay", refund["paidOutAmount"], refund.get("refundedAt", message["occurredAt"]))

    if message["type"] == "refund.withdrawn":
        unique_id = digest(sale.reference, identity_of_refund(message["refund"]))
        memory.store_withdrawn(unique_id)

        is_booked = [["order_service_id", "=", unique_id], ["docstatus", "=", SUBMITTED]]
        for entry in sale.erp.documents("Payment Entry", is_booked):
            sale.erp.update(entry, {"docstatus": CANCELLED})


def identity_of_refund(refund):
    return "refund:" + refund.get("externalRefundId", refund["refundId"])


def book_once(sale, identity, direction, amount, timestamp):
    amount = Decimal(amount)
    unique_id = digest(sale.reference, identity)
    if not amount or sale.erp.find("Payment Entry", unique_id):
        return

    if sale.order is None:
        raise Rejected(f"ERPNext has no sales order for {sale.reference}.")

    is_incoming = direction == "Receive"
    bank, receivable = sale.site.settings["bank_account"], sale.site.receivable_account
    date = sale.site.date_of(timestamp)
    entry = {
        "docstatus": SUBMITTED,
        "order_service_id": unique_id,
        "order_service_reference": sale.reference,
        "order_service_money": identity,
        "company": sale.site.settings["company"],
        "payment_type": direction,
        "party_type": "Customer",
        "party": sale.order["customer"],
        "paid_from": receivable if is_incoming else bank,
        "paid_to": bank if is_incoming else receivable,
        "paid_amount": amount,
        "received_amount": amount,
        "posting_date": date,
        "reference_date": date,
        "reference_no": identity.partition(":")[2][:140],
        "references": allocations(sale, amount) if is_incoming else [],
    }
    sale.erp.insert("Payment Entry", entry)


def allocations(sale, amount):
    """A payment goes to the unpaid invoices, or to the order while it has no invoice. The rest stays unallocated."""
    invoices = [invoice for invoice in sale.invoices if invoice["docstatus"] == SUBMITTED and not invoice["is_return"]]
    open_items = [(invoice, invoice["outstanding_amount"]) for invoice in invoices]
    if not invoices and sale.is_active and sale.order["status"] != "Closed":
        open_items = [(sale.order, sale.order["grand_total"] - sale.order["advance_paid"])]

    rows = []
    for document, outstanding in open_items:
        allocated = min(amount, outstanding)
        if allocated > 0:
            target = {"reference_doctype": document["doctype"], "reference_name": document["name"]}
            rows.append({**target, "allocated_amount": allocated})
            amount -= allocated
    return rows
