//! The inbox's own queries. What the API and the list of issues also need is in
//! [`crate::store::shop`].

pub mod applied_snapshots;
pub mod event_queue;
pub mod past_commands;
pub mod shop_poll;
