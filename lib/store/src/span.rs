//! Carries the node's span to another thread, so that a `debug!` there names its node.

/// Returns a function that runs `work` in the span that is current now.
pub(crate) fn in_current_span<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let span = tracing::Span::current();
    move || span.in_scope(work)
}
