//! `TANDEM_QUIET_MACHINE` promises an optimised `TANDEM_PROGRAM` and an idle machine. Cases then run at their full
//! size, and check time limits that a dev build beside other tests cannot keep.

/// Returns `full` on a quiet machine, and `reduced` on any other.
pub(crate) fn choose<T>(full: T, reduced: T) -> T {
    match std::env::var_os("TANDEM_QUIET_MACHINE") {
        Some(_) => full,
        None => reduced,
    }
}

/// The default router, which runs `TANDEM_PROGRAM` if that is set.
pub(crate) fn router() -> lab::site::RouterSpec {
    std::env::var("TANDEM_PROGRAM").map_or_else(
        |_| crate::router(),
        |program| integration::router_running(&program),
    )
}
