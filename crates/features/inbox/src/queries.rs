//! The inbox's own queries. What the API and the list of issues also need is in
//! [`order_service::connections::shop`].

pub mod applied_snapshots;
pub mod event_queue;
pub mod past_commands;
pub mod retention;
pub mod shop_poll;
