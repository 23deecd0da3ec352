//! Follows the quick start and the tutorials as a reader would: in the order of the documentation
//! index, in one directory and against one database.
//!
//! Every `sh` block must succeed. If an `http` block follows it, the output must match that block.

use std::collections::HashMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use regex::{Captures, Regex};
use serde_json::Value;
use support::database::{Database, Dialect};
use support::ports::free_port;
use support::process::{self, Process};
use support::repository;
use support::wait::until;
use tempfile::TempDir;

const INDEX: &str = include_str!("../../docs/SUMMARY.md");

/// Only ends a test that hangs.
const LIMIT: Duration = Duration::from_mins(2);

/// The sections of a page to follow, by their nearest heading.
enum Sections {
    AllExcept(&'static [&'static str]),
    Only(&'static [&'static str]),
}

/// Which sections of a page need nothing but the service. A new tutorial is followed in full.
fn sections_to_follow(page: &str) -> Option<Sections> {
    let (_, chapters) = INDEX.split_once("\n# Tutorials").expect("they come first");
    let (tutorials, _) = chapters.split_once("\n# Tasks").expect("tasks follow them");

    match page {
        "../README.md" => Some(Sections::AllExcept(&["Reset the demo"])),
        // `make test-clients` covers PHP.
        "clients/README.md" => Some(Sections::AllExcept(&["Queue an order's commands in PHP"])),
        "guides/woocommerce.md" => Some(Sections::Only(&[
            "Connect without write access",
            "Try it without a shop",
        ])),
        "guides/stock.md" => Some(Sections::Only(&[
            "Report stock from your own ERP",
            "Many SKUs at once",
        ])),
        "guides/mail.md" => Some(Sections::Only(&["Send an email"])),
        // These need WooCommerce, Odoo, ERPNext, the reader's own service or the minimal example,
        // which `tests/adoption` and `tests/minimal` cover.
        "guides/woocommerce-to-odoo.md"
        | "../examples/erpnext/README.md"
        | "adopting.md"
        | "../examples/minimal/README.md" => None,
        _ if tutorials.contains(&format!("]({page})")) => Some(Sections::AllExcept(&[])),
        _ => None,
    }
}

#[test]
fn the_tutorials_work_one_after_another_needs_curl_needs_openssl() {
    support::needs::program("curl");
    support::needs::program("openssl");
    let mut reader = Reader::start();

    for link in pattern(r"\]\((.+)\)").captures_iter(INDEX) {
        let page = &link[1];
        let Some(sections) = sections_to_follow(page) else {
            continue;
        };

        println!("following {page}");
        for step in steps_in(page, &sections) {
            reader.follow(&step);
        }
    }

    let expected = [
        "1001", "1002", "1003", "15", "2001", "2002", "3001", "4001", "5001",
    ];
    until(LIMIT, "the WooCommerce order is imported", || {
        reader.order_numbers().len() >= expected.len()
    });
    assert_eq!(reader.order_numbers(), expected);
    reader.wait_for_deliveries();
}

#[test]
fn normalisation_keeps_real_differences() {
    let mut normaliser = Normaliser::default();
    let (one, two) = (
        format!("ord_{}", "0".repeat(32)),
        format!("ord_{}", "1".repeat(32)),
    );
    assert_eq!(
        normaliser.normalise(&format!("{one} {two} {one}")),
        "ord#0 ord#1 ord#0"
    );
    assert_ne!(
        normaliser.normalise("status 201"),
        normaliser.normalise("status 200")
    );
}

fn pattern(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// A block of commands, and the response that the page shows for it.
struct Step {
    heading: String,
    commands: String,
    response: Option<String>,
}

fn steps_in(page: &str, sections: &Sections) -> Vec<Step> {
    let text = fs::read_to_string(repository::root().join("docs").join(page));
    let mut steps = all_steps(&text.expect("the index lists existing pages"));

    let (Sections::AllExcept(headings) | Sections::Only(headings)) = sections;
    for heading in *headings {
        let exists = steps.iter().any(|step| step.heading == *heading);
        assert!(exists, "{page} has no commands under '{heading}'");
    }

    let keeps_listed = matches!(sections, Sections::Only(_));
    steps.retain(|step| headings.contains(&step.heading.as_str()) == keeps_listed);
    assert!(!steps.is_empty(), "{page} has no commands");
    steps
}

fn all_steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut heading = "";
    let mut lines = page.lines();

    while let Some(line) = lines.next() {
        if line.starts_with('#') {
            heading = line.trim_start_matches(['#', ' ']);
        }
        let Some(language) = line.trim_start().strip_prefix("```") else {
            continue;
        };

        let block = lines.by_ref().map(str::trim_start);
        let block: Vec<&str> = block.take_while(|line| *line != "```").collect();
        match language {
            "sh" => steps.push(Step {
                heading: heading.to_owned(),
                commands: block.join("\n"),
                response: None,
            }),
            "http" => {
                let step = steps.last_mut().expect("a response follows its command");
                step.response = Some(block.join("\n"));
            }
            _ => {}
        }
    }

    steps
}

