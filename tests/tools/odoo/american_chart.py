"""Moves the company to New York, for `odoo shell`.

Its chart has one tax for each rate, and none for a state or a county.
"""

env = self.env  # type: ignore[name-defined]  # noqa: F821 (the shell sets it)

env["ir.module.module"].search([("name", "=", "l10n_us_account")]).button_immediate_install()

# Without this context, Odoo would choose a chart by itself.
new_york = env["res.country.state"].search([("country_id.code", "=", "US"), ("code", "=", "NY")])
env.company.with_context(chart_template_load=True).write(
    {"country_id": new_york.country_id.id, "state_id": new_york.id}
)
env["account.chart.template"].try_loading("us", env.company, install_demo=False)
env.cr.commit()
