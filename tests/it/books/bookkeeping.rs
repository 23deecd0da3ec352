//! What the service does about an order's books: its requests, its issues, and `erp reconcile`.
//!
//! The tests write each [`Sale`] themselves, and end the messages by hand. `connectors` tests how
//! Odoo's records become a sale.

use std::time::Duration;

use async_trait::async_trait;
use books::checks::check::Ours;
use books::checks::plan;
use books::differences::{Advice, advice};
use books::reconcile::{Event, Reconciler};
use connector::erp::{Gateway, MessageType, Outgoing, Verification};
use connector::{Failure, Receipt};
use insta::assert_snapshot;
use ledger::DocumentKind;
use ledger::sale::{
    DocumentOrigin, DocumentStatus, ErpId, MailStatus, MisplacedRevenue, MoneyBooking, MoneyOrigin,
    MoneyStatus, NextInvoice, OpenItem, Sale, SaleBooks, SaleDocument, SaleMoney, StatementStatus,
    UnassignedMoney,
};
use order_service::connections::connection::{self, Destination};
use order_service::connections::shop::OrderKey;
use order_service::db::{Db, Pools, Timestamp};
use order_service::idempotency::Retention;
use order_service::issues;
use order_service::outbox::State;
use regex::Regex;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use support::checks::{exported, open_sale, posted_invoice};
use support::db_test;
use support::html;
use support::relay::{relay_config, set};
use support::snapshot::masked;
use support::world::{TENANT, World};

use crate::desk::balance::highlighted;
use crate::desk::repairs::Operator;

mod causes;
mod waiting_invoices;

const BOOKKEEPING: &str = "order.bookkeeping_due";
const INVOICE_AND_PAY_OUT: &str = r#"{"bookkeeping":{"invoice":"paid","payOutRefunds":true}}"#;

/// An order of three mugs for 30.00 EUR, which is paid by card.
struct PaidOrder<'a> {
    world: &'a World,
    id: String,
}

