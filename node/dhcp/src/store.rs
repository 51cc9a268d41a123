//! Keeps the lease table on disk and on the peer. Either copy may fail without stopping the service.
//!
//! No call blocks. The caller attaches a waiter, such as an ACK, to a write or an exchange, and gets it back when that
//! has ended, or when the disk has hung.

use std::io;
use std::mem::take;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use runtime::files::HUNG_WRITE_TIME;
use runtime::watch;
use tokio::task::JoinSet;

use crate::file::{self, Uptime};
use crate::plan::Plan;
use crate::table::{
    Acknowledgement, Host, LEASE_GRACE_MS, LeaseTable, LeaseUpdate, OwnedPoolShare,
    PersistentLeases,
};
use crate::time::Now;

pub(crate) enum LeaseFileIoResult {
    Read(io::Result<PersistentLeases>),
    Written(io::Result<()>),
}

/// The lease table with its copies on disk and on the peer. `T` is a caller's item, such as an ACK, that waits for a
/// copy to be updated.
pub(crate) struct LeaseStore<T> {
    pub(crate) table: LeaseTable,
    /// Why the last read or write of the lease file failed.
    pub(crate) write_error: Option<String>,
    /// Publishes whether the lease table is replicated. Sending `true` again requests an exchange with the peer.
    pub(crate) is_replicating: watch::Sender<bool>,
    path: PathBuf,
    /// Whether the lease file could not be read but may be intact. It must not be replaced until it has been read.
    is_file_unread: bool,
    disk_task: JoinSet<LeaseFileIoResult>,
    /// When the last disk operation started, in monotonic milliseconds.
    disk_task_started_ms: u64,
    is_save_requested: bool,
    disk_waiters: BatchedWaiters<T>,
    peer_waiters: BatchedWaiters<T>,
    claims: Vec<(Ipv4Addr, Host)>,
    /// The lease update that the peer has not acknowledged yet.
    update_in_flight: Option<LeaseUpdate>,
}

/// The items that wait for the running disk write or peer exchange (`current`), and for the `next` one.
struct BatchedWaiters<T> {
    current: Vec<T>,
    next: Vec<T>,
}

impl<T> BatchedWaiters<T> {
    const EMPTY: Self = Self {
        current: Vec::new(),
        next: Vec::new(),
    };

    fn start_next_batch(&mut self) {
        self.current.append(&mut self.next);
    }

    fn iter(&self) -> impl Iterator<Item = &T> {
        self.current.iter().chain(&self.next)
    }
}

impl<T> LeaseStore<T> {
    /// Loads the lease file at `path`. A missing file is no fault if `is_new` says that the router is new or restored.
    pub(crate) fn open(path: PathBuf, is_new: bool, plan: &Plan, now: Now) -> Self {
        let (durable, error) = match file::read(&path, now) {
            Ok(durable) => (durable, None),
            Err(error) => (PersistentLeases::default(), Some(error)),
        };
        let mut table = LeaseTable::new(durable, rand::random());
        if let Some(seconds) = plan.servers.values().map(|it| it.lease_seconds).max() {
            let lease_ms = u64::from(seconds) * 1_000 + LEASE_GRACE_MS;
            match &error {
                None if file::last_write_may_have_failed(&path) => {
                    table.mark_file_outdated(now, lease_ms);
                }
                None => {}
                Some(error) if is_new && error.kind() == io::ErrorKind::NotFound => {
                    table.assume_hosts_hold_unknown_leases(now, lease_ms);
                }
                Some(error) => {
                    // A node that has just joined has no file either.
                    if error.kind() == io::ErrorKind::NotFound {
                        tracing::info!(file = %path.display(), "no DHCP lease file; waiting for the peer's leases");
                    } else {
                        tracing::warn!(%error, file = %path.display(), "cannot read the DHCP leases");
                    }
                    table.mark_file_lost(now, lease_ms);
                }
            }
        }
        table.set_pool_share(plan.owned_pool_share);
        Self {
            table,
            write_error: None,
            is_replicating: watch::Sender::default(),
            path,
            is_file_unread: error.is_some_and(|it| !file::is_missing_or_corrupt(&it)),
            disk_task: JoinSet::new(),
            disk_task_started_ms: 0,
            is_save_requested: false,
            disk_waiters: BatchedWaiters::EMPTY,
            peer_waiters: BatchedWaiters::EMPTY,
            claims: Vec::new(),
            update_in_flight: None,
        }
    }

