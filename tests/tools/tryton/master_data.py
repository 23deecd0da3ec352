"""Fills a new Tryton with what a company that sells online has, and writes the key and the ids that callers need.

Arguments: the configuration of trytond, the file to write. The database is named `erp`.
"""

import json
import os
import secrets
import sys
from datetime import date
from decimal import Decimal

from proteus import Model, Wizard, config

CONFIGURATION, ANSWER = sys.argv[1:]
DATABASE = "erp"
COUNTRIES = {"AT": "Austria", "DE": "Germany", "FR": "France", "NL": "Netherlands"}
# Rates in percent, as shops write them.
TAX_RATES = ("19", "7")
# "Accrued Taxes" of the chart of accounts that Tryton brings.
TAX_ACCOUNT = "2.2.3"
# SKU, name, type, list price without tax, tax rate.
PRODUCTS = (
    ("TEE-BLK-M", "T-shirt black M", "goods", "19.90", "19"),
    ("MUG-01", "Mug", "goods", "9.50", "19"),
    ("SHIPPING", "Shipping", "service", "4.90", "19"),
)
# What docs/guides/tryton.md asks for: to sell, to see packages, to book payments.
GROUPS = ("sale.group_sale", "stock.group_stock", "account_payment.group_payment")
STAFF_GROUPS = (
    *GROUPS,
    "sale.group_sale_admin",
    "stock.group_stock_force_assignment",
    "account.group_account",
    "account.group_account_admin",
)
# The years in which the tests book: on fixed days of 2026, and today, also in a run that passes New Year.
YEARS = range(2026, date.today().year + 2)

connection = config.set_trytond(DATABASE, config_file=CONFIGURATION)
new = Model.get


def find(model, *domain):
    return new(model).find(list(domain), limit=1)[0]


def by_xml_id(model, xml_id):
    return new(model)(new("ir.model.data").get_id(xml_id, connection.context))


def make_company():
    euro = new("currency.currency")(name="Euro", code="EUR", numeric_code="978", symbol="€", rounding=Decimal("0.01"))
    euro.rates.new(rate=Decimal(1), date=date.min)
    euro.save()
    dollar = new("currency.currency")(name="Dollar", code="USD", symbol="$", rounding=Decimal("0.01"))
    dollar.rates.new(rate=Decimal("1.1"), date=date.min)
    dollar.save()
    for code, name in COUNTRIES.items():
        new("country.country")(name=name, code=code).save()
    party = new("party.party")(name="Demo Shop GmbH")
    party.save()
    wizard = Wizard("company.company.config")
    wizard.execute("company")
    wizard.form.party, wizard.form.currency, wizard.form.timezone = party, euro, "Europe/Berlin"
    wizard.execute("add")
    connection._context = new("res.user").get_preferences(True, {})
    payment_term = new("account.invoice.payment_term")(name="Immediate")
    payment_term.lines.new(type="remainder")
    payment_term.save()
    return find("company.company"), euro


def account(company, kind):
    return find("account.account", (f"type.{kind}", "=", True), ("company", "=", company.id), ("closed", "!=", True))


def make_accounts(company):
    wizard = Wizard("account.create_chart")
    wizard.execute("account")
    wizard.form.account_template = by_xml_id("account.account.template", "account.account_template_root_en")
    wizard.form.company = company
    wizard.execute("create_account")
    wizard.form.account_receivable = account(company, "receivable")
    wizard.form.account_payable = account(company, "payable")
    wizard.form.category_account_expense = account(company, "expense")
    wizard.form.category_account_revenue = account(company, "revenue")
    wizard.execute("create_properties")
    # Without them Tryton posts no invoice in dollars.
    exchange = new("account.configuration")(1)
    exchange.currency_exchange_credit_account = account(company, "revenue")
    exchange.currency_exchange_debit_account = account(company, "expense")
    exchange.save()


