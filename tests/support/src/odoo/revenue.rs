//! The fake's fiscal positions, and a chart whose revenue accounts belong to rates. As in the German
//! chart, a product gets the account of its default tax.

use serde_json::{Value, json};

use super::totals::TAXES;
use super::{Odoo, text};

/// The fiscal position of the taxes of 0 %. It replaces every account with [`TAX_FREE`].
const ABROAD: u32 = 3;
/// The fiscal position of customers in Germany. As in Odoo 17, no tax belongs to it.
const DOMESTIC: u32 = 4;
/// The fiscal position of consumers in the Netherlands, as Odoo's One Stop Shop creates it.
const NETHERLANDS: u32 = 5;
/// The only tax of that position.
const DUTCH_TAX: u32 = 23;

const STANDARD: u32 = 8400;
const REDUCED: u32 = 8300;
const TAX_FREE: u32 = 8120;
/// The account for consumers in other EU countries. It has no default tax.
const OTHER_COUNTRIES: u32 = 8320;
/// The account of every customer.
pub(super) const RECEIVABLE: u32 = 1410;

/// Each account with the id of its default tax.
const ACCOUNTS: [(u32, u32); 3] = [(STANDARD, 14), (REDUCED, 17), (TAX_FREE, 19)];

/// Each product's id, its code and its account. Its template has the same id.
const PRODUCTS: [(u32, &str, u32); 4] = [
    (1, "ABC", STANDARD),
    (5, "SHIP", STANDARD),
    (10, "BOOK", REDUCED),
    (11, "SHIP7", REDUCED),
];

pub(super) fn fiscal_positions() -> Value {
    let position = |id: u32, name: &str, country: &str, taxes: &[u32]| {
        json!({"id": id, "name": name, "tax_ids": taxes, "auto_apply": !country.is_empty(),
        "country_id": if country.is_empty() { json!(false) } else { json!({"id": id, "code": country}) }})
    };

    json!([
        position(ABROAD, "Abroad", "", &[18, 19]),
        position(DOMESTIC, "Domestic", "DE", &[]),
        position(NETHERLANDS, "OSS B2C Netherlands", "NL", &[DUTCH_TAX]),
    ])
}

/// The taxes of positions, as Odoo 17 and 18 keep them.
pub(super) fn replaced_taxes(domain: &Value) -> Value {
    let wanted = domain[0][2].as_array().expect("a list of positions");
    if wanted.contains(&json!(NETHERLANDS)) {
        json!([{"position_id": NETHERLANDS, "tax_dest_id": [DUTCH_TAX, "21.0% NL VAT"]}])
    } else {
        json!([])
    }
}

pub(super) fn replaced_accounts(odoo: &Odoo) -> Value {
    let mut positions = vec![(ABROAD, TAX_FREE)];
    positions.extend(odoo.dutch_account.map(|account| (NETHERLANDS, account)));

    let pairs = positions.into_iter().flat_map(|(position, replacement)| {
        [STANDARD, REDUCED].map(|account| json!({"position_id": position, "account_src_id": account, "account_dest_id": replacement}))
    });
    pairs.collect()
}

pub(super) fn accounts() -> Vec<Value> {
    let ids = ACCOUNTS.iter().map(|(id, _)| *id);
    ids.chain([OTHER_COUNTRIES, RECEIVABLE])
        .map(account)
        .collect()
}

/// No product has an account of its own, and none is invoiced on delivery.
pub(super) fn products(domain: &Value) -> Value {
    let holds = |product: &Value, condition: &Value| {
        let is_listed = |value: &Value| {
            let list = condition[2].as_array();
            list.is_some_and(|list| list.contains(value))
        };
        match (text(&condition[0]), text(&condition[1])) {
            ("default_code", "in") => is_listed(&product["default_code"]),
            ("default_code", "not in") => !is_listed(&product["default_code"]),
            ("taxes_id", _) => is_listed(&product["taxes_id"][0]),
            ("property_account_income_id" | "invoice_policy", _) => false,
            _ => true,
        }
    };

    let conditions = domain.as_array().expect("a domain is a list");
    PRODUCTS
        .iter()
        .map(|(id, ..)| product(*id))
        .filter(|product| conditions.iter().all(|one| holds(product, one)))
        .collect()
}

