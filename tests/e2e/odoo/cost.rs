//! Measures what the service costs Odoo. `make bench ONLY=odoo` runs this, and prints the figures.
//!
//! The CPU time is that of Odoo's server, without PostgreSQL and without the work of staff.
//!
//! The polls of a quiet period follow each other at once, instead of every 30 seconds. Odoo does the
//! same work for them, except for two things that depend on the clock. Both are measured on a poll
//! that has been restarted, which costs at least as much:
//!
//! - Ten minutes after a change, the poll reads that sale a last time. A restarted poll also reads
//!   each recently changed sale once.
//! - Cached master data expires after a minute. A restarted poll has none.

use std::ops::{Add, Mul, Sub};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::invoicing::fixture::{Firm, ON_ORDER, order};
use super::server::call_of;
use super::variable::number_or;
use support::database::Dialect;
use support::http1::Message;
use support::world::prove_within;

const POLLS_PER_MINUTE: u32 = 2;

/// For this long a poll still lists a change.
const OVERLAP_MINUTES: u32 = 10;

/// The quiet periods after the payment and after the shipment.
const MINUTES_UNTIL_SHIPMENT: u32 = 11;
const MINUTES_AFTER_SHIPMENT: u32 = 15;

/// The most that the life of one order may cost.
const MAX_REQUESTS: f64 = 60.0;
const MAX_FULL_READS: f64 = 10.0;
const MAX_TIMES_THE_SCRIPTS_CPU: f64 = 2.0;

const WIZARD: &str = "sale.advance.payment.inv";

#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    requests: f64,
    full_reads: f64,
    cpu_seconds: f64,
}

impl Add for Cost {
    type Output = Cost;

    fn add(self, other: Cost) -> Cost {
        Cost {
            requests: self.requests + other.requests,
            full_reads: self.full_reads + other.full_reads,
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
        }
    }
}

impl Mul<f64> for Cost {
    type Output = Cost;

    fn mul(self, factor: f64) -> Cost {
        Cost {
            requests: self.requests * factor,
            full_reads: self.full_reads * factor,
            cpu_seconds: self.cpu_seconds * factor,
        }
    }
}

impl Sub for Cost {
    type Output = Cost;

    fn sub(self, other: Cost) -> Cost {
        self + other * -1.0
    }
}

/// Counts what the service asks of Odoo.
struct Meter<'a> {
    firm: &'a Firm<'a>,
    requests: Arc<AtomicU32>,
    full_reads: Arc<AtomicU32>,
}

impl<'a> Meter<'a> {
    fn on(firm: &'a Firm<'a>) -> Meter<'a> {
        let meter = Meter {
            firm,
            requests: Arc::default(),
            full_reads: Arc::default(),
        };

        let requests = Arc::clone(&meter.requests);
        let full_reads = Arc::clone(&meter.full_reads);
        firm.tenant.proxy.set_policy(move |request| {
            requests.fetch_add(1, Ordering::Relaxed);
            full_reads.fetch_add(sales_read_in_full(request), Ordering::Relaxed);
            None
        });
        meter
    }

    fn reading(&self) -> Cost {
        Cost {
            requests: self.requests.load(Ordering::Relaxed).into(),
            full_reads: self.full_reads.load(Ordering::Relaxed).into(),
            cpu_seconds: self.firm.tenant.odoo.cpu_time().as_secs_f64(),
        }
    }

    async fn measure(&self, work: impl Future<Output = ()>) -> Cost {
        let before = self.reading();
        work.await;
        self.reading() - before
    }

    async fn polls(&self, count: u32) -> Cost {
        self.measure(async {
            for _ in 0..count {
                assert_eq!(self.firm.tenant.poll().await, None);
            }
        })
        .await
    }

    /// The polls of so many minutes in which nothing changes, after a change of every sale.
    async fn quiet_period(&self, minutes: u32) -> Cost {
        let tenant = &self.firm.tenant;
        let during_overlap = self.polls(OVERLAP_MINUTES * POLLS_PER_MINUTE).await;

        tenant.restart_poll();
        let last_reads = self.polls(1).await;

        tenant.age_changes();
        let later_polls = (minutes - OVERLAP_MINUTES) * POLLS_PER_MINUTE - 1;
        let after_overlap = self.polls(later_polls).await;

        tenant.restart_poll();
        let refilling_cache = self.polls(1).await - self.polls(1).await;

        during_overlap + last_reads + after_overlap + refilling_cache * f64::from(minutes)
    }
}

