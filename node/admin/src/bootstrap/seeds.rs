//! Keeps the member list in `node.toml` equal to the committed membership.
//!
//! A member that loses its store finds the others through this list. With a stale list it could not, and a
//! first node that listed only itself would bootstrap a second cluster.
//!
//! Only the section between the marker comments is replaced, so the operator's settings and comments stay
//! byte for byte. A node without HA links also gets the default ones when its peer joins. A file without the markers is never changed.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use raft::{ControlGroupHandle, Member};
use raft_state::ControlState;
use runtime::actor::Event;
use runtime::{Actor, files, watch};
use types::{Instant, MembershipVersion, NodeId};

use super::node_toml;
use super::node_toml::{MEMBERS_BEGIN_MARKER, MEMBERS_END_MARKER};

const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Writes the member list to node.toml whenever it changes.
pub struct MemberListWriter {
    file: PathBuf,
    local_id: NodeId,
    control: ControlGroupHandle,
    committed: watch::Receiver<ControlState>,
    last_write: LastMemberListWrite,
    retry_at: Option<Instant>,
}

impl MemberListWriter {
    pub fn new(file: &Path, local_id: NodeId, control: &ControlGroupHandle) -> Self {
        Self {
            file: file.to_owned(),
            local_id,
            control: control.clone(),
            committed: control.watch_committed_state(),
            last_write: LastMemberListWrite::default(),
            retry_at: None,
        }
    }

    async fn write_current_members(&mut self) {
        // Do not use the applied state: while a member catches up, it holds lists from before the member joined.
        let (members, version) = self.control.member_list();
        if members.iter().any(|member| member.id == self.local_id) {
            let (mut last, file) = (std::mem::take(&mut self.last_write), self.file.clone());
            let write = move || {
                last.write_if_needed(&file, members, version);
                last
            };
            self.last_write = tokio::task::spawn_blocking(write).await.unwrap_or_default();
        }
    }
}

impl Actor for MemberListWriter {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.committed.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        self.write_current_members().await;
        let has_failed = self.last_write.has_failed;
        self.retry_at = has_failed.then(|| now + WRITE_RETRY_INTERVAL);
    }

    async fn stop(mut self) {
        self.write_current_members().await;
    }
}

/// The member list that was last written to node.toml, and whether that write failed.
#[derive(Default)]
struct LastMemberListWrite {
    members: Vec<Member>,
    version: MembershipVersion,
    has_failed: bool,
}

