//! `order-service shop connect`: `shop set`, the shop's webhooks and `shop notify` in one command.

use actix_web::rt::System;
use chrono::NaiveDate;
use clap::Args;
use connector::http::{Peer, Request};
use connector::shop::{
    KEY_IN_URL, ShopApi, ShopConnector, ShopError, WebhookStatus, WebhookTarget,
};
use inbox::ShopApis;
use order_service::config::Config;
use order_service::connections::connection::{self, Connection};
use order_service::connections::shop::{self, Shop};
use order_service::db::Db;
use serde_json::{Map, Value};
use url::Url;

use super::{
    Set, ShopName, check_secret, destination, has_key_in_url, platforms, prepare, review, save,
    second_channel,
};
use crate::cli::{self, CliError, printable, report, typed};

#[derive(Args)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent options"
)]
pub(crate) struct Connect {
    #[command(flatten)]
    shop_name: ShopName,
    /// The shop software.
    #[arg(long, default_value = "woocommerce", value_parser = platforms().collect::<Vec<_>>())]
    kind: String,
    /// The shop's URL, such as <https://shop.example>.
    #[arg(long)]
    url: String,
    /// The environment variable that holds a REST API key with read and write access, as ck_…:cs_….
    /// Its name must start with `ORDERS_SECRET_`.
    #[arg(long, value_name = "NAME")]
    api_key_env: String,
    /// Allow a private or loopback address and plain HTTP for this shop. This applies until --url
    /// changes.
    #[arg(long)]
    allow_private: bool,
    /// Send the API key in the URL, for hosts that strip the Authorization header. This exposes the
    /// key in the shop's access logs. To turn it off, pass --key-in-url=false.
    #[arg(long, value_name = "BOOL", num_args = 0..=1)]
    #[arg(require_equals = true, default_missing_value = "true")]
    key_in_url: Option<bool>,
    /// The URL at which the shop reaches this service, such as <https://orders.example>.
    #[arg(long, value_name = "URL", value_parser = base_url)]
    public_url: String,
    /// The environment variable that holds the webhook secret. By default, the secret is derived
    /// from the API key.
    #[arg(long, value_name = "NAME")]
    secret_env: Option<String>,
    /// Import orders placed since this date in the tenant's time zone, such as 2026-12-01. Default:
    /// today.
    #[arg(long, value_name = "DAY", value_parser = typed::day)]
    from: Option<NaiveDate>,
    /// Shop-specific settings, as a JSON object. See
    /// `order-service docs guides/woocommerce.md#settings`.
    #[arg(long, value_name = "JSON")]
    settings: Option<String>,
    /// The opening words of the shipment note to the customer. Default: Shipped.
    #[arg(long, value_name = "WORDS")]
    note: Option<String>,
    /// Skip testing the public URL. Use this if the URL isn't reachable from this host.
    #[arg(long)]
    skip_url_check: bool,
    /// Drop the stored settings that --settings omits.
    #[arg(long)]
    discard: bool,
    /// Connect the shop although the tenant's ERP is the sandbox, so its orders reach no real ERP.
    #[arg(long)]
    sandbox: bool,
    /// Print what would be done, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn base_url(text: &str) -> Result<String, &'static str> {
    let is_base = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && url.query().or(url.fragment()).is_none()
    };
    let url = Url::parse(text)
        .ok()
        .filter(is_base)
        .ok_or("expected a URL such as https://orders.example")?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

