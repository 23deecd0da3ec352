"""Moves the company to Germany, for `odoo shell`.

Its chart SKR03 ties revenue accounts to tax rates, and turns on the audit trail.
"""

env = self.env  # noqa: F821 (the shell sets it)

# Without this context, Odoo would choose a chart by itself.
env.company.with_context(chart_template_load=True).country_id = env.ref("base.de")
env["account.chart.template"].try_loading("de_skr03", env.company, install_demo=False)

# The tests name no tax for 7 %, because the chart of Odoo 19 has only one. That of Odoo 17 has three.
reduced_rate = env.ref("account.1_tax_ust_7_skr03")
(env["account.tax"].search([("type_tax_use", "=", "sale"), ("amount", "=", 7)]) - reduced_rate).active = False
env.cr.commit()
