//! Configurations committed in a cluster generation that later stepped down, kept by name for an operator to review.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{Name, NodeId};

use super::cluster_generation::ClusterGeneration;
use super::hashed::Hashed;
use super::state::ConfigRecord;
use crate::checksum::Checksum;

/// A configuration that was committed during a partition, in the Raft log that was given up afterwards. It is not in
/// the running history, and is kept for an operator to review.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Candidate {
    /// The configuration text, with its revision in the given-up log, its author and its commit time.
    pub record: ConfigRecord,
    /// The node that held the configuration.
    pub node: NodeId,
    /// The control group log, since given up, in which the configuration was committed.
    pub cluster_generation: ClusterGeneration,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum StoreCandidateResult {
    /// The candidate configuration is stored under this name, by this call or an earlier one.
    StoredAs(Name),
    /// The limit on the number or total size of candidates is reached.
    Full,
}

/// The configurations from Raft logs that were given up after a partition, by name. They await an operator's review.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct CandidateConfigs {
    by_name: BTreeMap<Name, Hashed<Candidate>>,
}

impl CandidateConfigs {
    /// The maximum number of candidate configurations kept for an operator's review.
    pub const MAX_COUNT: usize = 64;
    /// The maximum total size in bytes of the candidate configurations kept for an operator's review.
    pub const MAX_BYTES: usize = 16 << 20;

    /// All configurations kept for review, ordered by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Name, &Candidate)> {
        self.by_name.iter().map(|(name, it)| (name, &**it))
    }

    /// The configuration kept for review under `name`.
    pub fn get(&self, name: &str) -> Option<&Candidate> {
        self.by_name.get(name).map(|candidate| &**candidate)
    }

    /// The number of configurations kept for review.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether no configuration is kept for review.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// The total size of the configuration texts kept for review, in bytes.
    pub fn total_text_bytes(&self) -> usize {
        let texts = self.by_name.values();
        texts.map(|candidate| candidate.record.text.len()).sum()
    }

    /// Stores `candidate` as `name`, or as `name-2` and so on if that name is taken. An equal candidate that is already
    /// stored keeps its name.
    pub(super) fn store(&mut self, name: &Name, candidate: &Candidate) -> StoreCandidateResult {
        if let Some((name, _)) = self.iter().find(|(_, known)| *known == candidate) {
            return StoreCandidateResult::StoredAs(name.clone());
        }
        let bytes = self.total_text_bytes() + candidate.record.text.len();
        if self.len() >= Self::MAX_COUNT || bytes > Self::MAX_BYTES {
            return StoreCandidateResult::Full;
        }
        let mut free = name.clone();
        let mut number = 1_u32;
        while self.by_name.contains_key(&free) {
            number += 1;
            free = Name::from(format!("{name}-{number}"));
        }
        self.by_name
            .insert(free.clone(), Hashed::new(candidate.clone()));
        StoreCandidateResult::StoredAs(free)
    }

    /// Removes the configuration kept for review under `name`. Returns whether it existed.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        self.by_name.remove(name).is_some()
    }

    /// A checksum of all configurations kept for review, computed from their cached hashes.
    pub(super) fn digest(&self) -> Checksum {
        let all = self.by_name.iter();
        let digests: Vec<_> = all.map(|(name, it)| (name, it.digest())).collect();
        Checksum::of(&digests)
    }
}
