//! A WooCommerce shop whose staff reduce, refund, cancel and reopen paid orders.
//!
//! The shop has its own tenant, whose ERP is the sample receiver. That ERP accepts every type of
//! message, and meets the same faults as the fake ERP of the first tenant.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use serde_json::{Value, json};
use support::woocommerce::{CHANNEL, Capture, SECRET};

use crate::http;
use crate::progress::poll_until;
use crate::shop::TIMEOUT;

/// The shop's tenant.
pub const TENANT: &str = "edits";
/// How the shop writes a date, which is in UTC.
pub const DATE_FORMAT: &str = "%Y-%m-%dT%H:%M:%S";
/// After this time a step without an effect counts as lost.
const LIMIT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Three mugs at 10.00, paid by card.
    Buy,
    /// To two mugs.
    Reduce,
    /// 15.00, without quantities.
    Refund,
    Cancel,
    Reopen,
}

/// Each ends with the same balance.
const SEQUENCES: [[Step; 5]; 3] = [
    [
        Step::Buy,
        Step::Reduce,
        Step::Refund,
        Step::Cancel,
        Step::Reopen,
    ],
    [
        Step::Buy,
        Step::Refund,
        Step::Reduce,
        Step::Cancel,
        Step::Reopen,
    ],
    [
        Step::Buy,
        Step::Cancel,
        Step::Reopen,
        Step::Reduce,
        Step::Refund,
    ],
];

/// The shop. Its orders have the ids from 1 to [`EditingShop::orders`].
pub struct EditingShop {
    webhook_path: String,
    authorization: String,
    orders: AtomicUsize,
}

impl EditingShop {
    /// Creates the tenant. `run` runs the program, and returns its output. `secret_name` is the
    /// variable with the secret of the ERP at `erp_url`.
    pub fn connect(run: impl Fn(&[&str]) -> String, erp_url: &str, secret_name: &str) -> Self {
        let api_key = run(&[
            "key",
            "add",
            "--tenant",
            TENANT,
            "--client",
            "audit",
            "--scopes",
            "orders:read",
        ]);
        run(&[
            "erp",
            "set",
            "--tenant",
            TENANT,
            "--kind",
            "webhook",
            "--url",
            erp_url,
            "--secret-env",
            secret_name,
            "--unknown-outcome",
            "resend",
            "--accepts",
            "all",
        ]);
        let set = [
            "shop",
            "set",
            "--tenant",
            TENANT,
            "--channel",
            CHANNEL,
            "--kind",
            "woocommerce",
        ];
        let url = run(&[
            &set[..],
            &[
                "--secret-env",
                SECRET.0,
                "--settings",
                r#"{"since":"2020-01-01"}"#,
            ],
        ]
        .concat());
        let path = url.find("/v1/shops/").expect("it prints the webhook's URL");
        Self {
            webhook_path: url[path..].to_owned(),
            authorization: format!("Bearer {api_key}"),
            orders: AtomicUsize::new(0),
        }
    }

    /// How many orders it has begun.
    pub fn orders(&self) -> usize {
        self.orders.load(Ordering::Relaxed)
    }

    /// Takes a new order through a sequence. Webhooks go to `front` until they are acknowledged.
    /// Each step waits until a process at `direct` shows its effect, because the inbox may merge
    /// steps, and the audit could then not count them.
    pub fn sell_and_edit(&self, front: SocketAddr, direct: &[SocketAddr]) -> Result<(), String> {
        let id = self.orders.fetch_add(1, Ordering::Relaxed) + 1;
        let mut order = ShopOrder::new(id);
        for step in SEQUENCES[id % SEQUENCES.len()] {
            order.apply(step);
            let key = format!("edit-{}-{}", order.id, order.steps);
            let request = self.webhook(&key, &order.snapshot());
            let is_acknowledged = || {
                http::exchange(front, &request, TIMEOUT)
                    .is_some_and(|response| response.status() == 200)
            };
            let has_effect = || {
                self.find(direct, id)
                    .is_some_and(|ours| order.matches(&ours))
            };
            if !poll_until(LIMIT, is_acknowledged) || !poll_until(LIMIT, has_effect) {
                return Err(format!(
                    "edited order {id}: {step:?} has no effect: {:?}",
                    self.find(direct, id)
                ));
            }
        }
        Ok(())
    }

