"""The master data of a small company, for `odoo shell`. Prints two API keys and a journal id."""

import json

env = self.env  # noqa: F821 (the shell sets it)

euro = env.ref("base.EUR")
euro.active = True
env.company.currency_id = euro
env["product.pricelist"].search([]).currency_id = euro
for rate in (7, 19):
    env["account.tax"].create({"name": f"{rate}%", "amount": rate, "type_tax_use": "sale"})
for kind, codes in {"consu": ["MUG-01"], "service": ["ROUNDING", "SHIPPING", "DISCOUNT"]}.items():
    for code in codes:
        product = {"name": code, "default_code": code, "type": kind, "invoice_policy": "order", "list_price": 10}
        env["product.product"].create(product)

groups = [
    "base.group_user",
    "sales_team.group_sale_salesman_all_leads",
    "base.group_partner_manager",
    "account.group_account_invoice",
]
service = env["res.users"].create(
    {"name": "Order service", "login": "service", "group_ids": [env.ref(group).id for group in groups]}
)


def key_of(user):
    return env["res.users.apikeys"].with_user(user).sudo()._generate(None, "tests", None)


bank = env["account.journal"].search([("type", "=", "bank")], limit=1)
print(json.dumps({"service": key_of(service), "staff": key_of(env.ref("base.user_admin")), "journal": bank.id}))
env.cr.commit()
