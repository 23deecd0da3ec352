//! `order-service shop`: shops that send orders by webhook, and notifications to them.

use std::io::{Write, stdout};

use chrono::NaiveDate;
use clap::{Args, Subcommand};
use connector::shop::{KEY_IN_URL, ShopConnector};
use inbox::queries::{applied_snapshots, event_queue};
use inbox::{ShopApis, save_shop};
use order_service::access::audit_log::security::Action;
use order_service::config::{Config, SECRET_PREFIX};
use order_service::connections::connection::{Connection, Destination, NO_ERP};
use order_service::connections::connectors;
use order_service::connections::shop::{self, Shop};
use order_service::db::{self, Db};
use order_service::id::TenantId;
use order_service::issues::health::ConnectionId;
use serde_json::{Value, json};
use webhook::ShopWebhook;

use super::connection::time_zone::TenantZone;
use super::list::ListOptions;
use super::{
    CliError, audit, connection, describe_remote, hint, open_existing, printable, require_tenant,
    typed,
};

mod change;
mod connect;
mod first_day;
mod known;
mod remove;
mod review;
mod unread_fields;

use connect::base_url;
use known::KnownShop;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Connect a shop: register it, create or repair its webhooks and turn on shipment
    /// notifications. You can safely rerun this command. Options that you omit keep their values.
    Connect(connect::Connect),
    /// Register a shop whose webhooks you create manually. Prints its webhook URL, which never
    /// changes.
    Set(Set),
    /// Start notifying a shop of shipments and of cancellations made in the ERP.
    Notify(Notify),
    /// Print a shop's options and settings, one per line. Secrets are hidden.
    Show(ShopName),
    /// Change or remove individual settings, keeping the rest.
    Change(change::Change),
    /// Check a shop's secret, last event and API connection, and list any unused checkout fields.
    Check(ShopName),
    /// List all shops, including those that only receive notifications.
    List(ListOptions),
    /// Stop processing a shop's events and sending it messages until you run 'resume'. Both are
    /// queued in the meantime.
    Pause(ShopName),
    /// Resume a paused connection and process its backlog.
    Resume(ShopName),
    /// Disconnect a shop and clear its alerts. Its orders, issues and settings are kept, so
    /// 'connect' can resume where the shop left off.
    Remove(remove::Remove),
}

#[derive(Args, Clone)]
pub(crate) struct ShopName {
    /// The tenant. To create one, use 'key add'.
    #[arg(long)]
    tenant: TenantId,
    /// The channel for the shop's orders, such as woocommerce/sk. Use 1 to 64 visible ASCII
    /// characters.
    #[arg(long)]
    channel: String,
}

#[derive(Args, Clone)]
pub(crate) struct Set {
    #[command(flatten)]
    shop_name: ShopName,
    /// The shop software.
    #[arg(long, value_parser = platforms().collect::<Vec<_>>())]
    kind: String,
    /// The environment variable that holds the webhook secret. Its name must start with
    /// `ORDERS_SECRET_`.
    #[arg(long, value_name = "NAME")]
    secret_env: String,
    /// The shop's URL, such as <https://shop.example>. Webhooks from any other site, such as a
    /// staging copy, aren't applied. Default: the sender of the first webhook.
    #[arg(long)]
    url: Option<String>,
    /// The environment variable that holds a REST API key with read access, as ck_…:cs_…. Its name
    /// must start with `ORDERS_SECRET_`. If set, the service also polls the shop, so that no order is
    /// missed when a webhook is lost.
    #[arg(long, value_name = "NAME", requires = "url")]
    api_key_env: Option<String>,
    /// Allow a private or loopback address and plain HTTP for this shop.
    #[arg(long, requires = "url")]
    allow_private: bool,
    /// Send the API key in the URL, for hosts that strip the Authorization header. This exposes the
    /// key in the shop's access logs. To turn it off, pass --key-in-url=false.
    #[arg(long, requires = "api_key_env", value_name = "BOOL", num_args = 0..=1)]
    #[arg(require_equals = true, default_missing_value = "true")]
    key_in_url: Option<bool>,
    /// Import orders placed since this date in the tenant's time zone, such as 2026-12-01. Defaults
    /// to today for a new shop, and to the existing date for a connected one. With --api-key-env,
    /// prints what will be imported.
    #[arg(long, value_name = "DAY", value_parser = typed::day)]
    from: Option<NaiveDate>,
    /// Print what would be imported, without changing anything.
    #[arg(long, requires = "from", requires = "api_key_env")]
    dry_run: bool,
    /// Shop-specific settings, as a JSON object. See
    /// `order-service docs guides/woocommerce.md#settings`.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    settings: String,
    /// Drop the stored options and settings that this command omits.
    #[arg(long)]
    discard: bool,
}