/// Odoo returns a record inside a result as text.
pub(super) fn accounts_of_product(template: &Value) -> Value {
    let account = account_of(id(template));
    json!({"income": format!("account.account({account},)"), "expense": "account.account()"})
}

/// Gives the rows of a new invoice the products, taxes and accounts of the sale that was `sent`.
pub(super) fn describe_rows(rows: &mut Value, sent: &Value) {
    let is_abroad = text(&sent[0]["fiscal_position_id/.id"]) == ABROAD.to_string();
    let rows = rows.as_array_mut().expect("an invoice has rows");

    for (place, row) in rows.iter_mut().enumerate() {
        let line = &sent[1][place];
        let product_id = text(&line["order_line/product_id/.id"]).parse();
        let product_id = product_id.expect("a line has a product");
        let taxes = text(&line["order_line/tax_ids/.id"]).split(',');

        row["id"] = json!(place + 1);
        row["price_total"] = json!(1);
        row["product_id"] = product(product_id);
        row["tax_ids"] = taxes.filter_map(|id| id.parse().ok()).map(tax).collect();
        row["account_id"] = account(if is_abroad {
            TAX_FREE
        } else {
            account_of(product_id)
        });
    }
}

impl Odoo {
    /// Writes the taxes and the accounts of an invoice's rows, and its fiscal position.
    pub(super) fn write_rows(&mut self, sent: &Value) -> Value {
        let mut documents = self.documents.iter_mut();
        let invoice = documents
            .find(|document| document["id"] == sent["ids"][0])
            .expect("the invoice exists");
        assert_eq!(invoice["state"], "draft", "a posted invoice is final");

        let values = &sent["vals"];
        invoice["fiscal_position_id"] = values["fiscal_position_id"].clone();

        for command in values["invoice_line_ids"].as_array().into_iter().flatten() {
            let mut rows = invoice["invoice_line_ids"]
                .as_array_mut()
                .into_iter()
                .flatten();
            let row = rows
                .find(|row| row["id"] == command[1])
                .expect("the row exists");

            let taxes = command[2]["tax_ids"][0][2].as_array().into_iter().flatten();
            row["tax_ids"] = taxes.map(id).map(tax).collect();
            row["account_id"] = account(id(&command[2]["account_id"]));
        }
        json!(true)
    }
}

fn product(id: u32) -> Value {
    let found = PRODUCTS.iter().find(|(known, ..)| *known == id);
    let (_, code, account) = found.expect("the product exists");

    json!({
        "id": id, "product_tmpl_id": id, "default_code": code, "name": code, "uom_id": [1, "Units"],
        "taxes_id": [tax_of(*account)],
    })
}

fn account_of(product: u32) -> u32 {
    let found = PRODUCTS.iter().find(|(id, ..)| *id == product);
    found.expect("the product exists").2
}

fn tax_of(account: u32) -> u32 {
    let found = ACCOUNTS.iter().find(|(id, _)| *id == account);
    found.expect("the account exists").1
}

fn account(id: u32) -> Value {
    if id == RECEIVABLE {
        return json!({"id": id, "display_name": "1410 Receivables", "tax_ids": []});
    }

    let taxes = if id == OTHER_COUNTRIES {
        json!([])
    } else {
        json!([tax(tax_of(id))])
    };
    json!({"id": id, "display_name": format!("{id} Revenue"), "tax_ids": taxes})
}

fn tax(id: u32) -> Value {
    let found = TAXES.iter().find(|(known, ..)| *known == id);
    let (_, _, rate, _) = found.expect("the tax exists");
    json!({"id": id, "amount": rate, "amount_type": "percent", "type_tax_use": "sale"})
}

fn id(number: &Value) -> u32 {
    let id = number.as_u64().and_then(|id| id.try_into().ok());
    id.expect("it is an id")
}
