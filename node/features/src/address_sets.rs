//! Fills address-sets from host names and URLs, and downloads the DNS block lists.
//!
//! ```text
//! fetcher (active node) ──► SetActor ──► merge ──► reconciler ──► data plane
//!        peer ◄─replication─►   └──► files
//! ```
//!
//! A source is a downloaded list or a host name. Each has one versioned copy of its addresses. Both nodes keep the
//! newer copy, so none of this needs a quorum.

mod actor;
mod download;
mod faults;
mod fetcher;
mod files;
mod merge;
mod replication;
mod state;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use config::Valid;
use context::faults::FaultCheck;
use context::{Feature, Setup};
use plan::firewall::FetchedAddresses;
use runtime::mailbox::mailbox;
use runtime::watch;
use types::Instant;

use self::actor::{AddressSetActor, AddressSetMessage};
use self::merge::MergedSets;
use self::state::AddressSetState;
use crate::outbound::Link;

/// The status of the addresses that one address-set gets from its URL and host names.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AddressSetStatus {
    /// The number of address ranges in the set, after merging all its sources.
    pub range_count: u64,
    /// When the set's list was last downloaded or, if it has only host names, when their addresses last changed. `None`
    /// if nothing has been fetched.
    pub fetched_unix_ms: Option<u64>,
    pub error: Option<String>,
    /// A checksum of the addresses, which is equal on nodes with the same ones.
    pub checksum: u64,
}

/// Read access to this node's downloaded address lists and resolved host names.
#[derive(Clone)]
pub struct AddressSets {
    directory: PathBuf,
    state: watch::Sender<AddressSetState>,
    merged: watch::Sender<MergedSets>,
    fetched: watch::Sender<FetchedAddresses>,
    /// The hash of the peer's index of copies, as sent in its last request.
    peer_index_digest: watch::Sender<u64>,
}

impl AddressSets {
    /// Loads the stored addresses of each address-set in the configuration `valid` from `data_directory`.
    pub fn load(data_directory: &Path, valid: &Valid, router: &str) -> Self {
        let directory = data_directory.join(files::ADDRESS_SETS_DIRECTORY);
        let mut state = AddressSetState {
            router: router.to_owned(),
            ..AddressSetState::default()
        };
        state.configure(valid);
        let stored = files::stored_lists(&directory);
        state.copies =
            files::read_address_files(&directory, state.source_settings.keys().chain(&stored));
        state.configure(valid);
        let merged =
            MergedSets::default().with_changed_sets_merged(&state.sources_by_set, &state.copies);
        Self {
            directory,
            fetched: watch::Sender::new(state.fetched_addresses()),
            state: watch::Sender::new(state),
            merged: watch::Sender::new(merged),
            peer_index_digest: watch::Sender::default(),
        }
    }

    pub fn fetched_addresses(&self) -> Arc<FetchedAddresses> {
        self.fetched.get()
    }

    pub fn subscribe(&self) -> watch::Receiver<FetchedAddresses> {
        self.fetched.subscribe()
    }

    pub(crate) fn start(
        setup: &mut Setup<'_>,
        stored: Self,
        link: Link,
        dhcp_learned_resolvers: watch::Receiver<Vec<IpAddr>>,
    ) -> Self {
        let (sender, mailbox) = mailbox(actor::MAILBOX_CAPACITY);
        replication::start(setup, &stored, sender.clone());
        setup.spawn(
            "address-set files",
            files::AddressFileWriter::new(&stored, sender.clone()),
        );
        let actor = AddressSetActor {
            ctx: setup.node.clone(),
            dhcp_learned_resolvers,
            role_changes: setup.node.roles.subscribe_to_changes(),
            state: stored.state.cloned(),
            published: stored.clone(),
            link,
            mailbox,
            sender,
            fetcher: None,
            fetcher_restart_at: None,
            merge_at: None,
            earliest_merge_at: Instant::START,
        };
        setup.spawn("address-sets", actor);
        stored
    }
}

impl Feature for AddressSets {
    fn fault_check(&self) -> Option<FaultCheck> {
        Some(faults::check(self))
    }
}
