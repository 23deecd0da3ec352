//! API keys: adding, listing and revoking them, their expiry and their last use.

use books::checks::CLIENT;
use insta::{allow_duplicates, assert_snapshot};
use order_service::access::api_key::person::{self, Grant, GrantedTo, Role};
use order_service::access::api_key::{self, Scope, internal};
use order_service::db::Db;
use support::database::{Database, Dialect};
use support::db_test;
use support::http::Caller;
use support::orders::{Tally, smallest};
use support::process;
use support::relay::SECRET;
use support::settings::config;
use support::snapshot::masked;
use support::world::TENANT;
use support::world::World;

use super::start::{failed, printed};

/// The path was mistyped, or the directory is another one. A new database there would take the key,
/// and no service would know it.
#[test]
fn key_add_requires_an_existing_database() {
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("orders.db");
    let url = format!("sqlite://{}", file.display());
    let add = || {
        process::run(
            &url,
            &[
                "key",
                "add",
                "--tenant",
                "acme",
                "--client",
                "till",
                "--scopes",
                "orders:read",
            ],
            &[],
        )
    };
    assert_snapshot!(masked(failed(&add())), @r#"order-service: DATABASE_URL: there is no database "[directory]/orders.db"; check the path, or create it with 'order-service migrate'"#);
    assert_snapshot!(masked(failed(&process::run(&url, &["backup", "copy"], &[]))), @r#"order-service: DATABASE_URL: there is no database "[directory]/orders.db"; check the path, or create it with 'order-service migrate'"#);
    assert!(!file.exists());
    printed(&process::run(&url, &["migrate"], &[]));
    let made = add();
    assert!(printed(&made).starts_with("osk_"));
    assert!(
        String::from_utf8_lossy(&made.stderr).contains(&url),
        "it says where: {made:?}"
    );
}

#[db_test]
async fn api_keys_are_managed_while_the_service_runs(world: World) {
    let database = world.database();
    let add = |scopes: &str| {
        process::run(
            database.url(),
            &[
                "key", "add", "--tenant", "acme", "--client", "till", "--scopes", scopes,
            ],
            &[],
        )
    };
    let (one, two) = (
        printed(&add("orders:write,orders:read")),
        printed(&add("orders:read")),
    );
    assert_eq!(one.lines().count(), 1, "the key alone: {one}");
    let (writer, reader) = (
        Caller::new(world.address(), Some(one.trim().to_owned())),
        Caller::new(world.address(), Some(two.trim().to_owned())),
    );
    writer
        .post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    reader
        .post("/v1/orders", "two", &smallest())
        .await
        .expect(403);

    let list = || printed(&process::run(database.url(), &["key", "list"], &[]));
    let listed = list();
    assert_eq!(listed.lines().count(), 3, "{listed}");
    assert!(listed.starts_with("ID\tTENANT\t"), "{listed}");
    assert!(
        !listed.contains(one.trim()) && !listed.contains(two.trim()) && !listed.contains("osk_"),
        "{listed}"
    );
    let line = listed
        .lines()
        .find(|line| line.contains("orders:write"))
        .expect("the first key");
    let fields: Vec<&str> = line.split('\t').collect();
    assert_eq!(
        (fields[1], fields[2], fields[3]),
        ("acme", "till", "orders:write,orders:read")
    );
    assert_snapshot!(fields[5..].join(" | "), @"valid | never used");

    let revoke = |id: &str| process::run(database.url(), &["key", "revoke", id], &[]);
    let said = printed(&revoke(fields[0]));
    assert_snapshot!(said.replace(fields[0], "[key]"), @"[key] is revoked; new requests with it are rejected");
    // As if the clock had been ahead.
    database.execute(
        "UPDATE api_keys SET revoked_at = '2999-01-01 00:00:00' WHERE revoked_at IS NOT NULL",
    );
    writer
        .post("/v1/orders", "one", &smallest())
        .await
        .expect(401);
    reader.get("/v1/orders").await.expect(200);
    let listed = list();
    let revoked = listed.lines().find(|line| line.starts_with(fields[0]));
    assert_snapshot!(masked(key_state(revoked.expect(&listed))), @"ended [time] | never used");
    assert_snapshot!(failed(&revoke(fields[0])).replace(fields[0], "[key]"), @"order-service: no valid key has the ID '[key]'; see 'key list'");
    assert_snapshot!(failed(&add("orders:everything")), @"order-service: unknown scope 'orders:everything'; valid scopes: orders:read, orders:write, payments:read, payments:write, shipments:read, shipments:write, cancellations:write, checks:write, stock:read, stock:write, messages:read, messages:write, operations:read, operations:manage");
    let bad = [
        "key",
        "add",
        "--tenant",
        "a b",
        "--client",
        "till",
        "--scopes",
        "orders:read",
    ];
    assert_snapshot!(failed(&process::run(database.url(), &bad, &[])), @"order-service: invalid ID 'a b': use 1 to 64 letters, digits, '.', '_' or '-', starting with a letter or digit");
    assert_eq!(database.count("api_keys"), 2);
}

#[db_test]
fn the_services_own_keys_are_not_revoked(dialect: Dialect) {
    let database = Database::migrated(dialect);
    let run = |command: &str| {
        let arguments: Vec<&str> = command.split(' ').collect();
        process::run(database.url(), &arguments, &[SECRET])
    };
    let add = |client: &str| {
        let command = format!("key add --tenant {TENANT} --client {client} --scopes orders:read");
        let key = printed(&run(&command));
        api_key::id_of(&api_key::hash(key.trim())).to_owned()
    };

    // Keys that someone holds may belong to the same clients as the internal ones.
    let held = [add("web"), add("anna")];

    printed(&run(&format!(
        "shop set --tenant {TENANT} --channel web --kind woocommerce --secret-env {}",
        SECRET.0
    )));
    let mut db = Db::open(&config(database.url(), &[]).database).unwrap();
    let grant = Grant {
        tenant_id: TENANT,
        name: &"anna".into(),
        role: Role::Viewer,
        issuer: "https://id.example",
        to: GrantedTo::Subject("1"),
    };
    person::add(&mut db, &grant).unwrap();
    internal::of_client(&mut db, TENANT, CLIENT, &[Scope::ShipmentsWrite]).unwrap();

    let mut refusals = Vec::new();
    for key in api_key::list(&mut db).unwrap() {
        let output = run(&format!("key revoke {}", key.key_id));
        if held.contains(&key.key_id) {
            printed(&output);
        } else {
            refusals.push(failed(&output).trim().to_owned());
        }
    }
    refusals.sort();
    allow_duplicates! {
        assert_snapshot!(refusals.join("\n"), @"
        order-service: nothing was revoked, because nobody holds this key: the service uses it to import the orders of the shop 'web'; to stop that, run 'shop pause' or 'shop remove'
        order-service: nothing was revoked, because nobody holds this key: the service uses it to record the ERP's shipments and cancellations; to stop that, run 'erp pause'
        order-service: nothing was revoked, because nobody holds this key: the service uses it when 'anna' signs in; to end that access, run 'person remove'
        ");
    }
    assert_eq!(database.count("api_keys WHERE is_revoked"), 2);
}

#[db_test]
async fn an_expired_key_is_rejected_like_a_revoked_one(world: World) {
    let database = world.database();
    let add = |lifetime: &str| {
        let arguments = [
            "key",
            "add",
            "--tenant",
            "acme",
            "--client",
            "till",
            "--scopes",
            "orders:write,orders:read",
            "--expires",
            lifetime,
        ];
        process::run(database.url(), &arguments, &[])
    };
    let till = Caller::new(
        world.address(),
        Some(printed(&add("90d")).trim().to_owned()),
    );
    let listed = || printed(&process::run(database.url(), &["key", "list"], &[]));
    assert_snapshot!(masked(key_state(listed().lines().last().unwrap())), @"valid until [time] | never used");
    till.post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    till.get("/v1/orders").await.expect(200);
    database.execute("UPDATE api_keys SET revoked_at = created_at");
    support::wait::caches_expire().await;
    for key in ["one", "two"] {
        till.post("/v1/orders", key, &smallest()).await.expect(401);
    }
    till.get("/v1/orders").await.expect(401);
    assert!(listed().contains("\tended "), "{}", listed());
    assert_eq!(Tally::of(database), Tally::orders(1));
    // It is revoked meanwhile, and the clock was only ahead.
    let row = listed()
        .lines()
        .nth(1)
        .expect("a key follows the header")
        .to_owned();
    process::run(
        database.url(),
        &[
            "key",
            "revoke",
            row.split('\t').next().expect("it has an id"),
        ],
        &[],
    );
    database.execute("UPDATE api_keys SET revoked_at = '2999-01-01 00:00:00'");
    till.get("/v1/orders").await.expect(401);
    let errors = ["0s", "soon", "90"].map(|bad| {
        let said = String::from_utf8(add(bad).stderr).unwrap();
        said.lines().next().expect(bad).to_owned()
    });
    assert_snapshot!(errors.join("\n"), @"
    error: invalid value '0s' for '--expires <EXPIRES>': expected a duration from 1m to 3650d, such as 90d
    error: invalid value 'soon' for '--expires <EXPIRES>': expected a duration from 1m to 3650d, such as 90d
    error: invalid value '90' for '--expires <EXPIRES>': expected a duration from 1m to 3650d, such as 90d
    ");
}

#[db_test]
async fn last_use_of_a_key_is_stored_in_the_background(world: World) {
    let (used, _unused) = (world.shop(), world.shop());
    used.get("/v1/orders").await.expect(200);
    let stored =
        || world.rows("SELECT count(last_used_at) AS known FROM api_keys")[0]["known"].clone();
    assert_eq!(stored(), 0, "no request waits for it");
    // A stop writes what is not written yet.
    world.restart(&[]).await;
    assert_eq!(stored(), 1);
    let last_use = || world.rows("SELECT max(last_used_at) AS latest FROM api_keys");
    let first_use = last_use();
    world
        .anonymous()
        .with_api_key(used.api_key().map(str::to_owned))
        .get("/v1/orders")
        .await
        .expect(200);
    world.restart(&[]).await;
    assert_ne!(last_use(), first_use, "a later use on the same day shows");
    let list = printed(&process::run(world.database().url(), &["key", "list"], &[]));
    let mut states: Vec<String> = list.lines().map(key_state).collect();
    states.sort();
    assert_snapshot!(masked(states.join("\n")), @"
    VALIDITY | LAST USE
    valid | never used
    valid | used [time]
    ");
}

/// The validity and last use in a line of `key list`.
fn key_state(line: &str) -> String {
    line.split('\t').skip(5).collect::<Vec<_>>().join(" | ")
}
