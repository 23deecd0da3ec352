//! The database layer: failover, poolers, Citus, backups, migrations, upgrades and the schema.

mod backup;
mod backup_script;
mod citus;
mod durability;
mod failover;
mod identity;
pub mod migrations;
mod pooler;
mod real_citus;
mod schema;
mod statistics;
#[cfg(feature = "postgres-tls")]
mod tls;
pub mod upgrade;
