//! The W3C `traceparent` of the work in progress. The HTTP client adds it to every request, so no
//! connector has to pass it along.

tokio::task_local! {
    static CURRENT: Option<String>;
}

/// The `traceparent` of the innermost scope.
#[must_use]
pub fn current() -> Option<String> {
    CURRENT.try_with(Clone::clone).ok().flatten()
}

/// Runs `work` with this `traceparent`. Tasks that it spawns do not inherit it.
pub fn scope<F: Future>(traceparent: Option<String>, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(traceparent, work)
}

/// Like [`scope`], for blocking work.
pub fn sync_scope<T>(traceparent: Option<String>, work: impl FnOnce() -> T) -> T {
    CURRENT.sync_scope(traceparent, work)
}
