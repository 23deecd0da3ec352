//! The check, checked on the real service: it works on a database that lacks what the service relies on, and the check has to
//! notice. `make test-breaks` runs this.

use super::run::{Plan, history_of};
use support::database::Dialect;

/// Runs on a broken database until one is noticed; a break that shows only when rivals meet may hide in one run.
const RUNS: usize = 5;

fn is_noticed(scene: &'static str) {
    let plan = || Plan { dialect: Dialect::Postgres, processes: 2, groups: 12, kills: 0, scene };
    let found = (0..RUNS).find_map(|_| history_of(&plan()).err());
    println!("{}", found.unwrap_or_else(|| panic!("not noticed in {RUNS} runs: {scene}")));
}

/// Without its constraints a claim is a SELECT, then an INSERT. What lies between the two takes so long that rivals meet there.
/// The new primary keys guard nothing; without any, the service would not start.
#[test]
#[ignore = "make test-breaks runs it"]
fn select_then_insert_is_noticed() {
    is_noticed(
        "ALTER TABLE claims DROP CONSTRAINT claims_pkey CASCADE, ADD COLUMN serial BIGSERIAL PRIMARY KEY; \
         ALTER TABLE operations DROP CONSTRAINT operations_pkey CASCADE, ADD COLUMN serial BIGSERIAL PRIMARY KEY; \
         ALTER TABLE outbox DROP CONSTRAINT outbox_tenant_id_operation_id_kind_key CASCADE; \
         CREATE FUNCTION take_long() RETURNS TRIGGER LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.02); RETURN NEW; END $$; \
         CREATE TRIGGER take_long BEFORE INSERT ON claims FOR EACH ROW EXECUTE FUNCTION take_long()",
    );
}

/// As if claim and order were committed before the answer was written, and the process died between the two: for one key in eight.
#[test]
#[ignore = "make test-breaks runs it"]
fn an_answer_that_is_not_written_with_its_order_is_noticed() {
    is_noticed(
        "CREATE FUNCTION lose() RETURNS TRIGGER LANGUAGE plpgsql AS $$ BEGIN RETURN NULL; END $$; \
         CREATE TRIGGER lose BEFORE INSERT ON operations FOR EACH ROW \
         WHEN (hashtext(NEW.idempotency_key) % 8 = 0) EXECUTE FUNCTION lose()",
    );
}

/// Two tenants have a client and keys of the same names.
#[test]
#[ignore = "make test-breaks runs it"]
fn a_scope_without_the_tenant_is_noticed() {
    is_noticed("CREATE UNIQUE INDEX without_tenant ON claims (client_id, command, idempotency_key)");
}