#[derive(Args)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent options"
)]
pub(crate) struct Notify {
    #[command(flatten)]
    shop_name: ShopName,
    /// How to notify the shop: 'woocommerce' uses its REST API, 'webhook' sends a signed POST to
    /// any other shop, and 'none' stops notifications.
    #[arg(long, value_parser = platforms().chain(["webhook", NO_ERP]).collect::<Vec<_>>())]
    kind: String,
    /// The URL of the WooCommerce shop, such as <https://shop.example>, or of the webhook.
    #[arg(long, required_if_eq_any = platforms().chain(["webhook"]).map(|kind| ("kind", kind)), requires = "secret_env")]
    url: Option<String>,
    /// The environment variable that holds a WooCommerce API key with write access (ck_…:cs_…) or
    /// the webhook secret. Its name must start with `ORDERS_SECRET_`.
    #[arg(long, value_name = "NAME", requires = "url")]
    secret_env: Option<String>,
    /// Allow a private or loopback address and plain HTTP for this shop.
    #[arg(long, requires = "url")]
    allow_private: bool,
    /// woocommerce: send the API key in the URL, for hosts that strip the Authorization header.
    /// This exposes the key in the shop's access logs.
    #[arg(long)]
    key_in_url: bool,
    /// woocommerce: the opening words of the shipment note to the customer, in the shop's language.
    /// Default: Shipped.
    #[arg(long, value_name = "WORDS")]
    note: Option<String>,
    /// webhook: what to do when a request's outcome is unknown, as for 'erp set'. Default: lookup.
    #[arg(long, value_parser = ["lookup", "resend", "hold"])]
    unknown_outcome: Option<String>,
    /// webhook: also send an 'order.rejected' event when the ERP rejects an order.
    #[arg(long)]
    rejections: bool,
    /// webhook: also send an 'operation.updated' event when an operation's status changes, so that
    /// the shop doesn't have to poll.
    #[arg(long)]
    results: bool,
    /// Drop the stored options that this command omits, and the waiting messages that --kind none
    /// would never send.
    #[arg(long)]
    discard: bool,
}

fn platforms() -> impl Iterator<Item = &'static str> {
    connectors::shops().iter().map(|connector| connector.kind())
}

pub(crate) fn run(config: &Config, command: Command) -> Result<(), CliError> {
    let mut db = open_existing(config)?;
    match command {
        Command::Connect(args) => connect::run(config, &mut db, &args)?,
        Command::Set(args) => set(config, &mut db, &args)?,
        Command::Notify(args) => notify(config, &mut db, args)?,
        Command::Show(shop_name) => change::show(&mut db, &shop_name)?,
        Command::Change(args) => change::run(&mut db, &args)?,
        Command::Check(ShopName { tenant, channel }) => {
            let known = KnownShop::find(&mut db, &tenant, &channel)?;
            if let Some(notified) = &known.notified {
                connection::check(config, &mut db, &tenant, notified.destination)?;
            }
            if let Some(shop) = &known.registered {
                check(config, &mut db, shop)?;
            }
        }
        Command::List(options) => known::list(&mut db, &options)?,
        Command::Pause(ShopName { tenant, channel }) => {
            for id in KnownShop::find(&mut db, &tenant, &channel)?.connections() {
                connection::pause(&mut db, &tenant, &id)?;
            }
        }
        Command::Resume(ShopName { tenant, channel }) => {
            for id in KnownShop::find(&mut db, &tenant, &channel)?.connections() {
                connection::resume(&mut db, &tenant, &id)?;
            }
        }
        Command::Remove(args) => remove::run(config, &mut db, &args)?,
    }
    Ok(())
}