    /// Applies the pool share and replication setting of `plan`. Unless the peer is still synchronized, returns the
    /// items that waited for it.
    pub(crate) fn apply_plan(&mut self, plan: &Plan) -> Vec<T> {
        self.table.set_pool_share(plan.owned_pool_share);
        let replicates = plan.needs_lease_table && plan.owned_pool_share != OwnedPoolShare::All;
        self.is_replicating.send_if_changed(replicates);
        if self.table.is_peer_up_to_date && replicates {
            return Vec::new();
        }
        self.stop_waiting_for_peer()
    }

    pub(crate) fn items_awaiting_disk_or_peer(&self) -> impl Iterator<Item = &T> {
        self.disk_waiters.iter().chain(self.peer_waiters.iter())
    }

    /// Requests a write of all changes made so far. [`LeaseStore::advance_file_io`] returns `waiter` after it, even if it fails or hangs.
    pub(crate) fn save(&mut self, waiter: Option<T>) {
        self.disk_waiters.next.extend(waiter);
        self.is_save_requested = true;
    }

    /// Requests that all changes be sent to the synchronized peer; [`LeaseStore::finish_peer_exchange`] then returns `waiter`.
    /// Without such a peer, acts as [`LeaseStore::save`].
    pub(crate) fn replicate_to_peer(&mut self, waiter: Option<T>) {
        if self.table.is_peer_up_to_date {
            self.peer_waiters.next.extend(waiter);
            self.is_replicating.send(true);
        } else {
            self.save(waiter);
        }
    }

    /// Requests that the synchronized peer assign an address of its share to a host. [`LeaseStore::finish_peer_exchange`] returns
    /// `waiter` after the reply.
    pub(crate) fn request_address_from_peer(&mut self, claim: (Ipv4Addr, Host), waiter: T) {
        self.claims.push(claim);
        self.replicate_to_peer(Some(waiter));
    }

    /// Starts an exchange, and returns the lease update for the peer. The table must be saved before it is sent.
    pub(crate) fn start_peer_exchange(&mut self, now: Now) -> LeaseUpdate {
        self.peer_waiters.start_next_batch();
        let update = self
            .table
            .next_update(take(&mut self.claims), now.monotonic_ms);
        self.update_in_flight.insert(update).clone()
    }

    /// Records the peer's acknowledgement of the last update, or its failure. Returns whether the peer is up to date,
    /// and the items that no longer wait for it.
    pub(crate) fn finish_peer_exchange(
        &mut self,
        answer: Option<Acknowledgement>,
        now: Now,
    ) -> (bool, Vec<T>) {
        let Some((update, answer)) = self.update_in_flight.take().zip(answer) else {
            return (false, self.stop_waiting_for_peer());
        };
        if self.table.record_ack(&update, answer, now) {
            (true, take(&mut self.peer_waiters.current))
        } else {
            (false, Vec::new())
        }
    }

    fn stop_waiting_for_peer(&mut self) -> Vec<T> {
        self.table.is_peer_up_to_date = false;
        (self.update_in_flight, self.claims) = (None, Vec::new());
        self.peer_waiters.start_next_batch();
        take(&mut self.peer_waiters.current)
    }

    /// Waits for the running read or write, whose result goes to [`LeaseStore::advance_file_io`]. Cancel safe.
    pub(crate) async fn await_file_io_result(&mut self) -> Option<LeaseFileIoResult> {
        let joined = self.disk_task.join_next().await?;
        Some(joined.unwrap_or_else(|error| LeaseFileIoResult::Written(Err(error.into()))))
    }

    /// Records the `result` of a disk operation, and starts a requested write if none is running. Returns the items
    /// that no longer wait for the disk.
    pub(crate) fn advance_file_io(
        &mut self,
        result: Option<LeaseFileIoResult>,
        now: Now,
    ) -> Vec<T> {
        let mut done = match result {
            None => Vec::new(),
            Some(LeaseFileIoResult::Written(result)) => self.finish_disk_io("write", result),
            Some(LeaseFileIoResult::Read(Err(error))) if !file::is_missing_or_corrupt(&error) => {
                self.finish_disk_io("read", Err(error))
            }
            Some(LeaseFileIoResult::Read(read)) => {
                if let Ok(durable) = read {
                    self.table.merge_file(durable, now.monotonic_ms);
                }
                (self.is_file_unread, self.is_save_requested) = (false, true);
                Vec::new()
            }
        };
        let running_for =
            Duration::from_millis(now.monotonic_ms.saturating_sub(self.disk_task_started_ms));
        if !self.disk_task.is_empty() && running_for >= HUNG_WRITE_TIME {
            // Continue from memory, as after a failed write. The next write starts when this one has ended.
            self.disk_waiters.start_next_batch();
            let hung = io::Error::other("the disk does not answer");
            done.extend(self.finish_disk_io("write", Err(hung)));
            self.is_save_requested = true;
        } else if self.disk_task.is_empty() && take(&mut self.is_save_requested) {
            self.disk_task_started_ms = now.monotonic_ms;
            self.disk_waiters.start_next_batch();
            if self.is_file_unread {
                let path = self.path.clone();
                self.disk_task
                    .spawn_blocking(move || LeaseFileIoResult::Read(file::read(&path, now)));
            } else if let Some(durable) = self.table.unsaved_leases() {
                let path = self.path.clone();
                let bytes = file::encode(durable, now, Uptime::read());
                self.table.set_saved_to_disk(true);
                let write = move || {
                    LeaseFileIoResult::Written(bytes.and_then(|it| file::write(&path, &it)))
                };
                self.disk_task.spawn_blocking(write);
            } else {
                done.append(&mut self.disk_waiters.current);
            }
        }
        done
    }

