//! Odoo mails the documents that the service posts to a local mail server. It needs `wkhtmltopdf`
//! for their PDFs.

use std::process::Command;

use fastrand::Rng;
use insta::assert_snapshot;
use order_service::config::Config;
use serde_json::{Value, json};

use super::fixture::{Firm, ON_ORDER, order};
use crate::odoo::server::call_of;
use crate::odoo::shop::{MUG, Shop};
use crate::odoo::tenant::secrets;
use crate::odoo::wording::lines_with;
use support::db_test;
use support::lossy_proxy::NetworkFault;
use support::ports::UNREACHABLE;
use support::process::Process;
use support::relay::{ManualRelay, end_leases, make_due, relay_config};
use support::smtp::{FakeSmtp, Phase, Step};
use support::world::World;

const COMPANY: &str = "invoices@firm.example";
const API_USER: &str = "service@example.com";

/// The method that makes the PDF and sends the mail.
const SEND: &str = "action_send_and_print";

/// The settings of a relay that waits for Odoo, and whose settle window outlasts the test.
const PATIENT: [(&str, &str); 3] = [
    ("ORDERS_ERP_TIMEOUT", "4m"),
    ("ORDERS_LEASE", "10m"),
    ("ORDERS_ERP_SETTLE", "1h"),
];

#[db_test(postgres)]
async fn each_customer_gets_each_document_once_through_lost_responses_and_a_crash(world: World) {
    let (firm, mail_server) = with_mail_server(&world);
    firm.connect(&["--invoice", "paid", "--send-invoices"]);
    lose_responses(&firm);

    let mut order_ids = Vec::new();
    for customer in 1..=19 {
        order_ids.push(buy(&firm, &format!("buyer{customer}"), true).await);
    }
    firm.settle().await;

    for order_id in &order_ids[..5] {
        firm.refund(order_id, "1", "5.00", 0).await;
    }
    firm.settle().await;

    buy(&firm, "buyer20", true).await;
    crash_while_sending(&firm).await;
    firm.settle().await;

    let posted = firm.tenant.odoo.lines(
        "move_type",
        "account_move WHERE state = 'posted' AND move_type <> 'entry'",
    );
    let counts =
        ["out_invoice", "out_refund"].map(|kind| posted.iter().filter(|one| *one == kind).count());
    assert_eq!(counts, [20, 5], "{}", firm.failures());
    assert_eq!(
        received(&mail_server),
        documents(&firm, "true"),
        "{}",
        firm.failures()
    );

    assert!(
        firm.tenant.proxy.faults() >= 12,
        "too few responses were lost"
    );
    assert_eq!(
        world.count("outbox WHERE state <> 'delivered'"),
        0,
        "{}",
        firm.failures()
    );
    assert_eq!(
        world.count("issues WHERE code = 'invoice_not_sent'"),
        0,
        "{}",
        firm.failures()
    );
}

#[db_test(postgres)]
async fn no_mail_asks_for_money_that_is_paid_or_that_the_carrier_collects(world: World) {
    let (firm, mail_server) = with_mail_server(&world);
    let tenant = &firm.tenant;
    firm.connect(&["--invoice", "shipped", "--send-invoices"]);

    // Only the card has a journal. The customer on account has not paid, and is asked to. The shop
    // calls the cheque paid, although it is on account too.
    for (method, is_paid) in [
        ("card", true),
        ("bacs", true),
        ("cod", false),
        ("account", false),
        ("cheque", true),
    ] {
        let mut order = order_of(method, true);
        order["payment"] = json!({"method": method});
        let order_id = tenant.order(method, order).await;
        if is_paid {
            firm.pay_by(method, &order_id, "17.85").await;
        }
        firm.settle().await;
        firm.ship(method, 1).await;
    }
    assert_eq!(
        requests(&mail_server),
        ["card is paid", "account is asked to pay"]
    );
    assert_eq!(world.count("issues"), 0, "{}", firm.failures());
    assert_eq!(tenant.odoo.database.count("account_payment"), 1);

    // The waiting invoices are still checked after the routine checks have ended.
    world.database().execute(
        "UPDATE orders SET updated_at = updated_at - interval '40 days'; \
         UPDATE order_checks SET due_at = ordered_at",
    );
    firm.settle().await;
    assert_eq!(world.count("order_checks WHERE due_at IS NOT NULL"), 3);

    let options = ["--invoice", "shipped", "--send-invoices"];
    let printed = firm.connect(&options);
    assert_snapshot!(lines_with("bacs", &printed), @"invoices for these payment methods wait until you book the payment in the ERP: bacs, cheque, cod; to send them sooner, give a method a --journal (ask your accountant first), or list it under --on-account if its customers pay after they receive the invoice");
    let printed = firm.connect(&[&options[..], &["--on-account", "cheque"]].concat());
    assert_snapshot!(lines_with("bacs", &printed), @"invoices for these payment methods wait until you book the payment in the ERP: bacs, cod; to send them sooner, give a method a --journal (ask your accountant first), or list it under --on-account if its customers pay after they receive the invoice");
    firm.settle().await;
    assert_eq!(requests(&mail_server)[2..], ["cheque is asked to pay"]);

    // The accountant books the transfer, and then the carrier's remittance.
    for name in ["bacs", "cod"] {
        let invoice = tenant.odoo.id(&format!(
            "account_move WHERE partner_id IN (SELECT id FROM res_partner WHERE name = '{name}')"
        ));
        firm.register_payment(invoice);
        firm.settle().await;
    }
    assert_eq!(requests(&mail_server)[3..], ["bacs is paid", "cod is paid"]);
    assert_eq!(received(&mail_server), documents(&firm, "true"));
}

