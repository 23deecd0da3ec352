//! An invoice names only its buyer.

use insta::assert_snapshot;
use serde_json::json;

use crate::odoo::shop::{MUG, Shop};
use support::db_test;
use support::world::World;

impl Shop<'_> {
    /// The names that Odoo prints on the order's invoice and on its parcel.
    fn printed_names(&self) -> [String; 2] {
        let odoo = &self.tenant.odoo;
        let name = "(SELECT complete_name FROM res_partner WHERE id = partner_id)";
        let parcel = self.tenant.newest_transfer(&self.number());

        [
            self.documents_table(),
            format!("stock_picking WHERE id = {parcel}"),
        ]
        .map(|table| odoo.lines(name, &table).concat())
    }

    /// The id of the customer who owes the order's invoice.
    fn invoiced_customer(&self) -> String {
        let odoo = &self.tenant.odoo;
        odoo.lines("commercial_partner_id", &self.documents_table())
            .concat()
    }

    /// The e-mail address to which the order's invoice would be sent.
    fn invoiced_email(&self) -> String {
        let email = "(SELECT email FROM res_partner WHERE id = partner_id)";
        let odoo = &self.tenant.odoo;
        odoo.lines(email, &self.documents_table()).concat()
    }

    /// The name and the e-mail address of each contact that is not a child of another.
    fn customers(&self) -> Vec<String> {
        let odoo = &self.tenant.odoo;
        odoo.lines("name, email", "res_partner WHERE parent_id IS NULL")
    }

    /// A customer with the address `phone@example.com` buys a mug, and the warehouse ships it.
    async fn sell_by_phone(&mut self, first_name: &str, last_name: &str) {
        self.begin_order();
        self.set_buyer(first_name, last_name, "phone@example.com");
        self.order_and_ship(MUG, 1).await;
        self.expect_books("17.80 8400/19% | 17.80", &[]);
    }
}

#[db_test(postgres)]
async fn each_buyer_has_one_customer_whatever_the_email_address(world: World) {
    let mut shop = Shop::with_german_books(&world);
    shop.sell_by_phone("Anna", "Müller").await;
    let anna = shop.invoiced_customer();

    shop.sell_by_phone("Bernd", "Zweiter").await;
    assert_eq!(shop.printed_names(), ["Bernd Zweiter"; 2]);
    let bernd = shop.invoiced_customer();

    // Both come back, and write their names a little differently.
    for (first_name, last_name, customer) in
        [("anna", "Mueller", anna), ("Bernd K.", "Zweiter", bernd)]
    {
        shop.sell_by_phone(first_name, last_name).await;
        assert_eq!(
            shop.invoiced_customer(),
            customer,
            "{first_name} {last_name}"
        );
    }

    // Clara's address, and then her name, are corrected after she has paid.
    let customers = shop.customers();
    shop.begin_order();
    shop.set_buyer("Klara", "Dritte", "clara@exmaple.com");
    shop.edit(&[(MUG, 1)]).await;
    for first_name in ["Klara", "Clara"] {
        shop.set_buyer(first_name, "Dritte", "clara@example.com");
        shop.save().await;
    }
    shop.ship(1).await;
    shop.expect_books("17.80 8400/19% | 17.80", &[]);
    assert_eq!(shop.printed_names(), ["Clara Dritte"; 2]);
    assert_eq!(shop.invoiced_email(), "clara@example.com");
    let customers = [customers, vec!["Clara Dritte clara@example.com".to_owned()]].concat();
    assert_eq!(shop.customers(), customers);

    // Anna's customer has other orders, so only this order gets her other address.
    shop.begin_order();
    shop.set_buyer("Anna", "Müller", "phone@example.com");
    shop.edit(&[(MUG, 1)]).await;
    shop.set_buyer("Anna", "Müller", "anna@example.com");
    shop.save().await;
    shop.ship(1).await;
    shop.expect_books("17.80 8400/19% | 17.80", &[]);
    assert_eq!(shop.invoiced_email(), "anna@example.com");
    assert_eq!(shop.customers(), customers);
}

#[db_test(postgres)]
async fn a_company_name_keeps_a_customer_that_nothing_else_uses(world: World) {
    let mut shop = Shop::with_german_books(&world);

    // Each time, Anna pays and then asks for an invoice to one of her companies.
    for company in ["Erste KG", "Zweite KG"] {
        let mut customers = shop.customers();
        shop.begin_order();
        shop.set_buyer("Anna", "Erste", "anna@example.com");
        shop.order["billing"]["company"] = json!("");
        shop.edit(&[(MUG, 1)]).await;
        shop.order["billing"]["company"] = json!(company);
        shop.save().await;
        shop.ship(1).await;

        shop.expect_books("17.80 8400/19% | 17.80", &[]);
        assert_eq!(shop.printed_names()[0], format!("{company}, Anna Erste"));
        customers.push(format!("{company} anna@example.com"));
        assert_eq!(shop.customers(), customers);
    }

    // Her private order goes to neither company, even though it briefly names one by mistake.
    shop.begin_order();
    shop.set_buyer("Anna", "Erste", "anna@example.com");
    shop.order["billing"]["company"] = json!("");
    shop.edit(&[(MUG, 1)]).await;
    for company in ["Irrtum KG", ""] {
        shop.order["billing"]["company"] = json!(company);
        shop.save().await;
    }
    shop.ship(1).await;
    shop.expect_books("17.80 8400/19% | 17.80", &[]);
    assert_eq!(shop.printed_names(), ["Anna Erste"; 2]);

    // That customer now has an invoice, so it stays a person.
    let mut customers = shop.customers();
    shop.begin_order();
    shop.set_buyer("Anna", "Erste", "anna@example.com");
    shop.edit(&[(MUG, 1)]).await;
    shop.order["billing"]["company"] = json!("Dritte KG");
    shop.save().await;
    customers.push("Dritte KG anna@example.com".to_owned());
    assert_eq!(shop.customers(), customers);
}

#[db_test(postgres)]
async fn an_invoice_for_somebody_else_stays_a_draft(world: World) {
    let mut shop = Shop::with_german_books(&world);
    shop.buy_unpaid(&[(MUG, 1)]).await;
    shop.set_status("processing").await;

    let buyer = shop
        .tenant
        .odoo
        .id("res_partner WHERE name = 'Ines Inklusive'");
    let stranger = shop
        .tenant
        .create("res.partner", &json!({"name": "Otto Fremd"}));
    shop.tenant.change(
        "sale.order",
        "true",
        &json!({"partner_invoice_id": stranger}),
    );
    shop.ship(1).await;
    shop.expect_books("17.80 draft 8400/19% | ", &["invoicing_incomplete"]);
    assert_snapshot!(shop.advice().await, @"The invoice is still a draft: it's addressed to Otto Fremd, who isn't the buyer on the order. Change the draft's customer in the ERP. If the address is correct, post the draft yourself. Its sales order in the ERP is S00001.");

    shop.write_document(&json!({"partner_id": buyer}));
    shop.settle().await;
    shop.expect_books("17.80 8400/19% | ", &[]);
    assert_eq!(shop.printed_names(), ["Ines Inklusive"; 2]);
}