/// A shop that sends webhooks, and therefore has settings.
pub(super) fn registered(db: &mut Db, tenant: &TenantId, channel: &str) -> Result<Shop, CliError> {
    let known = KnownShop::find(db, tenant, channel)?;

    Ok(known.registered.ok_or_else(|| {
        format!(
            "shop '{channel}' was set up with 'shop notify' and only receives notifications; this \
             command needs 'shop connect'"
        )
    })?)
}

fn destination(shop_name: &ShopName) -> Result<Destination, CliError> {
    Ok(Destination::shop(&shop_name.channel).ok_or("--channel must have at most 64 bytes")?)
}

fn notify(config: &Config, db: &mut Db, args: Notify) -> Result<(), CliError> {
    let Notify {
        shop_name,
        kind,
        url,
        secret_env: secret_name,
        allow_private,
        key_in_url,
        note,
        unknown_outcome,
        rejections,
        results,
        discard,
    } = args;
    let unsupported = [
        ("url", url.is_some() && kind == NO_ERP),
        ("note", note.is_some() && connectors::shop(&kind).is_none()),
        (
            "unknown-outcome",
            unknown_outcome.is_some() && kind != "webhook",
        ),
        (
            "key-in-url",
            key_in_url && connectors::shop(&kind).is_none(),
        ),
        ("rejections", rejections && kind != "webhook"),
        ("results", results && kind != "webhook"),
    ];
    let unsupported = unsupported
        .into_iter()
        .filter(|(_, is_unsupported)| *is_unsupported)
        .map(|(name, _)| name.to_owned());
    connection::reject_unsupported(&kind, unsupported.collect())?;

    let mut options = match (note, unknown_outcome) {
        (Some(note), _) => json!({ "note": note }),
        (_, Some(unknown_outcome)) => json!({ "unknownOutcome": unknown_outcome }),
        _ => json!({}),
    };
    if rejections {
        options[ShopWebhook::REJECTIONS] = json!(true);
    }
    if results {
        options[ShopWebhook::RESULTS] = json!(true);
    }
    if key_in_url {
        options[KEY_IN_URL] = json!(true);
    }

    let bare = Connection::new(&shop_name.tenant, destination(&shop_name)?, &kind);
    let wanted = Connection {
        url,
        secret_name,
        allow_private,
        options: options.to_string(),
        ..bare
    };
    if !discard {
        review::refuse_dropped_by_notify(db, &wanted)?;
    }
    connection::set(config, db, &wanted)
}

fn set(config: &Config, db: &mut Db, args: &Set) -> Result<(), CliError> {
    check_secret(config, "--secret-env", &args.secret_env)?;
    let (shop, connector, zone) = prepare(config, db, args)?;
    if args.dry_run {
        return Ok(());
    }
    hint(connector.setup_instructions(&shop.secret_name));
    zone.save(db, &shop.tenant_id)?;
    save(db, &shop, args.from)?;
    writeln!(
        stdout(),
        "http://{}{}{}",
        config.bind,
        shop::WEBHOOK_PREFIX,
        shop.path
    )?;
    Ok(())
}