/// A reader with a running service and a terminal in the repository's root.
struct Reader {
    /// `None` only during a restart.
    service: Option<Process>,
    receivers: Vec<Child>,
    database: Database,
    directory: TempDir,
    /// The free ports that stand in for the documented ones.
    ports: HashMap<&'static str, u16>,
    /// The contents of `.env` when the service started.
    loaded_settings: String,
    api_key: String,
    /// The order ID in the latest output that had one, which replaces `ord_…`.
    order_id: String,
    shown: Normaliser,
    real: Normaliser,
}

impl Reader {
    /// Starts the service as `make run` does, and copies the API key that it prints.
    fn start() -> Reader {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for name in ["docs", "tests"] {
            let link = directory.path().join(name);
            symlink(repository::root().join(name), link).expect("the directory is ours");
        }

        let mut reader = Reader {
            service: None,
            receivers: Vec::new(),
            database: Database::empty(Dialect::Sqlite),
            directory,
            ports: ["8080", "8090", "8091"]
                .map(|port| (port, free_port()))
                .into(),
            loaded_settings: String::new(),
            api_key: String::new(),
            order_id: String::new(),
            shown: Normaliser::default(),
            real: Normaliser::default(),
        };

        let service = reader.serve();
        let log = service.log();
        let api_key = pattern("osk_[0-9a-f]{64}").find(&log);
        reader.api_key = api_key.expect("the first start prints it").as_str().into();
        reader.service = Some(service);
        reader
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.ports["8080"])
    }

    fn serve(&self) -> Process {
        let address = self.address();
        let mut settings = vec![
            ("ORDERS_DEMO", "on"),
            ("ORDERS_RELAY", "on"),
            ("ORDERS_BIND", address.as_str()),
        ];
        let lines = self.loaded_settings.lines();
        settings.extend(lines.filter_map(|line| line.split_once('=')));

        Process::serve(self.database.url(), &settings)
    }

    fn follow(&mut self, step: &Step) {
        if let Some(server) = step.commands.strip_suffix(" &") {
            self.start_receiver(server);
        } else if let Some(response) = &step.response {
            self.expect_response(&step.commands, response);
        } else {
            // Without a response to compare, an HTTP error has to fail the command.
            let failing = step.commands.replace("curl ", "curl --fail --show-error ");
            self.run(&failing);
        }

        self.restart_if_settings_changed();
    }

    fn restart_if_settings_changed(&mut self) {
        let settings = fs::read_to_string(self.directory.path().join(".env")).unwrap_or_default();
        if settings == self.loaded_settings {
            return;
        }

        // The sandbox forgets its orders in a restart, and the next step may replace it.
        self.wait_for_deliveries();

        let (status, log) = self.service.take().expect("it runs").terminate();
        assert!(status.success(), "{log}");
        self.loaded_settings = settings;
        self.service = Some(self.serve());
    }

    fn wait_for_deliveries(&self) {
        until(LIMIT, "every message is delivered", || {
            self.database.count("outbox WHERE state <> 'delivered'") == 0
        });
    }

    fn order_numbers(&self) -> Vec<Value> {
        let query = "SELECT external_order_id AS number FROM orders ORDER BY number";
        let rows = self.database.rows(query);
        rows.iter().map(|row| row["number"].clone()).collect()
    }

    fn start_receiver(&mut self, command: &str) {
        let mut shell = self.shell(&format!("exec {command}"));
        let receiver = shell.stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
        let mut receiver = receiver.expect("every system has a shell");
        let mut output = BufReader::new(receiver.stdout.take().expect("it's piped"));
        self.receivers.push(receiver);

        let mut line = String::new();
        output.read_line(&mut line).expect("the output is text");
        assert!(line.starts_with("listening on"), "{command} didn't start");
    }

    /// Deliveries and checks take a moment, so a read is repeated until its response matches.
    fn expect_response(&mut self, commands: &str, response: &str) {
        let shown = self.shown.normalise(response);
        let (shown_head, shown_body) = split_response(&shown);

        until(LIMIT, &format!("{commands}\nreturns\n{shown}"), || {
            let response = self.run(commands);
            let response = self.real.normalise(&response);
            let (head, body) = split_response(&response);
            let matches =
                shown_head.iter().all(|line| head.contains(line)) && is_excerpt(&shown_body, &body);

            assert!(
                matches || !commands.contains("Idempotency-Key"),
                "{commands}\nshows\n{shown}\nbut returns\n{response}"
            );
            matches
        });
    }

    fn run(&mut self, commands: &str) -> String {
        let output = self.shell(commands).output();
        let output = output.expect("every system has a shell");
        let stdout = String::from_utf8(output.stdout).expect("the output is text");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{commands}\n{stdout}\n{stderr}");

        if let Some(order_id) = pattern("ord_[0-9a-f]{32}").find(&stdout) {
            self.order_id = order_id.as_str().into();
        }
        stdout
    }

    /// A shell for one block. A file carries its variables over to the next block.
    fn shell(&self, commands: &str) -> Command {
        let commands = pattern(r"\b(8080|8090|8091)\b")
            .replace_all(commands, |port: &Captures<'_>| {
                self.ports[&port[0]].to_string()
            })
            .replace("cargo run -q --", "\"$PROGRAM\"")
            .replace("osk_...", &self.api_key)
            .replace("ord_…", &self.order_id)
            // Not every system has `uuidgen`.
            .replace("uuidgen", "openssl rand -hex 16");
        let script = format!("touch variables; . ./variables\n{commands}\nexport -p > variables");

        let mut shell = Command::new("sh");
        shell
            .args(["-aec", &script])
            .current_dir(self.directory.path())
            .env("PROGRAM", process::binary())
            .env("DATABASE_URL", self.database.url())
            .env("ORDERS_BIND", self.address())
            // A developer's proxy must not get the requests to this machine.
            .env("no_proxy", "*")
            .stdin(Stdio::null());
        shell
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        for receiver in &mut self.receivers {
            // These fail only if the process has already ended.
            let _ = receiver.kill();
            let _ = receiver.wait();
        }
    }
}

