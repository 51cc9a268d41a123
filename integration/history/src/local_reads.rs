//! Checks reads that a node serves from its applied state.
//!
//! Such a read may be stale. It must not precede the proposal, return a value that was never
//! proposed, or be older than an earlier read in the same incarnation of the node.

use std::collections::BTreeMap;

use crate::record::{CommitReply, History, Read, ReadSource, Timestamp};
use crate::violation::Violation;

pub(crate) fn check_local_reads(history: &History) -> Result<(), Violation> {
    check_proposed_before_read(history)?;
    let mut by_source: BTreeMap<ReadSource, Vec<&Read>> = BTreeMap::new();
    for read in &history.reads {
        by_source.entry(read.source).or_default().push(read);
    }
    by_source.into_values().try_for_each(check_monotonic_reads)
}

/// Checks that each version was proposed before it was read.
fn check_proposed_before_read(history: &History) -> Result<(), Violation> {
    let mut proposed: BTreeMap<(u64, u64), Timestamp> = BTreeMap::new();
    for commit in &history.commits {
        let revision = match commit.outcome {
            CommitReply::Committed(revision) => revision,
            CommitReply::Unknown => commit.base_revision.saturating_add(1),
            CommitReply::Stale(_) => continue,
        };
        proposed.insert((revision, commit.digest), commit.invoked_at);
    }
    for read in &history.reads {
        let version = read.version;
        if version == history.initial_version {
            continue;
        }
        match proposed.get(&(version.revision, version.digest)) {
            None => return Err(Violation::ReadNeverProposed { read: *read }),
            Some(asked) if *asked > read.replied_at => {
                return Err(Violation::ReadBeforeProposal {
                    read: *read,
                    proposed_at: *asked,
                });
            }
            Some(_) => {}
        }
    }
    Ok(())
}

/// Checks that sequential reads from one incarnation of a node never return an older revision.
fn check_monotonic_reads(mut reads: Vec<&Read>) -> Result<(), Violation> {
    let mut answered = reads.clone();
    answered.sort_by_key(|read| read.replied_at);
    reads.sort_by_key(|read| read.invoked_at);
    let mut earlier = answered.into_iter().peekable();
    let mut highest: Option<&Read> = None;
    for read in reads {
        while let Some(before) = earlier.next_if(|before| before.replied_at < read.invoked_at) {
            if highest.is_none_or(|highest| highest.version.revision < before.version.revision) {
                highest = Some(before);
            }
        }
        if let Some(before) = highest
            && before.version.revision > read.version.revision
        {
            return Err(Violation::NonMonotonicRead {
                before: *before,
                read: *read,
            });
        }
    }
    Ok(())
}