/// Validates the options, and returns the shop that they describe and its tenant's time zone,
/// without saving either.
fn prepare(
    config: &Config,
    db: &mut Db,
    args: &Set,
) -> Result<(Shop, &'static dyn ShopConnector, TenantZone), CliError> {
    let ShopName { tenant, channel } = &args.shop_name;
    require_tenant(db, tenant)?;
    if !shop::is_channel(channel) {
        return Err(
            "--channel must have 1 to 64 visible ASCII characters, such as woocommerce/sk".into(),
        );
    }
    if let Some(name) = &args.api_key_env {
        if name.starts_with(SECRET_PREFIX) && config.secrets.get(name).is_none() {
            return Err(format!(
                "the variable {name} is not set. Add it to .env, as {name}=ck_…:cs_…"
            )
            .into());
        }
        check_secret(config, "--api-key-env", name)?;
    }
    let known = shop::find_including_removed(db, tenant, channel)?;
    let is_new_channel = known.is_none();
    if is_new_channel && let Some(url) = args.url.as_deref() {
        let has_url = |other: &Shop| {
            other
                .url
                .as_deref()
                .is_some_and(|other| base_url(other) == base_url(url))
        };
        let others = shop::of_tenant_including_removed(db, tenant)?;
        if let Some(other) = others.into_iter().find(has_url) {
            return Err(second_channel(&other.channel));
        }
    }
    let connector = connectors::shop(&args.kind).ok_or("there is no connector of this --kind")?;
    let stored = known.clone();
    let stored_settings = stored.as_ref().map_or("{}", |stored| &stored.settings);
    let settings = tidied(connector, &args.settings, stored_settings)
        .map_err(|error| format!("--settings: {error}"))?;
    review::check_typed(&args.kind, stored_settings, &settings)?;
    let known = match known {
        Some(known) => known,
        None => shop::new(db, tenant, channel, connector.kind(), &args.secret_env)?,
    };
    let Set {
        secret_env: secret_name,
        url,
        api_key_env: api_key_name,
        allow_private,
        ..
    } = args.clone();
    let page_size = shop::MAX_PAGE;
    let next_poll_at = db.now()?;
    // The next poll finds an error again if it persists. Without polling, a webhook error is the
    // only sign that the shop may have disabled its webhooks, so it is kept.
    let mut known = Shop {
        poll_error: None,
        poll_error_since: None,
        poll_failures: 0,
        ..known
    };
    if api_key_name.is_some() {
        (
            known.webhook_error,
            known.webhook_error_since,
            known.webhook_disabled,
        ) = (None, None, false);
    }
    // A new address corrects the earlier ones, of which any may have been a staging copy.
    if url.is_some() && url != known.url {
        known.accepted_senders.clear();
    }
    let shop = Shop {
        secret_name,
        url,
        allow_private,
        api_key_name,
        settings,
        page_size,
        next_poll_at,
        ..known
    };
    if let Some(url) = &shop.url
        && !shop.has_api()
    {
        base_url(url)
            .map_err(|_| "--url must be the shop's address, such as https://shop.example")?;
    }
    if shop.has_api() {
        ShopApis::new(config).open(&shop)?;
    }

    let zone = TenantZone::find(config, db, &shop)?;
    let choice = first_day::Choice {
        from: args.from,
        stored: stored.as_ref(),
        zone: zone.zone(),
        now: db.now()?,
    };
    let mut shop = choice.apply(connector, shop)?;
    shop.settings = with_key_in_url(shop.settings, args.key_in_url, stored.as_ref())?;

    if let Some(stored) = &stored {
        if args.from.is_none() && stored.settings != shop.settings {
            hint(
                "The settings have changed. To import orders that the old settings skipped, add \
                 --from with their date.",
            );
        }
        if !args.discard && !args.dry_run {
            review::refuse_dropped(stored, &shop)?;
        }
    }
    if shop.has_api()
        && let Some(from) = args.from
    {
        first_day::print_preview(config, &shop, from)?;
    }
    Ok((shop, connector, zone))
}

fn second_channel(first: &str) -> CliError {
    format!("this shop has the channel '{first}'; a second one would import every order twice")
        .into()
}

fn save(db: &mut Db, shop: &Shop, from: Option<NaiveDate>) -> Result<(), CliError> {
    // Before saving, because the shop is polled as soon as it is saved.
    if from.is_some() && shop.has_api() {
        applied_snapshots::delete_skipped(db, shop)?;
    }
    save_shop(db, shop.clone())?;
    if shop.removed_at.is_some() && !shop.has_api() {
        hint(
            "Orders placed while the shop was removed won't be imported until you add \
             --api-key-env to turn on polling.",
        );
    }

    let detail = describe_remote(
        &shop.kind,
        shop.url.as_deref(),
        Some(shop.secret_variable()),
        shop.allow_private,
    );
    let id = ConnectionId::Import(shop.channel.clone()).to_string();
    audit(db, &shop.tenant_id, Action::ConnectionChanged, &id, &detail)
}