impl<'a> PaidOrder<'a> {
    async fn new(world: &'a World) -> PaidOrder<'a> {
        let [id] = exported(world, ["Ada"]).await;
        PaidOrder::pay(world, id).await
    }

    async fn with_bookkeeping(world: &'a World) -> PaidOrder<'a> {
        let order = PaidOrder::new(world).await;
        let update = format!("UPDATE connections SET options = '{INVOICE_AND_PAY_OUT}'");
        world.database().execute(&update);
        order
    }

    async fn pay(world: &'a World, id: String) -> PaidOrder<'a> {
        let order = PaidOrder { world, id };
        let payment =
            json!({"amount": 30, "currency": "EUR", "method": "card", "reference": "pi_1"});
        order.record("/v1/payments", payment).await;
        order
    }

    /// Refunds 10.00 EUR, and returns our id of the refund.
    async fn refund(&self) -> String {
        let refund = json!({"amount": 10, "currency": "EUR", "externalRefundId": "7"});
        let created = self.record("/v1/refunds", refund).await;
        created["refundId"].as_str().expect("an id").to_owned()
    }

    /// Refunds 10.00 EUR without the gateway, and returns our id of the refund.
    async fn refund_manually(&self) -> String {
        let refund = json!({
            "amount": 10, "currency": "EUR", "externalRefundId": "7", "returnedVia": "unknown",
        });
        let created = self.record("/v1/refunds", refund).await;
        created["refundId"].as_str().expect("an id").to_owned()
    }

    /// Resolves the newest issue, and returns the status of the response.
    async fn resolve(&self, body: Value) -> u16 {
        let scopes = ["operations:read", "operations:manage"];
        let operator = self.world.caller(TENANT, "operator", &scopes);
        let page = operator.get("/v1/issues").await.expect(200).json();
        let issue_id = page["issues"][0]["issueId"].as_str().expect("an id");

        let key = hex::encode(Sha256::digest(format!("{issue_id} {body}")));
        let path = format!("/v1/issues/{issue_id}/resolve");
        operator.post(&path, &key, &body).await.status.as_u16()
    }

    /// Submits a command about the order, and lets its message arrive.
    async fn record(&self, path: &str, mut body: Value) -> Value {
        body["orderId"] = json!(self.id);
        let scopes = ["payments:write", "shipments:write"];
        let client = self.world.caller(TENANT, "bank", &scopes);
        let created = client.post(path, &self.id, &body).await.expect(201).json();

        self.end_messages("delivered");
        created
    }

    fn end_messages(&self, state: &str) {
        let update = format!("UPDATE outbox SET state = '{state}' WHERE state = 'waiting'");
        self.world.database().execute(&update);
    }

    /// The states of the messages of this kind, oldest first.
    fn messages(&self, kind: &str) -> Vec<Value> {
        let query = format!("SELECT state FROM outbox WHERE kind = '{kind}' ORDER BY message_id");
        let rows = self.world.rows(&query);
        rows.iter().map(|row| row["state"].clone()).collect()
    }

    /// A sale that agrees with the order: it is invoiced, and has the payment.
    fn sale(&self) -> Sale {
        let books = SaleBooks {
            total: 30.into(),
            documents: vec![posted_invoice("INV/1", 30.into())],
            next_invoice: Some(NextInvoice::default()),
            ..SaleBooks::default()
        };
        let name = "pi_1".to_owned();
        let money = SaleMoney {
            bookings: vec![booking(MoneyOrigin::Payment { name }, 30)],
            ..SaleMoney::default()
        };

        Sale {
            books: Some(books),
            money: Some(money),
            ..open_sale(&self.id)
        }
    }

    /// That sale with the posted credit note of a refund.
    fn credited_sale(&self, refund_id: &str) -> Sale {
        let mut sale = self.sale();
        books(&mut sale).documents.push(SaleDocument {
            kind: DocumentKind::CreditNote,
            origin: DocumentOrigin::Refund {
                refund_id: refund_id.to_owned(),
                revision: None,
            },
            ..posted_invoice("RINV/1", 10.into())
        });
        sale
    }

    /// That sale before its invoice.
    fn uninvoiced_sale(&self) -> Sale {
        let mut sale = self.sale();
        let books = books(&mut sale);
        books.documents.clear();
        books.to_invoice = 30.into();
        books.next_invoice = Some(NextInvoice {
            total: 30.into(),
            has_lines: true,
            leaves_out: None,
        });
        sale
    }

    fn check(&self, sale: &Sale) -> String {
        self.check_with(Some(sale))
    }

    /// Compares the order as the poll does. Returns its verdict, and the codes of its open issues.
    fn check_with(&self, sale: Option<&Sale>) -> String {
        let (db, ours) = &mut self.load(sale);
        let erp = connection::find(db, TENANT, Destination::Erp).expect("the database works");
        let erp = erp.expect("the tenant has an ERP");

        let comparison = match sale {
            Some(sale) => plan::comparison(&plan::plan(sale, &ours.facts)).cloned(),
            None => ours.without_sale(&erp),
        };
        if !ours.is_known(comparison.as_ref()) {
            let retention = Retention {
                response_ttl: Duration::from_hours(1),
                key_retention: Duration::from_hours(1),
            };
            ours.store(db, &erp, Vec::new(), comparison, retention)
                .expect("the database works");
        }

        let id = &self.id;
        let rows = self.world.rows(&format!(
            "SELECT verdict AS word FROM order_checks WHERE order_id = '{id}' UNION ALL \
             SELECT code FROM issues WHERE state = 'open' AND external_order_id = '{id}'"
        ));
        let words: Vec<&str> = rows.iter().filter_map(|row| row["word"].as_str()).collect();
        words.join(" ")
    }

    fn load(&self, sale: Option<&Sale>) -> (Db, Ours) {
        let config = relay_config(self.world.database(), &[]);
        let mut db = Db::open(&config.database).expect("the database opens");
        let erp = connection::find(&mut db, TENANT, Destination::Erp).expect("the database works");
        let now = db.now().expect("it has a clock");

        let ours = Ours::load(&mut db, &erp.expect("it has an ERP"), &self.id, sale, now);
        (db, ours.expect("the database works").expect("it exists"))
    }

    #[track_caller]
    fn issue_text(&self) -> String {
        let (db, ours) = &mut self.load(None);
        let issues = issues::of_order(db, &OrderKey::of_issues(TENANT, &ours.row));
        issues.expect("the database works")[0].0.text()
    }

    fn close_issues(&self) {
        let close = "UPDATE issues SET state = 'closed'";
        self.world.database().execute(close);
    }

    /// Runs `erp reconcile` against an ERP that has this sale. Returns what it reports.
    async fn reconcile(&self, sale: &Sale, fix: bool) -> String {
        let config = relay_config(self.world.database(), &[]);
        let pools = Pools::single(&config.database, Duration::from_secs(10)).expect("it opens");
        let erp = connection::find(&mut self.load(None).0, TENANT, Destination::Erp);
        let erp = erp.expect("the database works").expect("it has an ERP");
        let gateway = Box::new(ErpWithSale(sale.clone()));

        let mut report = String::new();
        let reconciler = Reconciler::new(&config, &pools, erp, gateway);
        let run = reconciler.run(Timestamp::default(), fix, |event| {
            if let Event::Found(finding) = event {
                report.push_str(&finding.detail);
            }
        });
        Box::pin(run).await.expect("they can be compared");
        report
    }
}

pub struct ErpWithSale(pub Sale);

#[async_trait]
impl Gateway for ErpWithSale {
    fn verification(&self, _: MessageType) -> Verification {
        Verification::LookupThenSend
    }

    async fn ping(&self, _: Timestamp) -> Result<String, Failure> {
        Ok("it is there".to_owned())
    }

    async fn find(&self, _: &Outgoing) -> Result<Option<Receipt>, Failure> {
        Ok(None)
    }

    async fn send(&self, _: &Outgoing) -> Result<Receipt, Failure> {
        Err(Failure::Rejected("a comparison sends nothing".to_owned()))
    }

    async fn sales(&self, _: &[String]) -> Result<Vec<Sale>, Failure> {
        Ok(vec![self.0.clone()])
    }
}

fn books(sale: &mut Sale) -> &mut SaleBooks {
    sale.books.as_mut().expect("it has books")
}

fn money(sale: &mut Sale) -> &mut SaleMoney {
    sale.money.as_mut().expect("it has money")
}

/// A posted and matched booking in the card journal.
fn booking(origin: MoneyOrigin, amount: i32) -> MoneyBooking {
    MoneyBooking {
        number: None,
        origin,
        status: MoneyStatus::Posted,
        amount: amount.into(),
        unmatched: 0.into(),
        journal: Some(ErpId("card".to_owned())),
        customer: None,
        statement: StatementStatus::Unconfirmed,
        day: None,
    }
}

pub fn by_staff(amount: i32) -> MoneyBooking {
    booking(MoneyOrigin::Staff { label: None }, amount)
}

/// A booking on the order's customer that names no sale.
pub fn unassigned(amount: i32) -> UnassignedMoney {
    UnassignedMoney {
        number: "BNK/9".to_owned(),
        day: None,
        amount: amount.into(),
        is_of_customer: true,
        is_expense: false,
        other_orders: Vec::new(),
        journal: None,
        statement: StatementStatus::Unconfirmed,
    }
}

#[db_test]
async fn drafts_that_wait_for_one_setting_share_one_issue_and_go_on_once_it_is_made(world: World) {
    let [first, second] = exported(&world, ["Ada", "Bob"]).await;
    let update = format!("UPDATE connections SET options = '{INVOICE_AND_PAY_OUT}'");
    world.database().execute(&update);
    let first = PaidOrder::pay(&world, first).await;
    let second = PaidOrder {
        world: &world,
        id: second,
    };
    let payment = json!({"amount": 30, "currency": "EUR", "method": "card", "reference": "pi_2"});
    second.record("/v1/payments", payment).await;

    let waiting = |order: &PaidOrder<'_>, can_be_moved| {
        let mut sale = Sale {
            money: None,
            ..order.sale()
        };
        let draft = &mut books(&mut sale).documents[0];
        (draft.status, draft.was_posted) = (DocumentStatus::Draft, false);
        draft.details.misplaced = vec![MisplacedRevenue {
            rate: 7.into(),
            account: "8400".to_owned(),
            product: "SHIPPING".to_owned(),
            can_be_moved,
            remedy: "create a service for 7 %".to_owned(),
            unverified_account: None,
        }];
        sale
    };
    let open_issues = || world.count("issues WHERE state = 'open' AND code = 'setting_missing'");

    // Closing the issue does not hide the next draft.
    assert_eq!(first.check(&waiting(&first, false)), "agrees");
    first.close_issues();
    first.check(&waiting(&first, false));
    assert_eq!(open_issues(), 0);
    second.check(&waiting(&second, false));
    first.check(&waiting(&first, false));
    assert_eq!((open_issues(), world.count("issues")), (1, 1));

    let operator = Operator::new(&world).await;
    let list = operator.page("/desk/issues").await;
    assert_snapshot!(html::text(&list, ".issue-text p"), @"
    Invoices aren't being posted, because revenue from 'SHIPPING' at 7 % would be booked to '8400', which is meant for a different tax.
    Ask your administrator to change the setting described in the details. The service then posts the drafts automatically.
    ");
    assert_snapshot!(html::text(&list, ".technical summary"), @"Details for your administrator");
    assert_snapshot!(html::text(&list, ".technical p"), @"In the ERP, create a service for 7 %. Then choose Check again.");
    assert!(html::select(&list, "p.technical").is_empty(), "{list}");
    let page = operator.page(&format!("/desk/orders/{}", first.id)).await;
    assert_snapshot!(html::text(&page, "#check p"), @"
    The invoice stays a draft until you add a missing connection setting.
    Checked: total after credits, goods, permission to ship. Not checked: tax, net paid.
    An amount or quantity is checked once both systems report it. Tax is checked after the order is fully invoiced, goods after the delivery is planned, and net paid after the first payment. Payment provider fees, bank statements, dunning and tax returns are never checked.
    ");

    let (db, _) = &mut first.load(None);
    let due = |db: &mut Db| {
        let now = db.now().expect("it has a clock");
        world.count(&format!("order_checks WHERE due_at <= '{now}'"))
    };
    assert_eq!(due(db), 0);
    let erp = connection::find(db, TENANT, Destination::Erp).expect("the database works");
    set(&world, &erp.expect("the tenant has an ERP"));
    assert_eq!(due(db), 2);

    first.check(&waiting(&first, true));
    assert_eq!(first.messages(BOOKKEEPING), ["waiting"]);
    first.end_messages("delivered");

    first.check(&Sale {
        money: None,
        ..first.sale()
    });
    assert_eq!(open_issues(), 1);
    second.check(&Sale {
        money: None,
        ..second.sale()
    });
    assert_eq!(world.count("issues"), 0);
}

#[db_test]
async fn a_rejected_step_is_asked_for_again_only_when_a_figure_changes(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let mut sale = order.uninvoiced_sale();
    order.check(&sale);
    order.end_messages(State::DeadLetter.as_str());

    assert_eq!(order.check(&sale), "not_checked");
    assert_eq!(order.messages(BOOKKEEPING), [State::DeadLetter.as_str()]);

    money(&mut sale).bookings = vec![by_staff(30)];
    order.check(&sale);
    assert_eq!(order.messages(BOOKKEEPING), ["withdrawn", "waiting"]);

    // Staff make the invoice themselves, which ends the dead letter.
    order.end_messages(State::DeadLetter.as_str());
    assert_eq!(order.check(&order.sale()), "agrees");
    assert_eq!(order.messages(BOOKKEEPING), ["withdrawn", "withdrawn"]);
}

#[db_test]
async fn reconcile_resends_lost_money_once(world: World) {
    let order = PaidOrder::new(&world).await;
    let refund_id = order.refund().await;
    assert_eq!(order.check(&order.credited_sale(&refund_id)), "agrees");

    let mut restored = order.sale();
    money(&mut restored).bookings.clear();
    let report = order.reconcile(&restored, false).await;
    assert_snapshot!(masked(report), @"The ERP has lost payment pi_1 (30.00 EUR) and refund 7 (10.00 EUR).");
    assert_eq!(world.count("outbox WHERE state = 'waiting'"), 0);

    for _ in 0..2 {
        order.reconcile(&restored, true).await;
        assert_eq!(order.messages("payment.received"), ["delivered", "waiting"]);
        assert_eq!(order.messages("refund.created"), ["delivered", "waiting"]);
    }
}

#[db_test]
async fn reconcile_warns_the_warehouse_and_resends_money_in_one_run(world: World) {
    let order = PaidOrder::new(&world).await;
    assert_eq!(order.check(&order.sale()), "agrees");
    let shipment = json!({"externalShipmentId": "OUT/1", "items": [{"lineId": "1", "qty": 3}]});
    order.record("/v1/shipments", shipment).await;

    let mut restored = order.sale();
    money(&mut restored).bookings.clear();
    order.reconcile(&restored, true).await;

    assert_eq!(order.messages("order.amended"), ["waiting"]);
    assert_eq!(order.messages("payment.received"), ["delivered", "waiting"]);
}

#[db_test]
async fn reconcile_resends_no_refund_whose_money_an_operator_has_accepted(world: World) {
    let order = PaidOrder::new(&world).await;
    let refund_id = order.refund().await;
    assert_eq!(order.check(&order.credited_sale(&refund_id)), "agrees");

    let mut restored = order.credited_sale(&refund_id);
    money(&mut restored).bookings.clear();
    assert_eq!(order.check(&restored), "differs payment_differs");
    order.close_issues();

    // The desk doesn't ask for a resend that wouldn't happen.
    books(&mut restored).documents.pop();
    order.check(&restored);
    assert_eq!(
        world.count("issues WHERE state = 'open' AND params LIKE '%reconcile%'"),
        0
    );
    assert_eq!(world.count("issues WHERE state = 'closed'"), 1);
    assert_eq!(
        world.count("issues WHERE state = 'open' AND code = 'net_sale_differs'"),
        1
    );

    order.reconcile(&restored, true).await;
    assert_eq!(order.messages("payment.received"), ["delivered"]);
    assert_eq!(order.messages("refund.created"), ["delivered"]);
}

#[db_test(either)]
async fn a_refund_of_only_the_tax_posts_nothing_and_is_shown_on_both_sides(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let taxed = r#"UPDATE order_lines SET document = replace(document, '"sku":"MUG"', '"sku":"MUG","taxes":[{"rate":"20","amount":"5"}]')"#;
    world.database().execute(taxed);
    let refund = json!({
        "amount": 5, "currency": "EUR", "returnedVia": "bank",
        "items": [{"lineId": "1", "qty": 0, "amount": 5}], "taxes": [{"rate": 20, "amount": 5}],
    });
    let created = order.record("/v1/refunds", refund).await;

    let tax = |cents| {
        Some(
            [(Decimal::from(20), Decimal::new(cents, 2))]
                .into_iter()
                .collect(),
        )
    };
    let credited = order.credited_sale(created["refundId"].as_str().expect("an id"));
    let mut sale = Sale {
        money: None,
        ..credited
    };
    let [invoice, note] = &mut books(&mut sale).documents[..] else {
        panic!("it has two documents")
    };
    invoice.taxes = tax(500);
    (note.total, note.taxes) = (5.into(), tax(83));
    (note.status, note.was_posted) = (DocumentStatus::Draft, false);

    assert_eq!(order.check(&sale), "differs tax_differs");
    assert_eq!(order.messages(BOOKKEEPING), [""; 0]);
    assert_snapshot!(order.issue_text(), @"The shop reports that a refund of 5.00 EUR includes 5.00 EUR of tax at 20 %, but its lines imply 0.83 EUR of tax at 20 %. The tax at 20 % is 0.00 EUR in the shop and 4.17 EUR in the ERP. Is the shop's tax right? Yes: cancel the refund's draft credit note, then reverse the invoice in full and reissue it with the correct taxes, so that invoices less credit notes come to 25.00 EUR with no tax. No: accept the difference and post the credit note yourself.");

    let check = world
        .shop()
        .get(&format!("/v1/orders/{}/check", order.id))
        .await
        .expect(200)
        .json();
    assert_eq!(check["covers"], json!(["net_sale", "tax", "goods", "hold"]));
    assert_eq!(check["notChecked"], json!(["net_paid"]));
    assert_eq!(
        check["comparison"]["taxes"],
        json!([{"rate": "20", "shop": "0", "erp": "4.17"}])
    );
    let page = Operator::new(&world)
        .await
        .page(&format!("/desk/orders/{}", order.id))
        .await;
    assert_snapshot!(html::text(&page, ".sides tbody tr"), @"
    Order total | 30.00 EUR | –
    Credited by refunds | -5.00 EUR | –
    Invoice INV/1 | – | 30.00 EUR
    Credit note RINV/1 (draft) | – | -5.00 EUR
    Total after credits | 25.00 EUR | 25.00 EUR
    At 20 % differs | 0.00 EUR | 4.17 EUR
    Total tax differs | 0.00 EUR | 4.17 EUR
    Net paid | 25.00 EUR | not checked
    MUG | 3 ordered | 3 to ship
    ");
    assert_snapshot!(html::text(&page, "#check .technical p"), @"An amount or quantity is checked once both systems report it. Tax is checked after the order is fully invoiced, goods after the delivery is planned, and net paid after the first payment. Payment provider fees, bank statements, dunning and tax returns are never checked.");

    // Staff cancel the draft, reverse the invoice, and write a new one without tax.
    let documents = &mut books(&mut sale).documents;
    documents[1].status = DocumentStatus::Cancelled;
    documents.push(SaleDocument {
        kind: DocumentKind::CreditNote,
        origin: DocumentOrigin::Staff {
            reverses_lines: true,
        },
        taxes: tax(500),
        ..posted_invoice("RINV/2", 30.into())
    });
    documents.push(SaleDocument {
        taxes: tax(0),
        ..posted_invoice("INV/2", 25.into())
    });
    assert_eq!(order.check(&sale), "agrees");
}

#[db_test(either)]
async fn a_step_that_its_message_has_not_achieved_is_an_issue(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let sale = order.uninvoiced_sale();
    assert_eq!(order.check(&sale), "not_checked");
    order.end_messages("delivered");

    assert_eq!(order.check(&sale), "agrees invoicing_incomplete");
    assert_snapshot!(order.issue_text(), @"The service couldn't create the invoice and won't try again. Invoice the sales order in the ERP.");
    assert_eq!(order.check(&order.sale()), "agrees");
    assert_eq!(order.messages(BOOKKEEPING), ["delivered"]);
}

#[db_test(either)]
async fn an_obstacle_is_an_issue_and_no_message(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let mut sale = order.sale();
    books(&mut sale).documents[0].status = DocumentStatus::Draft;

    assert_eq!(order.check(&sale), "agrees invoicing_incomplete");
    assert_eq!(order.check(&order.sale()), "agrees");
    assert_eq!(order.messages(BOOKKEEPING), [] as [Value; 0]);
}

#[db_test(either)]
async fn open_items_are_matched_although_the_comparison_is_unchanged(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let mut sale = order.sale();
    assert_eq!(order.check(&sale), "agrees");

    for amount in [30, -30] {
        let id = ErpId(format!("{amount}"));
        let item = OpenItem {
            id,
            account: ErpId::default(),
            amount: amount.into(),
        };
        money(&mut sale).open_items.push(item);
    }
    order.check(&sale);
    assert_eq!(order.messages(BOOKKEEPING), ["waiting"]);
}

#[db_test(either)]
async fn an_unsent_document_is_reported_and_hides_no_other_issue(world: World) {
    let order = PaidOrder::new(&world).await;
    let options = r#"{"bookkeeping":{"invoice":"paid","sendInvoices":true,"payOutRefunds":true}}"#;
    world
        .database()
        .execute(&format!("UPDATE connections SET options = '{options}'"));
    let with_mail = |mut sale: Sale, status| {
        books(&mut sale).documents[0].mail = Some(status);
        sale
    };

    assert_eq!(
        order.check(&with_mail(order.sale(), MailStatus::NoAddress)),
        "agrees invoice_not_sent"
    );
    assert_snapshot!(order.issue_text(), @"The customer has not received INV/1. The customer has no valid email address in the ERP. Enter one there and choose Check again, or send a printed copy and choose Done.");
    assert_eq!(
        order.check(&with_mail(order.sale(), MailStatus::Failed)),
        "agrees invoice_not_sent"
    );
    assert_snapshot!(order.issue_text(), @"The customer has not received INV/1. The email failed or bounced. The document's log in the ERP shows why. Resend it from there, then choose Check again.");
    assert_eq!(
        order.check(&with_mail(order.sale(), MailStatus::Sent)),
        "agrees"
    );

    // The order is paid, so an open invoice waits. Staff hear of that only once it is old.
    let mut open = with_mail(order.sale(), MailStatus::AsksForPayment { open: 10.into() });
    books(&mut open).documents[0].day = "2999-01-01".parse().ok();
    assert_eq!(order.check(&open), "agrees");
    books(&mut open).documents[0].day = "2000-01-01".parse().ok();
    assert_eq!(order.check(&open), "agrees invoice_not_sent");
    assert_snapshot!(order.issue_text(), @"The customer has not received INV/1. The ERP doesn't show that invoice as paid, so its email would ask for the money again. Once the money is on your statement, book and match it, and the service sends the invoice. If the customer buys on account, ask your administrator to list this payment method as on account.");
    assert_eq!(order.messages(BOOKKEEPING), [] as [Value; 0]);

    // The ERP rejects the mail, while the payout of a refund waits for an answer.
    let refund_id = order.refund_manually().await;
    let mut sale = with_mail(order.credited_sale(&refund_id), MailStatus::Unsent);
    order.check(&sale);
    order.end_messages("dead_letter");
    assert_eq!(order.check(&sale), "agrees refund_return_unknown");
    assert_eq!(order.messages(BOOKKEEPING), ["dead_letter"]);

    // Nor does that dead letter explain a difference.
    books(&mut sale).documents[0].total = 25.into();
    order.check(&sale);
    order.end_messages("dead_letter");
    assert!(order.check(&sale).contains("net_sale_differs"));

    // Two documents that are unsent for different reasons get both pieces of advice.
    let obstacles = [
        ledger::booking::Obstacle::NoEmailAddress {
            number: "INV/1".to_owned(),
        },
        ledger::booking::Obstacle::MailFailed {
            number: "RINV/1".to_owned(),
        },
    ];
    let (_, ours) = order.load(None);
    let text = books::bookkeeping::issues(&obstacles, &ours.facts.ledger, &sale)[0].text();
    assert_snapshot!(text, @"The customer has not received INV/1, RINV/1. The customer has no valid email address in the ERP. Enter one there and choose Check again, or send a printed copy and choose Done. The email failed or bounced. The document's log in the ERP shows why. Resend it from there, then choose Check again.");
}

#[db_test(either)]
async fn a_payout_raises_no_issue_while_it_is_on_its_way(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let refund_id = order.refund().await;
    let mut sale = order.credited_sale(&refund_id);

    // The outgoing payment of 4 may be a part of the refund.
    money(&mut sale).unassigned.push(unassigned(-4));
    assert_eq!(order.check(&sale), "differs payout_stopped");
    assert_snapshot!(order.issue_text(), @"No payout was booked for a refund (10.00 EUR). The customer was refunded 10.00 EUR, which may already be booked as BNK/9. Is that entry for this refund? Yes: set that entry's memo to the sales order number. No: match it with the document that it belongs to, so that the service can book the refund.");
    assert_eq!(order.messages(BOOKKEEPING), [] as [Value; 0]);

    money(&mut sale).unassigned.clear();
    assert!(!order.check(&sale).contains("payment_differs"));
    assert_eq!(order.messages(BOOKKEEPING), ["waiting"]);

    order.end_messages("delivered");
    assert_eq!(order.check(&sale), "differs payout_stopped");
    assert_snapshot!(order.issue_text(), @"No payout was booked for a refund (10.00 EUR). The service couldn't book the payout and won't try again. Book an outgoing payment of 10.00 EUR to the customer in the journal it was paid from, with the memo 'S00001 refund 7'.");

    // Closing the issue does not accept the missing money.
    order.close_issues();
    assert_eq!(order.check(&sale), "differs payment_differs");

    money(&mut sale)
        .bookings
        .push(booking(MoneyOrigin::Payout { refund_id }, -10));
    assert_eq!(order.check(&sale), "agrees");
}

#[db_test(either)]
async fn the_payout_of_a_manual_refund_waits_for_an_answer(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let refund_id = order.refund_manually().await;
    let sale = order.credited_sale(&refund_id);
    let answer = |answer: &str| json!({"outcome": "answer", "answer": answer});

    assert_eq!(order.check(&sale), "agrees refund_return_unknown");
    assert_snapshot!(order.issue_text(), @"No payout was booked for refund 7 (10.00 EUR), because the shop doesn't say how the money was returned. How did the customer receive the money?");
    assert_eq!(
        order
            .resolve(json!({"outcome": "done", "reason": "tidy"}))
            .await,
        409
    );
    assert_eq!(order.resolve(answer("same_money")).await, 409);

    assert_eq!(order.resolve(answer("none")).await, 200);
    assert_eq!(order.check(&sale), "agrees refund_not_returned");
    assert_eq!(order.messages(BOOKKEEPING), [] as [Value; 0]);

    assert_eq!(order.resolve(answer("dashboard")).await, 200);
    assert_eq!(order.check(&sale), "not_checked");
    assert_eq!(order.messages(BOOKKEEPING), ["waiting"]);
}

#[db_test(either)]
async fn a_refund_by_bank_is_left_to_staff(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let refund_id = order.refund_manually().await;
    let sale = order.credited_sale(&refund_id);
    assert_eq!(order.check(&sale), "agrees refund_return_unknown");

    let client = world.caller(TENANT, "clerk", &["payments:write"]);
    let path = format!("/v1/refunds/{refund_id}/return");
    client
        .post(&path, "bank", &json!({"returnedVia": "bank"}))
        .await
        .expect(200);
    assert_eq!(world.count("issues"), 0);
    assert_eq!(order.check(&sale), "agrees");
    assert_eq!(order.messages(BOOKKEEPING), [] as [Value; 0]);

    // An earlier answer has made the service pay it out.
    let mut paid_out = sale.clone();
    money(&mut paid_out)
        .bookings
        .push(booking(MoneyOrigin::Payout { refund_id }, -10));
    assert_eq!(order.check(&paid_out), "differs payout_stopped");
    assert_snapshot!(order.issue_text(), @"No payout was booked for a refund (10.00 EUR). The refund was paid by bank transfer but booked in the original payment's journal. Cancel or reverse that entry. If the ERP already has the bank payout, skip the next step. Book an outgoing payment of 10.00 EUR to the customer in the journal it was paid from, with the memo 'S00001 refund 7'.");

    let mut corrected = sale;
    money(&mut corrected).bookings.push(by_staff(-10));
    assert_eq!(order.check(&corrected), "agrees");
}

#[db_test(either)]
async fn staff_who_have_replaced_our_payment_are_asked_for_its_payout(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    assert_eq!(order.check(&order.sale()), "agrees");
    let refund_id = order.refund().await;
    let mut sale = order.credited_sale(&refund_id);
    money(&mut sale).bookings = vec![by_staff(30)];

    assert_eq!(order.check(&sale), "differs payout_stopped");
    assert_snapshot!(order.issue_text(), @"No payout was booked for a refund (10.00 EUR). Someone replaced the payment that the service booked, so you also need to book the payout by hand. Book an outgoing payment of 10.00 EUR to the customer in the journal it was paid from, with the memo 'S00001 refund 7'.");

    money(&mut sale).bookings.push(by_staff(-10));
    assert_eq!(order.check(&sale), "agrees");
}

#[db_test(either)]
async fn a_booking_that_fits_no_refund_is_one_issue_until_net_paid_agrees(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let refund_id = order.refund().await;
    let mut sale = order.credited_sale(&refund_id);

    money(&mut sale).bookings.push(by_staff(-4));
    assert_eq!(order.check(&sale), "differs payout_stopped");
    assert_snapshot!(order.issue_text(), @"No payout was booked for a refund (6.00 EUR). The service can't match an outgoing payment to a refund, so it has stopped booking this order's payouts. Correct any payment that's wrong. Book an outgoing payment of 6.00 EUR to the customer in the journal it was paid from, with the memo 'S00001'.");
    assert_eq!(order.messages(BOOKKEEPING), [] as [Value; 0]);

    money(&mut sale).bookings.push(by_staff(-6));
    assert_eq!(order.check(&sale), "agrees");
}

#[db_test(either)]
async fn a_stopped_payout_does_not_hide_a_larger_difference(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    let refund_id = order.refund().await;
    let mut sale = order.credited_sale(&refund_id);
    money(&mut sale).unassigned.push(unassigned(-4));
    assert_eq!(order.check(&sale), "differs payout_stopped");

    money(&mut sale).bookings.push(by_staff(30));
    let result = order.check(&sale);
    assert!(
        result.contains("payout_stopped") && result.contains("payment_differs"),
        "{result}"
    );
}

#[db_test(either)]
async fn money_that_only_the_erp_has_is_to_be_recorded_if_the_customer_owes_it(world: World) {
    let [id] = exported(&world, ["Ada"]).await;
    let order = PaidOrder { world: &world, id };
    let deposit = json!({"amount": 20, "currency": "EUR", "method": "card", "reference": "pi_1"});
    order.record("/v1/payments", deposit).await;

    let mut sale = order.sale();
    money(&mut sale).bookings[0].amount = 20.into();
    money(&mut sale).bookings.push(by_staff(10));
    assert_eq!(order.check(&sale), "differs payment_differs");

    let (_, ours) = order.load(Some(&sale));
    let comparison = ours.facts.last.as_ref().expect("it was compared");
    let advice = advice(&comparison.differences[0], comparison, &ours.facts.ledger);
    assert_eq!(advice, Some(Advice::RecordPayment));
}

#[db_test(either)]
async fn a_chargeback_is_one_issue_on_the_newest_order_that_it_fits(world: World) {
    let [older, newer] = exported(&world, ["Ada", "Ada"]).await;
    let older = PaidOrder::pay(&world, older).await;
    let newer = PaidOrder::pay(&world, newer).await;

    for (order, other, expected) in [
        (&older, &newer, "agrees"),
        (&newer, &older, "differs payment_differs"),
    ] {
        let mut sale = order.sale();
        let other_orders = vec![other.id.clone()];
        money(&mut sale).unassigned.push(UnassignedMoney {
            other_orders,
            ..unassigned(-30)
        });
        assert_eq!(order.check(&sale), expected);
    }
    assert_snapshot!(newer.issue_text().replace(&older.id, "[older]"), @"The net amount paid is 30.00 EUR in the shop and 0.00 EUR in the ERP. The ERP's amount includes BNK/9, a payment of 30.00 EUR to this customer that isn't linked to an order. Other orders with that amount: [older]. What is that entry? This order's payment or refund: enter the sales order number as its memo. The payment was charged back or never arrived: record the reversal here. A duplicate: reverse the duplicate payment's journal entry, but keep every statement line. Something else: match it with the document that it belongs to.");
}

#[db_test(either)]
async fn a_difference_that_was_accepted_for_a_single_payment_stays_accepted(world: World) {
    let order = PaidOrder::new(&world).await;
    let mut sale = order.sale();
    order.check(&sale);
    money(&mut sale).bookings.clear();
    assert_eq!(order.check(&sale), "differs payment_differs");

    let subject = hex::encode(&Sha256::digest("payment pi_1 -30\n")[..8]);
    world.database().execute(&format!(
        "UPDATE issues SET state = 'closed', subject = 'gap:{subject}'"
    ));
    order.reconcile(&sale, true).await;
    assert_eq!(order.messages("payment.received"), ["delivered"]);
    assert_eq!(order.check(&sale), "accepted");

    money(&mut sale).bookings.push(by_staff(-5));
    assert_eq!(order.check(&sale), "differs payment_differs");
}

#[db_test(either)]
async fn a_lost_shipment_warns_the_warehouse_once(world: World) {
    let order = PaidOrder::new(&world).await;
    let shipment = json!({"externalShipmentId": "OUT/1", "items": [{"lineId": "1", "qty": 3}]});
    order.record("/v1/shipments", shipment).await;

    for _ in 0..2 {
        assert_eq!(order.check(&order.sale()), "differs shipment_missing");
        order.end_messages("delivered");
    }
    assert_snapshot!(order.issue_text(), @"The ERP no longer shows that it shipped 3 of 'MUG', possibly because it was restored from a backup. Don't ship those goods again. Mark them as shipped on the delivery order in the ERP. If staff corrected the shipment because the goods never left, accept the difference.");
    assert_eq!(order.messages("order.amended"), ["delivered"]);
}

#[db_test(either)]
async fn a_lost_invoice_is_not_made_again_even_for_a_new_sale(world: World) {
    let order = PaidOrder::with_bookkeeping(&world).await;
    assert_eq!(order.check(&order.sale()), "agrees");
    assert_eq!(order.check_with(None), "differs sale_missing");

    let exported_again = order.uninvoiced_sale();
    assert_eq!(order.check(&exported_again), "differs invoice_missing");
    assert_snapshot!(order.issue_text(), @"Posted invoice INV/1 (30.00 EUR) is no longer in the ERP, possibly because the ERP was restored from a backup. Invoice the sales order in the ERP with the same number and date, or with the next number if that one is taken. Don't send the invoice, because the customer may already have it.");
    order.close_issues();
    assert_eq!(order.check(&exported_again), "accepted");
    assert_eq!(order.messages(BOOKKEEPING), [] as [Value; 0]);
}

#[db_test(either)]
async fn reconcile_resends_nothing_unless_exactly_that_amount_is_missing(world: World) {
    let order = PaidOrder::new(&world).await;
    let refund_id = order.refund().await;
    order.check(&order.credited_sale(&refund_id));

    // Staff have typed in a part of each.
    let mut typed_in = order.credited_sale(&refund_id);
    money(&mut typed_in).bookings = vec![by_staff(18)];
    let credit_note = &mut books(&mut typed_in).documents[1];
    credit_note.origin = DocumentOrigin::Staff {
        reverses_lines: false,
    };
    credit_note.total = 4.into();

    // Staff have cancelled both on purpose.
    let mut cancelled = order.credited_sale(&refund_id);
    money(&mut cancelled).bookings[0].status = MoneyStatus::Cancelled;
    books(&mut cancelled).documents[1].status = DocumentStatus::Cancelled;

    let mut reports = Vec::new();
    for sale in [typed_in, cancelled] {
        let report = order.reconcile(&sale, true).await;
        assert_eq!(world.count("outbox WHERE state = 'waiting'"), 0, "{report}");
        reports.push(report);
    }
    assert_snapshot!(masked(reports.join("\n")), @"
    The order total after credits is 20.00 EUR in the shop and 26.00 EUR in the ERP. The credit notes are 6.00 EUR short of the refunds. Does the ERP have a credit note for that amount that isn't linked to the sales order? Yes: enter the sales order number as its source document. No: create a credit note for 6.00 EUR with the refund's tax, and enter the sales order number as its source document. The net amount paid is 20.00 EUR in the shop and 18.00 EUR in the ERP. Why is 2.00 EUR missing from the ERP? A payment isn't booked: book 2.00 EUR as an incoming payment whose memo starts with the sales order number. The customer paid too little: record 2.00 EUR as a reversal here, then ask them for it. A payment in the ERP is too low, or a payout never happened: reverse the incorrect payment's journal entry, but keep every statement line. If only the amount was wrong, re-enter the payment with the same memo. The customer received a refund that isn't in the shop: enter the refund in the shop without sending the money again. The payment was charged back or never arrived: record the reversal here.
    The order total after credits is 20.00 EUR in the shop and 30.00 EUR in the ERP. The credit notes are 10.00 EUR short of the refunds. Does the ERP have a credit note for that amount that isn't linked to the sales order? Yes: enter the sales order number as its source document. No: create a credit note for 10.00 EUR with the refund's tax, and enter the sales order number as its source document. The net amount paid is 20.00 EUR in the shop and 0.00 EUR in the ERP. Why is 20.00 EUR missing from the ERP? A payment isn't booked: book 20.00 EUR as an incoming payment whose memo starts with the sales order number. The customer paid too little: record 20.00 EUR as a reversal here, then ask them for it. A payment in the ERP is too low, or a payout never happened: reverse the incorrect payment's journal entry, but keep every statement line. If only the amount was wrong, re-enter the payment with the same memo. The customer received a refund that isn't in the shop: enter the refund in the shop without sending the money again. The payment was charged back or never arrived: record the reversal here.
    ");
    assert_eq!(world.count("order_checks WHERE verdict = 'differs'"), 1);
}

#[db_test(either)]
async fn the_desk_and_the_api_show_net_paid_and_what_is_not_booked_yet(world: World) {
    let order = PaidOrder::new(&world).await;
    let refund_id = order.refund().await;
    assert_eq!(order.check(&order.credited_sale(&refund_id)), "agrees");

    let check = world
        .shop()
        .get(&format!("/v1/orders/{}/check", order.id))
        .await
        .expect(200)
        .json();
    let comparison = &check["comparison"];
    assert_eq!(
        [&comparison["shopNetPaid"], &comparison["erpNetPaid"]],
        ["20", "30"]
    );
    assert_eq!(
        comparison["notBookedYet"],
        json!([{"name": "refund 7", "amount": "-10"}])
    );

    let page = Operator::new(&world)
        .await
        .page(&format!("/desk/orders/{}", order.id))
        .await;
    assert_snapshot!(html::text(&page, ".sides tbody tr"), @"
    Order total | 30.00 EUR | –
    Credited by refunds | -10.00 EUR | –
    Invoice INV/1 | – | 30.00 EUR
    Credit note RINV/1 | – | -10.00 EUR
    Total after credits | 20.00 EUR | 20.00 EUR
    Payment pi_1 | 30.00 EUR | 30.00 EUR
    Refund 7 | -10.00 EUR | not booked yet
    Net paid | 20.00 EUR | 30.00 EUR
    MUG | 3 ordered | 3 to ship
    ");
}

#[db_test(either)]
async fn the_overview_lists_what_is_not_booked_yet_with_its_age(world: World) {
    let order = PaidOrder::new(&world).await;
    let refund_id = order.refund().await;
    world
        .database()
        .execute("UPDATE refunds SET created_at = '2020-01-15 12:00:00'");
    assert_eq!(order.check(&order.credited_sale(&refund_id)), "agrees");

    let operator = Operator::new(&world).await;
    let age = Regex::new(r"\| \d{4} ").unwrap();
    for path in ["/desk", "/desk/unbooked"] {
        let page = operator.page(path).await;
        assert!(page.contains("2020-01-15T12:00:00"), "{page}");
        let row = html::text(&page, ".unbooked tbody tr");
        let row = age.replace(&row, "| [age] ");
        assert_snapshot!(masked(row), @"ord_[id] Ada | Refund 7 | card | INV/1 | -10.00 EUR | [time] | [age] days");
    }
    let page = operator.page("/desk").await;
    assert_snapshot!(html::text(&page, "#books header .badge"), @"Not everything is booked yet");
}