pub(super) fn run(config: &Config, db: &mut Db, args: &Connect) -> Result<(), CliError> {
    if !args.sandbox && !args.dry_run {
        review::refuse_sandbox(db, &args.shop_name.tenant)?;
    }

    let known = shop::find_including_removed(db, &args.shop_name.tenant, &args.shop_name.channel)?;
    let (shop, connector, zone) = prepare(config, db, &registration(args, known.clone()))?;
    check_secret(config, "--secret-env", shop.secret_variable())?;
    let secret = shop
        .webhook_secret(&config.secrets)
        .ok_or("the shop has no webhook secret")?;
    let path = format!("{}{}", shop::WEBHOOK_PREFIX, shop.path);
    let url = format!("{}{path}", args.public_url);
    let target = WebhookTarget {
        url: &url,
        secret: secret.trim(),
    };

    let system = System::new();
    let api = ShopApis::new(config).open(&shop)?;
    let shown = |error: ShopError| printable(&error.message);
    let existing = system.block_on(api.webhooks(&path)).map_err(shown)?;
    if known.is_none() {
        let others = shop::of_tenant_including_removed(db, &shop.tenant_id)?;
        if let Some(channel) = system
            .block_on(channel_of_same_shop(&*api, others))
            .map_err(shown)?
        {
            return Err(second_channel(&channel));
        }
    }
    if let Some(old) = known
        .and_then(|known| known.url)
        .filter(|old| *old != args.url)
    {
        report(format!(
            "{} replaces {old}; another shop needs another --channel",
            args.url
        ));
    }
    if args.dry_run {
        for topic in connector.topics() {
            report(format!(
                "webhook {topic}: would be {}",
                change(&existing, topic, &url).unwrap_or("kept")
            ));
        }
        report(format!(
            "shop '{}' would be registered; nothing was changed, and --public-url was not tested",
            shop.channel
        ));
        return Ok(());
    }

    zone.save(db, &shop.tenant_id)?;

    // The service accepts pings only for a saved shop. The test comes before the webhooks, so that
    // a mistyped URL does not replace one that works.
    save(db, &shop, args.from)?;
    report(format!(
        "shop '{}' is registered, and polled for orders",
        shop.channel
    ));
    if let Some(day) = connector.first_day(&shop.settings)? {
        report(format!(
            "all orders that were placed since {day}, 00:00 {}, are imported",
            shop.zone_of_first_day()
        ));
    }
    if !args.skip_url_check {
        system.block_on(check_url(config, connector, &shop, target))?;
    }
    for topic in connector.topics() {
        system
            .block_on(write_webhook(&*api, &existing, topic, target))
            .map_err(shown)?;
        report(format!(
            "webhook {topic}: {}",
            change(&existing, topic, &url).unwrap_or("kept")
        ));
    }
    let written = system.block_on(api.webhooks(&path)).map_err(shown)?;
    if let Some(topic) = connector
        .topics()
        .iter()
        .find(|topic| change(&written, topic, &url).is_some())
    {
        return Err(format!(
            "the shop does not list the webhook for {topic} as it was saved; is its API cached?"
        )
        .into());
    }
    enable_notifications(config, db, args, &shop)?;
    report(format!(
        "the shop is connected, and its webhooks go to {url}"
    ));
    Ok(())
}

/// The channel to which a shop already sends webhooks.
async fn channel_of_same_shop(
    api: &dyn ShopApi,
    shops: Vec<Shop>,
) -> Result<Option<String>, ShopError> {
    for shop in shops {
        if !api.webhooks(&shop.path).await?.is_empty() {
            return Ok(Some(shop.channel));
        }
    }
    Ok(None)
}

/// The options of `shop set`, with a known shop's values for those that are omitted.
fn registration(args: &Connect, known: Option<Shop>) -> Set {
    // The permission was given for one address, and does not pass to another.
    let is_already_allowed = known
        .as_ref()
        .is_some_and(|known| known.allow_private && known.url.as_ref() == Some(&args.url));

    let (secret_name, settings) = known
        .map(|known| (known.secret_name, known.settings))
        .unzip();
    Set {
        shop_name: args.shop_name.clone(),
        kind: args.kind.clone(),
        secret_env: args.secret_env.clone().or(secret_name).unwrap_or_default(),
        url: Some(args.url.clone()),
        api_key_env: Some(args.api_key_env.clone()),
        allow_private: args.allow_private || is_already_allowed,
        key_in_url: args.key_in_url,
        from: args.from,
        dry_run: args.dry_run,
        discard: args.discard,
        settings: args
            .settings
            .clone()
            .or(settings)
            .unwrap_or_else(|| "{}".to_owned()),
    }
}

