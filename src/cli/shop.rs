//! `order-service shop`: which shops send their orders by themselves, by which address, and which are told of shipments.

use std::io::{Write, stdout};

use chrono::{NaiveDate, NaiveTime};
use clap::{Args, Subcommand, ValueEnum};
use order_service::api_key;
use order_service::config::{Config, SECRET_PREFIX};
use order_service::connection::{Connection, Destination, NO_ERP};
use order_service::db::{self, Db};
use order_service::shop::{self, Kind, Shop, delivery, woocommerce};
use order_service::sync;
use serde_json::{Value, json};

use super::{Failure, connection, open_existing, printable};

#[derive(Subcommand)]
pub(crate) enum Task {
    /// Connect a shop, or change how it is connected. Prints its address alone; its address never changes.
    Set(Set),
    /// Tell a shop from now on what was shipped of its orders, and what people have cancelled in the ERP.
    Tell(Tell),
    /// Say how a shop does: its secret, what it sent last, and whether it answers where it is to be asked.
    Check(ShopName),
    /// List the shops: tenant, channel, kind, path, and whether it is paused.
    List,
    /// Keep what a shop sends, and do nothing about it until 'resume'. The shop does not notice.
    Pause(ShopName),
    /// Do what a paused shop has sent meanwhile, and go on.
    Resume(ShopName),
}

#[derive(Args)]
pub(crate) struct ShopName {
    /// The company whose shop it is. It exists as soon as it has an API key.
    #[arg(long)]
    tenant: String,
    /// The channel of its orders, such as woocommerce/sk: 1 to 64 visible ASCII characters.
    #[arg(long)]
    channel: String,
}

#[derive(Args)]
pub(crate) struct Set {
    #[command(flatten)]
    name_of_shop: ShopName,
    /// Which program the shop runs on.
    #[arg(long, value_enum)]
    kind: Program,
    /// The variable that holds the secret of the shop's webhooks; its name begins with `ORDERS_SECRET_`.
    #[arg(long, value_name = "NAME")]
    secret_env: String,
    /// Where the shop is, such as <https://shop.example>: then it is asked every five minutes what has changed, so that a lost
    /// webhook costs nothing.
    #[arg(long, requires = "api_key_env")]
    url: Option<String>,
    /// The variable that holds a key of the shop's REST API that may read, as ck_…:cs_…; its name begins with `ORDERS_SECRET_`.
    #[arg(long, value_name = "NAME", requires = "url")]
    api_key_env: Option<String>,
    /// Take what was bought from this day on, such as 2026-12-01, in UTC. A new shop begins with today; one that is connected
    /// keeps its day. Where the shop can be asked, this says first what would come.
    #[arg(long, value_name = "DAY")]
    from: Option<NaiveDate>,
    /// Only say what would come from that day on, and connect nothing.
    #[arg(long, requires = "from", requires = "url")]
    dry_run: bool,
    /// What differs from shop to shop, a JSON object: docs/shops.md lists its members.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    settings: String,
}

#[derive(Args)]
pub(crate) struct Tell {
    #[command(flatten)]
    name_of_shop: ShopName,
    /// woocommerce: by its REST API. webhook: by a signed POST, for any other shop. none: it is told nothing any more.
    #[arg(long, value_parser = ["woocommerce", "webhook", NO_ERP])]
    kind: String,
    /// Where the WooCommerce is, such as <https://shop.example>; or where the webhook goes.
    #[arg(long, required_if_eq_any = [("kind", "woocommerce"), ("kind", "webhook")], requires = "secret_env")]
    url: Option<String>,
    /// The variable that holds a key of WooCommerce that may write, as ck_…:cs_…, or the secret of the webhook; its name begins with
    /// `ORDERS_SECRET_`.
    #[arg(long, value_name = "NAME", requires = "url")]
    secret_env: Option<String>,
    /// woocommerce: how a note to the customer begins, in the language of the shop. Without it: Shipped.
    #[arg(long, value_name = "WORDS")]
    note: Option<String>,
    /// webhook: what follows when nobody knows whether a message arrived, as with 'erp set'. Without it: lookup.
    #[arg(long, value_parser = ["lookup", "resend", "hold"])]
    unknown_outcome: Option<String>,
}

/// The kinds of shops, as they are typed.
#[derive(Clone, Copy, ValueEnum)]
enum Program {
    Woocommerce,
}

