//! Records money in two steps, because it can't be undone: a page that shows how the form was
//! understood and what will follow, and its confirmation.

use actix_web::HttpResponse;
use askama::Template;
use chrono::{Datelike, NaiveDate, TimeDelta};
use connector::erp::MessageType;
use ledger::Ledger;
use model::money::Currency;
use model::order::id::ORDER_ID;
use order_service::commands::record_money::RecordMoney;
use order_service::commands::{Command, CommandRequest, Forecast, if_unchanged};
use order_service::connections::time_zone::{self, Tz};
use order_service::db::{self, Db, DbError};
use order_service::id::{OrderId, TenantId};
use order_service::orders::rows::order::{self, OrderRow};
use order_service::orders::{history, stored_ledger};
use order_service::outbox::Kind;
use order_service::problem::{Code, Problem};
use rust_decimal::Decimal;

use super::layout::Layout;
use super::links::order_path;
use super::order::Transaction;
use super::request::{DeskContext, html};
use super::{amount, command, forecast, queries};

/// The fields that go to the command as they are.
const FIELDS: [&str; 7] = [
    "direction",
    "at",
    "method",
    "paymentId",
    "reference",
    "netPaid",
    "reason",
];

/// The other fields that the review passes on, so that it can lead back to the form as it was typed.
const TYPED_FIELDS: [&str; 4] = ["formId", "amount", "date", "seen"];

#[derive(Template)]
#[template(path = "money_review.html")]
struct Page {
    layout: Layout,
    order_id: OrderId,
    number: String,
    /// Such as `payment`.
    what: &'static str,
    amount: String,
    date: NaiveDate,
    /// What looks like a mistake, although it can be recorded.
    slips: Vec<String>,
    outcome: Outcome,
    /// The fields of the confirmation.
    hidden: Vec<(&'static str, String)>,
}

impl Page {
    fn field(&self, name: &str) -> Option<&str> {
        let found = self.hidden.iter().find(|(known, _)| *known == name);
        found
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.is_empty())
    }
}

fn request(context: &DeskContext, amount: Decimal) -> CommandRequest {
    let mut body = command::object(&FIELDS.map(|name| (name, context.field(name))));
    body.insert("amount".to_owned(), amount::unambiguous(amount).into());
    command::request(Some((ORDER_ID, context.parameter())), body)
}

/// The order before the money is recorded.
struct Subject {
    row: OrderRow,
    ledger: Ledger,
    transactions: Vec<Transaction>,
}

impl Subject {
    fn read(
        db: &mut Db,
        tenant_id: &TenantId,
        order_id: &OrderId,
    ) -> Result<Option<Subject>, DbError> {
        let Some(row) = order::find(db, tenant_id, order_id)? else {
            return Ok(None);
        };
        let ledger = stored_ledger::load(db, tenant_id, &row)?;
        let events = history::of_order(db, tenant_id, order_id)?.unwrap_or_default();

        Ok(Some(Subject {
            transactions: Transaction::all(&events, &ledger),
            row,
            ledger,
        }))
    }

    /// The API records an overpayment, because a gateway has reported it. Here it's a typing error.
    fn check_payable(&self, amount: Decimal, currency: Currency) -> Result<(), Problem> {
        match self.ledger.balance().payable() {
            Some(unpaid) if amount > unpaid => {
                let unpaid = currency.format_amount(unpaid);
                let detail = format!("Only {unpaid} of the order's total is unpaid.");
                Err(Problem::new(Code::Overpayment, detail))
            }
            _ => Ok(()),
        }
    }

    fn slips(&self, what: &str, amount: Decimal, date: NaiveDate, zone: Tz) -> Vec<String> {
        let mut slips = Vec::new();

        let placed_at = self.ledger.order().placed_at.unwrap_or(self.row.created_at);
        let ordered = time_zone::day(zone, placed_at);
        if date < ordered {
            let ordered = ordered.format("%-d %B %Y");
            slips.push(format!("The order wasn't placed until {ordered}."));
        }

        let is_repeated = self.transactions.iter().any(|earlier| {
            earlier.kind.eq_ignore_ascii_case(what)
                && earlier.amount.abs() == amount
                && time_zone::day(zone, earlier.at) == date
        });
        if is_repeated {
            slips.push(format!(
                "A {what} with this amount and date is already recorded. This would be another one."
            ));
        }
        slips
    }
}