    fn finish_disk_io(&mut self, verb: &str, result: io::Result<()>) -> Vec<T> {
        let path = self.path.display();
        self.write_error = result.err().map(|it| format!("cannot {verb} {path}: {it}"));
        if self.write_error.is_some() {
            self.table.set_saved_to_disk(false);
        }
        take(&mut self.disk_waiters.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Store = super::LeaseStore<u8>;

    const NOW: Now = Now {
        monotonic_ms: 1 << 40,
        unix_ms: 1 << 40,
    };

    fn open_store(path: PathBuf, share: OwnedPoolShare) -> Store {
        let plan = Plan {
            owned_pool_share: share,
            ..Plan::default()
        };
        Store::open(path, true, &plan, NOW)
    }

    fn grant_lease(store: &mut Store, last: u8) {
        let host = Host {
            id: vec![last],
            mac: types::MacAddr([2; 6]),
            name: String::new(),
        };
        store
            .table
            .grant([192, 0, 2, last].into(), &host, NOW, 60_000);
    }

    /// Writes the lease file, and returns the items that waited for the write.
    async fn save_and_wait(store: &mut Store) -> Vec<u8> {
        store.save(None);
        let mut done = store.advance_file_io(None, NOW);
        while let Some(result) = store.await_file_io_result().await {
            done.extend(store.advance_file_io(Some(result), NOW));
        }
        done
    }

    async fn exchange_leases(from: &mut Store, to: &mut Store) -> (bool, Vec<u8>) {
        let update = from.start_peer_exchange(NOW);
        save_and_wait(from).await;
        let answer = to.table.receive_update(&update, NOW);
        save_and_wait(to).await;
        from.finish_peer_exchange(answer, NOW)
    }

    async fn synchronized_pair(directory: &std::path::Path) -> [Store; 2] {
        let [mut a, mut b] = [("a", OwnedPoolShare::Even), ("b", OwnedPoolShare::Odd)]
            .map(|(name, share)| open_store(directory.join(name), share));
        while !exchange_leases(&mut a, &mut b).await.0 {}
        [a, b]
    }

    fn leases_on_disk(store: &Store) -> usize {
        LeaseTable::new(file::read(&store.path, NOW).unwrap(), 0)
            .in_subnet(ipnet::Ipv4Net::default())
            .count()
    }

    #[tokio::test]
    async fn committed_lease_is_saved_on_each_node_whose_disk_is_writable() {
        let directory = tempfile::tempdir().unwrap();
        let [mut a, mut b] = synchronized_pair(directory.path()).await;
        grant_lease(&mut a, 100);
        a.replicate_to_peer(Some(1));
        assert!(save_and_wait(&mut a).await.is_empty());
        assert_eq!(exchange_leases(&mut a, &mut b).await, (true, vec![1]));
        assert_eq!([&a, &b].map(leases_on_disk), [1, 1]);

        let obstacle = directory.path().join("a.new");
        std::fs::create_dir(&obstacle).unwrap();
        grant_lease(&mut a, 102);
        a.replicate_to_peer(Some(2));
        assert_eq!(exchange_leases(&mut a, &mut b).await, (true, vec![2]));
        assert!(a.write_error.is_some() && file::last_write_may_have_failed(&a.path));
        assert_eq!([&a, &b].map(leases_on_disk), [1, 2]);
        std::fs::remove_dir(obstacle).unwrap();
        save_and_wait(&mut a).await;
        assert!(a.write_error.is_none() && !file::last_write_may_have_failed(&a.path));
        assert_eq!(leases_on_disk(&a), 2);
    }

    #[tokio::test]
    async fn commit_during_a_peer_exchange_waits_for_the_next_exchange_or_a_failure() {
        let directory = tempfile::tempdir().unwrap();
        let [mut a, mut b] = synchronized_pair(directory.path()).await;
        let answer = b.table.receive_update(&a.start_peer_exchange(NOW), NOW);
        a.replicate_to_peer(Some(1));
        assert_eq!(a.finish_peer_exchange(answer, NOW), (true, vec![]));
        a.start_peer_exchange(NOW);
        a.replicate_to_peer(Some(2));
        assert_eq!(a.finish_peer_exchange(None, NOW), (false, vec![1, 2]));
        a.replicate_to_peer(Some(3));
        assert_eq!(save_and_wait(&mut a).await, [3]);
    }

    #[tokio::test]
    async fn commit_during_a_disk_write_completes_with_the_next_write() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = open_store(directory.path().join("a"), OwnedPoolShare::All);
        for last in [1, 2] {
            grant_lease(&mut store, last);
            store.replicate_to_peer(Some(last));
            assert!(store.advance_file_io(None, NOW).is_empty());
        }
        for last in [1, 2] {
            let result = store.await_file_io_result().await;
            assert_eq!(leases_on_disk(&store), usize::from(last));
            assert_eq!(store.advance_file_io(result, NOW), [last]);
        }
    }

    #[tokio::test]
    async fn hung_write_releases_all_waiters_and_the_changes_are_saved_once_it_ends() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = open_store(directory.path().join("a"), OwnedPoolShare::All);
        let after = |ms| Now {
            monotonic_ms: NOW.monotonic_ms + ms,
            ..NOW
        };
        // The first write counts as running until its result is collected.
        for (last, now, released) in [
            (1, NOW, vec![]),
            (2, after(2_900), vec![]),
            (3, after(3_000), vec![1, 2, 3]),
            (4, after(3_001), vec![4]),
        ] {
            grant_lease(&mut store, last);
            store.replicate_to_peer(Some(last));
            assert_eq!(store.advance_file_io(None, now), released);
        }
        assert!(
            store
                .write_error
                .as_ref()
                .unwrap()
                .contains("does not answer")
        );
        while let Some(result) = store.await_file_io_result().await {
            assert!(store.advance_file_io(Some(result), after(9_000)).is_empty());
        }
        assert_eq!((leases_on_disk(&store), store.write_error), (4, None));
    }