#[db_test(postgres)]
async fn only_new_documents_of_ours_are_sent_and_a_failure_holds_up_no_booking(world: World) {
    let (firm, mail_server) = with_mail_server(&world);
    let tenant = &firm.tenant;
    let odoo = &tenant.odoo;

    // This order is invoiced before the option, and ships after it.
    firm.connect(&["--invoice", "paid"]);
    buy(&firm, "earlier", true).await;
    firm.settle().await;
    tenant.change("res.lang", "code = 'de_DE'", &json!({"active": true}));
    firm.connect(&[
        "--invoice",
        "paid",
        "--pay-out-refunds",
        "--send-invoices",
        "--default-language",
        "de",
    ]);
    firm.ship("earlier", 1).await;

    // Staff are faster with this invoice.
    buy(&firm, "by-staff", true).await;
    tenant.relay.drain(&world).await;
    tenant.invoice();
    tenant.press("account.move", "action_post");
    firm.settle().await;
    firm.expect("17.85 matched | 17.85", &[]);
    assert_eq!(received(&mail_server), [""; 0]);

    // The address is missing, until staff enter it.
    let order_id = buy(&firm, "nameless", false).await;
    firm.settle().await;
    firm.refund(&order_id, "1", "5.00", 0).await;
    firm.settle().await;
    firm.expect(
        "17.85 matched, -5.00 matched | 17.85, -5.00",
        &["invoice_not_sent"],
    );
    tenant.change(
        "res.partner",
        "name = 'nameless'",
        &json!({"email": "found@example.com"}),
    );
    world
        .database()
        .execute("UPDATE order_checks SET due_at = '2000-01-01'");
    firm.settle().await;
    firm.expect("17.85 matched, -5.00 matched | 17.85, -5.00", &[]);
    let delivered = documents(&firm, "invoice_origin = (SELECT max(name) FROM sale_order)");
    assert_eq!(
        (delivered.len(), received(&mail_server)),
        (2, delivered.clone())
    );
    assert_eq!(
        odoo.lines("lang", "res_partner WHERE name = 'nameless'"),
        ["de_DE"]
    );

    // The mail server rejects a mail. The service reports that, and does not try again.
    mail_server.script(&[Step::Reply(Phase::Recipient, "550 no such mailbox")]);
    buy(&firm, "mistyped", true).await;
    firm.settle().await;
    firm.expect("17.85 matched | 17.85", &["invoice_not_sent"]);
    let has_issue = |words: &str| {
        world.count(&format!(
            "issues WHERE state = 'open' AND params LIKE '%{words}%'"
        )) == 1
    };
    assert!(has_issue("It goes to mistyped@example.com"));

    // The contact has another address than the order.
    let other = json!({"email": "other@example.com"});
    tenant.change("res.partner", "name = 'mistyped'", &other);
    world
        .database()
        .execute("UPDATE order_checks SET due_at = '2000-01-01'");
    firm.settle().await;
    assert!(has_issue(
        "sends it to other@example.com, but the order has mistyped@example.com"
    ));

    // Without the company's address, Odoo would send as the API user.
    tenant.change("res.company", "true", &json!({"email": false}));
    // Other options give the connection a new cache, which has the company without its address.
    tenant.set_options(&json!({"bookkeeping": {"invoice": "paid", "sendInvoices": true}}));
    buy(&firm, "no-sender", true).await;
    firm.settle().await;
    firm.expect("17.85 matched | 17.85", &["order.bookkeeping_due"]);
    assert_eq!(received(&mail_server), delivered);
}