/// How many sales a request reads with their lines and transfers. One that names no reference reads
/// a sale by its id.
fn sales_read_in_full(request: &Message) -> u32 {
    let (model, _method) = call_of(request);
    let body = request.body();
    if model != "sale.order" || !body.contains("order_line") || !body.contains("picking_ids") {
        return 0;
    }

    let references = body.matches("\"web/").count();
    u32::try_from(references).expect("there are few").max(1)
}

/// Three mugs for 41.65, for a customer who is new to Odoo.
fn order_of_new_customer(number: u32) -> Value {
    let mut order = order(ON_ORDER, 3);
    order["customerId"] = json!(format!("customer {number}"));
    order
}

#[test]
#[ignore = "a measurement, which `make bench ONLY=odoo` runs"]
fn the_life_of_an_order() {
    let count: u32 = number_or("ORDERS", 40);

    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let firm = &Firm::open(&world);
        let tenant = &firm.tenant;
        tenant.keep_books();

        // The first order also makes Odoo fill its own caches, on both ways.
        firm.sell("first", ON_ORDER).await;
        firm.ship("first", 3).await;
        Script::new(firm).sell(0);
        tenant.age_changes();
        let meter = Meter::on(firm);

        for number in 0..count {
            firm.buy(&number.to_string(), order_of_new_customer(number))
                .await;
        }
        let export = meter.measure(firm.settle()).await;
        let waiting = meter.quiet_period(MINUTES_UNTIL_SHIPMENT).await;

        for number in 0..count {
            tenant.ship(&number.to_string(), 3, "JD1");
        }
        let invoicing = meter.measure(firm.settle()).await;
        let afterwards = meter.quiet_period(MINUTES_AFTER_SHIPMENT).await;

        let mut script = Script::new(firm);
        for number in 1..=count {
            script.sell(number);
        }

        // Both ways must have done all of the work.
        let matched = "account_move WHERE move_type = 'out_invoice' AND state = 'posted' \
                       AND amount_total = 41.65 AND amount_residual = 0";
        assert_eq!(
            tenant.odoo.database.count(matched),
            2 * (i64::from(count) + 1)
        );
        assert_eq!(
            world.count("order_checks WHERE verdict = 'agrees'"),
            i64::from(count) + 1
        );

        let for_each_order = 1.0 / f64::from(count);
        let total = export + waiting + invoicing + afterwards;
        println!("\n| For each of {count} orders | Requests | Full reads | Odoo's CPU |");
        println!("|---|--:|--:|--:|");
        for (name, cost) in [
            ("Export and payment, with polls", export),
            ("Polls in the next 11 minutes", waiting),
            ("Shipment and invoice, with polls", invoicing),
            ("Polls in the next 15 minutes", afterwards),
            ("Total", total),
            ("A script without any check", script.cost),
        ] {
            let Cost {
                requests,
                full_reads,
                cpu_seconds,
            } = cost * for_each_order;
            println!("| {name} | {requests:.1} | {full_reads:.1} | {cpu_seconds:.2} s |");
        }

        let times_the_script = total.cpu_seconds / script.cost.cpu_seconds;
        println!("The service takes {times_the_script:.2} times the script's CPU.");
        assert!(total.requests * for_each_order <= MAX_REQUESTS);
        assert!(total.full_reads * for_each_order <= MAX_FULL_READS);
        assert!(times_the_script <= MAX_TIMES_THE_SCRIPTS_CPU);
    });
}

/// Writes the same records as the service, with no lookup and no comparison.
struct Script<'a> {
    firm: &'a Firm<'a>,
    cost: Cost,
}

