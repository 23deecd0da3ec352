//! Who may do what: tenants with their [API keys](api_key), and the [audit log](audit_log) of what
//! was done.

pub mod api_key;
pub mod audit_log;
