//! An immutable shared record with a cached hash, so that large texts are copied and hashed once.

use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::checksum::Checksum;

/// A shared record with its hash. Only the record is stored; the hash is computed on load.
#[derive(Clone, Debug)]
pub struct Hashed<T> {
    record: Arc<T>,
    digest: Checksum,
}

impl<T: Serialize> Hashed<T> {
    /// Wraps `record` and computes its hash.
    pub fn new(record: T) -> Self {
        Self {
            digest: Checksum::of(&record),
            record: Arc::new(record),
        }
    }
}

impl<T: Clone + Serialize> Hashed<T> {
    /// Modifies the record and recomputes its hash. Clones keep the old value (copy on write).
    pub fn modify(&mut self, change: impl FnOnce(&mut T)) {
        change(Arc::make_mut(&mut self.record));
        self.digest = Checksum::of(&*self.record);
    }
}

impl<T: Default + Serialize> Default for Hashed<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Hashed<T> {
    /// The record's hash.
    pub const fn digest(&self) -> Checksum {
        self.digest
    }
}

impl<T> Deref for Hashed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.record
    }
}

impl<T: PartialEq> PartialEq for Hashed<T> {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
            && (Arc::ptr_eq(&self.record, &other.record) || self.record == other.record)
    }
}

impl<T: Eq> Eq for Hashed<T> {}

impl<T: Serialize> Serialize for Hashed<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.record.serialize(serializer)
    }
}

impl<'de, T: Serialize + Deserialize<'de>> Deserialize<'de> for Hashed<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::new)
    }
}
