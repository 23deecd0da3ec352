//! The binary: exit codes, output, errors, custom headers and HTTPS.

use std::fs;
use std::process::Command;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::Value;

use crate::rules::BODY;
use crate::server::{Defect, Server};

const AUTH: &str = "-HAuthorization: secret-a";

struct Output {
    code: i32,
    stdout: String,
    stderr: String,
}

fn run(url: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_idempotency-check"));
    command.arg(url).args(arguments);
    if !arguments.contains(&"--body") {
        command.args(["--body", BODY]);
    }
    let output = command
        .output()
        .expect("the binary was built with the tests");
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
    assert!(
        !stdout.contains("secret-") && !stderr.contains("secret-"),
        "a credential leaked:\n{stdout}{stderr}"
    );
    Output {
        code: output.status.code().expect("it exits"),
        stdout,
        stderr,
    }
}

fn url(server: &Server) -> String {
    format!("http://{}/orders", server.address)
}

#[test]
fn a_rule_without_its_option_is_not_tested() {
    let output = run(&url(&Server::start(None, None)), &[AUTH, "--json"]);
    assert_eq!((output.code, output.stderr.as_str()), (0, ""));
    let report: Value = serde_json::from_str(&output.stdout).expect("JSON");
    let findings = report["findings"].as_array().expect("a list");
    let not_tested: Vec<_> = findings
        .iter()
        .filter(|finding| finding["verdict"] == "not_tested")
        .map(|finding| &finding["id"])
        .collect();
    let expected = [
        "two-instances",
        "disconnect",
        "credential-scope",
        "path-scope",
        "server-error",
        "crash-replay",
        "crash-in-flight",
    ];
    assert_eq!(not_tested, expected);
    assert_eq!(findings[0]["evidence"][0]["status"], 201);
}

#[test]
fn the_help_names_the_placeholder() {
    let help = run("--help", &[]).stdout;
    assert!(help.contains("Each {{n}} in it"), "{help}");
}

#[test]
fn strict_demands_every_rule_but_no_second_instance() {
    let url = url(&Server::start(None, None));
    assert_eq!(
        run(&url, &[AUTH, "--strict", "--only", "replay,two-instances"]).code,
        0
    );
    assert_eq!(
        run(&url, &[AUTH, "--strict", "--only", "crash-replay"]).code,
        1
    );
}

#[test]
fn a_failed_safety_rule_exits_with_1_and_shows_harm_and_evidence() {
    let output = run(
        &url(&Server::start(Some(Defect::IgnoresKey), None)),
        &[AUTH, "--only", "replay-result"],
    );
    assert_eq!(output.code, 1);
    let explanation = [
        "FAILED",
        "Harm: A client that lost the response",
        "Likely cause: The key",
        "docs/adopting.md#common-mistakes",
    ];
    let evidence = [
        "> retry: POST http://",
        r#"< 201 {"id":6}"#,
        "1 passed, 1 failed",
    ];
    for expected in explanation.into_iter().chain(evidence) {
        assert!(
            output.stdout.contains(expected),
            "no '{expected}' in\n{}",
            output.stdout
        );
    }
}

#[test]
fn a_difference_from_the_draft_is_a_note_and_exits_with_0() {
    let output = run(
        &url(&Server::start(Some(Defect::Unconventional), None)),
        &[AUTH, "--only", "mismatch-status"],
    );
    assert_eq!(output.code, 0);
    for expected in ["note        mismatch-status", "got 409"] {
        assert!(output.stdout.contains(expected), "{}", output.stdout);
    }
}

#[test]
fn header_names_can_be_changed() {
    let names = [
        "--key-header",
        "X-Request-Id",
        "--auth-header",
        "X-Api-Key",
        "--id",
        "/id",
    ];
    let credentials = [
        "-H",
        "X-Api-Key: secret-a",
        "--other-auth",
        "X-Api-Key: secret-b",
    ];
    let rules = [
        "--strict",
        "--only",
        "replay,credential-scope,replay-needs-auth",
    ];
    let output = run(
        &url(&Server::start(None, None)),
        &[&names[..], &credentials, &rules].concat(),
    );
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
}

#[test]
fn a_credential_in_the_query_is_not_printed() {
    // `run` fails if the output holds a secret.
    let url = format!("{}?api_key=secret-a", url(&Server::start(None, None)));
    assert_eq!(run(&url, &[AUTH, "--json", "--only", "replay"]).code, 0);
    assert_eq!(
        run("http://127.0.0.1:1/orders?api_key=secret-a", &[]).code,
        2
    );
}

