//! The deprecated paths of the API and of the desk keep working.
//!
//! `db/upgrade.rs` replays the commands that earlier versions have stored through both paths.

use reqwest::Method;
use serde_json::{Value, json};

use super::contract::{made, operations};
use crate::commands::every_command::{client, is_replay_of};
use support::database::Dialect;
use support::http::{Caller, send};
use support::world::{World, prove};

#[test]
fn the_spec_marks_the_old_paths_as_deprecated() {
    let document = made();

    let deprecated: Vec<Value> = operations(&document)
        .into_iter()
        .filter(|(_, _, operation)| operation["deprecated"] == true)
        .map(|(_, path, operation)| {
            let first_parameter = &operation["parameters"][0]["name"];
            json!([path, operation["operationId"], first_parameter])
        })
        .collect();

    let resolve = "/v1/deliveries/{deliveryId}/resolve";
    assert_eq!(
        deprecated,
        [
            json!(["/v1/stuck", "stuckList", "limit"]),
            json!([resolve, "deliveriesResolve", "deliveryId"]),
        ]
    );
}

#[test]
fn every_old_path_works() {
    prove(Dialect::Sqlite, |world| async move {
        let operator = client(&world);
        open_issue(&world, "dlv_1");
        open_issue(&world, "dlv_2");

        assert_both_paths_list_the_issues(&operator).await;
        assert_a_retry_replays_through_the_other_path(&operator).await;
        assert_the_desk_redirects(&world.anonymous()).await;
    });
}

fn open_issue(world: &World, issue_id: &str) {
    world.database().execute(&format!(
        "INSERT INTO issues (tenant_id, issue_id, channel, external_order_id, code, subject, \
         params, state, created_at, checked_at) \
         SELECT tenant_id, '{issue_id}', 'web', '{issue_id}', 'event_unreadable', '', '{{}}', \
         'open', created_at, created_at FROM tenants"
    ));
}

async fn assert_both_paths_list_the_issues(operator: &Caller) {
    let new = operator.get("/v1/issues").await.expect(200).json();
    let old = operator.get("/v1/stuck").await.expect(200).json();

    assert_eq!(new["deliveries"].as_array().map(Vec::len), Some(2));
    assert_eq!(old, new);
}

async fn assert_a_retry_replays_through_the_other_path(operator: &Caller) {
    let done = json!({"outcome": "done", "reason": "Entered by hand."});

    for (issue_id, first_resource, retry_resource) in [
        ("dlv_1", "deliveries", "issues"),
        ("dlv_2", "issues", "deliveries"),
    ] {
        let key = format!("close-{issue_id}");
        let first_path = format!("/v1/{first_resource}/{issue_id}/resolve");
        let first = operator.post(&first_path, &key, &done).await.expect(200);
        assert_eq!(first.json()["deliveryId"], issue_id);

        let retry_path = format!("/v1/{retry_resource}/{issue_id}/resolve");
        let retry = operator.post(&retry_path, &key, &done).await;
        is_replay_of(&retry, &first, &retry_path);

        // The issue's id still belongs to the payload.
        let other_issue = format!("/v1/{retry_resource}/dlv_3/resolve");
        let conflict = operator.post(&other_issue, &key, &done).await.expect(409);
        assert_eq!(conflict.error(), "IdempotencyKeyConflict");
    }
}

async fn assert_the_desk_redirects(browser: &Caller) {
    for (method, old, new) in [
        (Method::GET, "stuck?cause=a%20b", "issues?cause=a%20b"),
        (Method::POST, "stuck", "issues"),
        (Method::POST, "stuck/apply", "issues/apply"),
        (
            Method::POST,
            "deliveries/a%2F1/resolve",
            "issues/a%2F1/resolve",
        ),
        (Method::GET, "journal", "audit-log"),
    ] {
        let request = browser.request(method, &format!("/desk/{old}"));
        let response = send(request).await.expect(308);

        let expected = format!("/desk/{new}");
        assert_eq!(response.header("location"), Some(expected.as_str()));
    }
}
