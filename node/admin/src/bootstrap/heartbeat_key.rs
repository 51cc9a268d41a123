//! Loads the shared key that authenticates heartbeats, and reloads it when it is replaced.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use cli::read_regular_file;
use config::bootstrap::{Bootstrap, MemberAuthentication};
use identity::Certificate;
use raft::{Cluster, MembershipAdminHandle};
use runtime::Actor;
use runtime::actor::Event;
use types::Instant;
use wire::SharedHmacKey;

const RELOAD_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Size limit of the key file: 64 hexadecimal digits plus generous space for whitespace.
const MAX_KEY_FILE_BYTES: usize = 4 << 10;

/// Loads the heartbeat key from the file named in node.toml, if there is one.
pub fn load(bootstrap: &Bootstrap) -> anyhow::Result<Option<[u8; 32]>> {
    let read = |path| read_key_file(path, restore_count(bootstrap));
    key_path(bootstrap).map(read).transpose()
}

/// The restore count of this member's certificate. The start of Raft reports a file that cannot be read.
fn restore_count(bootstrap: &Bootstrap) -> u32 {
    let MemberAuthentication::Tls { certificate, .. } = &bootstrap.member_authentication else {
        return 0;
    };
    let pem = runtime::files::read_bytes(certificate).unwrap_or_default();
    let chain = Certificate::all_from_pem(&pem).unwrap_or_default();
    chain.first().map_or(0, Certificate::restore_count)
}

/// Reloads the heartbeat key whenever this node generates a new one for a joining node.
pub struct KeyReloader {
    path: PathBuf,
    restore_count: u32,
    membership: MembershipAdminHandle,
    key: SharedHmacKey,
    retry_at: Option<Instant>,
}

impl KeyReloader {
    /// Returns `None` if the node has no key file.
    pub fn new(bootstrap: &Bootstrap, cluster: &Cluster, key: SharedHmacKey) -> Option<Self> {
        Some(Self {
            path: key_path(bootstrap)?.to_owned(),
            restore_count: restore_count(bootstrap),
            membership: cluster.membership.clone()?,
            key,
            retry_at: None,
        })
    }
}

impl Actor for KeyReloader {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.membership.wait_for_heartbeat_key_rotation().await;
        Some(())
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, event: Event<()>, now: Instant) {
        if event == Event::Started {
            return;
        }
        self.retry_at = None;
        match read_key_file(&self.path, self.restore_count) {
            Ok(next) => {
                self.key.rotate(next);
                tracing::info!("heartbeat key replaced for a joining node");
            }
            Err(error) => {
                let error = format!("{error:#}");
                tracing::error!(
                    error,
                    "cannot load the new heartbeat key; the joining node's heartbeats are rejected"
                );
                self.retry_at = Some(now + RELOAD_RETRY_INTERVAL);
            }
        }
    }
}

fn key_path(bootstrap: &Bootstrap) -> Option<&Path> {
    match &bootstrap.member_authentication {
        MemberAuthentication::Tls {
            heartbeat_key_file, ..
        } => heartbeat_key_file.as_deref(),
        MemberAuthentication::InsecureLab => None,
    }
}

/// A restored cluster derives another key from the same file, so that it accepts neither the heartbeats nor the login
/// tokens of the old machines.
fn read_key_file(path: &Path, restore_count: u32) -> anyhow::Result<[u8; 32]> {
    let text = read_regular_file(path, MAX_KEY_FILE_BYTES)
        .with_context(|| format!("cannot read the heartbeat key {}", path.display()))?;
    let key = parse_hex_key(&text).with_context(|| {
        format!(
            "{} is not 64 hexadecimal digits; make one with 'openssl rand -hex 32' and copy it to \
             both nodes",
            path.display()
        )
    })?;
    if restore_count == 0 {
        return Ok(key);
    }
    Ok(identity::fingerprint(&[key.as_slice(), &restore_count.to_be_bytes()].concat()).0)
}

/// Parses a key of 64 hexadecimal digits, ignoring surrounding whitespace.
pub(crate) fn parse_hex_key(text: &str) -> Option<[u8; 32]> {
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
        assert_eq!(
            parse_hex_key(&format!("{}\n", "0f".repeat(32))),
            Some([15; 32])
        );
        assert_eq!(parse_hex_key(&"0f".repeat(31)), None);
        assert_eq!(parse_hex_key(&"zz".repeat(32)), None);
        assert_eq!(parse_hex_key(""), None);
    }
}
