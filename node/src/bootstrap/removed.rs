//! Stops a member that was removed from its cluster or replaced.
//!
//! The member logs who removed it, releases its roles and exits with a distinct status. It refuses to start
//! again, because the operator now assumes that its interfaces are unused.

use std::path::{Path, PathBuf};

use config::bootstrap::Bootstrap;
use identity::files;
use raft::{Control, Dismissed};
use raft_state::ControlState;
use tokio::sync::watch;

/// Exit status of a machine that is a member no more; a supervisor need not start it again.
pub(crate) const EXIT: u8 = 8;

/// In the data directory: what the machine knew.
const CONFIGURATIONS: &str = "configurations";
/// In the data directory; with it a process does not start.
const NOTE: &str = "removed";

/// This machine is a member no more.
#[derive(Debug, thiserror::Error)]
#[error(
    "{what}. It will not start again; to rejoin, move {} and node.toml with its folder 'identity' away, \
     and use 'tandem cluster join' with a new token",
    data_directory.display()
)]
pub(crate) struct Removed {
    what: String,
    data_directory: PathBuf,
}

/// Waits for this member's removal from the cluster.
pub(crate) struct RemovalWatch {
    control: Control,
    dismissed: watch::Receiver<Option<Dismissed>>,
    cluster: String,
    name: String,
    data_directory: PathBuf,
}

impl RemovalWatch {
    pub(crate) fn new(bootstrap: &Bootstrap, control: &Control) -> Self {
        let local = bootstrap.local_member();
        Self {
            control: control.clone(),
            dismissed: control.dismissed(),
            cluster: bootstrap.cluster.to_string(),
            name: local.map_or_else(String::new, |local| local.name.to_string()),
            data_directory: bootstrap.data_directory.clone(),
        }
    }

    /// Returns when this machine is a member no more, and has written that down. Cancel safe.
    pub(crate) async fn come(&mut self) -> Removed {
        let told = self.dismissed.wait_for(Option::is_some).await;
        let how = match told.as_deref() {
            Ok(Some(how)) => how.clone(),
            // The groups have ended; whoever watches them says why.
            Ok(None) | Err(_) => return std::future::pending().await,
        };
        drop(told);
        let mut what = sentence(&self.name, &self.cluster, &how);
        let folder = self.data_directory.join(CONFIGURATIONS);
        match keep(&folder, &self.control.state()) {
            Ok(0) => {}
            Ok(_) => {
                let folder = folder.display();
                what = format!(
                    "{what}. Its configurations are saved in {folder}: commits made while it was isolated exist only \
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
            reason = what,
            "this machine is no longer a cluster member"
        );
        if let Err(error) = leave_note(&self.data_directory, &what) {
            tracing::warn!(%error, "cannot write the removal marker; the next start will query the cluster again");
        }
        Removed {
            what,
            data_directory: self.data_directory.clone(),
        }
    }
}

/// Writes down every configuration that this machine knows, a file each: nobody asks it for them any more, and it may
/// have agreed on some with itself alone. Returns how many there are.
fn keep(folder: &Path, known: &ControlState) -> Result<usize, files::FileError> {
    let history = known.history().iter();
    let history = history.map(|record| (record.revision.to_string(), record));
    let candidates = known.candidates().iter();
    let candidates = candidates.map(|(name, lost)| (format!("candidate-{name}"), &lost.record));
    let all: Vec<_> = history.chain(candidates).collect();
    if !all.is_empty() {
        files::make_folder(folder)?;
    }
    for (name, record) in &all {
        let path = folder.join(format!("{name}.conf"));
        files::replace(&path, &record.text, files::Readers::Owner)?;
    }
    Ok(all.len())
}

/// Refuses to start a machine that has heard of its end before.
pub(crate) fn check(data_directory: &Path) -> Result<(), Removed> {
    match files::read(&data_directory.join(NOTE)) {
        Ok(what) => Err(Removed {
            what: what.trim().to_owned(),
            data_directory: data_directory.to_owned(),
        }),
        // There is none; one that cannot be read is told again by the others.
        Err(_) => Ok(()),
    }
}

fn leave_note(data_directory: &Path, what: &str) -> Result<(), files::FileError> {
    let text = format!("{what}\n");
    files::replace(&data_directory.join(NOTE), &text, files::Readers::Everybody)
}

fn sentence(name: &str, cluster: &str, how: &Dismissed) -> String {
    let when = cli::date_line(how.at_unix_s * 1_000);
    match &how.by {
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
    fn every_configuration_that_the_machine_knew_is_a_file() {
        let folder = std::env::temp_dir().join(format!("tandem-kept-{}", std::process::id()));
        let mut known = ControlState::default();
        assert_eq!(keep(&folder, &known).unwrap(), 0);
        assert!(!folder.exists(), "a witness knows none");
        for base in 0..2 {
            known.apply(&raft_state::ControlCommand::SetConfig {
                base: types::Revision(base),
                text: format!("committed on {base}"),
                author: "root".to_owned(),
                at_unix_ms: 1,
            });
        }
        assert_eq!(keep(&folder, &known).unwrap(), 2);
        let last = files::read(&folder.join("2.conf")).unwrap();
        assert_eq!(last, "committed on 1");
        std::fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn it_is_said_who_did_it_and_a_note_outlives_the_process() {
        let how = |by: Option<&str>| Dismissed {
            by: by.map(str::to_owned),
            at_unix_s: 1_000,
        };
        let removed = sentence("b", "west", &how(Some("uid 0 on a")));
        assert_eq!(
            removed,
            "member b was removed from cluster west by uid 0 on a, Thu 1970-01-01 00:16:40 UTC"
        );
        let replaced = sentence("b", "west", &how(None));
        assert!(
            replaced.contains("another machine") && replaced.ends_with("00:16:40 UTC"),
            "{replaced}"
        );

        let folder = std::env::temp_dir().join(format!("tandem-removed-{}", std::process::id()));
        files::make_folder(&folder).unwrap();
        check(&folder).unwrap();
        leave_note(&folder, &removed).unwrap();
        let refused = check(&folder).unwrap_err().to_string();
        assert!(refused.starts_with(&removed), "{refused}");
        assert!(refused.contains("tandem cluster join"), "{refused}");
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
