//! Keeps the lease table on disk and on the peer. Either copy may fail without stopping the service.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use runtime::{Clock, watch};
use tokio::sync::{Mutex, Notify};

use crate::file::{self, Uptime};
use crate::plan::Plan;
use crate::table::{Acknowledgement, Durable, GRACE_MS, Host, Table, Update};
use crate::time::Now;

/// The connection to the other node.
pub trait Peer: Send + Sync + 'static {
    /// Whether the other node has been heard recently.
    fn is_reachable(&self) -> bool;
    /// Calls the other node's [`Handle::receive`](crate::Handle::receive), with a timeout.
    fn exchange(&self, update: Update) -> impl Future<Output = Option<Acknowledgement>> + Send;
}

pub(crate) struct Store {
    /// Never locked during a call to the peer, which may be calling this node.
    pub(crate) table: Mutex<Table>,
    /// Signals that the peer has changed the table.
    pub(crate) merged: Notify,
    /// Why the last write failed.
    pub(crate) write_error: watch::Sender<Option<String>>,
    path: PathBuf,
    clock: Clock,
    /// Serializes writes. The table stays unlocked meanwhile, so a slow disk delays no reader.
    writer: Mutex<Writer>,
}

struct Writer {
    /// The file may be intact, and must not be replaced before it has been read.
    is_unread: bool,
}

impl Store {
    /// Loads the file. If the router `is_new`, a missing file is no fault.
    pub(crate) fn open(path: PathBuf, is_new: bool, plan: &Plan, clock: Clock) -> Self {
        let now = Now::read(clock);
        let (durable, error) = match file::read(&path, now) {
            Ok(durable) => (durable, None),
            Err(error) => (Durable::default(), Some(error)),
        };
        let mut table = Table::new(durable, rand::random());
        if let Some(seconds) = plan.servers.values().map(|it| it.lease_seconds).max() {
            let lease_ms = u64::from(seconds) * 1_000 + GRACE_MS;
            match &error {
                None if file::may_be_outdated(&path) => table.mark_outdated(now, lease_ms),
                None => {}
                Some(error) if is_new && error.kind() == io::ErrorKind::NotFound => {
                    table.mark_new(now, lease_ms);
                }
                Some(error) => {
                    tracing::warn!(%error, file = %path.display(), "cannot read the DHCP leases");
                    table.mark_incomplete(now, lease_ms);
                }
            }
        }
        table.set_share(plan.share);
        Self {
            table: Mutex::new(table),
            merged: Notify::new(),
            write_error: watch::Sender::new(None),
            path,
            clock,
            writer: Mutex::new(Writer {
                is_unread: error.is_some_and(|it| !file::is_lost(&it)),
            }),
        }
    }

    /// Writes all changes made so far, or sets `write_error`.
    pub(crate) async fn save(&self) {
        let (mut writer, path) = (self.writer.lock().await, self.path.display());
        let error = if writer.is_unread
            && let Err(error) = self.read_again().await
        {
            Some(format!("cannot read {path}: {error}"))
        } else {
            writer.is_unread = false;
            self.write()
                .await
                .err()
                .map(|error| format!("cannot write {path}: {error}"))
        };
        self.write_error.send(error);
    }

