//! The compact encoding of a batch of session changes.
//!
//! A session processor encodes each change once. Queues, logs, messages and tables then copy the bytes unchanged.

use core::fmt;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;
use types::{Epoch, SessionChange, SessionId};

use super::bytes::{Reader, put_varint};
use super::names::NameInterner;
use super::record;

/// The body length that suffices for an IPv4 session with short names.
const USUAL_BODY_BYTES: usize = 88;

/// A sequence of encoded session changes. Each consists of its length, session ID and body.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct PackedChanges {
    bytes: Vec<u8>,
    len: usize,
}

/// One encoded session change, borrowed from a [`PackedChanges`] or from the session table.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PackedChange<'a> {
    pub(super) id: SessionId,
    /// The change without its ID, in the encoding of the `record` module.
    pub(super) body: &'a [u8],
}

/// A copy of one encoded session change. An IPv4 session usually needs no allocation.
#[derive(Clone, Debug)]
pub struct OwnedPackedChange {
    id: SessionId,
    body: SmallVec<u8, USUAL_BODY_BYTES>,
}

impl OwnedPackedChange {
    /// Borrows the change.
    pub fn as_packed(&self) -> PackedChange<'_> {
        PackedChange {
            id: self.id,
            body: &self.body,
        }
    }
}

impl From<PackedChange<'_>> for OwnedPackedChange {
    fn from(PackedChange { id, body }: PackedChange<'_>) -> Self {
        let body = SmallVec::from(body);
        Self { id, body }
    }
}

impl PackedChange<'_> {
    /// The ID of the changed session.
    pub const fn id(&self) -> SessionId {
        self.id
    }

    /// The change's rank: its owner's epoch (period in the active role) and its version. The higher rank wins.
    pub fn epoch_and_version(&self) -> (Epoch, u32) {
        // The bytes were validated when they were received, so decoding cannot fail.
        record::read_epoch_and_version(&mut Reader::new(self.body)).unwrap_or_default()
    }

    /// Whether the change creates or updates the session, rather than deleting it.
    pub fn is_live_session(&self) -> bool {
        record::is_live_session(self.body)
    }

    /// The session's [`SessionId::version_fingerprint`], or zero if the change deletes the session.
    pub(super) fn live_session_fingerprint(&self) -> u64 {
        if self.is_live_session() {
            self.id.version_fingerprint(self.epoch_and_version())
        } else {
            0
        }
    }

    /// Decodes the change. Returns `None` only if the bytes are malformed.
    pub fn unpack(&self, names: &mut NameInterner) -> Option<SessionChange> {
        record::decode_change(self.id, self.body, names)
    }
}

impl PackedChanges {
    /// Creates an empty sequence with room for `changes` of the usual size.
    pub fn with_capacity(changes: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(changes * USUAL_BODY_BYTES),
            len: 0,
        }
    }

    /// Appends a change.
    pub fn push(&mut self, change: &SessionChange) {
        let start = self.bytes.len();
        self.bytes.push(0);
        self.bytes.extend_from_slice(&change.id().0.to_be_bytes());
        let body = self.bytes.len();
        record::write_change(change, &mut self.bytes);
        let len = self.bytes.len() - body;
        if let (Ok(len @ 0..=0x7f), Some(prefix)) = (u8::try_from(len), self.bytes.get_mut(start)) {
            *prefix = len;
        } else {
            // With long names or IPv6 the length needs a second byte, so shift the rest.
            let mut long = Vec::new();
            put_varint(&mut long, len as u64);
            self.bytes.splice(start..=start, long);
        }
        self.len += 1;
    }

    /// Appends a change that is already encoded.
    pub fn push_packed(&mut self, change: PackedChange<'_>) {
        put_varint(&mut self.bytes, change.body.len() as u64);
        self.bytes.extend_from_slice(&change.id.0.to_be_bytes());
        self.bytes.extend_from_slice(change.body);
        self.len += 1;
    }

    /// The number of changes.
    pub const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn bytes_len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether there are no changes.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All changes in order.
    pub fn iter(&self) -> impl Iterator<Item = PackedChange<'_>> {
        let mut reader = Reader::new(&self.bytes);
        std::iter::from_fn(move || read_change(&mut reader))
    }

    /// Decodes all changes in order.
    pub fn unpack(&self) -> impl Iterator<Item = SessionChange> {
        let mut names = NameInterner::default();
        self.iter().filter_map(move |it| it.unpack(&mut names))
    }

    /// Wraps `bytes` after verifying that they consist entirely of valid changes.
    fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        let mut names = NameInterner::default();
        let mut reader = Reader::new(&bytes);
        let mut len = 0;
        while !reader.is_empty() {
            read_change(&mut reader)?.unpack(&mut names)?;
            len += 1;
        }
        Some(Self { bytes, len })
    }
}

fn read_change<'a>(reader: &mut Reader<'a>) -> Option<PackedChange<'a>> {
    let len = usize::try_from(reader.read_varint()?).ok()?;
    let id = SessionId(u128::from_be_bytes(reader.read_array()?));
    let body = reader.read_slice(len)?;
    Some(PackedChange { id, body })
}

impl<'a> FromIterator<&'a SessionChange> for PackedChanges {
    fn from_iter<T: IntoIterator<Item = &'a SessionChange>>(changes: T) -> Self {
        let mut packed = Self::default();
        for change in changes {
            packed.push(change);
        }
        packed
    }
}

impl FromIterator<SessionChange> for PackedChanges {
    fn from_iter<T: IntoIterator<Item = SessionChange>>(changes: T) -> Self {
        let mut packed = Self::default();
        for change in changes {
            packed.push(&change);
        }
        packed
    }
}

impl From<Vec<SessionChange>> for PackedChanges {
    fn from(changes: Vec<SessionChange>) -> Self {
        changes.iter().collect()
    }
}

impl fmt::Debug for PackedChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.unpack()).finish()
    }
}

impl Serialize for PackedChanges {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for PackedChanges {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct PackedChangesVisitor;
        impl Visitor<'_> for PackedChangesVisitor {
            type Value = PackedChanges;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("packed changes of sessions")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<PackedChanges, E> {
                PackedChanges::from_bytes(bytes.to_vec())
                    .ok_or_else(|| E::custom("cannot decode a session change"))
            }
        }
        deserializer.deserialize_bytes(PackedChangesVisitor)
    }
}
