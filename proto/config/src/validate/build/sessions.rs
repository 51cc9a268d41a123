//! Builds the `sessions` settings of a router.

use core::time::Duration;

use types::SessionLimits;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::Leaf;
use crate::schema::sessions::{
    DNS_TIMEOUT, MAX_PER_HOST, MAX_SESSIONS, SESSIONS, TCP_CLOSING_TIMEOUT, TCP_TIME_WAIT_TIMEOUT,
};

pub(super) fn limits(router: &Block) -> Result<SessionLimits, Problem> {
    let per_host = router
        .block(&SESSIONS)
        .map(|it| it.find::<u32>(&MAX_PER_HOST));
    Ok(SessionLimits {
        max_sessions: number(router, &MAX_SESSIONS)? as usize,
        max_per_host: per_host.transpose()?.flatten().map(|it| it as usize),
        tcp_closing: millis(router, &TCP_CLOSING_TIMEOUT)?,
        tcp_time_wait: millis(router, &TCP_TIME_WAIT_TIMEOUT)?,
    })
}

pub(super) fn dns_timeout(router: &Block) -> Result<Duration, Problem> {
    millis(router, &DNS_TIMEOUT)
}

fn millis(router: &Block, leaf: &'static Leaf) -> Result<Duration, Problem> {
    number(router, leaf).map(|it| Duration::from_millis(it.into()))
}

fn number(router: &Block, leaf: &'static Leaf) -> Result<u32, Problem> {
    match router.block(&SESSIONS) {
        Some(sessions) => sessions.get(leaf),
        None => leaf
            .default_value()
            .and_then(|it| it.parse().ok())
            .ok_or_else(|| router.missing(leaf)),
    }
}
