//! Opening a store rejects content that Raft cannot have written.

use super::blank;
use crate::error::StoreError;
use crate::group::ControlGroup;
use crate::store::keyspace::KvStore;
use crate::store::{MemoryStore, Recovered};

#[test]
fn an_entry_that_is_missing_in_the_middle_is_damage() {
    let mut store = MemoryStore::default();
    store.write(&[blank(0), blank(1)]).unwrap();
    assert!(Recovered::<ControlGroup>::read(&store).is_ok());
    store.write(&[blank(3)]).unwrap();
    assert!(matches!(
        Recovered::<ControlGroup>::read(&store),
        Err(StoreError::Damaged { .. })
    ));
}