#[db_test(postgres)]
async fn a_guests_bounced_invoice_names_both_addresses_once_the_shop_has_the_right_one(
    world: World,
) {
    let (firm, mail_server) = with_mail_server(&world);
    let journal = format!("stripe={}", firm.tenant.odoo.card_journal());
    firm.connect(&[
        "--invoice",
        "paid",
        "--send-invoices",
        "--journal",
        &journal,
    ]);
    let mut shop = Shop::in_front_of(&world, firm.tenant);

    // Both orders have one customer in Odoo, so correcting one of them doesn't change that contact.
    for _ in 0..2 {
        mail_server.script(&[Step::Reply(Phase::Recipient, "550 no such mailbox")]);
        shop.begin_order();
        shop.set_buyer("Ines", "Inklusive", "ines@exmaple.example");
        shop.edit(&[(MUG, 1)]).await;
    }
    let advice = shop.only_issue("invoice_not_sent");
    assert!(
        advice.contains("It goes to ines@exmaple.example"),
        "{advice}"
    );

    shop.set_buyer("Ines", "Inklusive", "ines@example.com");
    shop.save().await;
    let advice = shop.only_issue("invoice_not_sent");
    let both = "sends it to ines@exmaple.example, but the order has ines@example.com";
    assert!(advice.contains(both), "{advice}");

    // Staff follow that advice.
    let tenant = &shop.tenant;
    let invoice = tenant
        .odoo
        .id("account_move WHERE move_type = 'out_invoice'");
    let contact = format!("id = (SELECT partner_id FROM account_move WHERE id = {invoice})");
    tenant.change(
        "res.partner",
        &contact,
        &json!({"email": "ines@example.com"}),
    );
    let context = json!({"active_model": "account.move", "active_ids": [invoice]});
    let dialog = json!({"vals_list": [{"sending_methods": ["email"]}], "context": context});
    tenant
        .odoo
        .staff("account.move.send.wizard/create", &dialog);
    tenant.press("account.move.send.wizard", SEND);
    shop.resolve(&json!({"outcome": "again"})).await;

    shop.expect_agreement();
    let number = tenant
        .odoo
        .lines("name", &format!("account_move WHERE id = {invoice}"));
    assert_eq!(
        received(&mail_server),
        [format!("ines@example.com {}", number[0])]
    );
}

/// A firm with an e-mail address, whose Odoo sends its mails to the returned server.
fn with_mail_server(world: &World) -> (Firm<'_>, FakeSmtp) {
    let renderer = Command::new("wkhtmltopdf").arg("--version").output();
    renderer.expect("Odoo needs wkhtmltopdf for an invoice's PDF; Debian has a package of it");

    let firm = Firm::open(world);
    let tenant = &firm.tenant;
    let mail_server = FakeSmtp::start();

    let url = mail_server.url();
    let port = url.rsplit(':').next().map(str::parse::<u16>);
    let port = port.and_then(Result::ok).expect("the URL has a port");
    let server = json!({"name": "Local", "smtp_host": "127.0.0.1", "smtp_port": port});
    tenant.create("ir.mail_server", &server);
    tenant.change("res.company", "true", &json!({"email": COMPANY}));

    // The PDFs go without style sheets, which would take Odoo longer than all the mails.
    let nowhere = json!({"key": "report.url", "value": format!("http://{UNREACHABLE}")});
    tenant.create("ir.config_parameter", &nowhere);

    (firm, mail_server)
}

/// A new customer pays 17.85 for a mug. The name is also the order's number. Returns the order's id.
async fn buy(firm: &Firm<'_>, name: &str, has_address: bool) -> String {
    firm.buy(name, order_of(name, has_address)).await
}

