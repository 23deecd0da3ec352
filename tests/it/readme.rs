//! The README and the tour do what they say: their commands run against a fresh service, and each answer that they show is the answer.

use std::collections::HashMap;
use std::process::Command;

use regex::Regex;

use support::database::{Database, Dialect};
use support::process::Process;

/// One after the other, as a reader follows them.
const PAGES: &str = concat!(include_str!("../../README.md"), include_str!("../../docs/tour.md"));

/// A command of the pages and the answer that follows it.
struct Example {
    command: String,
    answer: String,
}

fn examples(text: &str) -> Vec<Example> {
    let fences = Regex::new("(?s)```(sh|http)\n(.*?)```").expect("the pattern is valid");
    let blocks: Vec<(&str, &str)> =
        fences.captures_iter(text).map(|block| block.extract::<2>().1).map(|[kind, text]| (kind, text)).collect();
    blocks
        .chunks(2)
        .map(|pair| match pair {
            [("sh", command), ("http", answer)] => {
                Example { command: (*command).to_owned(), answer: (*answer).to_owned() }
            }
            _ => panic!("every command in a block is followed by its answer"),
        })
        .collect()
}

/// Gives ids the number of their first appearance, and times no value, so that two runs can be compared.
#[derive(Default)]
struct Numbered(HashMap<String, usize>);

impl Numbered {
    fn normalise(&mut self, text: &str) -> String {
        let ids = Regex::new("(ord|op)_[0-9a-f]{32}").expect("the pattern is valid");
        let text = ids.replace_all(text, |found: &regex::Captures<'_>| {
            let next = self.0.len();
            let number = *self.0.entry(found[0].to_owned()).or_insert(next);
            format!("{}#{number}", &found[1])
        });
        let passing = "[A-Z][a-z]{2}, [0-9]{2} [A-Z][a-z]{2} [0-9]{4} [0-9:]{8} GMT|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+Z|[0-9a-f]{32}|SANDBOX-[0-9A-F]{8}";
        Regex::new(passing).expect("the pattern is valid").replace_all(&text, "(passing)").replace('\r', "")
    }
}

fn run(command: &str, service: &Process, key: &str) -> String {
    let output = Command::new("sh")
        .args(["-c", command])
        .envs([("KEY", key), ("URL", &format!("http://{}", service.address()))])
        .output()
        .expect("every system has a shell");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "is curl installed? (apt-get install curl)\n{command}\n{said}");
    String::from_utf8(output.stdout).expect("the answer is text")
}

/// The commands that stand without their answer: indented, and continued on lines that are indented more.
fn short_commands(text: &str) -> Vec<&str> {
    let command = Regex::new(r"(?m)^    curl .*(\n     .*)*").expect("the pattern is valid");
    command.find_iter(text).map(|found| found.as_str()).collect()
}

#[test]
fn the_examples_of_the_readme_and_the_tour_get_the_answers_that_they_show() {
    let database = Database::empty(Dialect::Sqlite);
    let service = Process::serve(database.url(), &[("ORDERS_DEMO", "on"), ("ORDERS_RELAY", "on")]);
    let key = Regex::new("osk_[0-9a-f]{64}").expect("the pattern is valid");
    let log = service.log();
    let key = key.find(&log).expect("the first start prints the key of the demo tenant").as_str();
    let (mut expected, mut actual) = (Numbered::default(), Numbered::default());
    let examples = examples(PAGES);
    assert_eq!(examples.len(), 4, "an order, its replay, a conflict and an operation");
    for example in examples {
        let answer = actual.normalise(&run(&example.command, &service, key));
        for line in expected.normalise(&example.answer).lines() {
            assert!(answer.lines().any(|real| real == line), "{}\nlacks\n{line}\nand is\n{answer}", example.command);
        }
    }
    let order_id = database.rows("SELECT order_id FROM orders")[0]["order_id"].as_str().expect("a text").to_owned();
    let beginnings = [
        r#"{"status":"accepted","orderId":"ord_"#.to_owned(),
        format!(r#"{{"orders":[{{"orderId":"{order_id}""#),
        format!(r#"{{"orderId":"{order_id}""#),
        r#"{"stuck":[]"#.to_owned(),
    ];
    let commands = short_commands(PAGES);
    assert_eq!(
        commands.len(),
        beginnings.len(),
        "an order whose answer is lost, a search, a history and what is stuck"
    );
    for (command, beginning) in commands.into_iter().zip(beginnings) {
        let answer = run(&command.replace("ord_…", &order_id), &service, key);
        assert!(answer.starts_with(&beginning), "{command}\n{answer}");
    }
}

#[test]
fn the_changelog_tells_of_this_version() {
    let heading = concat!("\n## ", env!("CARGO_PKG_VERSION"), " (");
    assert!(include_str!("../../docs/changelog.md").contains(heading), "docs/changelog.md lacks '{}'", heading.trim());
}

#[test]
fn an_answer_that_is_not_the_real_one_is_noticed() {
    let mut numbered = Numbered::default();
    let (one, two) = (format!("ord_{}", "0".repeat(32)), format!("ord_{}", "1".repeat(32)));
    assert_eq!(numbered.normalise(&format!("{one} {two} {one}")), "ord#0 ord#1 ord#0");
    assert_ne!(numbered.normalise("status 201"), numbered.normalise("status 200"));
}
