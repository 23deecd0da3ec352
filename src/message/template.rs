//! What a message says: templates compiled into the program, filled from the order as it stands. The first line of a template
//! is the subject; after an empty line follows the text. Nothing here is markup, so nothing is escaped.

use minijinja::{AutoEscape, Environment, UndefinedBehavior};
use rust_decimal::Decimal;
use serde::Serialize;

use super::recipient::{self, one_line};
use crate::db::DbError;
use crate::money::{Currency, exact};
use crate::order::{Order, OrderLine};

crate::token_enum! {
    /// What a message says.
    pub enum Template {
        /// The shop has the order.
        OrderConfirmation = "order-confirmation",
        /// The order is cancelled.
        OrderCancelled = "order-cancelled",
        /// What is paid. It says something only where there is a payment.
        PaymentReceived = "payment-received",
    }
}

crate::token_enum! {
    /// The languages that every template is written in.
    pub enum Locale {
        /// English, where neither the client nor the order names a known one.
        En = "en",
        /// German.
        De = "de",
    }
}

impl Template {
    /// What it says in a language.
    fn source(self, locale: Locale) -> &'static str {
        match (self, locale) {
            (Template::OrderConfirmation, Locale::En) => include_str!("templates/en/order-confirmation.txt"),
            (Template::OrderConfirmation, Locale::De) => include_str!("templates/de/order-confirmation.txt"),
            (Template::OrderCancelled, Locale::En) => include_str!("templates/en/order-cancelled.txt"),
            (Template::OrderCancelled, Locale::De) => include_str!("templates/de/order-cancelled.txt"),
            (Template::PaymentReceived, Locale::En) => include_str!("templates/en/payment-received.txt"),
            (Template::PaymentReceived, Locale::De) => include_str!("templates/de/payment-received.txt"),
        }
    }
}

impl Locale {
    /// The language of messages about an order: the one of its customer where templates are written in it, whatever its region.
    #[must_use]
    pub fn of_order(order: &Order) -> Locale {
        let wished = order.customer.as_ref().and_then(|customer| customer.locale.as_deref()).unwrap_or_default();
        let language = wished.split(['-', '_']).next().unwrap_or_default().to_ascii_lowercase();
        Locale::from_text(&language).unwrap_or(Locale::En)
    }
}

/// An order as a template sees it.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// Our id of the order; people are shown the shop's number where there is one.
    pub order_id: &'a str,
    /// The order with its lines.
    pub order: &'a Order,
    /// The sum of its payments, an exact decimal.
    pub paid_amount: &'a str,
}

/// A filled template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Text {
    /// One line.
    pub subject: String,
    /// Plain text, lines ended by `\n`.
    pub body: String,
}

#[derive(Serialize)]
struct Context {
    number: String,
    customer: Option<String>,
    lines: Vec<LineContext>,
    total: Option<String>,
    paid: String,
}

#[derive(Serialize)]
struct LineContext {
    title: String,
    qty: String,
    total: Option<String>,
}

/// Fills a template.
///
/// # Errors
/// [`DbError::Bug`] for a template that cannot be filled, or an order that cannot be read.
pub fn fill(template: Template, locale: Locale, facts: Facts<'_>) -> Result<Text, DbError> {
    let bug = |what: &str| DbError::Bug(format!("the message {template} in {locale} {what}"));
    let context = context(facts, locale).ok_or_else(|| bug("is about an order that cannot be read"))?;
    let mut environment = Environment::empty();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_trim_blocks(true);
    environment.set_lstrip_blocks(true);
    let filled = environment.render_named_str(template.as_str(), template.source(locale), context);
    let filled = filled.map_err(|error| bug(&format!("cannot be filled: {error}")))?;
    let (subject, body) = filled.split_once("\n\n").ok_or_else(|| bug("has no subject"))?;
    Ok(Text { subject: one_line(subject), body: format!("{}\n", body.trim_end()) })
}