/// `POST /desk/orders/{orderId}/money/review`. It changes nothing.
pub async fn review(mut context: DeskContext) -> Result<HttpResponse, Problem> {
    context.who.require(RecordMoney::SPEC.scope)?;
    let order_id = OrderId::from(context.parameter());

    // The confirmation leads back to the order.
    context.here = order_path(&order_id);
    let wanted = order_id.clone();
    let read = context.read_with_layout(move |db, tenant_id| Subject::read(db, tenant_id, &wanted));
    let (layout, subject) = read.await?;
    let subject = subject.ok_or_else(order::not_found)?;
    if_unchanged::check(&subject.row, context.field("seen"))?;

    let currency = Currency::from_code(&subject.row.currency).ok_or_else(order::not_found)?;
    let amount = amount::read(context.field("amount"), currency.code())?;
    if !currency.can_express(amount) {
        let (code, digits) = (currency.code(), currency.minor_digits());
        let detail = format!("{amount} has too many decimals. {code} has {digits}.");
        return Err(Problem::new(Code::InvalidRequest, detail));
    }

    let (date, at) = moment_of(context.field("date"), &layout)?;
    context.fields.push(("at".to_owned(), db::rfc3339(at)));

    let what = match context.field("direction") {
        "received" => "payment",
        "returned" => "refund",
        _ => "reversal",
    };
    if what == "payment" {
        subject.check_payable(amount, currency)?;
    }

    let step = command::step::<RecordMoney>(&context, request(&context, amount)).await?;
    let describe = move |forecast: &Forecast<'_>| Outcome::of(forecast, what, currency);
    let rehearsal = command::rehearse(&context, Some(order_id.clone()), vec![step], describe);
    let outcome = rehearsal.await?.remove(0)?.ok_or_else(order::not_found)?;

    let passed_on = FIELDS.into_iter().chain(TYPED_FIELDS);
    let hidden = passed_on
        .map(|name| (name, context.field(name).to_owned()))
        .chain([("currency", currency.code().to_owned())])
        .collect();

    Ok(html(&Page {
        number: queries::number(subject.ledger.order(), &order_id).to_owned(),
        order_id,
        what,
        amount: currency.format_amount(amount),
        date,
        slips: if outcome.settles_earlier_refund {
            Vec::new()
        } else {
            subject.slips(what, amount, date, layout.zone)
        },
        outcome,
        hidden,
        layout,
    }))
}

/// Reads a date, and the time that is recorded for it: now, or else noon in the tenant's zone.
fn moment_of(text: &str, layout: &Layout) -> Result<(NaiveDate, db::Timestamp), Problem> {
    // A tenant without a zone has UTC, and its staff may be up to 14 hours ahead of that.
    let latest = match layout.zone {
        Tz::UTC => (layout.now + TimeDelta::hours(14)).date(),
        _ => layout.today(),
    };
    match text.parse::<NaiveDate>() {
        Ok(date) if date == layout.today() => Ok((date, layout.now)),
        Ok(date) if date.year() >= 2000 && date <= latest => {
            let noon = time_zone::start_of(layout.zone, date) + TimeDelta::hours(12);
            Ok((date, noon))
        }
        _ => Err(Problem::new(
            Code::InvalidRequest,
            "Enter the date on which the money moved, with a four-digit year. It can't be in the \
             future.",
        )),
    }
}

/// What recording the money would do.
struct Outcome {
    /// Whether it's the money of a refund that's already recorded, and so keeps that date.
    settles_earlier_refund: bool,
    cancels: bool,
    consequences: Vec<String>,
}

impl Outcome {
    fn of(forecast: &Forecast<'_>, what: &str, currency: Currency) -> Outcome {
        let Forecast { before, after, .. } = forecast;
        let settles_earlier_refund =
            what == "refund" && before.refunds().len() == after.refunds().len();

        let mut consequences = if settles_earlier_refund {
            vec![
                "This is the money of an earlier refund, which is marked as returned by bank \
                 transfer. That refund keeps its date, and there's no further credit note."
                    .to_owned(),
            ]
        } else {
            changes_of_balance(forecast, currency)
        };
        consequences.extend(forecast::sentences(forecast));
        if !settles_earlier_refund && !forecast.sent.iter().any(|kind| is_money(*kind)) {
            consequences.push(format!("The {what} isn't sent to the ERP."));
        }

        Outcome {
            settles_earlier_refund,
            cancels: before.state().is_active() && !after.state().is_active(),
            consequences,
        }
    }
}

fn is_money(kind: Kind) -> bool {
    kind.after_export().is_some_and(MessageType::is_money)
}

/// What the money changes in the order's balance, in sentences.
fn changes_of_balance(forecast: &Forecast<'_>, currency: Currency) -> Vec<String> {
    let (old, new) = (forecast.before.balance(), forecast.after.balance());
    let mut sentences = Vec::new();
    let mut say = |amount: Decimal, rest: &str| {
        if amount > Decimal::ZERO {
            sentences.push(format!("{} {rest}", currency.format_amount(amount)));
        }
    };

    let owed = new.owed().unwrap_or_default();
    say(
        new.repaid - old.repaid,
        "returns an overpayment, and gets no credit note.",
    );
    if forecast
        .sent
        .contains(&Kind::Erp(MessageType::RefundCreated))
    {
        say(new.credited() - old.credited(), "gets a credit note.");
    }
    say(-owed, "will be left for the customer to pay.");
    say(owed, "will still be owed to the customer.");
    if new.paid > old.paid && new.is_paid() {
        sentences.push("The order will be paid in full.".to_owned());
    }
    sentences
}

/// `POST /desk/orders/{orderId}/money`.
pub async fn record(context: DeskContext) -> Result<HttpResponse, Problem> {
    let amount = amount::read(context.field("amount"), context.field("currency"))?;
    command::submit_as_seen::<RecordMoney>(&context, request(&context, amount)).await?;

    let done = match context.field("direction") {
        "never_came" => "withdrawn",
        _ => "money",
    };
    Ok(match Currency::from_code(context.field("currency")) {
        Some(currency) => context.back(&format!("{done}_{amount}_{}", currency.code())),
        None => context.back("money"),
    })
}
