//! The database layer: PostgreSQL, Citus or SQLite behind one connection type, [`Db`].
//!
//! Callers write one Diesel expression, and [`on_db!`](crate::on_db) compiles it for both backends.
//! Async code gets a connection from [`Pool::run`]. The files depend on each other in this order:
//!
//! `pools → {watchdog, wal} → pool → pooled → connect → connection → {postgres, error}`

pub mod backup;
mod batches;
mod citus;
mod clock;
mod connect;
mod connection;
mod cursor;
mod due;
mod error;
mod identity;
pub(crate) mod legacy;
mod migrate;
mod migration_status;
mod pool;
mod pooled;
mod pools;
mod postgres;
mod probe;
mod relay_lock;
pub mod schema;
mod sqlite;
mod statistics;
mod tenants;
mod text_enum;
mod timeline;
mod unprepared;
mod wal;
mod watchdog;

pub use citus::{Reached, of_all_tenants, of_each_tenant};
pub use clock::Clock;
pub use connection::{Db, LOCK_WAIT};
pub use cursor::Cursor;
pub use due::Waiting;
pub(crate) use error::ERROR_LOG;
pub use error::{DbError, OpenError};
pub use identity::refuse_foreign;
pub use migrate::{
    ConvertRows, MigrateError, migrate, migrate_unless_served, migration_status, require_migrated,
    revert,
};
pub use migration_status::{KnownMigration, MigrationStatus, VersionMismatch};
pub use model::time::{Timestamp, from_rfc3339, rfc3339};
pub use pool::{Pool, Usage};
pub use pools::Pools;
pub use postgres::Postgres;
pub use relay_lock::RelayLock;
pub use tenants::{earliest_sql, tenants_where_any};
pub use unprepared::Unprepared;
pub use wal::{TruncateError, truncate as truncate_wal};