pub(crate) fn run(config: &Config, task: Task) -> Result<(), Failure> {
    let mut db = open_existing(&config.database)?;
    match task {
        Task::Set(asked) => set(config, &mut db, asked)?,
        Task::Tell(asked) => tell(config, &mut db, asked)?,
        Task::Check(name_of_shop) => {
            let told = order_service::connection::find(&mut db, &name_of_shop.tenant, destination(&name_of_shop)?)?;
            if let Some(told) = told.filter(|told| told.kind != NO_ERP) {
                connection::check(config, &mut db, (&name_of_shop.tenant, told.destination))?;
                // A home-made shop is only told: it sends its orders as any client does.
                if shop::find(&mut db, &name_of_shop.tenant, &name_of_shop.channel)?.is_none() {
                    return Ok(());
                }
            }
            let shop = find(&mut db, &name_of_shop)?;
            check(config, &mut db, &shop)?;
        }
        Task::List => {
            for Shop { tenant_id, channel, kind, path, paused_at, .. } in shop::all(&mut db)? {
                let state = paused_at.map_or_else(|| "working".to_owned(), |at| format!("paused {}", db::rfc3339(at)));
                writeln!(stdout(), "{tenant_id}\t{channel}\t{kind}\t{}{path}\t{state}", shop::ADDRESS)?;
            }
        }
        Task::Pause(name_of_shop) => {
            let (known, now) = (find(&mut db, &name_of_shop)?, db.now()?);
            shop::save(&mut db, Shop { paused_at: known.paused_at.or(Some(now)), ..known })?;
        }
        Task::Resume(name_of_shop) => {
            // The looks after an outage have passed it over.
            let (known, next_look_at) = (find(&mut db, &name_of_shop)?, db.now()?);
            shop::save(&mut db, Shop { paused_at: None, next_look_at, ..known })?;
        }
    }
    Ok(())
}

fn find(db: &mut Db, ShopName { tenant, channel }: &ShopName) -> Result<Shop, Failure> {
    let found = shop::find(db, tenant, channel)?;
    Ok(found.ok_or_else(|| format!("tenant '{tenant}' has no shop '{channel}'; 'shop list' shows them"))?)
}

fn destination(name_of_shop: &ShopName) -> Result<Destination, Failure> {
    Ok(Destination::shop(&name_of_shop.channel).ok_or("--channel has at most 64 bytes")?)
}

fn tell(config: &Config, db: &mut Db, asked: Tell) -> Result<(), Failure> {
    let Tell { name_of_shop, kind, url, secret_env: secret_name, note, unknown_outcome } = asked;
    let strangers = [
        ("url", url.is_some() && kind == NO_ERP),
        ("note", note.is_some() && kind != "woocommerce"),
        ("unknown-outcome", unknown_outcome.is_some() && kind != "webhook"),
    ];
    let strangers = strangers.into_iter().filter(|(_, is_strange)| *is_strange).map(|(name, _)| name.to_owned());
    connection::refuse_strangers(&kind, strangers.collect())?;
    let options = match (note, unknown_outcome) {
        (Some(note), _) => json!({ "note": note }),
        (_, Some(unknown_outcome)) => json!({ "unknownOutcome": unknown_outcome }),
        _ => json!({}),
    };
    let bare = Connection::new(&name_of_shop.tenant, destination(&name_of_shop)?, &kind);
    connection::set(config, db, &Connection { url, secret_name, options: options.to_string(), ..bare })
}

