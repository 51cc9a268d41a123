//! Provides the HA heartbeat key to a joining node.
//!
//! If this is the only node, the key is rotated first, so that the previous peer can no longer sign
//! heartbeats.

use std::path::PathBuf;

use identity::files;
use parking_lot::Mutex;
use tokio::sync::Notify;
use types::{Fingerprint, Name};

use super::refused;
use crate::protocol::transport::Failure;

/// The file with it, and who brought the one that is in it.
#[derive(Debug)]
pub(super) struct HeartbeatKey {
    /// `None` where node.toml names none.
    file: Option<PathBuf>,
    renewed: Notify,
    /// By the token.
    brought_by: Mutex<Option<Fingerprint>>,
}

impl HeartbeatKey {
    pub(super) fn new(file: Option<PathBuf>) -> Self {
        Self {
            file,
            renewed: Notify::new(),
            brought_by: Mutex::default(),
        }
    }

    /// The file's text. A node could not run without it, and would take a vote all the same; `me` is where it is lacking.
    pub(super) fn read(&self, me: &Name) -> Result<String, Failure> {
        let lacking = |what: &str| {
            refused(format!(
                "{what}, and a joining node needs the heartbeat key: restore it on {me}, or \
                 use a token from another node; the token is still valid"
            ))
        };
        let Some(path) = &self.file else {
            return Err(lacking(&format!(
                "node.toml of {me} names no heartbeat-key-file"
            )));
        };
        match files::read(path) {
            Ok(key) if key.trim().is_empty() => {
                Err(lacking(&format!("{} on {me} is empty", path.display())))
            }
            Ok(key) => Ok(key),
            Err(error) => Err(lacking(&format!(
                "{} on {me} cannot be read ({})",
                path.display(),
                error.source
            ))),
        }
    }

    /// The key that the holder of `token` brings: the same one, however often it asks.
    pub(super) fn renew(&self, me: &Name, token: Fingerprint) -> Result<String, Failure> {
        // One question after the other.
        let mut brought_by = self.brought_by.lock();
        let present = self.read(me)?;
        let (Some(path), Some(key)) = (&self.file, identity::pair_key()) else {
            return Ok(present);
        };
        if *brought_by == Some(token) {
            return Ok(present);
        }
        // What a link leads to is replaced, and not the link.
        let path = path.canonicalize().unwrap_or_else(|_| path.clone());
        if let Err(error) = files::replace(&path, &key, files::Readers::Owner) {
            // The new one may be there all the same.
            match files::read(&path) {
                Ok(text) if text == key => {}
                Ok(text) if text == present => {
                    tracing::warn!(%error, "heartbeat key not rotated; the joining node gets the existing key");
                    return Ok(present);
                }
                Ok(_) | Err(_) => {
                    return Err(Failure::Late(format!(
                        "{me} cannot write its heartbeat key ({error}): retry"
                    )));
                }
            }
        }
        *brought_by = Some(token);
        self.renewed.notify_one();
        Ok(key)
    }

    /// Returns when the file has another key than at the last call. Cancel safe, for one who waits.
    pub(super) async fn renewed(&self) {
        self.renewed.notified().await;
    }
}
