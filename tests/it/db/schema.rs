//! `docs/schema.sql` is generated from the migrations.

use support::database::{Database, Dialect};

#[test]
fn the_documented_schema_matches_the_migrations() {
    let rows =
        Database::migrated(Dialect::Postgres).rows(include_str!("../../tools/describe-schema.sql"));
    let migrated = rows[0]["schema"].as_str().expect("the query returns text");
    let documented =
        std::fs::read_to_string("docs/schema.sql").expect("the tests run in the repository root");
    let advice = "docs/schema.sql is out of date; run `make schema`";
    for (documented, migrated) in documented.lines().zip(migrated.lines()) {
        assert_eq!(documented, migrated, "{advice}");
    }
    assert_eq!(
        documented.lines().count(),
        migrated.lines().count(),
        "{advice}"
    );
}
