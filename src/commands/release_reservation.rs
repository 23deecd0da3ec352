//! `reservations.release`: makes a reservation's stock available again.

use model::body::{Body, Empty};

use super::create_reservation::reservation_path;
use super::{Command, Method, Spec};
use crate::access::api_key::Scope;
use crate::db::{self, DbError};
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::problem::{Code, Links, Problem};
use crate::stock::reservation::{self, Found, ReservationState};

/// The reservation to release.
#[derive(Clone, Debug)]
pub(crate) struct ReleaseReservation {
    reservation_id: String,
}

impl Command for ReleaseReservation {
    const SPEC: Spec = Spec {
        name: "reservations.release",
        method: Method::Post,
        route: "/v1/reservations/{reservationId}/release",
        scope: Scope::StockWrite,
        body: Empty::SCHEMA,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<ReleaseReservation, Problem> {
        intent.parse::<Empty>()?;
        Ok(ReleaseReservation {
            reservation_id: intent.parameter("reservationId").to_owned(),
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        tx.extend_lock_timeout()?;
        let found =
            reservation::release(tx.db, &tx.request.tenant_id, &self.reservation_id, tx.now)?;
        let Some(found) = found else {
            return Err(Problem::new(
                Code::ReservationNotFound,
                "There is no reservation with this ID.",
            )
            .into());
        };
        let path = reservation_path(&self.reservation_id);
        match found.state {
            ReservationState::Reserved => Ok(CommandOutput {
                status: 200,
                state: "released",
                id_field: "reservationId",
                id: self.reservation_id,
                path,
                order_id: found.order_id,
                has_message: false,
            }),
            ReservationState::Released(_) | ReservationState::Expired(_) => {
                Err(already_released(found, path).into())
            }
        }
    }

    /// An expired reservation is released although the request is rejected. The clock may be ahead,
    /// and the reservation would then hold its stock again.
    fn on_rejection(tx: &mut Tx<'_>, problem: &Problem) -> Result<(), DbError> {
        if problem.code == Code::ReservationAlreadyReleased {
            tx.extend_lock_timeout()?;
            let reservation_id = tx.request.intent.parameter("reservationId");
            reservation::release(tx.db, &tx.request.tenant_id, reservation_id, tx.now)?;
        }
        Ok(())
    }
}

fn already_released(found: Found, path: String) -> Problem {
    let detail = match found.state {
        ReservationState::Expired(time) => {
            format!("The reservation expired at {}.", db::rfc3339(time))
        }
        ReservationState::Released(time) => {
            format!("The reservation was released at {}.", db::rfc3339(time))
        }
        ReservationState::Reserved => "The reservation holds nothing.".to_owned(),
    };
    Problem {
        order_id: found.order_id,
        links: Links::default().with("reservation", path),
        ..Problem::new(Code::ReservationAlreadyReleased, detail)
    }
}
