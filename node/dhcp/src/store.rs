//! Keeps the lease table on disk and on the peer. Either copy may fail without stopping the service.
//!
//! No call blocks. The caller attaches a waiter, such as an ACK, to a write or an exchange, and gets it back when that
//! has ended.

use std::io;
use std::mem::take;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use runtime::watch;
use tokio::task::JoinSet;

use crate::file::{self, Uptime};
use crate::plan::Plan;
use crate::table::{Acknowledgement, Durable, GRACE_MS, Host, Share, Table, Update};
use crate::time::Now;

pub(crate) enum DiskResult {
    Read(io::Result<Durable>),
    Written(io::Result<()>),
}

/// The lease table, and the waiters `T` for its copies.
pub(crate) struct Store<T> {
    pub(crate) table: Table,
    /// Why the last write failed.
    pub(crate) write_error: Option<String>,
    /// Whether the table is replicated. It is sent again to ask for an exchange.
    pub(crate) replication: watch::Sender<bool>,
    path: PathBuf,
    /// The file may be intact, and must not be replaced before it has been read.
    is_unread: bool,
    /// The running read or write, if any.
    disk: JoinSet<DiskResult>,
    is_save_requested: bool,
    for_disk: Waiters<T>,
    for_peer: Waiters<T>,
    claims: Vec<(Ipv4Addr, Host)>,
    /// The update that the peer has not answered yet.
    sent: Option<Update>,
}

/// Waiters for the running operation, and those that arrived too late for it.
struct Waiters<T> {
    current: Vec<T>,
    next: Vec<T>,
}

impl<T> Waiters<T> {
    const NONE: Self = Self {
        current: Vec::new(),
        next: Vec::new(),
    };

    fn begin(&mut self) {
        self.current.append(&mut self.next);
    }

    fn len(&self) -> usize {
        self.current.len() + self.next.len()
    }
}