/// The order of a mug for 17.85, by a new customer of this name.
fn order_of(name: &str, has_address: bool) -> Value {
    let mut customer = json!({"name": name});
    if has_address {
        customer["email"] = json!(format!("{name}@example.com"));
    }

    let mut order = order(ON_ORDER, 1);
    order["customerId"] = json!(name);
    order["customer"] = customer;
    order
}

/// Of the requests that send a mail, every second one loses its response, and every fifth one does
/// not reach Odoo. The steps before a mail lose a few responses too.
fn lose_responses(firm: &Firm<'_>) {
    let mut mails = 0;
    let mut other_steps = 0;

    firm.tenant.proxy.set_policy(move |request| {
        let (model, method) = call_of(request);

        let fault = if method == SEND {
            mails += 1;
            match (mails % 5, mails % 2) {
                (0, _) => Some(NetworkFault::RequestTruncated),
                (_, 0) => Some(NetworkFault::ResponseLost),
                _ => None,
            }
        } else if model == "account.move" && method.ends_with("_post") {
            other_steps += 1;
            (other_steps % 7 == 0).then_some(NetworkFault::ResponseLost)
        } else {
            None
        };
        fault.map(|fault| (fault, Rng::with_seed(0)))
    });
}

/// Kills a relay whose request for the newest order's mail is on its way. That request reaches Odoo
/// only after another relay has looked for the mail in vain.
async fn crash_while_sending(firm: &Firm<'_>) {
    let (world, tenant) = (firm.world, &firm.tenant);
    let proxy = &tenant.proxy;

    // The poll queues the bookkeeping of the exported order.
    proxy.set_policy(|_| None);
    tenant.relay.drain(world).await;
    assert_eq!(tenant.poll().await, None);

    proxy.hold(SEND);
    let settings = [&tenant.process_settings()[..], &PATIENT].concat();
    let doomed = Process::relay(world.database().url(), &settings);
    proxy.until_held().await;
    doomed.kill();
    end_leases(world);

    let requests = proxy.posts(SEND);
    let successor = ManualRelay::of(&Config {
        secrets: secrets(&tenant.odoo),
        ..relay_config(world.database(), &PATIENT)
    });
    for _ in 0..2 {
        make_due(world);
        assert_eq!(successor.step().await, 1);
    }
    assert_eq!(proxy.posts(SEND), requests, "it waits for the window");

    proxy.release();
    proxy.until_idle().await;
}

/// The address and the number of each document that meets an SQL condition, sorted.
fn documents(firm: &Firm<'_>, condition: &str) -> Vec<String> {
    let mut documents = firm.tenant.odoo.lines(
        "(SELECT email FROM res_partner WHERE id = partner_id), name",
        &format!("account_move WHERE state = 'posted' AND move_type <> 'entry' AND {condition}"),
    );
    documents.sort();
    documents
}

/// The same of each mail to a customer. It must come from the company, and have that document as a
/// PDF.
fn received(mail_server: &FakeSmtp) -> Vec<String> {
    let mut received = Vec::new();

    for mail in mail_server.mails() {
        // Odoo tells the API user of an invoice that staff have made for one of its sales.
        if mail.recipients == [API_USER] {
            continue;
        }

        let sender = mail.header("From");
        assert!(sender.contains(COMPANY), "{sender}");

        let subject = mail.header("Subject");
        let mut words = subject.split([' ', ')']);
        let number = words.find(|word| word.contains("INV/")).expect(&subject);
        let file_name = format!("{}.pdf", number.replace('/', "_"));
        assert!(mail.raw.contains(&file_name), "{subject}: no {file_name}");

        received.push(format!("{} {number}", mail.recipients.join(" ")));
    }

    received.sort();
    received
}

/// What each mail to a customer says about the payment, in the order of sending.
fn requests(mail_server: &FakeSmtp) -> Vec<String> {
    let mut requests = Vec::new();

    for mail in mail_server.mails() {
        if mail.recipients == [API_USER] {
            continue;
        }

        let text = mail.html();
        let says_paid = text.contains("This invoice is already paid");
        let request = match (says_paid, text.contains("Please remit payment")) {
            (true, false) => "is paid",
            (false, true) => "is asked to pay",
            _ => panic!("Odoo's template has changed: {text}"),
        };
        let customer = mail.recipients.concat().replace("@example.com", "");
        requests.push(format!("{customer} {request}"));
    }

    requests
}
