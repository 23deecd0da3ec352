//! Showing, changing and removing the options of a connection one at a time.

use insta::assert_snapshot;
use support::database::{Database, Dialect};
use support::odoo::FakeOdoo;
use support::ports::UNREACHABLE;
use support::process;
use support::relay::SECRET;
use support::snapshot::masked;

/// An operator with a tenant, and without a running service.
struct Operator(Database);

impl Operator {
    fn new() -> Operator {
        let operator = Operator(Database::migrated(Dialect::Sqlite));
        operator.run("key add --client shop --scopes orders:write");
        operator
    }

    /// Returns what a command prints, or else its error. Blanks separate its words.
    fn try_run(&self, command: &str) -> Result<String, String> {
        let arguments: Vec<&str> = command
            .split_whitespace()
            .chain(["--tenant", "acme"])
            .collect();
        let output = process::run(self.0.url(), &arguments, &[SECRET]);

        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    #[track_caller]
    fn run(&self, command: &str) -> String {
        let printed = self.try_run(command).expect(command);
        assert!(!printed.contains(SECRET.1), "{printed}");
        printed
    }

    fn connect(&self, kind: &str, options: &str) {
        self.run(&format!("erp set {} {options} --discard", remote(kind)));
    }

    /// What `erp show` prints, in one line.
    fn show(&self) -> String {
        self.run("erp show").trim_end().replace('\n', " ")
    }

    fn stored_options(&self) -> String {
        let rows = self.0.rows("SELECT options FROM connections");
        rows[0]["options"].to_string()
    }
}

fn remote(kind: &str) -> String {
    format!(
        "--kind {kind} --url http://{UNREACHABLE}/erp --secret-env {} --allow-private",
        SECRET.0
    )
}

#[test]
fn erp_show_prints_what_erp_set_was_given() {
    for (kind, options) in [
        (
            "odoo",
            "--database shop --login api --pricelist EUR=1 --bundle-sku SET --set-sku A \
             --set-sku B --box-sku C --match-email all --default-language de_DE \
             --seller-charges-no-tax --accept-revenue-account 7 --invoice paid --send-invoices \
             --pay-out-refunds --target draft --payments ignore --journal USD:card=8 \
             --time-zone Europe/Berlin --unit KGM=2 --tax 19=14 --tax EU:0=3 --warehouse 1 \
             --shipping-sku SHIP --shipping-sku 7=SHIP-7 --fee-sku FEE --discount-sku OFF \
             --gift-card-sku GIFT --deposit-sku CRATE --rounding-sku CENT",
        ),
        (
            "odoo",
            "--database shop --target confirmed --payments note --journal invoice=7",
        ),
        (
            "tryton",
            "--web-shop 1 --company 2 --target confirmed --payments note",
        ),
        (
            "webhook",
            "--unknown-outcome resend --accepts order.amended,order.reopened --reports-sales \
             --header X-Api-Key=ORDERS_SECRET_HOOK --time-zone Asia/Tokyo",
        ),
    ] {
        let operator = Operator::new();
        operator.connect(kind, options);
        assert_eq!(operator.show(), format!("{} {options}", remote(kind)));
    }
}

#[test]
fn an_erp_without_an_address_has_a_time_zone_too() {
    for kind in ["sandbox", "none"] {
        let operator = Operator::new();
        let options = format!("--kind {kind} --time-zone Asia/Tokyo");
        operator.run(&format!("erp set {options}"));

        assert_eq!(operator.show(), options);
        assert!(operator.try_run("erp change --time-zone Mars").is_err());
    }
}

#[test]
fn erp_change_keeps_what_it_does_not_name() {
    let operator = Operator::new();
    operator.connect(
        "odoo",
        "--database shop --invoice paid --target draft --tax 19=14 --tax 7=13 --warehouse 1 \
         --shipping-sku SHIP --shipping-sku 7=SHIP-7",
    );

    // Invoicing also keeps the time at which it was switched on.
    let stored = operator.stored_options();
    operator.run("erp change --invoice paid");
    assert_eq!(operator.stored_options(), stored);

    let printed =
        operator.run("erp change --tax 19=15 --warehouse 2 --shipping-sku POST --send-invoices");
    assert_snapshot!(masked(printed), @"
    tenant 'acme' is connected to 'odoo'; 0 messages are pending
    the remote system could not be checked yet: could not connect to the ERP at 127.0.0.1:[port]: connection refused
    --invoice applies from [time] onwards
    --send-invoices applies to documents that the service posts from now on
    removed: --tax 19=14
    removed: --shipping-sku SHIP
    added: --send-invoices
    added: --tax 19=15
    added: --warehouse 2
    added: --shipping-sku POST
    ");

    operator.run("erp change --remove target --remove warehouse=1 --remove shipping-sku=7");
    let expected = format!(
        "{} --database shop --invoice paid --send-invoices --target confirmed --payments note \
         --tax 7=13 --tax 19=15 --warehouse 2 --shipping-sku POST",
        remote("odoo")
    );
    assert_eq!(operator.show(), expected);

    let mut errors = Vec::new();
    for change in [
        "",
        "--remove tax=5",
        "--remove database",
        "--remove invoice",
        "--web-shop 1",
        "--time-zone Mars",
    ] {
        let error = operator.try_run(&format!("erp change {change}"));
        errors.push(error.expect_err(change));
    }
    assert_snapshot!(errors.concat(), @"
    order-service: specify an option to change or to --remove; see --help
    order-service: the connection has no tax=5 to remove; 'erp show' lists its options
    order-service: the following required arguments were not provided: --database <NAME>
    order-service: --send-invoices needs --invoice, because the service only sends documents that it has posted
    order-service: a connection of kind 'odoo' has no --web-shop; omit it, or choose another kind
    order-service: unknown time zone 'Mars'; use a name such as Europe/Berlin
    ");
    assert_eq!(operator.show(), expected);
}

#[test]
fn journals_taxes_and_accounts_are_given_and_shown_by_code_or_name() {
    let (operator, odoo) = (Operator::new(), FakeOdoo::start());
    let access = format!(
        "--kind odoo --url {} --secret-env {} --allow-private --database shop",
        odoo.url(),
        SECRET.0
    );
    operator.run(&format!(
        "erp set {access} --journal stripe=CardPayments --journal bacs=bnk1 --journal cod=6 \
         --pay-out-refunds --tax DE:19=19% --tax EU:0=0%EU --accept-revenue-account 7,account:8400"
    ));
    let stored = operator.stored_options().replace('\\', "");
    for ids in [
        r#""stripe":7"#,
        r#""bacs":6"#,
        r#""DE:19":14"#,
        r#""EU:0":18"#,
        "account:26",
    ] {
        assert!(stored.contains(ids), "{stored}");
    }

    // 26 is the ID of an income account, and the code of another account.
    operator
        .run("erp change --remove accept-revenue-account=account:8400 --remove journal=cod=BNK1");
    let printed = operator.run("erp change --accept-revenue-account account:26");
    assert!(
        printed.ends_with("added: --accept-revenue-account account:8400\n"),
        "{printed}"
    );
    assert_snapshot!(operator.show().replace(&access, "").trim(), @"--accept-revenue-account 7 --accept-revenue-account account:8400 --pay-out-refunds --target confirmed --payments note --journal stripe=CARD --journal bacs=BNK1 --tax DE:19=19% --tax 'EU:0=0% EU'");

    let stored = operator.stored_options();
    let errors = [
        "--journal stripe=Stripe",
        "--accept-revenue-account account:Revenue",
    ]
    .map(|change| {
        operator
            .try_run(&format!("erp change {change}"))
            .expect_err(change)
    });
    assert_snapshot!(errors.concat(), @"
    order-service: nothing was changed; --journal stripe=Stripe: the ERP has no journal with this code or name; it has BNK1 (Bank), CARD (Card payments)
    order-service: nothing was changed; --accept-revenue-account account:Revenue: this could be 'Revenue' (ID 26) or 'Revenue' (ID 28); give what only one of them has
    ");
    assert_eq!(operator.stored_options(), stored);
}

#[test]
fn a_name_is_refused_while_the_erp_cannot_be_asked() {
    let operator = Operator::new();
    operator.connect("odoo", "--database shop");

    let error = operator
        .try_run("erp change --journal stripe=BNK1")
        .unwrap_err();

    assert!(error.contains("could not look up the journal"), "{error}");
}

#[test]
fn a_new_url_needs_the_permission_for_private_addresses_again() {
    let operator = Operator::new();
    operator.connect("webhook", "");
    operator.run(&format!("erp change --url http://{UNREACHABLE}/erp"));

    let to_new_url = format!("erp change --url http://{UNREACHABLE}/other");
    let error = operator.try_run(&to_new_url).expect_err("it is private");
    assert!(error.contains("--allow-private"), "{error}");

    operator.run(&format!("{to_new_url} --allow-private"));
    let changed = "connections WHERE url LIKE '%/other' AND allow_private";
    assert_eq!(operator.0.count(changed), 1);
}

#[test]
fn erp_change_advises_a_restart_only_for_a_new_secret() {
    let operator = Operator::new();
    operator.connect("webhook", "");

    let printed = operator.run("erp change --reports-sales");
    assert_snapshot!(printed, @"
    tenant 'acme' is connected to 'webhook'; 0 messages are pending
    added: --reports-sales
    ");

    let printed = operator.run(&format!("erp change --header X-Api-Key={}", SECRET.0));
    assert_snapshot!(printed, @"
    tenant 'acme' is connected to 'webhook'; 0 messages are pending
    added: --header X-Api-Key=ORDERS_SECRET_HOOK
    restart the service if it was already running when ORDERS_SECRET_HOOK was set
    ");
}

#[test]
fn a_token_in_the_url_is_kept_but_not_shown() {
    let operator = Operator::new();
    operator.connect("webhook", "");

    let printed = [
        operator.run(&format!(
            "erp change --url http://{UNREACHABLE}/?t=hunter2 --allow-private"
        )),
        operator.run("erp change --reports-sales"),
        operator.show(),
    ];

    assert!(!printed.concat().contains("hunter2"), "{printed:?}");
    assert_eq!(operator.0.count("connections WHERE url LIKE '%hunter2'"), 1);
}

#[test]
fn an_option_of_a_newer_version_is_not_dropped_in_silence() {
    let operator = Operator::new();
    operator.connect("webhook", "");
    let store = r#"UPDATE connections SET options = '{"newer":true}'"#;
    operator.0.execute(store);

    let error = operator.try_run("erp change --reports-sales");

    assert_snapshot!(error.unwrap_err(), @"order-service: the connection has options that this version cannot show or keep");
}

#[test]
fn shop_change_keeps_the_settings_that_it_does_not_name() {
    let operator = Operator::new();
    let secret = SECRET.0;
    let settings = r#"{"since":"2026-01-01","bought":["processing"],"skus":{"A":"1","B.1":"2"}}"#;
    operator.run(&format!(
        "shop set --channel web --kind woocommerce --secret-env {secret} --settings {settings}"
    ));

    operator.run(
        "shop change --channel web --remove bought --remove skus.B.1 --setting skus.C=CUP \
         --setting skus.MUG=10023 --setting manualRefunds=dashboard",
    );

    let errors = [
        "--remove bought",
        "--remove since",
        "--setting keyInUrl=true",
        "--setting colour=red",
    ]
    .map(|change| {
        let error = operator.try_run(&format!("shop change --channel web {change}"));
        format!("{change} => {}", error.expect_err(change).trim_end())
    });
    assert_snapshot!(errors.join("\n"), @"
    --remove bought => order-service: the shop has no setting bought to remove; 'shop show' lists them
    --remove since => order-service: to change the import start date, rerun 'shop connect' or 'shop set' with --from
    --setting keyInUrl=true => order-service: to change keyInUrl, repeat 'shop connect' with --key-in-url=BOOL
    --setting colour=red => order-service: unknown field `colour`, expected one of `bought`, `shipped`, `since`, `holdUntilPaid`, `shipUnpaid`, `registrationNumber`, `taxNumber`, `vatNumber`, `buyerOrderNumber`, `houseNumber`, `addressDetails`, `pickupPoint`, `noteFields`, `keyInUrl`, `manualRefunds`, `skus` at line 1 column 99
    ");

    let shown = operator.run("shop show --channel web");
    let expected = [
        "--kind woocommerce",
        &format!("--secret-env {secret}"),
        r#"--setting 'since="2026-01-01"'"#,
        r#"--setting 'skus.A="1"'"#,
        r#"--setting 'skus.C="CUP"'"#,
        r#"--setting 'skus.MUG="10023"'"#,
        r#"--setting 'manualRefunds="dashboard"'"#,
    ];
    assert_eq!(shown.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn a_repeated_set_drops_no_option_unasked() {
    let operator = Operator::new();
    let (odoo, secret) = (remote("odoo"), SECRET.0);
    let mail = format!(
        "mail set --kind smtp --url smtp://{UNREACHABLE} --from a@shop.example --allow-private"
    );
    let shop = format!("shop set --channel web --kind woocommerce --secret-env {secret}");

    for (short, more, lost) in [
        (
            format!("erp set {odoo} --database shop --tax 7=2"),
            "--tax 19=1".to_owned(),
            "--tax 19=1",
        ),
        (
            format!("erp set {}", remote("webhook")),
            "--unknown-outcome hold".to_owned(),
            "hold",
        ),
        (
            mail,
            format!("--user anna --secret-env {secret}"),
            "--user anna",
        ),
        (
            shop,
            r#"--settings {"skus":{"MUG":"M1"}}"#.to_owned(),
            "skus.MUG",
        ),
        (
            format!("shop notify --channel own {}", remote("webhook")),
            "--rejections".to_owned(),
            "rejections",
        ),
    ] {
        let complete = format!("{short} {more}");
        operator.run(&complete);
        operator.run(&complete);

        let stored = operator.0.everything();
        let error = operator.try_run(&short).expect_err(&short);
        assert!(
            error.contains(lost) && error.contains("--discard"),
            "{error}"
        );
        assert_eq!(operator.0.everything(), stored);

        operator.run(&format!("{short} --discard"));
        operator.run(&short);
    }
}

#[test]
fn a_new_value_is_no_loss_except_for_trytons_web_shop() {
    let operator = Operator::new();
    let set = |options: &str| operator.try_run(&format!("erp set {} {options}", remote("tryton")));

    set("--web-shop 1 --tax 19=1").unwrap();
    set("--web-shop 1 --tax 19=2 --target draft").unwrap();

    let error = set("--web-shop 2 --tax 19=2 --target draft").unwrap_err();
    assert!(error.contains("would be dropped: --web-shop 1"), "{error}");
    assert!(operator.try_run("erp change --web-shop 2").is_err());
    operator.run("erp change --web-shop 1");
}

#[test]
fn typed_options_are_normalised_and_stored_ones_stay() {
    let operator = Operator::new();
    operator.connect(
        "odoo",
        "--database shop --tax de:19%=1 --time-zone europe/berlin",
    );
    let store = r#"UPDATE connections SET options = json_set(options, '$.journals', json('{"usd:card":8}'))"#;
    operator.0.execute(store);

    operator.run("erp change --tax de:19=2 --shipping-sku 5,5=SHIP");
    let shown = operator.show();
    assert!(
        shown.ends_with(
            "--journal usd:card=8 --time-zone Europe/Berlin --tax DE:19=2 --shipping-sku 5.5=SHIP"
        ),
        "{shown}"
    );

    let error = operator
        .try_run("erp change --accept-revenue-account 8,1")
        .unwrap_err();
    assert!(error.contains("write 8.1"), "{error}");
}

#[test]
fn a_token_in_the_path_is_hidden_as_in_the_logs() {
    let operator = Operator::new();
    operator.connect("webhook", "");
    operator.run(&format!(
        "erp change --url http://{UNREACHABLE}/in/7f3k9q2m --allow-private"
    ));

    assert!(!operator.show().contains("7f3k9q2m"));
}

#[test]
fn a_date_needs_its_whole_year() {
    let operator = Operator::new();
    let shop = format!(
        "shop set --channel web --kind woocommerce --secret-env {}",
        SECRET.0
    );

    for command in [
        format!("{shop} --from 05-01-27"),
        format!(r#"{shop} --settings {{"since":"05-01-27"}}"#),
        "erase --dry-run --before 1.1.2026".to_owned(),
    ] {
        let error = operator.try_run(&command).expect_err(&command);
        assert!(error.contains("YYYY-MM-DD"), "{error}");
    }
}

#[test]
fn shop_change_takes_a_plain_list_and_renews_the_key() {
    let operator = Operator::new();
    operator.run(&format!(
        "shop set --channel web --kind woocommerce --secret-env {}",
        SECRET.0
    ));

    let printed = operator.run("shop change --channel web --setting holdUntilPaid=bacs,cheque");
    assert!(
        printed.contains(r#"holdUntilPaid=["bacs","cheque"]"#),
        "{printed}"
    );

    let error = operator.try_run("shop change --channel web --setting holdUntilPaid=bacs,cod");
    assert!(error.unwrap_err().contains("never ship"));

    // What an earlier version has stored blocks no other change.
    operator.0.execute(
        r#"UPDATE shops SET settings = json_set(settings, '$.holdUntilPaid', json('["cod"]'))"#,
    );
    operator.0.execute("UPDATE api_keys SET is_revoked = true");
    operator.run("shop change --channel web --renew-key");
    assert_eq!(operator.0.count("api_keys WHERE NOT is_revoked"), 1);
}

#[test]
fn a_shop_is_not_connected_to_the_sandbox_unasked() {
    let operator = Operator::new();
    operator.run("erp set --kind sandbox");
    let connect = format!(
        "shop connect --channel web --url http://{UNREACHABLE} --allow-private --api-key-env {} \
         --public-url http://{UNREACHABLE}",
        SECRET.0
    );

    assert!(
        operator
            .try_run(&connect)
            .unwrap_err()
            .contains("--sandbox")
    );
    let error = operator
        .try_run(&format!("{connect} --sandbox"))
        .unwrap_err();
    assert!(!error.contains("sandbox"), "{error}");
}

#[test]
fn enabling_a_sync_again_keeps_its_buffer() {
    let operator = Operator::new();
    let secret = SECRET.0;
    operator.run(&format!(
        "shop set --channel web --kind woocommerce --secret-env {secret}"
    ));
    operator.0.execute(
        "UPDATE shops SET url = 'https://shop.example', api_key_name = 'ORDERS_SECRET_KEY'",
    );

    operator.run("stock enable --channel web --buffer 3");
    let error = operator.try_run("stock enable --channel web").unwrap_err();
    assert!(error.contains("--buffer 3"), "{error}");
    operator.run("stock enable --channel web --buffer 0");
    operator.run("stock enable --channel web");
}
