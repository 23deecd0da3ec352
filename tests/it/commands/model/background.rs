//! Background events between requests: scope changes, the passing of time, the retention job and
//! ERP responses. Each is applied to the database or through the relay, and to the model.

use std::fmt::Write;

use order_service_server::cleaner::Sweep;
use sha2::{Digest, Sha256};
use support::erp::Step as Response;
use support::relay::connect_on as connect;

use super::contract::{Age, Scope, TENANT_OF};
use super::rules::{EXPORTS, Message, Tenant};
use super::runner::{CLIENTS, Fixture, READ, Runner, WRITE};
use super::step::Rights;
use crate::server::retention::{FORGOTTEN, SPENT, age_where, clock_plus};

/// Long ago, as both databases write it.
const LONG_AGO: &str = "2020-01-01 00:00:00";

impl Runner<'_, '_> {
    pub(super) fn set_rights(&mut self, client: usize, slot: usize, rights: Rights) {
        // A new key stands for a changed one whose cache entry has expired, without the wait.
        let tenant = &self.names.tenants[TENANT_OF[client]];
        let secret = order_service::access::api_key::issue(
            self.fixture.db,
            &tenant.into(),
            &CLIENTS[client].into(),
            &support::world::parse_scopes(&READ),
        )
        .expect("a key is issued");
        let key = &mut self.api_keys[client][slot];
        key.caller = key.caller.with_api_key(Some(secret));
        let hash = hex::encode(Sha256::digest(
            key.caller.api_key().expect("a client has a key"),
        ));
        let (revoked, scopes) = match rights {
            Rights::All => ("NULL".to_owned(), [READ, WRITE].concat()),
            Rights::Revoked => (format!("'{LONG_AGO}'"), [READ, WRITE].concat()),
            Rights::ReadOnly => ("NULL".to_owned(), READ.to_vec()),
            Rights::WriteOnly => ("NULL".to_owned(), WRITE.to_vec()),
        };
        self.fixture.database.execute(&format!(
            "UPDATE api_keys SET revoked_at = {revoked}, scopes = '{}' WHERE key_hash = '{hash}'",
            scopes.join(",")
        ));
        key.rights = rights;
    }

    pub(super) fn nth_claim(&self, nth: usize) -> Option<Scope> {
        let count = self.model.claims.len();
        (count > 0).then(|| {
            self.model
                .claims
                .keys()
                .nth(nth % count)
                .expect("it is less than the count")
                .clone()
        })
    }

    pub(super) fn age(&mut self, nth: usize, age: Age) {
        let Some(scope) = self.nth_claim(nth) else {
            return;
        };
        let seconds = if age == Age::Forgotten {
            FORGOTTEN
        } else {
            SPENT
        };
        let Scope {
            client,
            command,
            key,
        } = &scope;
        let condition = format!(
            "tenant_id = '{}' AND client_id = '{}' AND command = '{}' AND idempotency_key = '{key}'",
            self.names.tenants[TENANT_OF[*client]],
            CLIENTS[*client],
            command.name(),
        );
        age_where(self.fixture.database, seconds, &condition);
        let tenant = &self.model.tenants[TENANT_OF[*client]];
        let claim = self
            .model
            .claims
            .get_mut(&scope)
            .expect("it was found above");
        // What is not final has no end that could come nearer.
        if ["succeeded", "failed"].contains(&claim.standing(tenant).0) {
            claim.age = claim.age.max(age);
        }
        writeln!(self.log, "time passes for {scope:?}: {:?}", claim.age).expect("text takes text");
    }

    pub(super) fn clean(&mut self, batch: u32) {
        let mut sweep = Sweep::begin(self.fixture.db, batch).expect("the database answers");
        while sweep
            .clean_batch(self.fixture.db)
            .expect("the batch is done")
            .is_some()
        {}
        let claims = self.model.claims.iter();
        let forgotten = claims
            .filter(|(_, claim)| claim.age == Age::Forgotten)
            .map(|(scope, _)| scope.clone());
        let forgotten: Vec<Scope> = forgotten.collect();
        for scope in &forgotten {
            self.model.forget(scope);
        }
        for claim in self
            .model
            .claims
            .values_mut()
            .filter(|claim| claim.age == Age::Spent)
        {
            claim.is_body_dropped = true;
        }
        self.log.push_str("the cleaner comes by\n");
    }

    pub(super) fn expire(&mut self, tenant: usize, nth: usize) {
        let mut expiring = self.model.tenants[tenant]
            .reservations
            .iter_mut()
            .filter(|reservation| reservation.may_expire);
        let Some(reservation) = expiring.nth(nth) else {
            return;
        };
        let (id, tenant) = (&reservation.id, &self.names.tenants[tenant]);

        // The cleaner would delete a reservation that expired long ago.
        let an_hour_ago = crate::server::retention::clock_plus(self.fixture.database, -3_600);
        self.fixture.database.execute(&format!(
            "UPDATE reservations SET expires_at = {an_hour_ago} WHERE tenant_id = '{tenant}' AND reservation_id = '{id}'; \
             UPDATE reservation_lines SET held_until = {an_hour_ago} WHERE tenant_id = '{tenant}' \
             AND reservation_id = '{id}' AND held_until IS NOT NULL"
        ));
        if reservation.state == "reserved" {
            reservation.state = "expired";
        }
        writeln!(self.log, "time passes for {id}: {}", reservation.state).expect("text takes text");
    }

    /// The relay brings the order's export to the ERP, which says what it thinks of the order. The
    /// tenant has an ERP for as long as that takes, and nothing else is due.
    pub(super) async fn erp_answers(&mut self, tenant: usize, nth: usize, status: &'static str) {
        let Tenant {
            orders, messages, ..
        } = &mut self.model.tenants[tenant];
        let Some(order) = orders.get_mut(nth) else {
            return;
        };
        let of_order =
            |message: &&mut Message| message.order == order.id && message.state == "waiting";
        let waits = |message: &&mut Message| of_order(message) && EXPORTS.contains(&message.kind);
        let Some(export) = messages.iter_mut().find(waits) else {
            return;
        };
        export.state = if status == "rejected" {
            "rejected"
        } else {
            "delivered"
        };
        if status == "rejected" {
            // What was to be told of it next waits for another export.
            messages
                .iter_mut()
                .filter(of_order)
                .for_each(|message| message.state = "dead_letter");
        }
        order.status = status;
        order.version += 1;
        let (id, tenant) = (&order.id, &self.names.tenants[tenant]);
        let Fixture {
            database,
            erp,
            relay,
            ..
        } = &self.fixture;
        if status == "rejected" {
            erp.script(&[Response::Status(422)]);
        }
        let later = clock_plus(database, 300);
        database.execute(&format!(
            "UPDATE outbox SET next_attempt_at = {later} WHERE tenant_id = '{tenant}'; \
             UPDATE outbox SET next_attempt_at = '{LONG_AGO}' WHERE tenant_id = '{tenant}' AND order_id = '{id}'"
        ));
        connect(database, tenant, &erp.url(), "lookup");
        let attempts = relay.step().await;
        database.execute(&format!(
            "DELETE FROM connections WHERE tenant_id = '{tenant}'"
        ));
        assert_eq!(attempts, 1, "of {id} the export alone is due");
        writeln!(self.log, "the ERP says of {id}: {status}").expect("text takes text");
    }
}