impl LastMemberListWrite {
    /// Writes `members` to node.toml if they changed or the last write failed.
    ///
    /// Also writes them if the cluster generation is new, because the generation must survive a loss of the Raft store,
    /// or if the file has a higher membership version than `version`, because that would hide committed changes.
    fn write_if_needed(&mut self, file: &Path, members: Vec<Member>, version: MembershipVersion) {
        let is_later = version.generation > self.version.generation;
        let is_known = members == self.members && version >= self.version && !is_later;
        if is_known && !self.has_failed {
            return;
        }
        let kept = write_member_list(file, &members, version);
        match &kept {
            Ok(WriteOutcome::Written) => tracing::info!(
                file = %file.display(),
                members = members.len(),
                "updated the member list in node.toml"
            ),
            // Log only the first failure: the write is retried indefinitely.
            Err(error) if !self.has_failed => tracing::warn!(
                error = %format!("{error:#}"),
                file = %file.display(),
                every_s = WRITE_RETRY_INTERVAL.as_secs(),
                "cannot update the member list in node.toml; retrying"
            ),
            Ok(WriteOutcome::Unchanged) | Err(_) => {}
        }
        *self = Self {
            members,
            version,
            has_failed: kept.is_err(),
        };
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum WriteOutcome {
    Written,
    /// node.toml was not written: it is up to date, or has no marker comments and is maintained by the operator.
    Unchanged,
}

fn write_member_list(
    file: &Path,
    members: &[Member],
    version: MembershipVersion,
) -> anyhow::Result<WriteOutcome> {
    let old = files::read(file)?;
    let Some(new) = replace_member_list(&old, members, version).filter(|new| *new != old) else {
        return Ok(WriteOutcome::Unchanged);
    };
    node_toml::check(&new).context("correct the file manually")?;
    files::replace(file, &new, files::ReadAccess::Everybody)?;
    Ok(WriteOutcome::Written)
}

/// Returns the node.toml `text` with its member list replaced by `members`, or `None` if it has no marker comments.
fn replace_member_list(
    text: &str,
    members: &[Member],
    version: MembershipVersion,
) -> Option<String> {
    let (before, rest) = text.split_once(MEMBERS_BEGIN_MARKER)?;
    let (_, after) = rest.split_once(MEMBERS_END_MARKER)?;
    let between = node_toml::render_members(members, version);
    // The default links are written once, so that a later change of a member's address does not move them.
    let first_node = config::bootstrap::read(text)
        .ok()
        .filter(|it| it.ha_links.is_empty());
    let name = first_node.as_ref().and_then(|it| it.local_member());
    let links =
        name.map_or_default(|it| node_toml::render_default_ha_links(it.name.as_str(), members));
    Some(format!("{before}{links}{between}{after}"))
}

#[cfg(test)]
mod tests {
    use types::MemberKind;

    use super::*;
    use crate::bootstrap::node_toml::tests::{MEMBERSHIP_VERSION, sample_member, sample_node_toml};

    #[test]
    fn member_list_is_updated_only_in_a_file_with_markers() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("node.toml");
        let [a, b] =
            [(1, "a"), (2, "b")].map(|(id, name)| sample_member(id, name, MemberKind::Node));
        let text = sample_node_toml(MemberKind::Node, std::slice::from_ref(&a)) + "# mine\n";
        files::replace(&file, &text, files::ReadAccess::Everybody).unwrap();
        let both = [a, b];
        let later = MembershipVersion {
            index: MEMBERSHIP_VERSION.index + 1,
            ..MEMBERSHIP_VERSION
        };
        assert_eq!(
            write_member_list(&file, &both, later).unwrap(),
            WriteOutcome::Written
        );
        let read = files::read(&file).unwrap();
        assert!(
            read.contains("name = \"b\"") && read.ends_with("# mine\n"),
            "{read}"
        );
        assert_eq!(
            write_member_list(&file, &both, later).unwrap(),
            WriteOutcome::Unchanged
        );

        files::replace(&file, "cluster = \"x\"\n", files::ReadAccess::Everybody).unwrap();
        assert_eq!(
            write_member_list(&file, &both, later).unwrap(),
            WriteOutcome::Unchanged
        );
    }

    #[test]
    fn member_list_is_rewritten_after_a_failure_a_lower_version_or_a_new_generation() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("node.toml");
        let mut file_state = LastMemberListWrite::default();
        let [a, b] =
            [(1, "a"), (2, "b")].map(|(id, name)| sample_member(id, name, MemberKind::Node));
        let both = vec![a.clone(), b];
        file_state.write_if_needed(&file, both.clone(), MEMBERSHIP_VERSION);
        assert!(file_state.has_failed, "there is no file");

        let text = sample_node_toml(MemberKind::Node, std::slice::from_ref(&a));
        files::replace(&file, &text, files::ReadAccess::Everybody).unwrap();
        file_state.write_if_needed(&file, both.clone(), MEMBERSHIP_VERSION);
        assert!(!file_state.has_failed);
        assert!(files::read(&file).unwrap().contains("name = \"b\""));

        let before = files::read(&file).unwrap();
        let [later, other] = [41, 9].map(|index| MembershipVersion {
            index,
            ..MEMBERSHIP_VERSION
        });
        file_state.write_if_needed(&file, both.clone(), later);
        assert_eq!(files::read(&file).unwrap(), before, "the same members");
        file_state.write_if_needed(&file, both.clone(), other);
        let after = files::read(&file).unwrap();
        assert!(after.contains(&other.to_string()), "{after}");

        let alone = MembershipVersion {
            generation: MEMBERSHIP_VERSION.generation + 1,
            index: 10,
        };
        file_state.write_if_needed(&file, both, alone);
        let after = files::read(&file).unwrap();
        assert!(after.contains(&alone.to_string()), "{after}");
    }
}
