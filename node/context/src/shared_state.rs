//! A small value that the active node changes, and that both nodes keep on their disks. It needs no quorum.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use runtime::watch;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use types::Epoch;

use crate::Setup;
use crate::inputs::WatchedInputs;
use crate::peer::replicated::{Direction, Replicated};
use crate::roles::GroupRoles;
use crate::state_file::{Format, StateFile};

/// The declaration of a shared value.
pub trait Shared: Send + Sync + 'static {
    /// The value. It is stored and sent as JSON, so it can gain fields that have a default.
    type Value: Clone + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static;

    const CALL_NUMBER: u8;
    /// The name of the file in the data directory.
    const FILE: &'static str;
    const ACTOR_NAME: &'static str;
    const METRIC_LABEL: &'static str;
}

/// Of two copies, the one from the later epoch wins, and then the one with more changes.
#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
pub struct Versioned<T> {
    version: (Epoch, u64),
    pub value: T,
}

/// The handle of a shared value. Clones share their state.
pub struct SharedState<S: Shared> {
    copy: watch::Sender<Versioned<S::Value>>,
    roles: GroupRoles,
    declaration: PhantomData<S>,
}

impl<S: Shared> Clone for SharedState<S> {
    fn clone(&self) -> Self {
        Self {
            copy: self.copy.clone(),
            roles: self.roles.clone(),
            declaration: PhantomData,
        }
    }
}

impl<S: Shared> SharedState<S> {
    /// Reads the stored value, and starts to store and replicate it.
    pub fn start(setup: &mut Setup<'_>) -> Self {
        let (node, copy) = (setup.node, watch::Sender::default());
        let path = node.bootstrap.data_directory.join(S::FILE);
        let file = StateFile::open(path, Format::JSON, copy.subscribe(), node.clock);
        copy.send_arc(file.stored().get());
        let state = Self {
            copy,
            roles: node.roles.clone(),
            declaration: PhantomData,
        };
        setup.spawn(S::FILE, file);
        setup.replicate(state.clone());
        state
    }

    pub fn get(&self) -> Arc<Versioned<S::Value>> {
        self.copy.get()
    }

    pub fn watch(&self) -> watch::Receiver<Versioned<S::Value>> {
        self.copy.subscribe()
    }

    /// Applies `change`, and makes the result the newest version if it differs.
    pub fn update(&self, change: impl FnOnce(&mut S::Value)) {
        let epoch = self.roles.highest_active_epoch().unwrap_or_default();
        self.copy.send_if_modified(|copy| {
            let before = copy.value.clone();
            change(&mut copy.value);
            let is_changed = copy.value != before;
            if is_changed {
                copy.version = (copy.version.0.max(epoch), copy.version.1 + 1);
            }
            is_changed
        });
    }
}

impl<S: Shared> Replicated for SharedState<S> {
    type State = String;

    const CALL_NUMBER: u8 = S::CALL_NUMBER;
    const DIRECTION: Direction = Direction::Both;
    const ACTOR_NAME: &'static str = S::ACTOR_NAME;
    const METRIC_LABEL: &'static str = S::METRIC_LABEL;
    const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.watch())
    }

    fn is_in_use(&self) -> bool {
        self.get().version.1 > 0
    }

    fn local_state(&self) -> Option<String> {
        let copy = Some(self.get()).filter(|it| it.version.1 > 0)?;
        serde_json::to_string(&*copy).ok()
    }

    async fn merge(&self, state: String) -> Option<()> {
        let theirs: Versioned<S::Value> = serde_json::from_str(&state).ok()?;
        self.copy.send_if_modified(|ours| {
            let is_newer = theirs.version > ours.version;
            if is_newer {
                *ours = theirs;
            }
            is_newer
        });
        Some(())
    }
}
