//! The alert rules, the Grafana dashboard and the documentation refer only to metrics that exist.
//! `make lint` tests with promtool whether the alerts fire.

use std::collections::BTreeSet;

use order_service::telemetry::metrics::{Metrics, PoolConnections};
use regex::Regex;
use serde_json::Value;

const ALERTS: &str = include_str!("../../../../deploy/monitoring/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../../deploy/monitoring/grafana-dashboard.json");
const RUNBOOK: &str = include_str!("../../../../docs/runbook.md");

/// The expression of an alert.
pub fn expression(alert: &str) -> &'static str {
    let (_, rest) = ALERTS
        .split_once(&format!("- alert: {alert}\n"))
        .expect("there is such an alert");
    rest.split_once("labels:").expect("each has labels").0
}

/// The metrics that a text names. A histogram is asked for by its parts.
fn named(text: &str) -> BTreeSet<String> {
    let name = Regex::new(r"\borders_[a-z_]+").expect("the pattern is valid");
    let parts = |name: &str| {
        ["_bucket", "_count", "_sum"]
            .iter()
            .find_map(|part| name.strip_suffix(part))
            .map(str::to_owned)
    };
    name.find_iter(text)
        .map(|found| parts(found.as_str()).unwrap_or_else(|| found.as_str().to_owned()))
        .collect()
}

#[test]
fn every_metric_is_documented_and_every_reference_exists() {
    let known: BTreeSet<String> = Metrics::new(PoolConnections::default)
        .names()
        .iter()
        .cloned()
        .collect();
    assert_eq!(named(RUNBOOK), known);
    for text in [ALERTS, DASHBOARD] {
        let asked = named(text);
        assert!(
            asked.len() > 5 && asked.is_subset(&known),
            "{:?}",
            asked.difference(&known)
        );
    }
}

#[test]
fn every_alert_is_described_and_in_the_runbook() {
    let alerts: Vec<&str> = ALERTS.split("- alert: ").skip(1).collect();
    assert!(alerts.len() > 5);
    for alert in alerts {
        let name = alert.lines().next().expect("it has a name");
        assert!(
            ["severity: ", "summary: ", "description: "]
                .iter()
                .all(|part| alert.contains(part)),
            "{name}"
        );
        assert!(
            RUNBOOK.contains(&format!("`{name}`")),
            "docs/runbook.md says nothing of {name}"
        );
    }
}

#[test]
fn the_dashboard_can_be_imported() {
    let dashboard: Value = serde_json::from_str(DASHBOARD).expect("it is JSON");
    let panels = dashboard["panels"].as_array().expect("it has panels");
    assert!(
        panels.iter().all(
            |panel| panel["targets"][0]["expr"].is_string() && panel["description"].is_string()
        )
    );
    assert_eq!(dashboard["id"], Value::Null, "Grafana gives the number");
}
