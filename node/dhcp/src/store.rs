//! Keeps the lease table on disk and on the peer.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use tokio::sync::{Mutex, Notify, watch};

use crate::file;
use crate::table::{Acknowledgement, Host, Table, Update};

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
    /// Serializes writes. The table stays unlocked meanwhile, so a slow disk delays no reader.
    writer: Mutex<()>,
}

impl Store {
    pub(crate) fn new(path: PathBuf, table: Table) -> Self {
        Self {
            table: Mutex::new(table),
            merged: Notify::new(),
            write_error: watch::Sender::new(None),
            path,
            writer: Mutex::new(()),
        }
    }

    /// Writes all changes made so far, and returns whether they are on disk.
    pub(crate) async fn save(&self) -> bool {
        let _writer = self.writer.lock().await;
        let mut table = self.table.lock().await;
        let Some(bytes) = table.unsaved().map(file::encode) else {
            return true;
        };
        table.set_saved(true);
        drop(table);
        let path = self.path.clone();
        let written = tokio::task::spawn_blocking(move || file::write(&path, &bytes?)).await;
        let error = written.map_err(io::Error::other).flatten().err();
        if error.is_some() {
            self.table.lock().await.set_saved(false);
        }
        self.write_error.send_replace(
            error
                .as_ref()
                .map(|error| format!("cannot write {}: {error}", self.path.display())),
        );
        error.is_none()
    }

    /// Saves all changes, and waits for a synchronized peer to do the same. Returns whether they
    /// are on the local disk.
    pub(crate) async fn commit(&self, peer: &impl Peer) -> bool {
        let is_synchronized = self.table.lock().await.is_synchronized;
        if is_synchronized {
            self.push(peer, Vec::new()).await;
        }
        self.save().await
    }

    /// Sends `claims` and all changes to the peer.
    pub(crate) async fn push(&self, peer: &impl Peer, mut claims: Vec<(Ipv4Addr, Host)>) {
        while peer.is_reachable() {
            let update = self.table.lock().await.update(std::mem::take(&mut claims));
            if !self.save().await {
                break;
            }
            let Some(answer) = peer.exchange(update.clone()).await else {
                break;
            };
            if self.table.lock().await.acknowledged(&update, &answer) {
                return;
            }
        }
        self.table.lock().await.is_synchronized = false;
    }

    pub(crate) async fn receive(&self, update: &Update, now_ms: u64) -> Option<Acknowledgement> {
        let answer = self.table.lock().await.receive(update, now_ms)?;
        self.merged.notify_one();
        self.save().await.then_some(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{Durable, Share};

    impl Peer for Store {
        fn is_reachable(&self) -> bool {
            true
        }

        async fn exchange(&self, update: Update) -> Option<Acknowledgement> {
            self.receive(&update, 1).await
        }
    }

    #[tokio::test]
    async fn a_commit_reaches_both_disks_and_fails_without_the_local_one() {
        let directory = tempfile::tempdir().unwrap();
        let [a, b] = [("a", Share::Even), ("b", Share::Odd)].map(|(name, share)| {
            let mut table = Table::new(Durable::default(), 0);
            table.set_share(share);
            Store::new(directory.path().join(name), table)
        });
        let address = Ipv4Addr::new(192, 0, 2, 100);
        let host = Host {
            id: vec![1],
            mac: types::MacAddr([2; 6]),
            name: String::new(),
        };
        let on_disk = |store: &Store| {
            let durable = file::decode(&std::fs::read(&store.path).unwrap()).unwrap();
            Table::new(durable, 0).get(address).unwrap().expires_ms()
        };
        a.push(&b, Vec::new()).await;
        a.table.lock().await.grant(address, &host, 1, 10);
        assert!(a.commit(&b).await);
        assert_eq!([&a, &b].map(on_disk), [10, 10]);

        let obstacle = directory.path().join("a.new");
        std::fs::create_dir(&obstacle).unwrap();
        a.table.lock().await.grant(address, &host, 2, 20);
        assert!(!a.commit(&b).await && a.write_error.borrow().is_some());
        assert_eq!([&a, &b].map(on_disk), [10, 10]);
        std::fs::remove_dir(obstacle).unwrap();
        assert!(a.commit(&b).await);
        assert_eq!(on_disk(&a), 20);
    }
}
