//! Lets tests that are written for Odoo 19 act as the staff of 17 and 18. It shares no code with the
//! connector's translation, which is under test.

use serde_json::{Value, json};

use super::server::Odoo;
use support::database::Database;

/// The id of `base.user_admin` in every database.
const ADMINISTRATOR: u32 = 2;

/// The JSON-RPC request for a call of the JSON-2 API, such as `sale.order/action_cancel`.
pub fn request(database: &str, key: &str, call: &str, mut named: Value) -> Value {
    let (model, method) = call
        .split_once('/')
        .expect("a call has a model and a method");
    let method = match (method, Odoo::version()) {
        ("action_create_returns_all" | "action_create_returns", 17) => "create_returns",
        _ => method,
    };
    named["context"]["disable_cancel_warning"] = json!(true);
    let mut positional: Vec<Value> = ["ids", "vals", "vals_list"]
        .iter()
        .filter_map(|name| named.as_object_mut()?.remove(*name))
        .collect();
    for argument in &mut positional {
        translate(model, argument);
    }
    let args = json!([
        database,
        ADMINISTRATOR,
        key,
        model,
        method,
        positional,
        named
    ]);
    json!({"jsonrpc": "2.0", "params": {"service": "object", "method": "execute_kw", "args": args}})
}

fn translate(model: &str, values: &mut Value) {
    for record in values.as_array_mut().into_iter().flatten() {
        translate(model, record);
    }
    for (field, value) in values.as_object_mut().map_or_default(std::mem::take) {
        match (model, field.as_str(), Odoo::version()) {
            (_, "is_storable", 17) => {
                values["detailed_type"] = json!(if value == true { "product" } else { "consu" });
            }
            (_, "price_include_override", 17) => {
                values["price_include"] = json!(value == "tax_included");
            }
            ("account.payment", "memo", 17) => values["ref"] = value,
            ("res.users", "group_ids", _) => values["groups_id"] = value,
            ("sale.order.line", "tax_ids", _) => values["tax_id"] = value,
            ("product.product", "uom_id", _) => {
                values["uom_po_id"] = value.clone();
                values[&field] = value;
            }
            ("stock.move", "product_id", _) => {
                values["name"] = json!("Move");
                values[&field] = value;
            }
            _ => values[&field] = value,
        }
    }
}

/// Odoo 17 keeps half of a payment in its journal entry. The view hides the table from this
/// connection only, where `public.account_payment` still names it.
pub fn add_views(database: &Database) {
    if Odoo::version() == 17 {
        database.execute(
            "CREATE TEMPORARY VIEW account_payment AS \
             SELECT payment.*, ref AS memo, date, journal_id, replace(state, 'cancel', 'canceled') AS state \
             FROM public.account_payment payment JOIN account_move ON account_move.id = move_id",
        );
    }
}
