//! Every rule passes on a correct server, and fails on a server with the matching defect.

use std::collections::BTreeSet;
use std::thread;

use clap::Parser;
use idempotency_check::{Error, Group, Hooks, Options, Report, Verdict, check};
use insta::assert_snapshot;

use crate::server::{Defect, Server};

pub const BODY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/check/order.json");
const REFUND: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/check/refund.json");

/// Each defect, the rule that must find it, and whether it does so without `--count`.
const DEFECTS: [(Defect, &str, bool); 28] = [
    (Defect::UsesPayloadAsKey, "two-keys", false),
    (Defect::IgnoresKey, "replay", false),
    (Defect::IgnoresKey, "replay-result", true),
    (Defect::RejectsEveryRetry, "replay-result", true),
    (Defect::FailsEveryRetry, "replay-result", true),
    (Defect::ReplaysEmptyBody, "replay-result", true),
    (Defect::ReplaysLatestResult, "replay-result", true),
    (Defect::SaysAlreadyDone, "replay-result", true),
    (Defect::ChecksThenActs, "burst", true),
    (Defect::ReplaysEmptyBodyInProgress, "burst", true),
    (Defect::RejectsRetryInProgress, "burst", true),
    (Defect::SaltsFingerprintPerProcess, "two-instances", true),
    (Defect::LocksPerProcess, "two-instances", true),
    (Defect::IgnoresPayload, "different-payload", true),
    (
        Defect::IgnoresPayloadAfterWaiting,
        "concurrent-payloads",
        true,
    ),
    (Defect::StaysLockedAfterDisconnect, "disconnect", true),
    (Defect::ForgetsKeyAfterDisconnect, "disconnect", false),
    (Defect::ClaimsBeforeReadingBody, "partial-body", true),
    (Defect::SharesKeysBetweenClients, "credential-scope", true),
    (
        Defect::ReplaysBeforeAuthentication,
        "replay-needs-auth",
        true,
    ),
    (Defect::StoresUnauthorized, "unauthorized", true),
    (Defect::IgnoresPath, "path-scope", true),
    (Defect::TruncatesKey, "long-key", true),
    (Defect::StoresServerError, "server-error", true),
    (Defect::KeepsKeysInMemory, "crash-replay", true),
    (Defect::LosesCommitsInCrash, "crash-replay", true),
    (Defect::StaysLockedAfterCrash, "crash-in-flight", true),
    (Defect::CommitsEffectBeforeKey, "crash-in-flight", false),
];

fn run(server: &Server, hooks: &Hooks<'_>, extra: &[&str]) -> Result<Report, Error> {
    let [url, other_url] =
        ["orders", "refunds"].map(|path| format!("http://{}/{path}", server.address));
    let second = format!("http://{}/orders", server.second_address);
    let target = [
        "idempotency-check",
        &url,
        "--second-instance",
        &second,
        "--other-url",
        &other_url,
        "--body",
        BODY,
    ];
    let credentials = [
        "-H",
        "Authorization: secret-a",
        "--other-auth",
        "Authorization: secret-b",
    ];
    check(
        &Options::parse_from([&target[..], &credentials, extra].concat()),
        hooks,
        |_, _, _| (),
    )
}

#[test]
fn a_correct_server_passes_every_rule() {
    let server = Server::start(None, None);
    let report = run(&server, &server.hooks(), &[]).expect("a verdict");
    assert!(
        report
            .findings
            .iter()
            .all(|finding| finding.verdict == Verdict::Passed),
        "{report:#}"
    );
    assert!(
        report
            .findings
            .iter()
            .all(|finding| !finding.evidence.is_empty()),
        "{report:#}"
    );

    let with_defect: BTreeSet<_> = DEFECTS.iter().map(|(_, rule, _)| *rule).collect();
    assert_eq!(
        with_defect,
        report.safety_rules(Verdict::Passed).into_iter().collect(),
        "each rule needs a defect"
    );
}

