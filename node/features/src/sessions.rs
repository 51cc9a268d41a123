//! Replicates sessions between the data plane and the state group, verifies the copies, and claims NAT port
//! blocks.

pub mod divergence;
pub mod drift;
mod install;
mod latency;
mod nat_port_blocks;
mod publish;
mod sync_state;

use std::collections::BTreeMap;

use context::{Feature, Setup};
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, watch};
use types::{Epoch, Instant};

use self::drift::{AuditState, DriftStatus, SessionAuditor};
use self::install::SessionInstaller;
use self::latency::LatencyTracer;
use self::nat_port_blocks::PortBlockClaimer;
pub use self::publish::EVENT_QUEUE_CAPACITY;
use self::publish::SessionPublisher;
use self::sync_state::{SessionSyncMonitor, SessionSyncProgress};

/// For each redundancy group, where to report the time of the first packet that is forwarded in an epoch.
pub type FirstForwardTimeSenders = Vec<MailboxSender<(Epoch, Instant)>>;

pub struct Sessions {
    drift: watch::Receiver<DriftStatus>,
}

impl Sessions {
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        data_plane_events: Mailbox<forwarding::Event>,
        first_forward_time_senders: FirstForwardTimeSenders,
    ) -> Self {
        let (node, (traces, trace_queue)) = (setup.node, mailbox(latency::MAX_TRACED_CHANGES));
        let publisher = SessionPublisher {
            data_plane_events,
            cluster: node.cluster.clone(),
            clock: node.clock,
            first_forward_time_senders,
            latency_trace_events: traces,
            next_latency_sample_at: Instant::START,
            was_last_publish_refused: false,
            paused_until: None,
        };
        setup.spawn("session-publish", publisher);
        let port_blocks = PortBlockClaimer {
            site: node.identity.clone(),
            cluster: node.cluster.clone(),
            data_plane: node.data_plane.clone(),
            provisional_blocks: BTreeMap::new(),
            retry_at: None,
        };
        setup.spawn("port-blocks", port_blocks);
        Self {
            drift: start_installer_and_audits(setup, trace_queue),
        }
    }

    /// The result of the comparisons of the session tables.
    pub fn watch_drift(&self) -> watch::Receiver<DriftStatus> {
        self.drift.clone()
    }
}

impl Feature for Sessions {}

fn start_installer_and_audits(
    setup: &mut Setup<'_>,
    latency_trace_events: Mailbox<latency::TraceEvent>,
) -> watch::Receiver<DriftStatus> {
    let (node, (audit_requests, audit_queue)) =
        (setup.node, mailbox(install::AUDIT_QUEUE_CAPACITY));
    let (status, drift) = watch::channel(DriftStatus::default());
    let installer = SessionInstaller {
        committed_changes: node.cluster.state.subscribe_changes(),
        data_plane: node.data_plane.clone(),
        audit_requests: Some(audit_queue),
        latency_trace_events,
        clock: node.clock,
        shutdown: setup.subsystem.shutdown(),
        latency_tracer: LatencyTracer::default(),
        full_resync_count: 0,
    };
    setup.spawn("session-install", installer);
    let auditor = SessionAuditor {
        site: node.identity.clone(),
        clock: node.clock,
        roles: node.roles.clone(),
        cluster: node.cluster.clone(),
        data_plane: node.data_plane.clone(),
        audit_requests,
        status,
        shutdown: setup.subsystem.shutdown(),
        state: AuditState::default(),
    };
    setup.spawn("session-audit", auditor);
    let monitor = SessionSyncMonitor {
        site: node.identity.clone(),
        clock: node.clock,
        cluster: node.cluster.clone(),
        roles: node.roles.clone(),
        data_plane: node.data_plane.clone(),
        inputs: node.role_and_raft_changes(),
        progress: SessionSyncProgress::default(),
    };
    setup.spawn("sync-state", monitor);
    drift
}
