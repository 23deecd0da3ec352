//! A linearizability check: the history of concurrent clients of the real binary, which is killed
//! during the run, must match a sequential model of the API.
//!
//! `event` is the history, `contract` the model, `checker` the search, `workload` the clients and
//! `run` the driver. The checker is itself tested on hand-written histories, and on deliberately
//! broken databases (`make test-breaks`).

mod broken_database;
mod checker;
mod contract;
mod event;
mod examples;
mod run;
mod workload;

use run::Plan;
use support::database::Dialect;

mod history_is_linearizable {
    use super::{Dialect, Plan, explained};

    #[test]
    fn sqlite() {
        explained(&Plan {
            dialect: Dialect::Sqlite,
            processes: 1,
            ..Plan::default()
        });
    }

    #[test]
    fn postgres() {
        explained(&Plan {
            dialect: Dialect::Postgres,
            processes: 2,
            ..Plan::default()
        });
    }
}

fn explained(plan: &Plan) {
    run::history_of(plan).unwrap_or_else(|fault| panic!("{fault}"));
}