#[test]
fn each_defect_fails_its_rule() {
    thread::scope(|scope| {
        for (defect, rule, _) in DEFECTS {
            scope.spawn(move || {
                let server = Server::start(Some(defect), None);
                let report = run(
                    &server,
                    &server.hooks(),
                    &["--only", rule, "--lock-timeout", "1s"],
                )
                .expect("a verdict");
                assert_eq!(
                    report.safety_rules(Verdict::Failed),
                    [rule],
                    "{defect:?}\n{report:#}"
                );
            });
        }
    });
}

#[test]
fn without_a_count_no_defect_passes() {
    thread::scope(|scope| {
        for (defect, rule, is_visible) in DEFECTS {
            scope.spawn(move || {
                let server = Server::start(Some(defect), None);
                let hooks = Hooks {
                    count: None,
                    ..server.hooks()
                };
                let result = run(&server, &hooks, &["--only", rule, "--lock-timeout", "1s"]);
                if defect == Defect::UsesPayloadAsKey {
                    assert!(matches!(result, Err(Error::Options(_))), "{result:?}");
                    return;
                }
                let report = result.expect("a verdict");
                let expected = if is_visible {
                    Verdict::Failed
                } else {
                    Verdict::NotTested
                };
                assert_eq!(
                    report.safety_rules(expected),
                    [rule],
                    "{defect:?}\n{report:#}"
                );
            });
        }
    });
}

#[test]
fn an_unconventional_server_gets_a_note_for_every_rule_except_the_safety_rules() {
    let server = Server::start(Some(Defect::Unconventional), None);
    let report = run(&server, &server.hooks(), &[]).expect("a verdict");
    for finding in &report.findings {
        let expected = if finding.group == Group::Safety {
            Verdict::Passed
        } else {
            Verdict::Note
        };
        assert_eq!(finding.verdict, expected, "{finding:#}");
    }
}

#[test]
fn a_wrong_replay_is_not_called_a_duplicate() {
    let only = ["--only", "replay,replay-result,burst,two-instances"];

    thread::scope(|scope| {
        for defect in [Defect::ReplaysEmptyBody, Defect::ReplaysWrongId] {
            for is_counted in [true, false] {
                scope.spawn(move || {
                    let server = Server::start(Some(defect), None);
                    let mut hooks = server.hooks();
                    if !is_counted {
                        hooks.count = None;
                    }

                    let report = run(&server, &hooks, &only).expect("a verdict");
                    assert_eq!(
                        report.safety_rules(Verdict::Failed),
                        ["replay-result"],
                        "{defect:?}\n{report}"
                    );
                });
            }
        }
    });
}

#[test]
fn nothing_is_tested_after_a_failed_control() {
    let server = Server::start(Some(Defect::UsesPayloadAsKey), None);
    let report = run(&server, &server.hooks(), &[]).expect("a verdict");
    assert!(
        report.findings[1..]
            .iter()
            .all(|finding| finding.verdict == Verdict::NotTested),
        "{report}"
    );
}

#[test]
fn a_restart_that_interrupts_nothing_proves_nothing() {
    let server = Server::start(None, None);
    let hooks = Hooks {
        restart: Some(Box::new(|| Ok(String::new()))),
        ..server.hooks()
    };
    let report =
        run(&server, &hooks, &["--only", "crash-replay,crash-in-flight"]).expect("a verdict");
    assert_eq!(
        report.safety_rules(Verdict::NotTested),
        ["crash-replay", "crash-in-flight"],
        "{report}"
    );
}

#[test]
fn a_lock_in_one_process_fails_only_with_two_instances() {
    let server = Server::start(Some(Defect::LocksPerProcess), None);
    let report =
        run(&server, &server.hooks(), &["--only", "burst,two-instances"]).expect("a verdict");
    assert_eq!(
        report.safety_rules(Verdict::Passed),
        ["two-keys", "burst"],
        "{report}"
    );
    assert_eq!(
        report.safety_rules(Verdict::Failed),
        ["two-instances"],
        "{report}"
    );
}

