//! Loads the shared key that authenticates heartbeats, and reloads it when it is replaced.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use cli::read_regular_file;
use config::bootstrap::{Bootstrap, Security};
use raft::Cluster;
use runtime::Subsystem;
use wire::PairKey;

/// Delay before rereading a key file that could not be read.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Size limit of the key file: 64 hexadecimal digits plus generous space for whitespace.
const MAX_KEY_FILE_BYTES: usize = 4 << 10;

/// Loads the heartbeat key from the file named in node.toml, if there is one.
pub(crate) fn load(bootstrap: &Bootstrap) -> anyhow::Result<Option<[u8; 32]>> {
    key_path(bootstrap).map(read).transpose()
}

/// Spawns a task that reloads the heartbeat key whenever this node generates a new one for a joining node.
pub(crate) fn spawn_reloader(
    bootstrap: &Bootstrap,
    cluster: &Cluster,
    key: PairKey,
    subsystem: &mut Subsystem,
) {
    let (Some(path), Some(membership)) = (key_path(bootstrap), cluster.membership.clone()) else {
        return;
    };
    let (path, mut shutdown) = (path.to_owned(), subsystem.shutdown());
    subsystem.spawn("heartbeat key", async move {
        let mut is_due = false;
        loop {
            // Cancel safe: all three branches only wait.
            tokio::select! {
                biased;
                () = shutdown.requested() => return,
                () = membership.heartbeat_key_rotated() => {}
                () = tokio::time::sleep(RETRY_INTERVAL), if is_due => {}
            }
            match read(&path) {
                Ok(next) => {
                    key.renew(next);
                    tracing::info!("heartbeat key replaced for a joining node");
                    is_due = false;
                }
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::error!(error, "cannot load the new heartbeat key; the joining node's heartbeats are rejected");
                    is_due = true;
                }
            }
        }
    });
}

fn key_path(bootstrap: &Bootstrap) -> Option<&Path> {
    match &bootstrap.security {
        Security::Tls {
            heartbeat_key_file, ..
        } => heartbeat_key_file.as_deref(),
        Security::InsecureLab => None,
    }
}

fn read(path: &Path) -> anyhow::Result<[u8; 32]> {
    let text = read_regular_file(path, MAX_KEY_FILE_BYTES)
        .with_context(|| format!("cannot read the heartbeat key {}", path.display()))?;
    parse(&text).with_context(|| {
        format!(
            "{} is not 64 hexadecimal digits; make one with 'openssl rand -hex 32' and copy it to \
             both nodes",
            path.display()
        )
    })
}

/// Parses a key of 64 hexadecimal digits, ignoring surrounding whitespace.
pub(crate) fn parse(text: &str) -> Option<[u8; 32]> {
    let text = text.trim();
    if text.len() != 64 || !text.is_ascii() {
        return None;
    }
    let mut key = [0; 32];
    for (index, byte) in key.iter_mut().enumerate() {
        *byte = u8::from_str_radix(text.get(2 * index..2 * index + 2)?, 16).ok()?;
    }
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_key_is_exactly_64_hexadecimal_digits() {
        assert_eq!(parse(&format!("{}\n", "0f".repeat(32))), Some([15; 32]));
        assert_eq!(parse(&"0f".repeat(31)), None);
        assert_eq!(parse(&"zz".repeat(32)), None);
        assert_eq!(parse(""), None);
    }
}
