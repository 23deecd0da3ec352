//! The fake's accounting: invoices, journal items and matching, all for one customer and in euros.

use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::{Odoo, revenue, text};

/// Invoices have ids from here on, because credit notes have those from 1.
const FIRST_INVOICE: usize = 100;

/// The journal item and the journal entry of a payment have its id plus this.
const ITEMS_OF_PAYMENTS: u64 = 1_000;

/// The part of an item in the customer's favour that is set off against another item.
pub struct Match {
    credit: Value,
    debit: Value,
    /// The matched amount.
    pub amount: Decimal,
}

impl Odoo {
    /// Makes a draft of the whole first sale, whatever has been invoiced before.
    pub(super) fn create_invoice(&mut self) -> Value {
        let sale = self.sale(&self.orders[0]);
        let lines = sale["order_line"].as_array().into_iter().flatten();
        let mut rows: Value = lines
            .map(|line| {
                let link = json!({"id": line["id"], "order_id": sale["id"]});
                json!({"quantity": line["product_uom_qty"], "sale_line_ids": [link]})
            })
            .collect();
        if self.ties_accounts_to_rates {
            revenue::describe_rows(&mut rows, &self.orders[0]["sent"]);
        }

        self.documents.push(json!({
            "id": FIRST_INVOICE + self.documents.len(), "move_type": "out_invoice", "state": "draft",
            "invoice_origin": sale["name"], "amount_total": sale["amount_total"],
            "commercial_partner_id": 1, "country_code": "DE", "invoice_line_ids": rows,
        }));
        Value::Null
    }

    pub(super) fn post_document(&mut self, sent: &Value) -> Value {
        let ids = sent["ids"].as_array().expect("a button has records");
        assert_eq!(
            ids.len(),
            1,
            "Odoo can mix up documents that are posted together"
        );

        let mut documents = self.documents.iter_mut().chain(&mut self.credit_notes);
        let document = documents
            .find(|document| document["id"] == ids[0])
            .expect("the document exists");
        document["state"] = json!("posted");
        document["posted_before"] = json!(true);
        Value::Null
    }

    /// Sets each of these items off against the others, as far as it is open.
    pub(super) fn reconcile(&mut self, sent: &Value) -> Value {
        let ids = sent["ids"].as_array().expect("a button has records");

        for credit in ids {
            for debit in ids {
                let amount = self.open_amount(credit).min(-self.open_amount(debit));
                if amount > Decimal::ZERO {
                    self.matches.push(Match {
                        credit: credit.clone(),
                        debit: debit.clone(),
                        amount,
                    });
                }
            }
        }
        Value::Null
    }

    /// The items of all posted documents and payments, with their matches.
    pub(super) fn journal_items(&self) -> Vec<Value> {
        let unmatched = self.items_without_matches();
        let mut items = unmatched.clone();

        for item in &mut items {
            let (mut debits, mut credits) = (Vec::new(), Vec::new());
            for one in &self.matches {
                let amount = number(one.amount);
                let link = json!({
                    "debit_amount_currency": amount, "credit_amount_currency": amount,
                    "debit_move_id": unmatched.iter().find(|other| other["id"] == one.debit),
                    "credit_move_id": unmatched.iter().find(|other| other["id"] == one.credit),
                });
                if one.credit == item["id"] {
                    debits.push(link);
                } else if one.debit == item["id"] {
                    credits.push(link);
                }
            }

            item["amount_residual_currency"] = number(-self.open_amount(&item["id"]));
            item["matched_debit_ids"] = debits.into();
            item["matched_credit_ids"] = credits.into();
        }
        items
    }

    /// What is not matched of an item. It is above zero if the item is in the customer's favour.
    fn open_amount(&self, id: &Value) -> Decimal {
        let items = self.items_without_matches();
        let item = items.iter().find(|item| item["id"] == *id);
        let mut open = -decimal(&item.expect("the item exists")["amount_currency"]);

        for one in &self.matches {
            if one.credit == *id {
                open -= one.amount;
            } else if one.debit == *id {
                open += one.amount;
            }
        }
        open
    }

    fn items_without_matches(&self) -> Vec<Value> {
        let documents = self.all_documents();
        let of_documents = documents
            .iter()
            .filter(|document| document["state"] == "posted")
            .map(item_of_document);
        let of_payments = self
            .payments
            .iter()
            .filter(|payment| payment["state"] == "in_process")
            .map(item_of_payment);

        of_documents.chain(of_payments).collect()
    }
}

fn item_of_document(document: &Value) -> Value {
    let total = decimal(&document["amount_total"]);
    let is_invoice = document["move_type"] == "out_invoice";

    receivable_item(document, if is_invoice { total } else { -total })
}

fn item_of_payment(payment: &Value) -> Value {
    let sent = &payment["sent"];
    let amount: Decimal = text(&sent["amount"]).parse().expect("it has an amount");
    let is_payout = sent["payment_type"] == "outbound";

    let id = ITEMS_OF_PAYMENTS + payment["id"].as_u64().expect("it has an id");
    let entry = json!({"id": id, "name": format!("PAY/{id}"), "move_type": "entry"});
    let mut item = receivable_item(&entry, if is_payout { amount } else { -amount });
    item["ref"] = sent["memo"].clone();
    item["date"] = sent["date"].clone();
    item["journal_id"] = json!(text(&sent["journal_id/.id"]).parse::<u32>().ok());
    item["payment_id"] = json!({"id": payment["id"], "state": payment["state"]});
    item
}

fn receivable_item(entry: &Value, debit: Decimal) -> Value {
    let mut entry = entry.clone();
    entry["sale_order_count"] = json!(u8::from(entry["invoice_line_ids"].is_array()));

    json!({
        "id": entry["id"], "move_id": entry, "parent_state": "posted", "account_id": 1,
        "account_type": "asset_receivable", "partner_id": {"id": 1, "commercial_partner_id": 1},
        "currency_id": 126, "amount_currency": number(debit),
    })
}

fn decimal(number: &Value) -> Decimal {
    number.to_string().parse().expect("it is a number")
}

fn number(amount: Decimal) -> Value {
    serde_json::from_str(&amount.to_string()).expect("a decimal is a JSON number")
}
