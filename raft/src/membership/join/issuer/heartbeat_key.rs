//! Provides the HA heartbeat key to a joining node.
//!
//! If this is the only node, the key is rotated first, so that the previous peer can no longer sign heartbeats.

use std::path::PathBuf;

use parking_lot::Mutex;
use runtime::files;
use tokio::sync::Notify;
use types::{Fingerprint, Name};

use super::refused_request_error;
use crate::protocol::transport::RpcFailure;

/// The heartbeat key file, and the join that last rotated the key.
#[derive(Debug)]
pub(super) struct HeartbeatKeyFile {
    /// The path of the key file; `None` if `node.toml` names none.
    file: Option<PathBuf>,
    rotation_notify: Notify,
    /// The hash of the join token for which the key was last rotated.
    rotated_for_token: Mutex<Option<Fingerprint>>,
}

impl HeartbeatKeyFile {
    pub(super) fn new(file: Option<PathBuf>) -> Self {
        Self {
            file,
            rotation_notify: Notify::new(),
            rotated_for_token: Mutex::default(),
        }
    }

    /// Reads the key file. A failure rejects the join, because a node without the key could not run but would count as
    /// a voter. `local_name` appears in the error.
    pub(super) fn read(&self, local_name: &Name) -> Result<String, RpcFailure> {
        let lacking = |what: String| {
            refused_request_error(format!(
                "{what}, and a joining node needs the heartbeat key: restore it on {local_name}, or \
                 use a token from another node; the token is still valid"
            ))
        };
        let Some(path) = &self.file else {
            return Err(lacking(format!(
                "node.toml of {local_name} names no heartbeat-key-file"
            )));
        };
        let file = format!("{} on {local_name}", path.display());
        match files::read(path) {
            Ok(key) if key.trim().is_empty() => Err(lacking(format!("{file} is empty"))),
            Ok(key) => Ok(key),
            Err(error) => Err(lacking(format!("{file} cannot be read ({})", error.source))),
        }
    }

    /// Rotates the key for the node that joins with `token`, and returns it. A retry with the same token gets the same
    /// key.
    pub(super) fn rotate(
        &self,
        local_name: &Name,
        token: Fingerprint,
    ) -> Result<String, RpcFailure> {
        // The lock serializes concurrent join requests.
        let mut rotated_for = self.rotated_for_token.lock();
        let present = self.read(local_name)?;
        let (Some(path), Some(key)) = (&self.file, identity::generate_heartbeat_key()) else {
            return Ok(present);
        };
        if *rotated_for == Some(token) {
            return Ok(present);
        }
        // Replace the target of a symbolic link, not the link.
        let path = path.canonicalize().unwrap_or_else(|_| path.clone());
        // A key that a hung disk stored later would differ from the one in use, so only the test may be given up.
        let written = files::check_writable_unless_hung(&path, key.len())
            .and_then(|()| files::replace(&path, &key, files::ReadAccess::Owner));
        if let Err(error) = written {
            // The new key may have been written despite the error.
            match files::read(&path) {
                Ok(text) if text == key => {}
                Ok(text) if text == present => {
                    tracing::warn!(%error, "heartbeat key not rotated; the joining node gets the existing key");
                    return Ok(present);
                }
                Ok(_) | Err(_) => {
                    return Err(RpcFailure::TimedOut(format!(
                        "{local_name} cannot write its heartbeat key ({error}): retry"
                    )));
                }
            }
        }
        *rotated_for = Some(token);
        self.rotation_notify.notify_one();
        Ok(key)
    }

    /// Waits until the key has been rotated since the previous call. Cancel safe; supports one waiter.
    pub(super) async fn wait_for_rotation(&self) {
        self.rotation_notify.notified().await;
    }
}
