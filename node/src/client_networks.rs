//! Keeps the client networks that the data plane remembers in a file, so that a restarted node recognizes the replies
//! of encrypted services before its peers return.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use forwarding::model::site_networks::SeenClientNetworks;
use runtime::actor::{Actor, Event};
use runtime::files::{self, ReadAccess};
use runtime::watch;
use types::Instant;

const FILE_NAME: &str = "client-networks.json";
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The actor that rewrites the file whenever the data plane has seen a new network.
pub(crate) struct ClientNetworkFile {
    path: PathBuf,
    networks: watch::Receiver<SeenClientNetworks>,
    /// When a failed write is retried; `None` if the last write succeeded.
    retry_at: Option<Instant>,
}

impl ClientNetworkFile {
    /// Passes the stored networks to `data_plane`, which must not forward yet.
    pub(crate) fn restore(data_directory: &Path, data_plane: &forwarding::Handle) -> Self {
        let (path, seen) = (
            data_directory.join(FILE_NAME),
            data_plane.seen_client_networks(),
        );
        match read_networks(&path) {
            Ok(stored) => seen.send(stored),
            Err(error) => tracing::warn!("{error:#}; the client networks will be learned again"),
        }
        Self {
            path,
            networks: seen.subscribe(),
            retry_at: None,
        }
    }
}

impl Actor for ClientNetworkFile {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.networks.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, event: Event<()>, now: Instant) {
        if event == Event::Started {
            return;
        }
        let (path, networks) = (self.path.clone(), self.networks.get_and_mark_seen());
        let task = tokio::task::spawn_blocking(move || write_networks(&path, &networks));
        let written = task.await.unwrap_or_else(|error| Err(error.into()));
        // Log only the first failure: the write is retried indefinitely.
        if let (Err(error), None) = (&written, self.retry_at) {
            tracing::warn!("cannot store the client networks: {error:#}");
        }
        self.retry_at = written.is_err().then_some(now + WRITE_RETRY_INTERVAL);
    }
}

fn read_networks(path: &Path) -> anyhow::Result<SeenClientNetworks> {
    if !path.exists() {
        return Ok(SeenClientNetworks::new());
    }
    serde_json::from_str(&files::read(path)?)
        .with_context(|| format!("{} is damaged", path.display()))
}

fn write_networks(path: &Path, networks: &SeenClientNetworks) -> anyhow::Result<()> {
    Ok(files::replace(
        path,
        &serde_json::to_vec(networks)?,
        ReadAccess::Owner,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_networks_are_read_back_and_a_damaged_file_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE_NAME);
        assert!(read_networks(&path).unwrap().is_empty());
        let networks =
            ["192.0.2.0/24", "2001:db8:1::/64"].map(|it| (it.parse().unwrap(), "branch".into()));
        let networks = SeenClientNetworks::from(networks);
        write_networks(&path, &networks).unwrap();
        assert_eq!(read_networks(&path).unwrap(), networks);
        std::fs::write(&path, r#"{"192.0.2.0/2"#).unwrap();
        assert!(read_networks(&path).is_err());
    }
}