fn context(facts: Facts<'_>, locale: Locale) -> Option<Context> {
    let order = facts.order;
    let currency = Currency::from_code(&order.currency)?;
    let money = |amount: Decimal| localised(&currency.written(amount), locale);
    let number = order.external_order_number.as_deref().or(order.external_order_id.as_deref());
    let line = |line: &OrderLine| LineContext {
        title: one_line(line.name.as_deref().or(line.sku.as_deref()).unwrap_or(line.kind.as_str())),
        qty: localised(&line.qty.to_string(), locale),
        total: line.total.map(money),
    };
    Some(Context {
        number: one_line(number.unwrap_or(facts.order_id)),
        customer: order.customer.as_ref().and_then(recipient::name),
        lines: order.items.iter().map(line).collect(),
        total: order.gross().map(money),
        paid: money(exact(facts.paid_amount)?),
    })
}

/// A decimal as it is written in the language.
fn localised(decimal: &str, locale: Locale) -> String {
    match locale {
        Locale::De => decimal.replace('.', ","),
        Locale::En => decimal.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Facts, Locale, Template, Text, fill};
    use crate::body::Body;
    use crate::json;
    use crate::order::Order;

    const LINES: &str = r#"[{"kind":"product","sku":"ABC","qty":"2","name":"Käse\nBcc: x","total":"39.9"},
        {"kind":"shipping","qty":"1","total":"4.125"},{"kind":"product","sku":"T-1","qty":"0.5"}]"#;

    fn read(text: &str) -> Order {
        Order::read(&json::parse(text.as_bytes()).expect("the test writes JSON")).expect("it can be read")
    }

    fn filled(template: Template, locale: Locale, members: &str, lines: &str) -> Text {
        let order = read(&format!(r#"{{{members}"currency":"EUR","items":{lines}}}"#));
        let facts = Facts { order_id: "ord_1", order: &order, paid_amount: "12.5" };
        fill(template, locale, facts).unwrap_or_else(|fault| panic!("{template} {locale}: {fault}"))
    }

    #[test]
    fn every_template_is_there_in_every_language_and_can_be_filled_from_any_order() {
        for template in Template::ALL {
            for locale in Locale::ALL {
                let rich = r##""customer":{"firstName":"Jürgen"},"externalOrderNumber":"#48 😀\r\n","totals":{"gross":"44.03"},"##;
                for (document, number) in [("", "ord_1"), (rich, "#48 😀")] {
                    for lines in [r#"[{"kind":"fee","qty":"1"}]"#, LINES] {
                        let text = filled(*template, *locale, document, lines);
                        assert!(text.subject.contains(number), "{text:?}");
                        assert!(!text.subject.contains(char::is_control), "{text:?}");
                        assert!(text.body.contains(number) && !text.body.contains("\n\n\n"), "{text:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn figures_are_those_of_the_shop_in_the_language_of_the_customer() {
        let document = r#""customer":{"name":"Jürgen Groß"},"totals":{"gross":"44"},"#;
        let english = filled(Template::OrderConfirmation, Locale::En, document, LINES).body;
        for part in [
            "Dear Jürgen Groß,",
            "2 × Käse Bcc: x: 39.90 EUR\n",
            "1 × shipping: 4.125 EUR\n",
            "0.5 × T-1\n",
            "Total: 44.00 EUR\n",
        ] {
            assert!(english.contains(part), "{part} is not in {english}");
        }
        let german = filled(Template::PaymentReceived, Locale::De, document, LINES).body;
        assert!(german.contains("12,50 EUR") && german.contains("44,00 EUR"), "{german}");
    }

    #[test]
    fn the_language_is_the_customers_where_it_is_known() {
        for (customer, locale) in [
            (r#"{"locale":"de-AT"}"#, Locale::De),
            (r#"{"locale":"DE_de"}"#, Locale::De),
            (r#"{"locale":"sk-SK"}"#, Locale::En),
            (r#"{"locale":""}"#, Locale::En),
            ("{}", Locale::En),
        ] {
            assert_eq!(Locale::of_order(&read(&format!(r#"{{"customer":{customer}}}"#))), locale, "{customer}");
        }
    }
}
