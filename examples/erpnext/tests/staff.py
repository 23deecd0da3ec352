"""What staff do in ERPNext, through the calls that its buttons make. Each action returns a document's name."""

from adapter.erpnext import CANCELLED, SUBMITTED

SALES_ORDER = "erpnext.selling.doctype.sales_order.sales_order"


class Staff:
    def __init__(self, erp):
        self.erp = erp

    def ship(self, order, quantities=None, tracking_number=None):
        """Ships these quantities by item code, or everything."""
        note = self.erp.call(f"{SALES_ORDER}.make_delivery_note", source_name=order)
        if quantities:
            rows = [row for row in note["items"] if row["item_code"] in quantities]
            note["items"] = [{**row, "qty": quantities[row["item_code"]]} for row in rows]
        return self.save_and_submit({**note, "lr_no": tracking_number, "transporter_name": "DHL"})

    def take_back(self, note, qty):
        """Takes back pieces of a delivery note's first row."""
        method = "erpnext.stock.doctype.delivery_note.delivery_note.make_sales_return"
        returned = self.erp.call(method, source_name=note)
        return self.save_and_submit({**returned, "items": [{**returned["items"][0], "qty": -qty}]})

    def invoice(self, order, **changes):
        invoice = self.erp.call(f"{SALES_ORDER}.make_sales_invoice", source_name=order)
        advances = {"allocate_advances_automatically": 1, "only_include_allocated_payments": 1}
        return self.save_and_submit({**invoice, **advances, "payment_schedule": [], **changes})

    def book_payment(self, invoice):
        method = "erpnext.accounts.doctype.payment_entry.payment_entry.get_payment_entry"
        entry = self.erp.call(method, dt="Sales Invoice", dn=invoice, bank_account="Bank - ES")
        return self.save_and_submit({**entry, "reference_no": "Statement 1", "reference_date": entry["posting_date"]})

    def close(self, order):
        self.erp.call(f"{SALES_ORDER}.update_status", name=order, status="Closed")
        return order

    def submit(self, doctype, name):
        return self.erp.update(self.erp.get(doctype, name), {"docstatus": SUBMITTED})["name"]

    def cancel(self, doctype, name):
        return self.erp.update(self.erp.get(doctype, name), {"docstatus": CANCELLED})["name"]

    def amend(self, doctype, name, **changes):
        """Copies a cancelled document with every field, as Amend does, and clears the unique id."""
        copy = as_new(self.erp.get(doctype, name))
        fresh = {"amended_from": name, "order_service_id": None, "status": "Draft", "payment_schedule": []}
        return self.save_and_submit({**copy, **fresh, **changes})

    def save_and_submit(self, document):
        draft = self.erp.insert(document["doctype"], document)
        return self.erp.update(draft, {"docstatus": SUBMITTED})["name"]


def as_new(document):
    copy = {key: value for key, value in document.items() if key not in ("name", "parent", "creation", "modified")}
    tables = {key: [as_new(row) for row in rows] for key, rows in copy.items() if isinstance(rows, list)}
    return {**copy, **tables, "docstatus": 0}
