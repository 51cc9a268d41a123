//! The clients of the servers that a node contacts by itself.
//!
//! No function has a time limit of its own, so callers set one. Errors contain no secret, and no path of a URL.

pub mod acme;
pub mod dns;
pub mod dns_update;
pub mod dyndns2;
pub mod http;
pub mod mail;
mod network;
pub mod program;
pub mod radius;
pub mod sftp;
pub mod trap;

use std::time::Duration;

pub use network::{Network, Path, connect, start_tls, tls_client};

const MAX_ERROR_BYTES: usize = 400;

/// The context of an error after which the server forbids an early retry.
#[derive(Clone, Copy, Debug)]
pub struct RetryAfter(pub Duration);

impl std::fmt::Display for RetryAfter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "the next attempt is after {} minutes, or a change of the settings",
            self.0.as_secs() / 60
        )
    }
}

/// `error` and its causes on one short line. They may quote a server, so control characters become spaces.
pub fn describe(error: &anyhow::Error) -> String {
    let pause = error.downcast_ref::<RetryAfter>().map(ToString::to_string);
    let mut causes: Vec<_> = error
        .chain()
        .map(ToString::to_string)
        .filter(|it| Some(it) != pause.as_ref())
        .collect();
    // Some errors repeat their source in their own text.
    causes.dedup_by(|cause, outer| outer.ends_with(cause.as_str()));
    let mut text = causes.join(": ").replace(char::is_control, " ");
    if text.ends_with("UnknownIssuer") {
        text += "; for a private authority, set ca-certificate";
    } else if text.ends_with("InvalidContentType") {
        text += "; the server does not expect TLS on this port";
    }
    let text = text
        .get(..text.floor_char_boundary(MAX_ERROR_BYTES))
        .unwrap_or_default();
    pause.map_or_else(|| text.to_owned(), |pause| format!("{text}; {pause}"))
}
