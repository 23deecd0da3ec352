//! The list of text columns in `docs/reference/personal-data.md`.

use std::collections::BTreeSet;
use std::fs;

use support::repository;

const PAGE: &str = "docs/reference/personal-data.md";

/// The types that can hold no name. A column of any other type counts as text.
const NOT_TEXT: [&str; 4] = ["INTEGER", "BIGINT", "BOOLEAN", "TIMESTAMP"];

fn read(path: &str) -> String {
    fs::read_to_string(repository::path(path)).expect("it is part of the repository")
}

/// The columns in the tables of a part of the page, as `table.column`. A row has the table in its
/// first cell, and columns in its second.
fn listed_in(part: &str) -> Vec<String> {
    let mut columns = Vec::new();

    for row in part.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.split('|').collect();
        let table = cells[1].trim().trim_matches('`');
        let names = cells[2].split('`').skip(1).step_by(2);
        columns.extend(names.map(|name| format!("{table}.{name}")));
    }
    columns
}

/// The columns of which the page says that they can name a customer.
pub fn personal() -> BTreeSet<String> {
    let page = read(PAGE);
    let mut sections = page.split("\n## ");
    let section = sections.find(|section| section.starts_with("Columns that can name a customer"));

    let listed = listed_in(section.expect("the page has that section"));
    listed.into_iter().collect()
}

/// The text columns of `docs/schema.sql`, which another test compares with the migrations.
fn text_columns() -> BTreeSet<String> {
    let schema = read("docs/schema.sql");
    let mut columns = BTreeSet::new();

    for statement in schema.split("CREATE TABLE ").skip(1) {
        let (table, rest) = statement.split_once(" (\n").expect("a table has columns");
        let (definitions, _) = rest.split_once("\n)").expect("a table ends");

        for definition in definitions.lines() {
            let words: Vec<&str> = definition.split_whitespace().collect();
            let is_constraint = words[0].starts_with(char::is_uppercase);
            if !is_constraint && !NOT_TEXT.contains(&words[1].trim_end_matches(',')) {
                columns.insert(format!("{table}.{}", words[0]));
            }
        }
    }
    columns
}

#[test]
fn every_text_column_is_on_the_list_once() {
    let mut missing = text_columns();
    assert!(missing.contains("orders.document"), "{missing:?}");

    for column in listed_in(&read(PAGE)) {
        assert!(
            missing.remove(&column),
            "{PAGE} lists {column} twice, or it is no text column"
        );
    }
    assert!(
        missing.is_empty(),
        "say in {PAGE} whether these columns can hold personal data: {missing:?}"
    );
}
