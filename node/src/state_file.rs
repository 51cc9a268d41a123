//! Keeps a value in a JSON file. It holds what a restarted node must know before it hears from others, such as the
//! networks to keep off the WAN and the ended logins.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use runtime::actor::{Actor, Event};
use runtime::files::{self, ReadAccess};
use runtime::watch;
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::Instant;

const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The actor that rewrites the file whenever the value changes.
pub(crate) struct StateFile<T> {
    path: PathBuf,
    value: watch::Receiver<T>,
    /// The value that was last read from the file or synced to it.
    stored: watch::Sender<T>,
    /// When a failed write is retried; `None` if the last write succeeded.
    retry_at: Option<Instant>,
}

impl<T: Default + DeserializeOwned> StateFile<T> {
    /// Sets `value` from the file at `path`.
    pub(crate) fn restore(path: PathBuf, value: &watch::Sender<T>) -> Self {
        match read_value(&path) {
            Ok(stored) => value.send(stored),
            Err(error) => tracing::warn!("{error:#}; its contents will be learned again"),
        }
        Self {
            path,
            value: value.subscribe(),
            stored: value.get().into(),
            retry_at: None,
        }
    }

    pub(crate) fn watch_stored_value(&self) -> watch::Receiver<T> {
        self.stored.subscribe()
    }
}

impl<T: Serialize + Send + Sync + 'static> Actor for StateFile<T> {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.value.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, event: Event<()>, now: Instant) {
        if event == Event::Started {
            return;
        }
        let (path, value) = (self.path.clone(), self.value.get_and_mark_seen());
        let task = tokio::task::spawn_blocking(move || write_value(&path, &*value).map(|()| value));
        let written = task.await.unwrap_or_else(|error| Err(error.into()));
        let written = written.map(|value| self.stored.send_arc(value));
        // Log only the first failure: the write is retried indefinitely.
        if let (Err(error), None) = (&written, self.retry_at) {
            tracing::warn!("cannot store {}: {error:#}", self.path.display());
        }
        self.retry_at = written.is_err().then_some(now + WRITE_RETRY_INTERVAL);
    }
}

fn read_value<T: Default + DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    if !path.exists() {
        return Ok(T::default());
    }
    serde_json::from_str(&files::read(path)?)
        .with_context(|| format!("{} is damaged", path.display()))
}

fn write_value<T: Serialize>(path: &Path, value: &T) -> anyhow::Result<()> {
    Ok(files::replace(
        path,
        &serde_json::to_vec(value)?,
        ReadAccess::Owner,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Networks = std::collections::BTreeMap<ipnet::IpNet, types::Name>;

    #[test]
    fn stored_networks_are_read_back_and_a_damaged_file_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("networks.json");
        assert!(read_value::<Networks>(&path).unwrap().is_empty());
        let networks =
            ["192.0.2.0/24", "2001:db8:1::/64"].map(|it| (it.parse().unwrap(), "branch".into()));
        let networks = Networks::from(networks);
        write_value(&path, &networks).unwrap();
        assert_eq!(read_value::<Networks>(&path).unwrap(), networks);
        std::fs::write(&path, r#"{"192.0.2.0/2"#).unwrap();
        assert!(read_value::<Networks>(&path).is_err());
    }
}
