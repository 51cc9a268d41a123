//! Stops a member that was removed from its cluster or replaced.
//!
//! The member logs who removed it, releases its roles and exits with a distinct status. It refuses to start
//! again, because the operator now assumes that its interfaces are unused.

use std::path::{Path, PathBuf};

use config::bootstrap::Bootstrap;
use raft::{ControlGroupHandle, RemovalNotice};
use raft_state::ControlState;
use runtime::{files, watch};

/// Exit status of a removed member. A process supervisor need not restart it.
pub const EXIT_REMOVED: u8 = 8;

/// Subdirectory of the data directory in which a removed member saves its configurations.
const SAVED_CONFIGURATIONS_DIR: &str = "configurations";
/// Marker file in the data directory that prevents a removed member from starting.
const REMOVAL_MARKER_FILE: &str = "removed";

/// The error returned when this machine has been removed from its cluster.
#[derive(Debug, thiserror::Error)]
#[error(
    "{reason}. It will not start again; to rejoin, move {} and node.toml with its folder 'identity' away, \
     and use 'tandem cluster join' with a new token",
    data_directory.display()
)]
pub struct MemberRemovedError {
    reason: String,
    data_directory: PathBuf,
}

pub struct RemovalWatch {
    control: ControlGroupHandle,
    removal: watch::Receiver<Option<RemovalNotice>>,
    cluster: String,
    name: String,
    data_directory: PathBuf,
}

impl RemovalWatch {
    pub fn new(bootstrap: &Bootstrap, control: &ControlGroupHandle) -> Self {
        let local = bootstrap.local_member();
        Self {
            control: control.clone(),
            removal: control.watch_own_removal(),
            cluster: bootstrap.cluster_name.to_string(),
            name: local.map_or_else(String::new, |local| local.name.to_string()),
            data_directory: bootstrap.data_directory.clone(),
        }
    }

    /// Waits until this member is removed, then saves its configurations and writes the removal marker. Cancel safe.
    pub async fn wait_for_removal(&mut self) -> MemberRemovedError {
        let received = self.removal.wait_for(Option::is_some).await;
        let how = match received.as_deref() {
            Ok(Some(how)) => how.clone(),
            // The Raft groups have stopped; their supervisor reports the reason.
            Ok(None) | Err(_) => return std::future::pending().await,
        };
        drop(received);
        let mut reason = removal_message(&self.name, &self.cluster, &how);
        let directory = self.data_directory.join(SAVED_CONFIGURATIONS_DIR);
        match save_configurations(&directory, &self.control.state()) {
            Ok(0) => {}
            Ok(_) => {
                let directory = directory.display();
                reason = format!(
                    "{reason}. Its configurations are saved in {directory}: commits made while it was isolated exist only \
                     there"
                );
            }
            Err(error) => tracing::error!(
                %error,
                "cannot save the configurations to files; they remain only in the store"
            ),
        }
        tracing::error!(
            event = "removed",
            reason = reason,
            "this machine is no longer a cluster member"
        );
        if let Err(error) = write_removal_marker(&self.data_directory, &reason) {
            tracing::warn!(%error, "cannot write the removal marker; the next start will query the cluster again");
        }
        MemberRemovedError {
            reason,
            data_directory: self.data_directory.clone(),
        }
    }
}

/// Saves each stored revision and candidate to a file in `directory`, and returns their number. Some may have been
/// committed while this member was isolated, and exist nowhere else.
fn save_configurations(directory: &Path, known: &ControlState) -> Result<usize, files::FileError> {
    let history = known.history().iter();
    let history = history.map(|record| (record.revision.to_string(), record));
    let candidates = known.candidates().iter();
    let candidates = candidates.map(|(name, lost)| (format!("candidate-{name}"), &lost.record));
    let all: Vec<_> = history.chain(candidates).collect();
    if !all.is_empty() {
        files::create_private_directory(directory)?;
    }
    for (name, record) in &all {
        let path = directory.join(format!("{name}.conf"));
        files::replace(&path, &record.text, files::ReadAccess::Owner)?;
    }
    Ok(all.len())
}

pub fn check_not_removed(data_directory: &Path) -> Result<(), MemberRemovedError> {
    match files::read(&data_directory.join(REMOVAL_MARKER_FILE)) {
        Ok(reason) => Err(MemberRemovedError {
            reason: reason.trim().to_owned(),
            data_directory: data_directory.to_owned(),
        }),
        // No readable marker. If the member was removed, the other members report that again.
        Err(_) => Ok(()),
    }
}

fn write_removal_marker(data_directory: &Path, reason: &str) -> Result<(), files::FileError> {
    let text = format!("{reason}\n");
    let path = data_directory.join(REMOVAL_MARKER_FILE);
    files::replace(&path, &text, files::ReadAccess::Everybody)
}

fn removal_message(name: &str, cluster: &str, how: &RemovalNotice) -> String {
    let when = cli::format_date(how.at_unix_s * 1_000);
    match &how.removed_by {
        Some(by) => format!("member {name} was removed from cluster {cluster} by {by}, {when}"),
        None => {
            format!("another machine replaced member {name} of cluster {cluster}, {when}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_member_saves_each_revision_to_a_file() {
        let directory = std::env::temp_dir().join(format!("tandem-kept-{}", std::process::id()));
        let mut known = ControlState::default();
        assert_eq!(save_configurations(&directory, &known).unwrap(), 0);
        assert!(!directory.exists(), "a witness knows none");
        for base in 0..2 {
            known.apply(&raft_state::ControlCommand::SetConfig {
                base: types::Revision(base),
                text: format!("committed on {base}"),
                author: "root".to_owned(),
                at_unix_ms: 1,
            });
        }
        assert_eq!(save_configurations(&directory, &known).unwrap(), 2);
        let last = files::read(&directory.join("2.conf")).unwrap();
        assert_eq!(last, "committed on 1");
        std::fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn removal_message_names_the_operator_and_the_marker_blocks_restart() {
        let how = |by: Option<&str>| RemovalNotice {
            removed_by: by.map(str::to_owned),
            at_unix_s: 1_000,
        };
        let removed = removal_message("b", "west", &how(Some("uid 0 on a")));
        assert_eq!(
            removed,
            "member b was removed from cluster west by uid 0 on a, Thu 1970-01-01 00:16:40 UTC"
        );
        let replaced = removal_message("b", "west", &how(None));
        assert!(
            replaced.contains("another machine") && replaced.ends_with("00:16:40 UTC"),
            "{replaced}"
        );

        let directory = std::env::temp_dir().join(format!("tandem-removed-{}", std::process::id()));
        files::create_private_directory(&directory).unwrap();
        check_not_removed(&directory).unwrap();
        write_removal_marker(&directory, &removed).unwrap();
        let refused = check_not_removed(&directory).unwrap_err().to_string();
        assert!(refused.starts_with(&removed), "{refused}");
        assert!(refused.contains("tandem cluster join"), "{refused}");
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
