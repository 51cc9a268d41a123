//! Copies a member's data directory, to restore it later or run it as a clone.

use std::path::{Path, PathBuf};

use raft::{Cluster, Health};
use raft_state::{ClusterGeneration, ForcedQuorumReason};
use runtime::Subsystem;
use types::NodeId;

use super::{LoopbackCluster, WAIT_TIMEOUT, eventually};

/// A temporary copy of a directory, with its original path.
pub(crate) struct Backup {
    copy: tempfile::TempDir,
    original_path: PathBuf,
}

impl Backup {
    /// Backs up `path`, which is a stopped member's data directory or a subdirectory of it.
    pub(crate) fn take(original_path: PathBuf) -> Self {
        let copy = tempfile::tempdir().unwrap();
        copy_directory(&original_path, copy.path());
        Self {
            copy,
            original_path,
        }
    }

    /// Replaces the original directory with the copy.
    pub(crate) fn restore(&self) {
        std::fs::remove_dir_all(&self.original_path).unwrap();
        self.copy_to(&self.original_path);
    }

    /// Restores the copy over the original, except for the `kept` files. Files created since the backup remain.
    pub(crate) fn restore_except(&self, kept: &[&str]) {
        for name in kept {
            std::fs::remove_file(self.copy.path().join(name)).unwrap();
        }
        self.copy_to(&self.original_path);
    }

    /// Copies the backup to another directory.
    pub(crate) fn copy_to(&self, path: &Path) {
        copy_directory(self.copy.path(), path);
    }
}

fn read_incarnation(path: &Path) -> u32 {
    let text = std::fs::read_to_string(path).unwrap();
    text.trim().parse().unwrap()
}

impl LoopbackCluster {
    /// The incarnation of a member's latest start.
    pub(crate) fn stored_incarnation(&self, id: NodeId) -> u32 {
        read_incarnation(&self.data_dir(id).join("incarnation"))
    }

    /// Adds `count` to the stored incarnation of a stopped member, so that its next one is ahead of its clock.
    pub(crate) fn advance_incarnation(&self, id: NodeId, count: u32) {
        for directory in ["", "control"] {
            let noted = self.data_dir(id).join(directory).join("incarnation");
            std::fs::write(&noted, format!("{}\n", read_incarnation(&noted) + count)).unwrap();
        }
    }

    /// Waits until `node` detects that its leader's log conflicts with committed entries.
    pub(crate) async fn wait_for_log_conflict(&self, node: NodeId) {
        let control = &self.cluster(node).control;
        eventually("a contradiction", || control.status().has_log_conflict).await;
    }

    /// Waits until `node` has no quorum, and then forces quorum as an operator.
    pub(crate) async fn force_quorum(&self, node: NodeId) -> ClusterGeneration {
        let control = self.cluster(node).control.clone();
        eventually("there is no quorum", || {
            control.status().health == Health::NoQuorum
        })
        .await;
        let alone = control.force_quorum(ForcedQuorumReason::Operator, "uid 0".to_owned());
        alone.await.unwrap()
    }

    /// Starts a clone of member `id` from a backup, at an address that the other members do not have.
    pub(crate) async fn start_clone(&self, id: NodeId, copy: &Backup) -> ClonedMember {
        let data_dir = self.directory.path().join(format!("double of {id}"));
        copy.copy_to(&data_dir);
        let listener = super::bind_loopback_listener();
        let (subsystem, cluster) = self
            .start_in_directory(id, data_dir, listener)
            .await
            .unwrap();
        ClonedMember { subsystem, cluster }
    }
}

/// A clone of a member that runs at the same time as the original, with the same ID.
pub(crate) struct ClonedMember {
    subsystem: Subsystem,
    cluster: Cluster,
}

impl ClonedMember {
    pub(crate) const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) async fn stop(self) {
        drop(self.cluster);
        self.subsystem.stop(WAIT_TIMEOUT).await;
    }
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}