impl<'a> Script<'a> {
    fn new(firm: &'a Firm<'a>) -> Script<'a> {
        Script {
            firm,
            cost: Cost::default(),
        }
    }

    /// The ids that a script would know, or get in a response, are taken from the tables for free.
    fn sell(&mut self, number: u32) {
        let tenant = &self.firm.tenant;
        let odoo = &tenant.odoo;
        let tax = odoo.id("account_tax WHERE amount = 19");
        let lines = [(ON_ORDER, 3, 10), ("SHIPPING", 1, 5)].map(|(code, qty, price)| {
            let product = odoo.id(&format!("product_product WHERE default_code = '{code}'"));
            json!([0, 0, {"product_id": product, "product_uom_qty": qty, "price_unit": price, "tax_ids": [tax]}])
        });

        let customer = self.create("res.partner", &json!({"name": format!("Buyer {number}")}));
        let sale = self.create(
            "sale.order",
            &json!({"partner_id": customer, "order_line": lines}),
        );
        self.call("sale.order/action_confirm", &json!({"ids": [sale]}));

        let journal = self.firm.tenant.odoo.card_journal();
        let payment = json!({"partner_id": customer, "amount": 41.65, "journal_id": journal});
        let payment = self.create("account.payment", &payment);
        self.call("account.payment/action_post", &json!({"ids": [payment]}));

        let delivery = odoo.id("stock_picking");
        tenant.validate(delivery, 3, "JD1");
        let tracking = json!({"ids": [delivery], "fields": ["state", "carrier_tracking_ref"]});
        self.call("stock.picking/read", &tracking);

        let wizard = self.create(WIZARD, &json!({"sale_order_ids": [sale]}));
        self.call(
            &format!("{WIZARD}/create_invoices"),
            &json!({"ids": [wizard]}),
        );
        let invoice = odoo.id("account_move WHERE move_type = 'out_invoice'");
        self.call("account.move/action_post", &json!({"ids": [invoice]}));

        let open = json!([
            ["partner_id", "=", customer],
            ["account_type", "=", "asset_receivable"]
        ]);
        let items = self.call("account.move.line/search", &json!({"domain": open}));
        self.call("account.move.line/reconcile", &json!({"ids": items}));
    }

    fn create(&mut self, model: &str, values: &Value) -> Value {
        self.call(&format!("{model}/create"), &json!({"vals_list": [values]}))[0].take()
    }

    fn call(&mut self, method: &str, body: &Value) -> Value {
        let odoo = &self.firm.tenant.odoo;
        let before = odoo.cpu_time();
        let result = odoo.staff(method, body);

        self.cost.requests += 1.0;
        self.cost.cpu_seconds += odoo.cpu_time().saturating_sub(before).as_secs_f64();
        result
    }
}

#[test]
#[ignore = "a measurement, which `make bench ONLY=odoo` runs"]
fn a_shipment_overtakes_a_burst_of_invoices() {
    let count: u32 = number_or("INVOICES", 500);

    prove_within(Duration::from_hours(2), Dialect::Postgres, async |world| {
        let firm = &Firm::open(&world);
        let tenant = &firm.tenant;
        draft_invoices(firm, count).await;
        firm.sell("new", ON_ORDER).await;
        tenant.age_changes();

        let drafts = json!({"domain": [["state", "=", "draft"]]});
        let drafts = tenant.odoo.staff("account.move/search", &drafts);
        for some in drafts.as_array().expect("a list").chunks(50) {
            tenant
                .odoo
                .staff("account.move/action_post", &json!({"ids": some}));
        }
        tenant.ship("new", 3, "JD1");

        let meter = Meter::on(firm);
        let seen_as_posted = "order_checks WHERE comparison LIKE '%\"posted\":true%'";
        let mut total = Cost::default();
        let mut polls = 0;
        while world.count(seen_as_posted) < i64::from(count) {
            let began = Instant::now();
            let cost = meter.polls(1).await;
            total = total + cost;
            polls += 1;

            let shipments = world.count("shipments");
            println!(
                "Poll {polls} took {:.0?}, {cost:.1?}. Shipments: {shipments}",
                began.elapsed()
            );
            assert!(
                shipments == 1 || polls < 2,
                "the shipment waits behind the invoices"
            );
            assert!(polls <= count, "the polls do not get through the invoices");
        }

        println!("{count} invoices took {polls} polls, {total:.1?}");
        assert_eq!((world.count("shipments"), world.count("issues")), (1, 0));
    });
}

/// Exports so many orders, and lets staff draft an invoice for each. The service has seen them all.
async fn draft_invoices(firm: &Firm<'_>, count: u32) {
    let tenant = &firm.tenant;
    let numbers: Vec<u32> = (0..count).collect();

    for some in numbers.chunks(20) {
        for number in some {
            tenant
                .order(&number.to_string(), order_of_new_customer(*number))
                .await;
        }
        tenant.deliver().await;

        let uninvoiced = json!({"domain": [["invoice_status", "=", "to invoice"]]});
        let sales = tenant.odoo.staff("sale.order/search", &uninvoiced);
        tenant.create(WIZARD, &json!({"sale_order_ids": sales}));
        tenant.press(WIZARD, "create_invoices");

        firm.settle().await;
        tenant.age_changes();
    }
}
