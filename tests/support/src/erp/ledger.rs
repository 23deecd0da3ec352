//! What the fake ERP has accepted, optionally persisted so that the ERP can be killed.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use serde_json::Value;

use super::{Request, http_response};

/// Which repeated messages the ERP rejects with 409.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deduplication {
    /// A known idempotency key, or a second order with the same reference.
    #[default]
    KeyAndReference,
    /// A known idempotency key. The 409 has the order's number, so it needs no lookup.
    Key,
    /// None: every message creates a document.
    Off,
}

/// What one accepted message has created.
#[derive(Clone, Debug)]
pub struct Document {
    /// The type of the message, such as `order.created`.
    pub kind: String,
    /// The order's reference or, for a shipment, its external id.
    pub reference: String,
    /// The idempotency key of the message.
    pub key: String,
}

impl Document {
    /// Whether it is an order.
    pub fn is_order(&self) -> bool {
        matches!(self.kind.as_str(), "order.created" | "order.replaced")
    }
}

/// Reads a journal: one document per line, with tab-separated fields.
pub fn read_journal(path: &Path) -> Vec<Document> {
    let parse = |line: &str| {
        let mut fields = line.split('\t').map(str::to_owned);
        Some(Document {
            kind: fields.next()?,
            reference: fields.next()?,
            key: fields.next()?,
        })
    };
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines()
        .map(|line| parse(line).unwrap_or_else(|| panic!("{line:?} is not a document")))
        .collect()
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) deduplication: Deduplication,
    /// The reference of every order created; its position gives its number. Empty if it was lost.
    pub(super) orders: Vec<String>,
    pub(super) cancelled: Vec<String>,
    pub(super) payments: Vec<String>,
    /// The order's reference and the amount.
    pub(super) refunds: Vec<String>,
    documents: Vec<Document>,
    journal: Option<File>,
}

impl Ledger {
    /// Loads the orders and keys of a journal, and appends to it from now on.
    pub(super) fn open(path: &Path, deduplication: Deduplication) -> Self {
        let documents = read_journal(path);
        let orders = documents.iter().filter(|document| document.is_order());
        let orders = orders.map(|order| order.reference.clone()).collect();
        let journal = File::options()
            .create(true)
            .append(true)
            .open(path)
            .expect("the journal is writable");
        Self {
            deduplication,
            orders,
            documents,
            journal: Some(journal),
            ..Self::default()
        }
    }

    /// Forgets an order and the keys of its messages. Other orders keep their numbers.
    pub(super) fn lose(&mut self, reference: &str) {
        self.orders
            .iter_mut()
            .filter(|order| *order == reference)
            .for_each(String::clear);
        self.documents
            .retain(|document| document.reference != reference);
    }

    /// Responds to a lookup: by order reference as an ERP does, or by message id as a shop does.
    pub(super) fn look_up(&self, request: &Request) -> String {
        let segment = request.path.rsplit('/').next().unwrap_or_default();
        let wanted = percent_encoding::percent_decode_str(segment).decode_utf8_lossy();
        match self.orders.iter().position(|order| *order == wanted) {
            Some(index) => http_response(200, "", &order_body(index)),
            None if self.has_key(&wanted) => http_response(200, "", DOCUMENT_BODY),
            None => http_response(404, "", ""),
        }
    }

    /// Executes a message, unless it is a duplicate, and returns the response.
    pub(super) fn accept(&mut self, request: &Request) -> String {
        let message: Value = serde_json::from_str(&request.body).expect("a webhook is JSON");
        let reference = message["shipment"]["externalShipmentId"]
            .as_str()
            .or(message["reference"].as_str());
        let document = Document {
            kind: message["type"]
                .as_str()
                .expect("every message has a type")
                .to_owned(),
            reference: reference.expect("every message has a reference").to_owned(),
            key: request.header("idempotency-key").to_owned(),
        };
        if self.deduplication != Deduplication::Off && self.has_key(&document.key) {
            // An order's duplicate can be proven by a lookup, and any other only by a number.
            let index = self
                .orders
                .iter()
                .position(|one| *one == document.reference);
            let body = match (document.is_order(), self.deduplication) {
                (true, Deduplication::Key) => index.map_or_default(order_body),
                (true, _) => String::new(),
                (false, _) => DOCUMENT_BODY.to_owned(),
            };
            return http_response(409, "", &body);
        }
        if self.deduplication == Deduplication::KeyAndReference
            && document.is_order()
            && let Some(index) = self
                .orders
                .iter()
                .position(|order| *order == document.reference)
        {
            return http_response(409, "", &order_body(index));
        }
        let body = if document.is_order() {
            order_body(self.orders.len())
        } else {
            DOCUMENT_BODY.to_owned()
        };
        self.store(document, &message);
        http_response(200, "", &body)
    }

    fn store(&mut self, document: Document, message: &Value) {
        let Document {
            kind,
            reference,
            key,
        } = &document;
        if let Some(journal) = &mut self.journal {
            // A single write, so that a kill leaves the whole line or nothing.
            journal
                .write_all(format!("{kind}\t{reference}\t{key}\n").as_bytes())
                .expect("the journal is writable");
        }
        match kind.as_str() {
            "order.cancelled" => self.cancelled.push(reference.clone()),
            "payment.received" => self.payments.push(reference.clone()),
            "refund.created" => {
                let amount = message["refund"]["amount"].as_str().unwrap_or_default();
                self.refunds.push(format!("{reference} {amount}"));
            }
            _ if document.is_order() => self.orders.push(reference.clone()),
            _ => {}
        }
        self.documents.push(document);
    }

    fn has_key(&self, key: &str) -> bool {
        self.documents.iter().any(|document| document.key == key)
    }
}

/// Real receivers also return a reference for a payment or a cancellation.
const DOCUMENT_BODY: &str = r#"{"erpReference":"DOC-1"}"#;

fn order_body(index: usize) -> String {
    format!(r#"{{"erpReference":"SO-{}"}}"#, index + 1)
}
