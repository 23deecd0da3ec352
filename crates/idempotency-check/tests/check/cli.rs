//! The binary: exit codes, output, errors, custom headers and HTTPS.

use std::fs;
use std::net::{TcpStream, ToSocketAddrs};
use std::process::Command;
use std::sync::Arc;

use insta::assert_snapshot;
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

/// Replaces the server's port, and the operating system's words for a refused connection and a
/// missing file.
fn masked(text: &str, server: &Server) -> String {
    let refused = TcpStream::connect("127.0.0.1:1").expect_err("nothing listens there");
    let missing = fs::read("missing.json").expect_err("there is no such file");

    text.replace(&format!(":{}", server.address.port()), ":[port]")
        .replace(&refused.to_string(), "[refused]")
        .replace(&missing.to_string(), "[not found]")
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
    assert!(help.contains("{{n}}"), "{help}");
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
    let server = Server::start(Some(Defect::IgnoresKey), None);
    let output = run(&url(&server), &[AUTH, "--only", "replay-result"]);
    assert_eq!(output.code, 1);

    // A request's key and payload, which follow its URL, differ between runs.
    let report = masked(&output.stdout, &server);
    let lines: Vec<_> = report
        .lines()
        .map(|line| match line.split_once("/orders") {
            Some((start, _)) => format!("{start}/orders…"),
            None => line.to_owned(),
        })
        .collect();
    assert_snapshot!(lines.join("\n"), @r#"
    Safety
      passed      two-keys             Two keys make two effects (the same payload made two effects)
      FAILED      replay-result        A retry gets the first result (got 201 with another result; if only a timestamp differs, pass --id)
                  Harm: A client that lost the response never learns the result, and tries again with a new key.
                  Likely cause: The key is not read, the response is not stored with its key, or equal requests get different fingerprints.
                  Guide: docs/adopting.md#common-mistakes
                  > first request: POST http://127.0.0.1:[port]/orders…
                  < 201 {"id":4}
                  > first request: POST http://127.0.0.1:[port]/orders…
                  < 201 {"id":5}
                  > retry: POST http://127.0.0.1:[port]/orders…
                  < 201 {"id":6}

    Effects were inferred from responses. Pass --count to count them, or --id if replays vary.
    Safety rules: 1 passed, 1 failed, 0 not tested.
    "#);
}

#[test]
fn a_difference_from_the_draft_is_a_note_and_exits_with_0() {
    let output = run(
        &url(&Server::start(Some(Defect::Unconventional), None)),
        &[AUTH, "--only", "mismatch-status"],
    );
    assert_eq!(output.code, 0);

    let finding = output
        .stdout
        .lines()
        .find(|line| line.contains("mismatch-status"));
    assert_snapshot!(finding.expect(&output.stdout).trim(), @"note        mismatch-status      422 for a different payload (got 409, which is just as safe if the API's contract says so)");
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
    let server = Server::start(None, None);
    let url = url(&server);
    let not_json = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    let cases: [(&str, &[&str]); 15] = [
        ("http://127.0.0.1:1/orders", &[]),
        ("http://192.0.2.1/orders", &[]),
        (&url, &[AUTH, "--other-url", "http://192.0.2.1/orders"]),
        ("http://user:secret-a@127.0.0.1/", &[]),
        (&url, &[]),
        (&url, &[AUTH, "--body", not_json]),
        (&url, &[AUTH, "--body", "missing.json"]),
        (&url, &["-H", "Bearer secret-a"]),
        (&url, &[AUTH, "--only", "replays"]),
        (&url, &[AUTH, "--id", "/orderId"]),
        (&url, &[AUTH, "--already-done", "201"]),
        (&url, &[AUTH, "--count", "echo many"]),
        (&url, &[AUTH, "--count", "echo 7"]),
        (&url, &[AUTH, "--count", "echo no table >&2; false"]),
        (
            &url,
            &[AUTH, "--count", "exec sleep 60", "--timeout", "100ms"],
        ),
    ];

    let mut errors = String::new();
    for (url, arguments) in cases {
        let output = run(url, arguments);
        assert_eq!(
            (output.code, output.stdout.as_str()),
            (2, ""),
            "{arguments:?}"
        );
        errors.push_str(&output.stderr);
    }
    assert_snapshot!(masked(&errors, &server), @r#"
    error: no response from http://127.0.0.1:1/orders: [refused]
    error: 192.0.2.1 is not a loopback address. The checker makes real writes: pass --allow-remote for a test system
    error: 192.0.2.1 is not a loopback address. The checker makes real writes: pass --allow-remote for a test system
    error: pass the credential with -H, not in the URL
    error: the API rejected a valid request with 401. Check the URL, the body and the headers. It said: {"status":401}
    error: the API rejected a valid request with 400. Check the URL, the body and the headers. It said: {"status":400}
    error: cannot read missing.json: [not found]
    error: a header must have the form 'Name: value'
    error: --only: there is no rule 'replays'. The rules are two-keys, replay, replay-result, burst, two-instances, different-payload, concurrent-payloads, disconnect, partial-body, credential-scope, replay-needs-auth, unauthorized, path-scope, long-key, server-error, crash-replay, crash-in-flight, missing-key, mismatch-status, in-progress-status, quoted-key, problem-json, identical-bytes, location, replay-marker, respelled-json, query-scope
    error: --id: the response has no /orderId: {"id":1}
    error: --already-done: a first request gets 201 too
    error: --count: expected one integer, got 'many'
    error: --count: one request must raise the count by 1, but it changed by 0
    error: --count: exit status: 1
    no table
    error: --count: still running after 100ms. Start a server in the background, with &
    "#);
}

#[test]
fn an_error_in_one_option_costs_only_its_rule() {
    let server = Server::start(None, None);
    let url = url(&server);
    let missing = url.replace("orders", "missing");
    let alias = url.replace("127.0.0.1", "localhost");
    // No DNS label is this long, so the lookup fails without the network.
    let host = format!("{}.invalid", "a".repeat(64));
    let unresolvable = format!("http://{host}/orders");
    let cases: [(&str, &[&str]); 8] = [
        ("two-instances", &["--second-instance", &alias]),
        ("two-instances", &["--second-instance", &unresolvable]),
        (
            "path-scope",
            &["--other-url", &missing, "--other-url", &url],
        ),
        ("path-scope", &["--other-url", &missing]),
        (
            "two-instances",
            &["--second-instance", "http://127.0.0.1:1/orders"],
        ),
        ("credential-scope", &["--other-auth", "Authorization: x"]),
        ("server-error", &["--fail", "true", "--recover", "true"]),
        ("crash-replay", &["--restart", "false"]),
    ];

    let (mut findings, mut remainders) = (Vec::new(), Vec::new());
    for (rule, option) in cases {
        let output = run(
            &url,
            &[
                &[AUTH, "--only", &format!("replay,{rule},missing-key")],
                option,
            ]
            .concat(),
        );
        assert_eq!(output.code, 2, "{rule}");

        // A failed hook adds a line for its output, even if it printed nothing.
        let report = output.stdout.replace("\n)", ")");
        let (finding, remainder): (Vec<_>, Vec<_>) =
            report.lines().partition(|line| line.contains(rule));
        findings.push(finding.concat().trim().to_owned());
        remainders.push(remainder.join("\n"));
    }

    let lookup = (host.as_str(), 80).to_socket_addrs();
    let findings = masked(&findings.join("\n"), &server)
        .replace(
            &lookup.expect_err("too long").to_string(),
            "[lookup failed]",
        )
        .replace(&host, "[host]");
    assert_snapshot!(findings, @r#"
    ERROR       two-instances        Concurrent requests to two instances make one effect (--second-instance has the same address and path as the URL)
    ERROR       two-instances        Concurrent requests to two instances make one effect (no response from http://[host]/orders: [lookup failed])
    ERROR       path-scope           No replay on another path (--other-url was rejected with 404: {"status":404})
    ERROR       path-scope           No replay on another path (--other-url was rejected with 404: {"status":404})
    ERROR       two-instances        Concurrent requests to two instances make one effect (no response from http://127.0.0.1:1/orders: [refused])
    ERROR       credential-scope     Keys are scoped by credential (--other-auth was rejected with 401: {"status":401})
    ERROR       server-error         After a 5xx a retry succeeds (--fail: the API returned 201, not 5xx)
    ERROR       crash-replay         A 2xx survives a crash (--restart: exit status: 1)
    "#);

    // The other rules have the same results in every case.
    remainders.dedup();
    assert_eq!(remainders.len(), 1, "{remainders:#?}");
    assert_snapshot!(remainders[0], @"
    Safety
      passed      two-keys             Two keys make two effects (the same payload made two effects)
      passed      replay               A replay makes one effect (3 requests, 1 effect)

    IETF draft (reported only)
      passed      missing-key          400 without a key (got 400)

    Effects were inferred from responses. Pass --count to count them, or --id if replays vary.
    Safety rules: 2 passed, 0 failed, 0 not tested, 1 with an error.
    ");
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
    let config = ServerConfig::builder_with_provider(Arc::new(
        rustls::crypto::aws_lc_rs::default_provider(),
    ))
    .with_safe_default_protocol_versions()
    .expect("the provider has TLS 1.2 and 1.3")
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