def make_taxes():
    # As the shops do it. By document, the totals of some orders would differ from the shop's by a cent.
    rounding = new("account.configuration")(1)
    rounding.tax_rounding = "line"
    rounding.save()
    taxes = {}
    for rate in TAX_RATES:
        name = f"VAT {rate}%"
        tax = new("account.tax")(name=name, description=name, type="percentage", rate=Decimal(rate) / 100)
        tax.invoice_account = tax.credit_note_account = find("account.account", ("code", "=", TAX_ACCOUNT))
        tax.save()
        taxes[rate] = tax
    return taxes


def make_products(company, taxes):
    piece = find("product.uom", ("symbol", "=", "u"))
    categories = {}
    for rate, tax in taxes.items():
        category = new("product.category")(name=f"Goods {rate}%", accounting=True)
        category.account_expense = account(company, "expense")
        category.account_revenue = account(company, "revenue")
        category.customer_taxes.append(new("account.tax")(tax.id))
        category.save()
        categories[rate] = category
    for sku, name, kind, price, rate in PRODUCTS:
        template = new("product.template")(name=name, code=sku, default_uom=piece, type=kind, salable=True)
        template.list_price = Decimal(price)
        template.account_category = categories[rate]
        template.save()


def make_web_shop(company, euro):
    guest = new("party.party")(name="Web guest")
    guest.save()
    shop = new("web.shop")(name="order-service", company=company, currency=euro, guest_party=guest)
    shop.warehouses.append(find("stock.location", ("type", "=", "warehouse")))
    shop.save()
    return shop


def make_year(company, number):
    def sequence(name):
        kind = find("ir.sequence.type", ("name", "=", name))
        made = new("ir.sequence.strict")(name=name, sequence_type=kind, company=company)
        made.save()
        return made

    year = new("account.fiscalyear")(name=str(number), company=company, move_sequence=sequence("Account Move"))
    year.start_date, year.end_date = date(number, 1, 1), date(number, 12, 31)
    numbers = sequence("Invoice")
    for kind in ("out_invoice", "out_credit_note", "in_invoice", "in_credit_note"):
        setattr(year.invoice_sequences[0], f"{kind}_sequence", numbers)
    year.save()
    Wizard("account.fiscalyear.create_periods", [year]).execute("create_periods")


def make_payment_journal(euro):
    cash = find("account.account", ("name", "ilike", "Cash%"), ("type", "!=", None), ("closed", "!=", True))
    journal = new("account.payment.journal")(name="Cards", process_method="manual", currency=euro)
    journal.clearing_journal, journal.clearing_account = find("account.journal", ("type", "=", "cash")), cash
    journal.save()
    group = by_xml_id("res.group", "account_payment.group_payment")
    new("ir.model.access")(model="account.payment.group", group=group, perm_read=True, perm_create=True).save()


def let_sales_process():
    button = by_xml_id("ir.model.button", "sale.sale_process_button")
    button.groups.append(by_xml_id("res.group", "sale.group_sale"))
    button.save()


def make_carrier():
    party = new("party.party")(name="DHL")
    party.save()
    new("carrier")(party=party, carrier_product=find("product.product", ("code", "=", "SHIPPING"))).save()
    new("stock.package.type")(name="Box").save()


def make_api_key(company, login, groups):
    user = new("res.user")(name=login, login=login, password=secrets.token_urlsafe(24))
    for group in groups:
        user.groups.append(by_xml_id("res.group", group))
    user.companies.append(new("company.company")(company.id))
    user.company = new("company.company")(company.id)
    user.save()
    application = new("res.user.application")(user=user, application="rest", state="validated")
    application.save()
    return application.key


company, euro = make_company()
make_accounts(company)
taxes = make_taxes()
make_products(company, taxes)
for number in YEARS:
    make_year(company, number)
make_payment_journal(euro)
let_sales_process()
make_carrier()
shop = make_web_shop(company, euro)
answer = {
    "bearer": make_api_key(company, "order-service", GROUPS),
    "staff": make_api_key(company, "staff", STAFF_GROUPS),
    "company": company.id,
    "web_shop": shop.id,
    "taxes": {rate: tax.id for rate, tax in taxes.items()},
}
with open(os.open(ANSWER, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
    json.dump(answer, file, indent=1)
