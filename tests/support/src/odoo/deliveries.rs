//! Validating deliveries. Each sales order has one delivery order, with the same id.

use serde_json::{Value, json};

use super::Odoo;

impl Odoo {
    pub(super) fn delivery_of(&self, sale_id: &Value) -> Value {
        if let Some(shipped) = self.changed.iter().find(|sale| sale["id"] == *sale_id) {
            return shipped["picking_ids"][0].clone();
        }

        let mut delivery = json!({
            "id": sale_id, "state": "assigned", "picking_type_code": "outgoing",
            "location_dest_id": {"usage": "customer"}, "move_ids": [],
        });
        for (name, value) in &self.delivery_fields {
            delivery[name] = value.clone();
        }
        delivery
    }

    /// Ships the whole sales order, as `button_validate` does.
    pub fn validate_delivery(&mut self, sent: &Value) -> Value {
        let id = &sent["ids"][0];
        let order = self.orders.iter().find(|order| order["id"] == *id);
        let mut sale = self.sale(order.expect("the delivery has a sales order"));

        sale["write_date"] = json!("2999-01-01 00:00:00");
        sale["delivery_status"] = json!("full");
        sale["picking_ids"] = json!([{
            "id": id, "name": format!("WH/OUT/{id}"), "state": "done",
            "location_dest_id": {"usage": "customer"}, "carrier_tracking_ref": "JD1",
        }]);
        for line in sale["order_line"].as_array_mut().expect("a list") {
            let quantity = &line["product_uom_qty"];
            line["move_ids"] = json!([{"picking_id": id, "quantity": quantity, "state": "done"}]);
        }

        self.changed.push(sale);
        json!(true)
    }
}