fn set(config: &Config, db: &mut Db, asked: Set) -> Result<(), Failure> {
    let ShopName { tenant, channel } = &asked.name_of_shop;
    if !api_key::tenant_exists(db, tenant)? {
        return Err(format!("there is no tenant '{tenant}'; 'key add' makes one").into());
    }
    if !shop::is_channel(channel) {
        return Err("--channel has 1 to 64 visible ASCII characters, such as woocommerce/sk".into());
    }
    check_secret(config, "--secret-env", &asked.secret_env)?;
    if let Some(name) = &asked.api_key_env {
        check_secret(config, "--api-key-env", name)?;
    }
    let known = shop::find(db, tenant, channel)?;
    let (settings, since) = settings(db, &asked, known.as_ref())?;
    if asked.from.is_none() && known.as_ref().is_some_and(|known| known.settings != settings) {
        eprintln!(
            "The settings are new. Orders that the old ones left alone come only if you add --from with their day."
        );
    }
    let Program::Woocommerce = asked.kind;
    let known = if let Some(known) = known {
        known
    } else {
        let new = shop::new(db, (tenant, channel), Kind::Woocommerce, &asked.secret_env)?;
        Shop { seen_until: since.map_or(new.seen_until, |since| since.and_time(NaiveTime::MIN)), ..new }
    };
    let seen_until = asked.from.map_or(known.seen_until, |from| from.and_time(NaiveTime::MIN));
    let Set { secret_env: secret_name, url, api_key_env: api_key_name, .. } = asked;
    let (page_size, next_look_at) = (shop::MAX_PAGE, db.now()?);
    // The next look finds a fault of the old settings again, if it is still there. Without a look, a fault of the webhooks is the only sign
    // that the shop may have switched them off.
    let mut known = Shop { catch_up_fault: None, catch_up_fault_since: None, ..known };
    if url.is_some() {
        (known.webhook_fault, known.webhook_fault_since) = (None, None);
    }
    let shop = Shop { secret_name, url, api_key_name, settings, seen_until, page_size, next_look_at, ..known };
    if shop.url.is_some() {
        sync::check(config, &shop)?;
        if let Some(from) = asked.from {
            say_what_comes(config, &shop, from)?;
        }
    }
    if asked.dry_run {
        return Ok(());
    }
    eprintln!("{}", woocommerce::INSTRUCTIONS.replace("{secret}", &shop.secret_name));
    let address = format!("http://{}{}{}", config.bind, shop::ADDRESS, shop.path);
    // First, because the shop is asked as soon as it is saved.
    if asked.from.is_some() && shop.url.is_some() {
        delivery::forget_untaken(db, &shop)?;
    }
    shop::save(db, shop)?;
    writeln!(stdout(), "{address}")?;
    Ok(())
}

/// The settings of the shop with the day from which on orders are taken: the one that was asked for, else the one that it had, else
/// today.
fn settings(db: &mut Db, asked: &Set, known: Option<&Shop>) -> Result<(String, Option<NaiveDate>), Failure> {
    let read = |text: &str| woocommerce::Settings::read(text).map_err(|error| format!("--settings: {error}"));
    let wanted = read(&asked.settings)?;
    let before = known.map(|known| read(&known.settings)).transpose()?;
    let today = db.now()?.date();
    let since = asked.from.or(wanted.since).or(before.map_or(Some(today), |before| before.since));
    let Some(since) = since else { return Ok((asked.settings.clone(), None)) };
    let mut settings: Value = serde_json::from_str(&asked.settings)?;
    settings["since"] = since.to_string().into();
    Ok((settings.to_string(), Some(since)))
}

fn say_what_comes(config: &Config, shop: &Shop, from: NaiveDate) -> Result<(), Failure> {
    let numbers = actix_web::rt::System::new().block_on(sync::from_day(config, shop, from));
    let numbers = numbers.map_err(|error| printable(&error.to_string()))?;
    match &numbers[..] {
        [] => eprintln!("From {from} on, the shop has no orders."),
        [first, .., last] => eprintln!(
            "From {from} on, the shop has {} orders, {} to {}. Those that were bought come to the ERP.",
            numbers.len(),
            printable(first),
            printable(last)
        ),
        [only] => eprintln!(
            "From {from} on, the shop has one order, {}. If it was bought, it comes to the ERP.",
            printable(only)
        ),
    }
    Ok(())
}

fn check(config: &Config, db: &mut Db, shop: &Shop) -> Result<(), Failure> {
    check_secret(config, "the shop", &shop.secret_name)?;
    for (_, fault, since) in shop.faults() {
        writeln!(stdout(), "since {} the running service says: {}", db::rfc3339(since), printable(fault))?;
    }
    match delivery::last(db, shop)? {
        Some(last) => writeln!(stdout(), "it sent something last at {}", db::rfc3339(last))?,
        None => writeln!(stdout(), "it has sent nothing yet")?,
    }
    if shop.url.is_none() {
        writeln!(stdout(), "it is not asked what has changed: 'shop set' had no --url")?;
        return Ok(());
    }
    let said = actix_web::rt::System::new().block_on(sync::webhooks(config, shop));
    for line in said.map_err(|error| printable(&error.to_string()))? {
        writeln!(stdout(), "{}", printable(&line))?;
    }
    Ok(())
}

/// Refuses a variable that the service could not read, and proposes a secret that no form of a shop changes.
fn check_secret(config: &Config, option: &str, name: &str) -> Result<(), Failure> {
    if !name.starts_with(SECRET_PREFIX) {
        return Err(format!("{option} names a variable that begins with {SECRET_PREFIX}").into());
    }
    if config.secrets.get(name).is_none_or(|secret| secret.trim().is_empty()) {
        let secret = uuid::Uuid::new_v4().simple();
        return Err(format!("the variable {name} is not set. Write it into .env, such as {name}={secret}").into());
    }
    Ok(())
}
