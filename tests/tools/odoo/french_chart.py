"""Moves the company to France, and registers it for the One Stop Shop, for `odoo shell`.

Its chart has one tax for goods and one for services at each rate, and a fiscal position for Monaco.
"""

env = self.env  # type: ignore[name-defined]  # noqa: F821 (the shell sets it)

env["ir.module.module"].search([("name", "in", ["l10n_fr_account", "l10n_eu_oss"])]).button_immediate_install()

# Without this context, Odoo would choose a chart by itself.
env.company.with_context(chart_template_load=True).country_id = env.ref("base.fr")
charts = env["account.chart.template"]
# Odoo 20 has one chart for companies and one for associations.
chart = "fr_comp" if "fr_comp" in charts._get_chart_template_mapping() else "fr"
charts.try_loading(chart, env.company, install_demo=False)

# The chart archives its reduced rates.
for name in ("tva_intermediaire", "tva_intermediaire_encaissement"):
    env.ref(f"account.1_{name}").active = True
env.company._map_eu_taxes()
env.cr.commit()
