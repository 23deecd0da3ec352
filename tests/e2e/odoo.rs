//! Tests against a real Odoo, with one database per test. They assert on Odoo's tables. `make
//! test-odoo` installs Odoo and runs them.

mod books;
mod charts;
mod cost;
mod differences;
mod failures;
mod generated;
mod german;
mod installation;
mod invoicing;
mod key_expiry;
mod lifecycle;
mod master_data;
mod net_paid;
mod new_products;
mod older;
mod ordinary;
mod prices;
mod sales;
mod sequences;
mod server;
mod shipped_from_shop;
mod shop;
mod staff;
mod statement;
mod stock;
mod tenant;
mod transfers;
mod upgrade;
mod variable;
mod wording;
