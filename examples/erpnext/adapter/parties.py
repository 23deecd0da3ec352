"""Finds or creates an order's customer and addresses. The adapter never changes one that exists."""

import re
import threading

from .erpnext import digest
from .errors import Rejected

# Two orders of a new customer can arrive together. The unique id would fail one of them; with this lock, it waits.
CREATING = threading.Lock()

# ERPNext rejects an address whose telephone number has other characters, or more of them.
PHONE = re.compile(r"[0-9 +_,.*#()-]{1,20}")


def digest_of_parties(reference, order):
    """Changes when the shop changes the customer or an address, which ERPNext allows only in a new sales order."""
    return digest(customer_id(reference, order), order.get("billingAddress"), order.get("shippingAddress"))


def party_fields(erp, reference, order):
    """The fields of a sales order that name its customer and addresses."""
    with CREATING:
        customer = find_or_create_customer(erp, reference, order)
        fields = {"customer": customer, "order_service_parties": digest_of_parties(reference, order)}

        if "billingAddress" in order:
            fields["customer_address"] = find_or_create_address(erp, customer, "Billing", order["billingAddress"])
        if "shippingAddress" in order:
            address = order["shippingAddress"]
            fields["shipping_address_name"] = find_or_create_address(erp, customer, "Shipping", address)
        return fields


def customer_id(reference, order):
    """An account of a shop is one customer. A guest is a new customer with each order."""
    is_guest = "customerId" not in order or order.get("customer", {}).get("guest")
    if is_guest:
        return digest("guest", reference)
    return digest("account", order.get("channel"), order["customerId"])


def find_or_create_customer(erp, reference, order):
    unique_id = customer_id(reference, order)
    existing = erp.find("Customer", unique_id)
    if existing:
        return existing

    person = order.get("customer", {})
    business = person.get("business", {})
    name = business.get("name") or name_of(person) or name_of(order.get("billingAddress", {}))
    customer = {
        "order_service_id": unique_id,
        "customer_name": as_title(name or order.get("customerId") or reference),
        "customer_type": "Company" if business else "Individual",
        "tax_id": business.get("vatNumber"),
    }
    return erp.insert("Customer", customer)["name"]


def find_or_create_address(erp, customer, kind, address):
    unique_id = digest(customer, kind, address)
    existing = erp.find("Address", unique_id)
    if existing:
        return existing

    countries = erp.rows("Country", ["name"], [["code", "=", address.get("country", "none").lower()]])
    if not countries:
        raise Rejected(f"The {kind.lower()} address has no country that ERPNext knows.")

    # ERPNext prints neither an address's title nor a recipient, so the recipient is the first line.
    recipient = ", ".join(filter(None, [address.get("company"), name_of(address)]))
    phone = address.get("phone", "")
    is_valid_phone = PHONE.fullmatch(phone) is not None

    # A number such as "030/123 456" must not fail the order, so it follows the street.
    details = [address.get("pickupPointId"), None if is_valid_phone else phone]
    street = ", ".join(filter(None, [*address.get("lines", []), *details]))
    fields = {
        "order_service_id": unique_id,
        "address_title": as_title(recipient or customer),
        "address_type": kind,
        "address_line1": recipient or street,
        "address_line2": street if recipient else None,
        "city": address.get("city"),
        "pincode": address.get("postalCode"),
        "state": address.get("region"),
        "country": countries[0]["name"],
        "links": [{"link_doctype": "Customer", "link_name": customer}],
    }
    if is_valid_phone:
        fields["phone"] = phone
    return erp.insert("Address", fields)["name"]


def name_of(person):
    return person.get("name") or " ".join(filter(None, [person.get("firstName"), person.get("lastName")]))


def as_title(name):
    """A title becomes a part of the document's name, in which ERPNext allows no angle brackets."""
    return name.replace("<", "(").replace(">", ")")[:120]