#[test]
fn an_error_is_never_a_verdict() {
    let url = url(&Server::start(None, None));
    let not_json = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    let cases: [(&str, &[&str], &str); 15] = [
        (
            "http://127.0.0.1:1/orders",
            &[],
            "no response from http://127.0.0.1:1/orders",
        ),
        ("http://192.0.2.1/orders", &[], "--allow-remote"),
        (
            &url,
            &[AUTH, "--other-url", "http://192.0.2.1/orders"],
            "--allow-remote",
        ),
        ("http://user:secret-a@127.0.0.1/", &[], "not in the URL"),
        (&url, &[], "rejected a valid request with 401"),
        (
            &url,
            &[AUTH, "--body", not_json],
            "rejected a valid request with 400",
        ),
        (
            &url,
            &[AUTH, "--body", "missing.json"],
            "cannot read missing.json",
        ),
        (&url, &["-H", "Bearer secret-a"], "'Name: value'"),
        (&url, &[AUTH, "--only", "replays"], "no rule 'replays'"),
        (&url, &[AUTH, "--id", "/orderId"], "has no /orderId"),
        (
            &url,
            &[AUTH, "--already-done", "201"],
            "a first request gets 201 too",
        ),
        (
            &url,
            &[AUTH, "--count", "echo many"],
            "expected one integer, got 'many'",
        ),
        (&url, &[AUTH, "--count", "echo 7"], "changed by 0"),
        (
            &url,
            &[AUTH, "--count", "echo no table >&2; false"],
            "no table",
        ),
        (
            &url,
            &[AUTH, "--count", "exec sleep 60", "--timeout", "100ms"],
            "still running",
        ),
    ];
    for (url, arguments, expected) in cases {
        let output = run(url, arguments);
        assert_eq!(
            (output.code, output.stdout.as_str()),
            (2, ""),
            "{arguments:?}"
        );
        assert!(
            output.stderr.contains(expected),
            "{arguments:?}: {}",
            output.stderr
        );
    }
}

#[test]
fn an_error_in_one_option_costs_only_its_rule() {
    let url = url(&Server::start(None, None));
    let missing = url.replace("orders", "missing");
    let alias = url.replace("127.0.0.1", "localhost");
    // No DNS label is this long, so the lookup fails without the network.
    let unresolvable = format!("http://{}.invalid/orders", "a".repeat(64));
    let cases: [(&str, &[&str], &str); 8] = [
        (
            "two-instances",
            &["--second-instance", &alias],
            "the same address and path",
        ),
        (
            "two-instances",
            &["--second-instance", &unresolvable],
            "no response from",
        ),
        (
            "path-scope",
            &["--other-url", &missing, "--other-url", &url],
            "--other-url was rejected with 404",
        ),
        (
            "path-scope",
            &["--other-url", &missing],
            "--other-url was rejected with 404",
        ),
        (
            "two-instances",
            &["--second-instance", "http://127.0.0.1:1/orders"],
            "no response from",
        ),
        (
            "credential-scope",
            &["--other-auth", "Authorization: x"],
            "--other-auth was rejected with 401",
        ),
        (
            "server-error",
            &["--fail", "true", "--recover", "true"],
            "not 5xx",
        ),
        (
            "crash-replay",
            &["--restart", "false"],
            "--restart: exit status: 1",
        ),
    ];
    for (rule, option, message) in cases {
        let output = run(
            &url,
            &[
                &[AUTH, "--only", &format!("replay,{rule},missing-key")],
                option,
            ]
            .concat(),
        );
        assert_eq!(output.code, 2, "{rule}");
        for expected in [
            message,
            "400 without a key (got 400)",
            "2 passed, 0 failed, 0 not tested, 1 with an error",
        ] {
            assert!(
                output.stdout.contains(expected),
                "no '{expected}' in\n{}",
                output.stdout
            );
        }
    }
}

#[test]
fn redact_hides_bodies_in_evidence_and_errors() {
    let url = url(&Server::start(None, None));
    let cases: [&[&str]; 4] = [
        &[AUTH, "--verbose"],
        &[AUTH, "--other-auth", "Authorization: x"],
        &[AUTH, "--id", "/orderId"],
        &[],
    ];
    for arguments in cases {
        let output = run(
            &url,
            &[&["--redact", "--only", "credential-scope"], arguments].concat(),
        );
        let text = output.stdout + &output.stderr;
        assert!(text.contains(" bytes]") && !text.contains('{'), "{text}");
    }
}

#[test]
fn https_needs_a_trusted_certificate() {
    let identity =
        rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a valid name");
    let key = PrivateKeyDer::try_from(identity.signing_key.serialize_der()).expect("a valid key");
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key);
    let server = Server::start(None, Some(Arc::new(config.expect("the key fits"))));
    let url = format!("https://localhost:{}/orders", server.address.port());

    let untrusted = run(&url, &[AUTH]);
    assert_eq!((untrusted.code, server.effects()), (2, 0));
    assert!(
        untrusted.stderr.contains("certificate"),
        "{}",
        untrusted.stderr
    );

    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    fs::write(&file, identity.cert.pem()).expect("it is writable");
    let cacert = file.path().to_str().expect("a UTF-8 path");
    let trusted = run(
        &url,
        &[
            AUTH,
            "--cacert",
            cacert,
            "--strict",
            "--only",
            "burst,partial-body",
        ],
    );
    assert_eq!(trusted.code, 0, "{}{}", trusted.stdout, trusted.stderr);
}
