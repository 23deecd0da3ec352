//! Mail templates, embedded in the binary and rendered from the current order. A template's first
//! line is the subject, and the body follows an empty line. They are plain text, so nothing is
//! escaped.

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, UndefinedBehavior};
use model::money::{Currency, exact};
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;
use serde::Serialize;

use super::recipient::{self, one_line};
use crate::db::DbError;

model::token_enum! {
    /// The available mail templates.
    pub enum Template {
        /// The shop has the order.
        OrderConfirmation = "order-confirmation",
        /// The order is cancelled.
        OrderCancelled = "order-cancelled",
        /// A payment was received. It is meaningful only for an order with a payment.
        PaymentReceived = "payment-received",
    }
}

model::token_enum! {
    /// The languages in which every template is available.
    pub(crate) enum Locale {
        /// English, the default.
        En = "en",
        /// German.
        De = "de",
    }
}

impl Template {
    /// The template's source in a language.
    fn source(self, locale: Locale) -> &'static str {
        match (self, locale) {
            (Template::OrderConfirmation, Locale::En) => {
                include_str!("templates/en/order-confirmation.txt")
            }
            (Template::OrderConfirmation, Locale::De) => {
                include_str!("templates/de/order-confirmation.txt")
            }
            (Template::OrderCancelled, Locale::En) => {
                include_str!("templates/en/order-cancelled.txt")
            }
            (Template::OrderCancelled, Locale::De) => {
                include_str!("templates/de/order-cancelled.txt")
            }
            (Template::PaymentReceived, Locale::En) => {
                include_str!("templates/en/payment-received.txt")
            }
            (Template::PaymentReceived, Locale::De) => {
                include_str!("templates/de/payment-received.txt")
            }
        }
    }
}

impl Locale {
    /// The customer's language, ignoring its region. Falls back to English.
    #[must_use]
    pub(crate) fn of_order(order: &Order) -> Locale {
        let preferred = order
            .customer
            .as_ref()
            .and_then(|customer| customer.locale.as_deref())
            .unwrap_or_default();
        let language = preferred
            .split(['-', '_'])
            .next()
            .unwrap_or_default()
            .to_ascii_lowercase();
        Locale::from_text(&language).unwrap_or(Locale::En)
    }
}

/// The input of a template.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TemplateInput<'a> {
    /// Our order id, shown only if the shop sent no number or id.
    pub order_id: &'a str,
    /// The order with its lines.
    pub order: &'a Order,
    /// The sum of its payments, an exact decimal.
    pub paid_amount: &'a str,
}

/// A rendered mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Text {
    /// One line.
    pub subject: String,
    /// Plain text, with `\n` line endings.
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

/// Renders a template.
///
/// # Errors
/// [`DbError::Bug`] if the template fails to render or the order is unreadable.
pub(crate) fn fill(
    template: Template,
    locale: Locale,
    input: TemplateInput<'_>,
) -> Result<Text, DbError> {
    let bug = |what: &str| DbError::Bug(format!("the message {template} in {locale} {what}"));
    let context =
        context(input, locale).ok_or_else(|| bug("is about an order that cannot be read"))?;
    let mut environment = Environment::empty();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    let syntax = SyntaxConfig::builder()
        .trim_blocks(true)
        .lstrip_blocks(true)
        .build();
    environment.set_syntax(syntax.expect("the default delimiters are valid"));
    let filled =
        environment.render_named_str(template.as_str(), template.source(locale), Serde(context));
    let filled = filled.map_err(|error| bug(&format!("cannot be rendered: {error}")))?;
    let (subject, body) = filled
        .split_once("\n\n")
        .ok_or_else(|| bug("has no subject"))?;
    Ok(Text {
        subject: one_line(subject),
        body: format!("{}\n", body.trim_end()),
    })
}

