"""What the adapter needs of an ERPNext site: how to install it, and the check at every start."""

import re
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from zoneinfo import ZoneInfo

from .errors import Unfinished

UNIQUE_ID = {
    "fieldname": "order_service_id",
    "label": "Order service id",
    "fieldtype": "Data",
    "unique": 1,
    # ERPNext's Amend copies even a field with `no_copy`, and then refuses to save the copy.
    "description": "Clear this field when you amend the document.",
}
HIDDEN = {"fieldtype": "Data", "hidden": 1, "ignore_xss_filter": 1}
REFERENCE = {**HIDDEN, "fieldname": "order_service_reference", "label": "Order service reference", "search_index": 1}
PARTIES = {**HIDDEN, "fieldname": "order_service_parties", "label": "Order service parties"}
LINE = {**HIDDEN, "fieldname": "order_service_line", "label": "Order service line"}
MONEY = {**HIDDEN, "fieldname": "order_service_money", "label": "Order service money", "fieldtype": "Small Text"}

CUSTOM_FIELDS = {
    "Customer": [UNIQUE_ID],
    "Address": [UNIQUE_ID],
    "Sales Order": [UNIQUE_ID, REFERENCE, PARTIES],
    "Sales Order Item": [LINE],
    "Sales Invoice": [UNIQUE_ID, REFERENCE],
    "Payment Entry": [UNIQUE_ID, REFERENCE, MONEY],
}

# Three pieces for 50.00 need a rate of 16.666667. With ERPNext's two decimals they would cost 50.01.
RATE_DECIMALS = 6
ROWS_WITH_A_RATE = ["Sales Order Item", "Delivery Note Item", "Sales Invoice Item"]

PERMISSIONS = [
    ("Customer", "create"),
    ("Address", "create"),
    ("Sales Order", "cancel"),
    ("Delivery Note", "read"),
    ("Sales Invoice", "delete"),
    ("Payment Entry", "cancel"),
]


class NotReady(Exception):
    """The site lacks something. The text has one line for each problem."""


@dataclass
class Site:
    """The settings, with what the check has read from ERPNext."""

    settings: dict
    currency: str
    receivable_account: str
    round_off_account: str
    time_zone: ZoneInfo
    templates: dict  # The name of the item tax template for each rate.
    tax_accounts: dict  # The rate of each tax account.

    def date_of(self, timestamp):
        """The site's date at a time such as `2027-01-02T23:30:00.000Z`."""
        moment = datetime.fromisoformat(re.sub(r"\.\d+", "", timestamp).replace("Z", "+00:00"))
        return moment.astimezone(self.time_zone).date().isoformat()

    def seconds_of(self, local_time):
        """The Unix time of one of ERPNext's times, which are local and have no offset."""
        return datetime.fromisoformat(local_time).replace(tzinfo=self.time_zone).timestamp()

    def local_time_of(self, seconds):
        return datetime.fromtimestamp(seconds, self.time_zone).strftime("%Y-%m-%d %H:%M:%S")


def install(erp):
    """Adds the custom fields and the decimals of rates. It needs a System Manager, and can be repeated."""
    for doctype, fields in CUSTOM_FIELDS.items():
        existing = fields_of(erp, doctype)
        for field in fields:
            if field["fieldname"] not in existing:
                erp.insert("Custom Field", {**field, "dt": doctype, "no_copy": 1, "print_hide": 1})

    for doctype in ROWS_WITH_A_RATE:
        if not has_precise_rates(erp, doctype):
            target = {"doctype_or_field": "DocField", "doc_type": doctype, "field_name": "rate"}
            precision = {"property": "precision", "property_type": "Select", "value": str(RATE_DECIMALS)}
            erp.insert("Property Setter", {**target, **precision})


def check(erp, settings):
    """Returns the `Site`, or raises `NotReady`."""
    problems = missing_permissions(erp) or missing_fields(erp) + missing_records(erp, settings)
    if problems:
        raise NotReady("\n".join(problems))

    templates = {Decimal(rate): name for rate, name in settings["tax_templates"].items()}
    company = erp.get("Company", settings["company"])
    return Site(
        settings=settings,
        currency=company["default_currency"],
        receivable_account=company["default_receivable_account"],
        round_off_account=company["round_off_account"],
        time_zone=ZoneInfo(erp.call("frappe.client.get_time_zone")["time_zone"]),
        templates=templates,
        tax_accounts=tax_accounts(erp, templates),
    )


def missing_permissions(erp):
    problems = []
    for doctype, action in PERMISSIONS:
        answer = erp.call("frappe.client.has_permission", doctype=doctype, docname="", perm_type=action)
        if not answer["has_permission"]:
            problems.append(f"The API user may not {action} a {doctype}. The README lists the roles that it needs.")
    return problems


def missing_fields(erp):
    """ERPNext drops the value of an unknown field in silence, so every repeated message would be a duplicate."""
    problems = []
    for doctype, fields in CUSTOM_FIELDS.items():
        existing = fields_of(erp, doctype)
        for field in fields:
            name = field["fieldname"]
            if name not in existing:
                problems.append(f"{doctype} has no field {name}. Run `install`.")
            elif field.get("unique") and not existing[name].get("unique"):
                problems.append(f"The field {name} of {doctype} must be unique.")

    for doctype in ROWS_WITH_A_RATE:
        if not has_precise_rates(erp, doctype):
            problems.append(f"The rate of a {doctype} needs {RATE_DECIMALS} decimals. Run `install`.")
    return problems


def missing_records(erp, settings):
    records = [
        ("Company", settings["company"]),
        ("Warehouse", settings["warehouse"]),
        ("Price List", settings["price_list"]),
        ("Account", settings["bank_account"]),
        ("Item", settings["credit_item"]),
        *(("Item", name) for name in settings["charge_items"].values()),
        *(("Item Tax Template", name) for name in settings["tax_templates"].values()),
    ]
    return [
        f'There is no {doctype} "{name}".'
        for doctype, name in records
        if not erp.rows(doctype, ["name"], [["name", "=", name]])
    ]


def tax_accounts(erp, templates):
    """A report states the tax of each rate, and ERPNext that of each account. So each rate needs its own account."""
    accounts = {}
    for rate, name in templates.items():
        charged = [row for row in erp.get("Item Tax Template", name)["taxes"] if row["tax_rate"]]
        if [row["tax_rate"] for row in charged] != ([rate] if rate else []):
            raise NotReady(f'The item tax template "{name}" must charge {rate} %, and nothing else.')

        for row in charged:
            if row["tax_type"] in accounts:
                raise NotReady(f'The account "{row["tax_type"]}" is used for two tax rates.')
            accounts[row["tax_type"]] = rate
    return accounts


def has_precise_rates(erp, doctype):
    return int(fields_of(erp, doctype)["rate"].get("precision") or 0) >= RATE_DECIMALS


def fields_of(erp, doctype):
    """A document type's fields by name, with the site's own additions and changes."""
    described = erp.request("GET", "/api/method/frappe.desk.form.load.getdoctype", {"doctype": doctype})["docs"]
    for description in described:
        if description["name"] == doctype:
            return {field["fieldname"]: field for field in description["fields"]}
    raise Unfinished(f"ERPNext has not described {doctype}.")
