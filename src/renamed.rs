//! The routes and settings that have been renamed. Their old names are deprecated, and keep
//! working.
//!
//! `docs/glossary.md` lists them for users, under "Deprecated names".

/// A public name, before and after it was changed.
#[derive(Clone, Copy, Debug)]
pub struct Renamed {
    /// The deprecated name, which version 0.3.0 had.
    pub old: &'static str,
    /// The name to use.
    pub new: &'static str,
}

/// Route templates. The API serves an old path with the handler of the new one, and the desk
/// redirects to the new one. Both paths of a route have their parameters in the same segments.
#[rustfmt::skip]
pub const ROUTES: &[Renamed] = &[
    Renamed { old: "/v1/stuck", new: "/v1/issues" },
    Renamed { old: "/v1/deliveries/{deliveryId}/resolve", new: "/v1/issues/{issueId}/resolve" },
    Renamed { old: "/desk/stuck", new: "/desk/issues" },
    Renamed { old: "/desk/stuck/apply", new: "/desk/issues/apply" },
    Renamed { old: "/desk/deliveries/{deliveryId}/resolve", new: "/desk/issues/{issueId}/resolve" },
    Renamed { old: "/desk/journal", new: "/desk/audit-log" },
];

/// Environment variables. An old name causes a warning at the start.
#[rustfmt::skip]
pub const SETTINGS: &[Renamed] = &[
    Renamed { old: "ORDERS_REPLAY_WINDOW", new: "ORDERS_RESPONSE_TTL" },
    Renamed { old: "ORDERS_KEY_MEMORY", new: "ORDERS_KEY_RETENTION" },
];

/// The deprecated name of a route template or a setting. `None` if it has never been renamed.
#[must_use]
pub fn old_name(new: &str) -> Option<&'static str> {
    let mut all = ROUTES.iter().chain(SETTINGS);
    all.find(|name| name.new == new).map(|name| name.old)
}

/// The names of a route template's parameters: `orderId` for `/v1/orders/{orderId}/cancel`.
pub fn parameter_names(template: &str) -> impl Iterator<Item = &str> {
    template
        .split('/')
        .filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'))
}