    #[tokio::test]
    async fn lease_file_of_a_newer_format_version_is_never_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let (path, body) = (directory.path().join("a"), b"tandem-leases\x02");
        let newer = [&body[..], &crc32fast::hash(body).to_be_bytes()].concat();
        std::fs::write(&path, &newer).unwrap();
        let mut store = open_store(path.clone(), OwnedPoolShare::All);
        grant_lease(&mut store, 100);
        store.replicate_to_peer(Some(1));
        assert_eq!(save_and_wait(&mut store).await, [1]);
        assert!(store.write_error.as_ref().unwrap().contains("version 2"));
        assert_eq!(std::fs::read(&path).unwrap(), newer);
        std::fs::remove_file(path).unwrap();
        save_and_wait(&mut store).await;
        assert_eq!(leases_on_disk(&store), 1);
    }

    #[tokio::test]
    async fn damaged_lease_file_is_kept_beside_its_replacement() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("dhcp.leases");
        std::fs::write(&path, "unknown").unwrap();
        let mut store = open_store(path.clone(), OwnedPoolShare::All);
        grant_lease(&mut store, 100);
        save_and_wait(&mut store).await;
        assert_eq!(leases_on_disk(&store), 1);
        assert_eq!(
            std::fs::read(path.with_extension("damaged")).unwrap(),
            b"unknown"
        );
    }

    #[tokio::test]
    async fn unreadable_lease_file_is_merged_once_it_can_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let [path, intact] = ["a", "b"].map(|name| directory.path().join(name));
        let mut earlier = open_store(intact.clone(), OwnedPoolShare::All);
        grant_lease(&mut earlier, 100);
        save_and_wait(&mut earlier).await;
        // Reading a link to itself fails even for root, but a rename would replace it.
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let mut store = open_store(path.clone(), OwnedPoolShare::All);
        grant_lease(&mut store, 101);
        save_and_wait(&mut store).await;
        assert!(path.is_symlink());
        std::fs::rename(intact, path).unwrap();
        save_and_wait(&mut store).await;
        assert_eq!(leases_on_disk(&store), 2);
    }
}