    async fn read_again(&self) -> io::Result<()> {
        let (path, now) = (self.path.clone(), Now::read(self.clock));
        match tokio::task::spawn_blocking(move || file::read(&path, now)).await? {
            Ok(durable) => self.table.lock().await.absorb(durable, now.ms),
            Err(error) if file::is_lost(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn write(&self) -> io::Result<()> {
        let mut table = self.table.lock().await;
        let Some(durable) = table.unsaved() else {
            return Ok(());
        };
        let bytes = file::encode(durable, Now::read(self.clock), Uptime::read())?;
        table.set_saved(true);
        drop(table);
        let path = self.path.clone();
        let written = tokio::task::spawn_blocking(move || file::write(&path, &bytes)).await;
        if !matches!(written, Ok(Ok(()))) {
            self.table.lock().await.set_saved(false);
        }
        written?
    }

    /// Saves all changes, and waits for a synchronized peer to do the same.
    pub(crate) async fn commit(&self, peer: &impl Peer) {
        let is_synchronized = self.table.lock().await.is_synchronized;
        if is_synchronized {
            self.push(peer, Vec::new()).await;
        }
        self.save().await;
    }

    /// Sends `claims` and all changes to the peer.
    pub(crate) async fn push(&self, peer: &impl Peer, mut claims: Vec<(Ipv4Addr, Host)>) {
        while peer.is_reachable() {
            let update = self
                .table
                .lock()
                .await
                .update(std::mem::take(&mut claims), Now::read(self.clock).ms);
            self.save().await;
            let Some(answer) = peer.exchange(update.clone()).await else {
                break;
            };
            if self
                .table
                .lock()
                .await
                .acknowledged(&update, answer, Now::read(self.clock))
            {
                return;
            }
        }
        self.table.lock().await.is_synchronized = false;
    }

    pub(crate) async fn receive(&self, update: &Update) -> Option<Acknowledgement> {
        let answer = self
            .table
            .lock()
            .await
            .receive(update, Now::read(self.clock))?;
        self.merged.notify_one();
        self.save().await;
        Some(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::Share;

    impl Peer for Store {
        fn is_reachable(&self) -> bool {
            true
        }

        async fn exchange(&self, update: Update) -> Option<Acknowledgement> {
            self.receive(&update).await
        }
    }

    fn open(path: PathBuf, share: Share) -> Store {
        let mut plan = Plan::default();
        plan.share = share;
        Store::open(path, true, &plan, Clock::start())
    }

    async fn grant(store: &Store, last: u8) {
        let host = Host {
            id: vec![last],
            mac: types::MacAddr([2; 6]),
            name: String::new(),
        };
        store.table.lock().await.grant(
            [192, 0, 2, last].into(),
            &host,
            Now::read(store.clock),
            60_000,
        );
    }

    fn on_disk(store: &Store) -> usize {
        let durable = file::read(&store.path, Now::read(store.clock)).unwrap();
        Table::new(durable, 0)
            .in_subnet(ipnet::Ipv4Net::default())
            .count()
    }

    #[tokio::test]
    async fn a_commit_reaches_each_disk_that_works() {
        let directory = tempfile::tempdir().unwrap();
        let [a, b] = [("a", Share::Even), ("b", Share::Odd)]
            .map(|(name, share)| open(directory.path().join(name), share));
        a.push(&b, Vec::new()).await;
        grant(&a, 100).await;
        a.commit(&b).await;
        assert_eq!([&a, &b].map(on_disk), [1, 1]);

        let obstacle = directory.path().join("a.new");
        std::fs::create_dir(&obstacle).unwrap();
        grant(&a, 102).await;
        a.commit(&b).await;
        assert!(a.write_error.get().is_some() && file::may_be_outdated(&a.path));
        assert_eq!([&a, &b].map(on_disk), [1, 2]);
        std::fs::remove_dir(obstacle).unwrap();
        a.save().await;
        assert!(a.write_error.get().is_none() && !file::may_be_outdated(&a.path));
        assert_eq!(on_disk(&a), 2);
    }

    #[tokio::test]
    async fn a_newer_file_is_kept_until_it_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let (path, body) = (directory.path().join("a"), b"tandem-leases\x02");
        let newer = [&body[..], &crc32fast::hash(body).to_be_bytes()].concat();
        std::fs::write(&path, &newer).unwrap();
        let store = open(path.clone(), Share::All);
        grant(&store, 100).await;
        store.save().await;
        assert!(
            store
                .write_error
                .cloned()
                .as_ref()
                .unwrap()
                .contains("version 2")
        );
        assert_eq!(std::fs::read(&path).unwrap(), newer);
        std::fs::remove_file(path).unwrap();
        store.save().await;
        assert_eq!(on_disk(&store), 1);
    }

    #[tokio::test]
    async fn an_unreadable_file_is_merged_once_it_can_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let [path, intact] = ["a", "b"].map(|name| directory.path().join(name));
        let earlier = open(intact.clone(), Share::All);
        grant(&earlier, 100).await;
        earlier.save().await;
        // Reading a link to itself fails even for root, but a rename would replace it.
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let store = open(path.clone(), Share::All);
        grant(&store, 101).await;
        store.save().await;
        assert!(path.is_symlink());
        std::fs::rename(intact, path).unwrap();
        store.save().await;
        assert_eq!(on_disk(&store), 2);
    }
}