/// Numbers IDs by their first appearance and masks timestamps, so that two runs can be compared.
#[derive(Default)]
struct Normaliser(HashMap<String, usize>);

impl Normaliser {
    fn normalise(&mut self, text: &str) -> String {
        let text = pattern("(ord|op)_[0-9a-f]{32}").replace_all(text, |found: &Captures<'_>| {
            // An example omits some operations, so orders and operations are numbered apart.
            let next = self.0.keys().filter(|id| id.starts_with(&found[1])).count();
            let number = *self.0.entry(found[0].to_owned()).or_insert(next);
            format!("{}#{number}", &found[1])
        });
        let volatile = "[A-Z][a-z]{2}, [0-9]{2} [A-Z][a-z]{2} [0-9]{4} [0-9:]{8} GMT|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+Z|[0-9a-f]{32}|SANDBOX-[0-9A-F]{8}";
        pattern(volatile)
            .replace_all(&text, "(volatile)")
            .replace('\r', "")
    }
}

/// The lines of a response's head, if it has one, and its body.
fn split_response(response: &str) -> (Vec<&str>, Value) {
    let (head, body) = response.split_once("\n\n").unwrap_or(("", response));
    (
        head.lines().collect(),
        serde_json::from_str(body).expect("the body is JSON"),
    )
}

/// Whether `shown` equals `real`, apart from omitted fields.
fn is_excerpt(shown: &Value, real: &Value) -> bool {
    match (shown, real) {
        (Value::Object(shown), Value::Object(real)) => shown
            .iter()
            .all(|(name, shown)| real.get(name).is_some_and(|real| is_excerpt(shown, real))),
        (Value::Array(shown), Value::Array(real)) => {
            shown.len() == real.len()
                && shown
                    .iter()
                    .zip(real)
                    .all(|(shown, real)| is_excerpt(shown, real))
        }
        _ => shown == real,
    }
}