/// What the webhook of a topic needs, as a word of the report.
fn change(webhooks: &[WebhookStatus], topic: &str, url: &str) -> Option<&'static str> {
    let mut of_topic = webhooks
        .iter()
        .filter(|webhook| webhook.topic == topic)
        .peekable();
    if of_topic.peek().is_none() {
        return Some("created");
    }
    of_topic
        .any(|webhook| !webhook.active || webhook.url != url)
        .then_some("repaired")
}

/// Also writes a webhook that looks right, because a shop's API does not show its secret.
async fn write_webhook(
    api: &dyn ShopApi,
    existing: &[WebhookStatus],
    topic: &str,
    target: WebhookTarget<'_>,
) -> Result<(), ShopError> {
    let of_topic: Vec<&WebhookStatus> = existing
        .iter()
        .filter(|webhook| webhook.topic == topic)
        .collect();
    if of_topic.is_empty() {
        return api.create_webhook(topic, target).await;
    }
    for webhook in of_topic {
        api.activate_webhook(&webhook.id, Some(target)).await?;
    }
    Ok(())
}

/// Checks that the public URL leads to a running service that has the secret.
async fn check_url(
    config: &Config,
    connector: &dyn ShopConnector,
    shop: &Shop,
    target: WebhookTarget<'_>,
) -> Result<(), CliError> {
    // On the service's own host, its public name may have a private address.
    let client = config
        .http_client()
        .allowing_private(true)
        .with_peer(Peer::Service);
    let ping = connector.signed_ping(
        Request::new("POST", client.check(target.url)?),
        target.secret,
    );
    let problem = match client
        .send(ping)
        .await
        .map(|response| (response.status, response.body.is_empty()))
    {
        Ok((200, true)) => return Ok(()),
        Ok((status @ (401 | 503), _)) => {
            format!(
                "it responds with {status}. Restart the service, so that it reads {}",
                shop.secret_variable()
            )
        }
        Ok((status, _)) => {
            format!("the response ({status}) is not this service's. Check the URL and the proxy")
        }
        Err(failure) => format!(
            "{failure}. Start the service, or add --skip-url-check if only the shop can reach it"
        ),
    };
    Err(printable(&format!(
        "webhooks and notifications are unchanged, because --public-url failed its test: {problem}"
    ))
    .into())
}

fn enable_notifications(
    config: &Config,
    db: &mut Db,
    args: &Connect,
    shop: &Shop,
) -> Result<(), CliError> {
    let tenant = &args.shop_name.tenant;
    let destination = destination(&args.shop_name)?;
    let known = connection::find(db, tenant, destination)?;
    if let Some(chosen) = known.as_ref().filter(|known| known.kind != args.kind) {
        report(format!(
            "shipments are not reported to the shop's API: 'shop notify --kind {}' stays",
            chosen.kind
        ));
        return Ok(());
    }

    let mut options: Map<String, Value> = match known {
        Some(known) => serde_json::from_str(&known.options)?,
        None => Map::new(),
    };
    if let Some(note) = &args.note {
        options.insert("note".to_owned(), note.as_str().into());
    }
    if has_key_in_url(shop) {
        options.insert(KEY_IN_URL.to_owned(), true.into());
    } else {
        options.remove(KEY_IN_URL);
    }

    let wanted = Connection {
        url: Some(args.url.clone()),
        secret_name: Some(args.api_key_env.clone()),
        allow_private: shop.allow_private,
        options: Value::from(options).to_string(),
        ..Connection::new(tenant, destination, &args.kind)
    };
    cli::connection::save(config, db, &wanted)?;

    // The service has the API key if it has accepted a ping with the secret that is derived from it.
    let is_key_tested = !args.skip_url_check && shop.secret_variable() == args.api_key_env;
    if !is_key_tested {
        cli::connection::advise_restart(&args.api_key_env);
    }

    report("shipments and cancellations are reported to the shop, which emails its customers");
    Ok(())
}
