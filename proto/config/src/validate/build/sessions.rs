//! Builds the `sessions` settings of a router.

use core::time::Duration;

use types::SessionLimits;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::sessions::{
    DNS_TIMEOUT, MAX_SESSIONS, MAX_SESSIONS_PER_HOST, SESSIONS, TCP_CLOSING_TIMEOUT,
    TCP_TIME_WAIT_TIMEOUT,
};

pub(super) fn build_session_limits(router: &Block) -> Result<SessionLimits, Problem> {
    let block = router.child_or_self(&SESSIONS);
    Ok(SessionLimits {
        max_sessions: block.get::<u32>(&MAX_SESSIONS)? as usize,
        max_sessions_per_host: block
            .find::<u32>(&MAX_SESSIONS_PER_HOST)?
            .map(|it| it as usize),
        tcp_closing_timeout: block.get_millis(&TCP_CLOSING_TIMEOUT)?,
        tcp_time_wait_timeout: block.get_millis(&TCP_TIME_WAIT_TIMEOUT)?,
    })
}

pub(super) fn dns_timeout(router: &Block) -> Result<Duration, Problem> {
    router.child_or_self(&SESSIONS).get_millis(&DNS_TIMEOUT)
}