/// Validates and tidies typed settings. If they only repeat the stored ones, they stay as they are,
/// because another spelling could release orders.
fn tidied(connector: &dyn ShopConnector, typed: &str, stored: &str) -> Result<String, String> {
    connector.first_day(typed)?;
    if typed == stored {
        return Ok(stored.to_owned());
    }
    connector.tidy_settings(typed)
}

/// Makes the settings say whether the API key goes into URLs: as the option says, else as they say
/// themselves, else as before. New settings must not cut off a shop that needs it.
fn with_key_in_url(
    settings: String,
    option: Option<bool>,
    known: Option<&Shop>,
) -> Result<String, CliError> {
    let mut parsed: Value = serde_json::from_str(&settings)?;
    let stated = parsed[KEY_IN_URL].as_bool();

    let was_in_url = known.is_some_and(has_key_in_url);
    let is_in_url = option.or(stated).unwrap_or(was_in_url);
    if is_in_url == stated.unwrap_or(false) {
        return Ok(settings);
    }

    parsed[KEY_IN_URL] = is_in_url.into();
    Ok(parsed.to_string())
}

fn has_key_in_url(shop: &Shop) -> bool {
    serde_json::from_str::<Value>(&shop.settings).is_ok_and(|settings| settings[KEY_IN_URL] == true)
}

fn check(config: &Config, db: &mut Db, shop: &Shop) -> Result<(), CliError> {
    check_secret(config, "the shop", shop.secret_variable())?;
    for (_, error, since) in shop.errors() {
        writeln!(
            stdout(),
            "error since {}: {}",
            db::rfc3339(since),
            printable(error)
        )?;
    }
    match event_queue::last_received_at(db, shop)? {
        Some(last) => writeln!(
            stdout(),
            "last event, by webhook or poll: {}",
            db::rfc3339(last)
        )?,
        None => writeln!(stdout(), "no event received yet")?,
    }
    first_day::print_if_ahead(shop, db.now()?)?;
    unread_fields::print(db, shop)?;
    if has_key_in_url(shop) {
        writeln!(
            stdout(),
            "the API key is sent in every URL, so it appears in the shop's access logs"
        )?;
    }
    if !shop.has_api() {
        writeln!(
            stdout(),
            "not polled for changes: 'shop set' had no --api-key-env"
        )?;
        return Ok(());
    }
    let api = ShopApis::new(config).open(shop)?;
    let path = format!("{}{}", shop::WEBHOOK_PREFIX, shop.path);
    let webhooks = actix_web::rt::System::new().block_on(api.webhooks(&path));
    let webhooks = webhooks.map_err(|error| printable(&error.message))?;
    if webhooks.is_empty() {
        writeln!(
            stdout(),
            "the shop is reachable but has no webhooks for this service; 'shop connect' creates \
             them"
        )?;
    }
    for webhook in webhooks {
        writeln!(
            stdout(),
            "the webhook for {} is {}",
            printable(&webhook.topic),
            printable(&webhook.status)
        )?;
    }
    Ok(())
}

/// Fails if the variable is unusable, and suggests a secret without characters that a shop could
/// alter.
fn check_secret(config: &Config, option: &str, name: &str) -> Result<(), CliError> {
    if !name.starts_with(SECRET_PREFIX) {
        return Err(
            format!("{option} must name a variable that begins with {SECRET_PREFIX}").into(),
        );
    }
    if config
        .secrets
        .get(name)
        .is_none_or(|secret| secret.trim().is_empty())
    {
        let secret = uuid::Uuid::new_v4().simple();
        return Err(format!(
            "the variable {name} is not set. Add it to .env, such as {name}={secret}"
        )
        .into());
    }
    Ok(())
}