fn context(input: TemplateInput<'_>, locale: Locale) -> Option<Context> {
    let order = input.order;
    let currency = Currency::from_code(&order.currency)?;
    let money = |amount: Decimal| localised(&currency.format_amount(amount), locale);
    let number = order
        .external_order_number
        .as_deref()
        .or(order.external_order_id.as_deref());
    let line = |line: &OrderLine| LineContext {
        title: one_line(
            line.name
                .as_deref()
                .or(line.sku.as_deref())
                .unwrap_or(line.kind.as_str()),
        ),
        qty: localised(&line.qty.to_string(), locale),
        total: line.total.map(money),
    };
    Some(Context {
        number: one_line(number.unwrap_or(input.order_id)),
        customer: order.customer.as_ref().and_then(recipient::name),
        lines: order.items.iter().map(line).collect(),
        total: order.gross().map(money),
        paid: money(exact(input.paid_amount)?),
    })
}

/// Applies the locale's decimal separator.
fn localised(decimal: &str, locale: Locale) -> String {
    match locale {
        Locale::De => decimal.replace('.', ","),
        Locale::En => decimal.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::{Locale, Template, TemplateInput, Text, fill};
    use model::body::Body;
    use model::json;
    use model::order::Order;

    const LINES: &str = r#"[{"kind":"product","sku":"ABC","qty":"2","name":"Käse\nBcc: x","total":"39.9"},
        {"kind":"shipping","qty":"1","total":"4.125"},{"kind":"product","sku":"T-1","qty":"0.5"}]"#;

    fn read(text: &str) -> Order {
        Order::read(&json::parse(text.as_bytes()).expect("the test writes JSON"))
            .expect("it can be read")
    }

    fn filled(template: Template, locale: Locale, fields: &str, lines: &str) -> Text {
        let order = read(&format!(r#"{{{fields}"currency":"EUR","items":{lines}}}"#));
        let input = TemplateInput {
            order_id: "ord_1",
            order: &order,
            paid_amount: "12.5",
        };
        fill(template, locale, input).unwrap_or_else(|error| panic!("{template} {locale}: {error}"))
    }

    #[test]
    fn every_template_renders_in_every_locale() {
        for template in Template::ALL {
            for locale in Locale::ALL {
                let rich = r##""customer":{"firstName":"Jürgen"},"externalOrderNumber":"#48 😀\r\n","totals":{"gross":"44.03"},"##;
                for (document, number) in [("", "ord_1"), (rich, "#48 😀")] {
                    for lines in [r#"[{"kind":"fee","qty":"1"}]"#, LINES] {
                        let text = filled(*template, *locale, document, lines);
                        assert!(text.subject.contains(number), "{text:?}");
                        assert!(!text.subject.contains(char::is_control), "{text:?}");
                        assert!(
                            text.body.contains(number) && !text.body.contains("\n\n\n"),
                            "{text:?}"
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn amounts_are_formatted_for_the_locale() {
        let document = r#""customer":{"name":"Jürgen Groß"},"totals":{"gross":"44"},"#;
        let english = filled(Template::OrderConfirmation, Locale::En, document, LINES).body;
        assert_snapshot!(english, @"
        Dear Jürgen Groß,

        thank you for your order ord_1. This is what we have received:

          2 × Käse Bcc: x: 39.90 EUR
          1 × shipping: 4.125 EUR
          0.5 × T-1

        Total: 44.00 EUR
        ");

        let german = filled(Template::PaymentReceived, Locale::De, document, LINES).body;
        assert!(
            german.contains("12,50 EUR") && german.contains("44,00 EUR"),
            "{german}"
        );
    }

    #[test]
    fn the_customers_locale_is_used_if_supported() {
        for (customer, locale) in [
            (r#"{"locale":"de-AT"}"#, Locale::De),
            (r#"{"locale":"DE_de"}"#, Locale::De),
            (r#"{"locale":"sk-SK"}"#, Locale::En),
            (r#"{"locale":""}"#, Locale::En),
            ("{}", Locale::En),
        ] {
            assert_eq!(
                Locale::of_order(&read(&format!(r#"{{"customer":{customer}}}"#))),
                locale,
                "{customer}"
            );
        }
    }
}