    /// The service's order, as lists show it.
    pub fn find(&self, addresses: &[SocketAddr], id: usize) -> Option<Value> {
        let page = self.get(
            addresses,
            &format!("/v1/orders?channel={CHANNEL}&externalOrderId={id}"),
        )?;
        page["orders"].get(0).cloned()
    }

    /// Reads from the first process that responds.
    pub fn get(&self, addresses: &[SocketAddr], path: &str) -> Option<Value> {
        let request = http::request("GET", path, &[("Authorization", &self.authorization)], "");
        let mut responses = addresses
            .iter()
            .filter_map(|address| http::exchange(*address, &request, TIMEOUT));
        serde_json::from_str(&responses.find(|response| response.status() == 200)?.body()).ok()
    }

    /// The signed request that tells the service of a snapshot.
    pub fn webhook(&self, key: &str, body: &Value) -> Vec<u8> {
        let signed = Capture::signed("order.updated", body);
        let mut headers: Vec<(&str, &str)> = signed
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        // The service ignores the key of a webhook. The proxy chooses its faults by it.
        headers.push(("Idempotency-Key", key));
        http::request("POST", &self.webhook_path, &headers, &body.to_string())
    }
}

struct ShopOrder {
    id: usize,
    created_at: DateTime<Utc>,
    steps: i64,
    mugs: u32,
    is_refunded: bool,
    is_cancelled: bool,
}

impl ShopOrder {
    fn new(id: usize) -> Self {
        #[expect(
            clippy::disallowed_methods,
            reason = "the refund of an old order raises an issue"
        )]
        let created_at = Utc::now() - TimeDelta::minutes(1);
        Self {
            id,
            created_at,
            steps: 0,
            mugs: 0,
            is_refunded: false,
            is_cancelled: false,
        }
    }

    fn apply(&mut self, step: Step) {
        self.steps += 1;
        match step {
            Step::Buy => self.mugs = 3,
            Step::Reduce => self.mugs = 2,
            Step::Refund => self.is_refunded = true,
            Step::Cancel => self.is_cancelled = true,
            Step::Reopen => self.is_cancelled = false,
        }
    }

    fn total(&self) -> String {
        (self.mugs * 10).to_string()
    }

    fn matches(&self, ours: &Value) -> bool {
        let status = if self.is_cancelled {
            "cancelled"
        } else {
            "confirmed"
        };
        ours["status"] == status
            && ours["totals"]["gross"] == self.total()
            && ours["paidAmount"] != "0"
            && (ours["refundedAmount"] != "0") == self.is_refunded
    }

    fn snapshot(&self) -> Value {
        let date = |seconds| {
            (self.created_at + TimeDelta::seconds(seconds))
                .format(DATE_FORMAT)
                .to_string()
        };
        let refund = self
            .is_refunded
            .then(|| json!({"id": 1_000_000 + self.id, "total": "-15.00"}));
        json!({
            "id": self.id,
            "order_key": format!("wc_order_{}", self.id),
            "status": if self.is_cancelled { "cancelled" } else { "processing" },
            "currency": "EUR",
            "total": self.total(),
            "total_tax": "0",
            "billing": {"last_name": "Novak", "email": "novak@shop.example", "country": "SK"},
            "payment_method": "stripe",
            "date_created_gmt": date(0),
            "date_paid_gmt": date(0),
            "date_modified_gmt": date(self.steps),
            "line_items": [
                {"id": 1, "name": "Mug", "sku": "MUG", "quantity": self.mugs, "total": self.total(), "total_tax": "0"},
            ],
            "refunds": refund.as_slice(),
        })
    }
}
