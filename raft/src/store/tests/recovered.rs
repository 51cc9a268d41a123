//! Opening a store rejects content that Raft cannot have written.

use super::put_blank_entry;
use crate::error::StoreError;
use crate::group::ControlGroup;
use crate::store::keyspace::KvStore;
use crate::store::{MemoryStore, StoreContent};

#[test]
fn gap_in_the_log_is_reported_as_damage() {
    let mut store = MemoryStore::default();
    store
        .write(&[put_blank_entry(0), put_blank_entry(1)])
        .unwrap();
    assert!(StoreContent::<ControlGroup>::read(&store).is_ok());
    store.write(&[put_blank_entry(3)]).unwrap();
    assert!(matches!(
        StoreContent::<ControlGroup>::read(&store),
        Err(StoreError::Damaged { .. })
    ));
}