impl<T> Store<T> {
    /// Loads the file. If the router `is_new`, a missing file is no fault.
    pub(crate) fn open(path: PathBuf, is_new: bool, plan: &Plan, now: Now) -> Self {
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
            table,
            write_error: None,
            replication: watch::Sender::default(),
            path,
            is_unread: error.is_some_and(|it| !file::is_lost(&it)),
            disk: JoinSet::new(),
            is_save_requested: false,
            for_disk: Waiters::NONE,
            for_peer: Waiters::NONE,
            claims: Vec::new(),
            sent: None,
        }
    }

    /// Applies `plan`, and returns the waiters for a peer that it no longer has.
    pub(crate) fn apply(&mut self, plan: &Plan) -> Vec<T> {
        self.table.set_share(plan.share);
        let replicates = plan.has_leases && plan.share != Share::All;
        self.replication.send_if_changed(replicates);
        if self.table.is_synchronized && replicates {
            return Vec::new();
        }
        self.abandon_peer()
    }

    pub(crate) fn waiting(&self) -> usize {
        self.for_disk.len() + self.for_peer.len()
    }

    /// Requests a write of all changes made so far. [`Store::poll_disk`] returns `waiter` after it, even if it fails.
    pub(crate) fn save(&mut self, waiter: Option<T>) {
        self.for_disk.next.extend(waiter);
        self.is_save_requested = true;
    }

    /// Like [`Store::save`], but if the peer is synchronized, [`Store::exchanged`] returns `waiter` instead.
    pub(crate) fn commit(&mut self, waiter: Option<T>) {
        if self.table.is_synchronized {
            self.for_peer.next.extend(waiter);
            self.replication.send(true);
        } else {
            self.save(waiter);
        }
    }

    /// Asks a synchronized peer to assign one of its addresses. [`Store::exchanged`] returns `waiter`.
    pub(crate) fn claim(&mut self, claim: (Ipv4Addr, Host), waiter: T) {
        self.claims.push(claim);
        self.commit(Some(waiter));
    }

    /// The next message for the peer. The table must be saved before it is sent.
    pub(crate) fn update(&mut self, now: Now) -> Update {
        self.for_peer.begin();
        let update = self.table.update(take(&mut self.claims), now.ms);
        self.sent.insert(update).clone()
    }

    /// Records the result of the last update. Returns whether the peer is up to date, and the waiters that are done.
    pub(crate) fn exchanged(
        &mut self,
        answer: Option<Acknowledgement>,
        now: Now,
    ) -> (bool, Vec<T>) {
        let Some((update, answer)) = self.sent.take().zip(answer) else {
            return (false, self.abandon_peer());
        };
        if self.table.acknowledged(&update, answer, now) {
            (true, take(&mut self.for_peer.current))
        } else {
            (false, Vec::new())
        }
    }

    fn abandon_peer(&mut self) -> Vec<T> {
        self.table.is_synchronized = false;
        (self.sent, self.claims) = (None, Vec::new());
        self.for_peer.begin();
        take(&mut self.for_peer.current)
    }

    /// Waits for the running read or write, whose result goes to [`Store::poll_disk`]. Cancel safe.
    pub(crate) async fn disk_result(&mut self) -> Option<DiskResult> {
        let joined = self.disk.join_next().await?;
        Some(joined.unwrap_or_else(|error| DiskResult::Written(Err(error.into()))))
    }

    /// Records `result`, and starts a requested write if the disk is idle. Returns the waiters that are done.
    pub(crate) fn poll_disk(&mut self, result: Option<DiskResult>, now: Now) -> Vec<T> {
        let mut done = match result {
            None => Vec::new(),
            Some(DiskResult::Written(result)) => self.finish("write", result),
            Some(DiskResult::Read(Err(error))) if !file::is_lost(&error) => {
                self.finish("read", Err(error))
            }
            Some(DiskResult::Read(read)) => {
                if let Ok(durable) = read {
                    self.table.absorb(durable, now.ms);
                }
                (self.is_unread, self.is_save_requested) = (false, true);
                Vec::new()
            }
        };
        if self.disk.is_empty() && take(&mut self.is_save_requested) {
            self.for_disk.begin();
            if self.is_unread {
                let path = self.path.clone();
                self.disk
                    .spawn_blocking(move || DiskResult::Read(file::read(&path, now)));
            } else if let Some(durable) = self.table.unsaved() {
                let path = self.path.clone();
                let bytes = file::encode(durable, now, Uptime::read());
                self.table.set_saved(true);
                let write =
                    move || DiskResult::Written(bytes.and_then(|it| file::write(&path, &it)));
                self.disk.spawn_blocking(write);
            } else {
                done.append(&mut self.for_disk.current);
            }
        }
        done
    }

    fn finish(&mut self, verb: &str, result: io::Result<()>) -> Vec<T> {
        let path = self.path.display();
        self.write_error = result.err().map(|it| format!("cannot {verb} {path}: {it}"));
        if self.write_error.is_some() {
            self.table.set_saved(false);
        }
        take(&mut self.for_disk.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Store = super::Store<u8>;

    const NOW: Now = Now {
        ms: 1 << 40,
        unix_ms: 1 << 40,
    };

    fn open(path: PathBuf, share: Share) -> Store {
        let mut plan = Plan::default();
        plan.share = share;
        Store::open(path, true, &plan, NOW)
    }

    fn grant(store: &mut Store, last: u8) {
        let host = Host {
            id: vec![last],
            mac: types::MacAddr([2; 6]),
            name: String::new(),
        };
        store
            .table
            .grant([192, 0, 2, last].into(), &host, NOW, 60_000);
    }

    /// Writes the table, and returns the waiters that are done.
    async fn save(store: &mut Store) -> Vec<u8> {
        store.save(None);
        let mut done = store.poll_disk(None, NOW);
        while let Some(result) = store.disk_result().await {
            done.extend(store.poll_disk(Some(result), NOW));
        }
        done
    }

    async fn exchange(from: &mut Store, to: &mut Store) -> (bool, Vec<u8>) {
        let update = from.update(NOW);
        save(from).await;
        let answer = to.table.receive(&update, NOW);
        save(to).await;
        from.exchanged(answer, NOW)
    }

    async fn synchronized_pair(directory: &std::path::Path) -> [Store; 2] {
        let [mut a, mut b] = [("a", Share::Even), ("b", Share::Odd)]
            .map(|(name, share)| open(directory.join(name), share));
        while !exchange(&mut a, &mut b).await.0 {}
        [a, b]
    }

    fn on_disk(store: &Store) -> usize {
        Table::new(file::read(&store.path, NOW).unwrap(), 0)
            .in_subnet(ipnet::Ipv4Net::default())
            .count()
    }

    #[tokio::test]
    async fn a_commit_reaches_each_disk_that_works() {
        let directory = tempfile::tempdir().unwrap();
        let [mut a, mut b] = synchronized_pair(directory.path()).await;
        grant(&mut a, 100);
        a.commit(Some(1));
        assert!(save(&mut a).await.is_empty());
        assert_eq!(exchange(&mut a, &mut b).await, (true, vec![1]));
        assert_eq!([&a, &b].map(on_disk), [1, 1]);

        let obstacle = directory.path().join("a.new");
        std::fs::create_dir(&obstacle).unwrap();
        grant(&mut a, 102);
        a.commit(Some(2));
        assert_eq!(exchange(&mut a, &mut b).await, (true, vec![2]));
        assert!(a.write_error.is_some() && file::may_be_outdated(&a.path));
        assert_eq!([&a, &b].map(on_disk), [1, 2]);
        std::fs::remove_dir(obstacle).unwrap();
        save(&mut a).await;
        assert!(a.write_error.is_none() && !file::may_be_outdated(&a.path));
        assert_eq!(on_disk(&a), 2);
    }

    #[tokio::test]
    async fn a_change_during_an_exchange_waits_for_the_next_one_unless_the_peer_fails() {
        let directory = tempfile::tempdir().unwrap();
        let [mut a, mut b] = synchronized_pair(directory.path()).await;
        let answer = b.table.receive(&a.update(NOW), NOW);
        a.commit(Some(1));
        assert_eq!(a.exchanged(answer, NOW), (true, vec![]));
        a.update(NOW);
        a.commit(Some(2));
        assert_eq!(a.exchanged(None, NOW), (false, vec![1, 2]));
        a.commit(Some(3));
        assert_eq!(save(&mut a).await, [3]);
    }

    #[tokio::test]
    async fn a_change_during_a_write_waits_for_the_next_one() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = open(directory.path().join("a"), Share::All);
        for last in [1, 2] {
            grant(&mut store, last);
            store.commit(Some(last));
            assert!(store.poll_disk(None, NOW).is_empty());
        }
        for last in [1, 2] {
            let result = store.disk_result().await;
            assert_eq!(on_disk(&store), usize::from(last));
            assert_eq!(store.poll_disk(result, NOW), [last]);
        }
    }

    #[tokio::test]
    async fn a_newer_file_is_kept_until_it_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let (path, body) = (directory.path().join("a"), b"tandem-leases\x02");
        let newer = [&body[..], &crc32fast::hash(body).to_be_bytes()].concat();
        std::fs::write(&path, &newer).unwrap();
        let mut store = open(path.clone(), Share::All);
        grant(&mut store, 100);
        store.commit(Some(1));
        assert_eq!(save(&mut store).await, [1]);
        assert!(store.write_error.as_ref().unwrap().contains("version 2"));
        assert_eq!(std::fs::read(&path).unwrap(), newer);
        std::fs::remove_file(path).unwrap();
        save(&mut store).await;
        assert_eq!(on_disk(&store), 1);
    }

    #[tokio::test]
    async fn an_unreadable_file_is_merged_once_it_can_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let [path, intact] = ["a", "b"].map(|name| directory.path().join(name));
        let mut earlier = open(intact.clone(), Share::All);
        grant(&mut earlier, 100);
        save(&mut earlier).await;
        // Reading a link to itself fails even for root, but a rename would replace it.
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let mut store = open(path.clone(), Share::All);
        grant(&mut store, 101);
        save(&mut store).await;
        assert!(path.is_symlink());
        std::fs::rename(intact, path).unwrap();
        save(&mut store).await;
        assert_eq!(on_disk(&store), 2);
    }
}
