//! The databases: backups, upgrades, and what the program asks of Citus.

mod backup;
mod citus;
mod failover;
mod pooler;
mod statistics;
pub mod upgrade;
