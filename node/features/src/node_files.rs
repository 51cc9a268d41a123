//! Compares what the operator installs on each node, because a difference would show only after a failover.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use alarms::AlarmKind;
use config::bootstrap::{Bootstrap, Hook};
use config::valid::Router;
use context::faults::FaultCheck;
use context::inputs::WatchedInputs;
use context::peer::replicated::{Direction, Replicated};
use context::{Feature, NodeContext, Setup};
use ha::measured::FaultImpact;
use runtime::actor::{Actor, Event};
use runtime::watch;
use types::{ClusterVersion, Instant};

use crate::jobs::digest;

const SCAN_INTERVAL: Duration = Duration::from_secs(5);
const MAX_COMPARED_BYTES: u64 = 1 << 20;

/// A digest of each installed item, by its name in messages.
type Items = BTreeMap<String, String>;

#[derive(Clone)]
pub struct NodeFiles {
    node: NodeContext,
    /// `None` before the first scan.
    own: watch::Sender<Option<Items>>,
    /// `None` while the peer is unreachable.
    of_peer: watch::Sender<Option<Items>>,
}

impl NodeFiles {
    pub(crate) fn start(setup: &mut Setup<'_>) -> Self {
        let feature = Self {
            node: setup.node.clone(),
            own: watch::Sender::default(),
            of_peer: watch::Sender::default(),
        };
        let scanner = Scanner {
            files: feature.clone(),
            scan: tokio::task::JoinSet::new(),
            scan_at: None,
        };
        setup.spawn("node files", scanner);
        setup.replicate(feature.clone());
        feature
    }

    fn differences(&self) -> Option<Vec<(String, String)>> {
        let (own, theirs, peer) = (
            self.own.cloned()?,
            self.of_peer.cloned()?,
            self.node.identity.peer()?,
        );
        let mut names: Vec<_> = own
            .keys()
            .chain(theirs.keys().filter(|it| !own.contains_key(*it)))
            .collect();
        names.retain(|it| own.get(*it) != theirs.get(*it));
        let describe = |name: &String| match (own.contains_key(name), theirs.contains_key(name)) {
            (true, false) => format!("only node {} has {name}", self.node.identity.node),
            (false, true) => format!("only node {} has {name}", peer.name),
            (true, true) | (false, false) => format!("{name} differs between the nodes"),
        };
        Some(
            names
                .into_iter()
                .map(|it| (it.clone(), describe(it)))
                .collect(),
        )
    }

    /// An older build does not answer the call.
    fn can_compare(&self) -> bool {
        self.node.cluster.control.state().cluster_version() >= ClusterVersion::V18
    }
}

impl Feature for NodeFiles {
    fn fault_check(&self) -> Option<FaultCheck> {
        let files = self.clone();
        let check = FaultCheck::new(move |report, _| {
            for (name, message) in files.differences().unwrap_or_default() {
                report.add(
                    FaultImpact::Shared,
                    AlarmKind::NodeFilesDiffer,
                    &name,
                    message,
                );
            }
        });
        Some(check.on(self.own.subscribe()).on(self.of_peer.subscribe()))
    }
}

impl Replicated for NodeFiles {
    type State = Items;

    const CALL_NUMBER: u8 = 27;
    const DIRECTION: Direction = Direction::Both;
    const ACTOR_NAME: &'static str = "node file replication";
    const METRIC_LABEL: &'static str = "node-files";
    const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.own.subscribe())
    }

    fn is_in_use(&self) -> bool {
        Option::as_ref(&self.own.get()).is_some_and(|it| !it.is_empty())
            || self.of_peer.get().is_some()
    }

    fn local_state(&self) -> Option<Items> {
        self.own.cloned().filter(|_| self.can_compare())
    }

    async fn merge(&self, state: Items) -> Option<()> {
        self.of_peer.send_if_changed(Some(state));
        Some(())
    }

    fn peer_lost(&self) {
        self.of_peer.send_if_changed(None);
    }
}

struct Scanner {
    files: NodeFiles,
    /// At most one scan, which a hung disk may block.
    scan: tokio::task::JoinSet<Items>,
    scan_at: Option<Instant>,
}

impl Actor for Scanner {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        loop {
            // Cancel safe: the scan stays in `self`.
            tokio::select! {
                Some(items) = self.scan.join_next() => drop(self.files.own.send_if_changed(items.ok())),
                changed = self.files.node.running_config.changed() => return changed.ok(),
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.scan_at
    }

    async fn handle(&mut self, _: Event<()>, _: Instant) {
        let node = self.files.node.clone();
        let valid = node.valid_config();
        let needs_files = |it: &Router| {
            it.nodes.iter().any(|it| it.api_address.is_some())
                || it.backups.is_some()
                || it.otlp_collector.is_some()
        };
        let can_change = !node.bootstrap.hooks.is_empty()
            || valid.router(&node.identity.router).is_some_and(needs_files);
        self.scan_at = can_change.then(|| node.clock.next_tick(SCAN_INTERVAL));
        if self.scan.is_empty() {
            self.scan.spawn_blocking(move || {
                valid
                    .router(&node.identity.router)
                    .map_or_default(|it| scan(&node.bootstrap, it))
            });
        }
    }
}

fn scan(bootstrap: &Bootstrap, router: &Router) -> Items {
    let mut items = Items::new();
    let mut add = |name: String, found: Option<String>| items.extend(found.map(|it| (name, it)));
    if router.api.own_certificate.is_none()
        && router.nodes.iter().all(|it| it.api_address.is_some())
    {
        let pem = read_start(&bootstrap.data_directory.join("api.pem"));
        let chain = pem.map(|it| identity::Certificate::all_from_pem(&it).unwrap_or_default());
        add(
            "the certificate api.pem".to_owned(),
            chain.map(|it| digest(it.first().map(identity::Certificate::fingerprint))),
        );
    }
    let mut hooks: Vec<_> = bootstrap.hooks.iter().map(hook_digest).collect();
    hooks.sort();
    add(
        "the set of hooks".to_owned(),
        (!hooks.is_empty()).then(|| digest(hooks)),
    );
    // Each node may have a client certificate of its own.
    let otlp_files = router
        .otlp_collector
        .iter()
        .flat_map(|it| [&it.ca_file, &it.certificate_file, &it.key_file]);
    for file in otlp_files.flatten() {
        add(
            format!("the file {file}"),
            Path::new(file).exists().then(String::new),
        );
    }
    let programs = router
        .backups
        .iter()
        .flat_map(|it| [Some("age"), it.sftp.first().map(|_| "sftp")]);
    for program in programs.flatten() {
        let directories: Vec<PathBuf> =
            std::env::var_os("PATH").map_or_default(|it| std::env::split_paths(&it).collect());
        add(
            format!("the program {program}"),
            directories
                .iter()
                .any(|it| it.join(program).exists())
                .then(String::new),
        );
    }
    items
}

/// Arguments may name their node, and binaries differ during an upgrade of the system, so neither is compared.
fn hook_digest(hook: &Hook) -> String {
    let script = read_start(&hook.program)
        .map(|it| it.starts_with(b"#!").then(|| identity::fingerprint(&it)));
    digest((
        hook.event,
        hook.trigger_role,
        &hook.group,
        &hook.uplink,
        script,
    ))
}

fn read_start(file: &Path) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)
        .ok()?
        .take(MAX_COMPARED_BYTES)
        .read_to_end(&mut bytes)
        .ok()?;
    Some(bytes)
}