#[test]
fn path_scope_needs_two_urls_that_accept_one_body() {
    for defect in [
        Defect::IgnoresPathBehindValidation,
        Defect::IgnoresPathAndOtherBodies,
    ] {
        let server = Server::start(Some(defect), None);
        let report = run(&server, &server.hooks(), &["--only", "path-scope"]).expect("a verdict");
        assert_eq!(
            report.safety_rules(Verdict::NotTested),
            ["path-scope"],
            "{report}"
        );

        let payments = format!("http://{}/payments", server.address);
        let pair = [
            "--only",
            "path-scope",
            "--other-url",
            &payments,
            "--other-body",
            REFUND,
        ];
        let report = run(&server, &server.hooks(), &pair).expect("a verdict");
        assert_eq!(
            report.safety_rules(Verdict::Failed),
            ["path-scope"],
            "{report}"
        );
    }
}

#[test]
fn the_answer_to_a_different_payload_is_no_already_done() {
    let server = Server::start(Some(Defect::RejectsEveryRetry), None);
    let report = run(&server, &server.hooks(), &["--only", "replay-result"]).expect("a verdict");
    assert_snapshot!(report.findings[1].detail, @"got 201, then 422");

    let options = ["--only", "replay-result", "--already-done", "422"];
    let report = run(&server, &server.hooks(), &options).expect("a verdict");
    assert_eq!(
        report.safety_rules(Verdict::NotTested),
        ["replay-result"],
        "{report}"
    );
}

#[test]
fn rejecting_every_retry_proves_nothing_about_effects_or_payloads() {
    let server = Server::start(Some(Defect::RejectsEveryRetry), None);
    let report = run(
        &server,
        &Hooks::default(),
        &["--only", "replay,different-payload"],
    )
    .expect("a verdict");
    assert_eq!(
        report.safety_rules(Verdict::NotTested),
        ["replay", "different-payload"],
        "{report}"
    );
}

#[test]
fn a_burst_behind_a_rate_limit_proves_nothing() {
    let server = Server::start(Some(Defect::LimitsConcurrency), None);
    let report = run(
        &server,
        &server.hooks(),
        &["--only", "burst,concurrent-payloads"],
    )
    .expect("a verdict");
    assert_eq!(
        report.safety_rules(Verdict::NotTested),
        ["burst", "concurrent-payloads"],
        "{report}"
    );
}

#[test]
fn a_declared_already_done_passes_every_safety_rule() {
    let server = Server::start(Some(Defect::SaysAlreadyDone), None);
    let report = run(&server, &server.hooks(), &["--already-done", "409"]).expect("a verdict");
    assert!(report.is_complete(), "{report}");
}

#[test]
fn already_done_without_an_effect_fails() {
    let server = Server::start(Some(Defect::SaysAlreadyDoneAfterCrash), None);
    let options = [
        "--already-done",
        "409",
        "--only",
        "crash-in-flight",
        "--lock-timeout",
        "1s",
    ];
    let report = run(&server, &server.hooks(), &options).expect("a verdict");
    assert_eq!(
        report.safety_rules(Verdict::Failed),
        ["crash-in-flight"],
        "{report}"
    );
}

#[test]
fn a_failure_with_many_requests_is_short_unless_verbose() {
    let server = Server::start(Some(Defect::CommitsEffectBeforeKey), None);
    let report = run(&server, &server.hooks(), &["--only", "crash-in-flight"]).expect("a verdict");
    let failure = &report.findings[1];
    assert_eq!(failure.to_string().lines().count(), 5, "{failure}");

    let verbose = format!("{failure:#}");
    assert!(!failure.evidence.is_empty(), "{verbose}");
    for exchange in &failure.evidence {
        assert!(verbose.contains(&exchange.to_string()), "{verbose}");
    }
}
