//! Version 1.1.0 split some money anew at each load. The upgrade stores those splits, and must give
//! every saved order the balance, the desired state and the issues that 1.1.0 gives it.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::http::Caller;
use support::process::{self, Process};

use super::{check_each, read_compressed, serve, text, upgrade};

#[actix_web::test]
async fn every_saved_order_is_as_version_1_1_shows_it() {
    let recorded: BTreeMap<String, Value> =
        serde_json::from_str(&read_compressed("as_of_1_1/results.json")).expect("it is JSON");

    for (directory, expected) in recorded {
        // A failure's output then ends with the database that it is about.
        println!("{directory}");
        let database = Database::empty(Dialect::Sqlite);
        database.execute(&read_compressed(&format!("{directory}/sqlite.sql")));

        upgrade(&database);
        assert_eq!(issues(&database), expected["issues"]);
        assert_eq!(database.count("outbox"), expected["messages"]);

        // Only a message shows the desired state, so each order is held. That also reviews its
        // issues, of which no closed one may expire or open again.
        database.execute(
            r#"UPDATE connections SET kind = 'webhook', options = '{"accepts":"all"}'
                WHERE destination = 'erp';
            UPDATE issues SET forget_at = NULL"#,
        );
        let service = serve(&database);
        for (tenant, orders) in expected["orders"].as_object().expect("an object") {
            let holder = holder(&database, &service, tenant);
            let orders = orders.as_object().expect("an object");

            check_each(orders, async |(order_id, expected): (&String, &Value)| {
                let found = read_and_hold(&database, &holder, order_id).await;
                assert_eq!(found, *expected, "{order_id}");
            })
            .await;
        }
        assert_eq!(issues(&database), expected["issuesAfterHolds"]);
    }
}

fn issues(database: &Database) -> Value {
    json!(database.rows(
        "SELECT tenant_id, external_order_id, code, subject, state FROM issues \
         ORDER BY 1, 2, 3, 4, 5"
    ))
}

/// A caller that can read and hold a tenant's orders.
fn holder(database: &Database, service: &Process, tenant: &str) -> Caller {
    let command =
        format!("key add --tenant {tenant} --client holder --scopes orders:read,orders:write");
    let output = process::run(database.url(), &Vec::from_iter(command.split(' ')), &[]);
    assert!(output.status.success(), "{output:?}");

    let api_key = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    Caller::new(service.address(), Some(api_key))
}

/// An order's balance, and the desired state in the message of its hold. An order that the ERP
/// doesn't have, or whose goods are stopped already, gets no such message.
async fn read_and_hold(database: &Database, holder: &Caller, order_id: &str) -> Value {
    let path = format!("/v1/orders/{order_id}");
    let order = holder.get(&path).await.expect(200).json();

    let holds =
        format!("SELECT payload FROM outbox WHERE order_id = '{order_id}' AND kind = 'order.held'");
    let earlier = database.rows(&holds);
    let key = format!("hold-{order_id}");
    holder
        .post(&format!("{path}/hold"), &key, &json!({}))
        .await
        .expect(200);

    let new = database
        .rows(&holds)
        .into_iter()
        .find(|row| !earlier.contains(row));
    let mut message: Value =
        new.map_or_default(|row| serde_json::from_str(text(&row["payload"])).expect("it is JSON"));

    // The sequence follows the clock.
    if let Some(desired) = message["desired"].as_object_mut() {
        desired.remove("sequence");
    }
    json!({"balance": order["balance"], "desired": message["desired"]})
}
