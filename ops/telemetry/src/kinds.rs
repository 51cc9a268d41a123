//! Declares the instruments that have no registry path, or more attributes than their path. Those of the
//! OpenTelemetry semantic conventions are included, so that each name is defined once.

use crate::InstrumentType::{self, Counter, Gauge, Histogram, UpDown};

/// The definition of an exported OpenTelemetry instrument that is not a metric of `show stats`.
#[derive(Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct InstrumentDef {
    pub(crate) name: &'static str,
    pub(crate) instrument_type: InstrumentType,
    pub(crate) unit: &'static str,
    pub(crate) help: &'static str,
}

/// Declares an `InstrumentDef` for each entry, with its help text as documentation.
macro_rules! kinds {
    ($($kind:ident: $name:literal, $shape:expr, $unit:literal, $help:literal;)*) => {
        $(#[doc = $help] pub static $kind: InstrumentDef = InstrumentDef { name: $name, instrument_type: $shape, unit: $unit, help: $help };)*
        #[cfg(test)]
        pub(crate) static ALL: &[&InstrumentDef] = &[$(&$kind),*];
    };
}

kinds! {
    // Threads
    THREAD_TIME: "tandem.thread.cpu.time", Counter, "s", "CPU time by thread name.";
    QUEUE_WAIT: "tandem.thread.queue.wait.duration", Histogram, "s", "How long frames have waited for a session processor.";
    TASK_DURATION: "tandem.thread.task.duration", Histogram, "s", "Processing time per frame, averaged over each batch.";

    // Sessions
    ACTIVE_SESSIONS: "tandem.session.active", UpDown, "{session}", "Sessions in the tables, including replicas from the peer.";
    SESSIONS_CREATED: "tandem.session.created", Counter, "{session}", "Sessions created on this node.";
    SESSIONS_CLOSED: "tandem.session.closed", Counter, "{session}", "Sessions ended by this node; error.type is absent if both ends closed normally.";
    SESSIONS_MODIFIED: "tandem.session.modified", Counter, "{session}", "Sessions modified by revalidation.";
    SESSION_RECORDS_LOST: "tandem.session.records.lost", Counter, "{record}", "Session records lost in the data plane, to the rate limit of denials, or on the way to a collector.";
    SESSION_SETUP: "tandem.session.setup.duration", Histogram, "s", "Time from receiving a first packet to forwarding or rejecting it.";
    SESSION_DURATION: "tandem.session.duration", Histogram, "s", "Lifetime of ended sessions, including idle time.";
    SESSION_TABLE_USAGE: "tandem.session.table.usage", UpDown, "{session}", "Session table entries in use.";
    SESSION_TABLE_LIMIT: "tandem.session.table.limit", UpDown, "{session}", "Session table capacity.";
    SESSION_TABLE_UTILIZATION: "tandem.session.table.utilization", Gauge, "1", "Fraction of the session table in use.";
    FLOW_TABLE_USAGE: "tandem.flow.table.usage", UpDown, "{flow}", "Flow table entries in use, two per session.";
    FLOW_TABLE_LIMIT: "tandem.flow.table.limit", UpDown, "{flow}", "Flow table capacity.";
    FLOW_TABLE_UTILIZATION: "tandem.flow.table.utilization", Gauge, "1", "Fraction of the flow table in use.";
    SYNC_LAG: "tandem.session_sync.lag", Gauge, "{entry}", "Uncommitted session changes of the peer (receive) and of this node (transmit).";
    SYNC_DELAY: "tandem.session_sync.delay", Gauge, "s", "How long the oldest entry has waited to be applied here (receive), and by the other node (transmit).";
    SESSION_ERRORS: "tandem.redundancy.session_errors", Counter, "{operation}", "TCP connections without a session (including scans), and peer sessions rejected for lack of table space or a port.";

    // High availability
    VERDICT: "tandem.ha.verdict", UpDown, "{state}", "1 for the verdict on the pair, 0 for the others.";
    READINESS: "tandem.ha.readiness", UpDown, "{check}", "1 for each check behind the verdict that passes, 0 for each that fails.";
    FAILOVERS: "tandem.ha.failovers", Counter, "{failover}", "Takeovers of an active role from the peer.";
    FAILOVER_DURATION: "tandem.ha.failover.duration", Histogram, "s", "The phases of this node's takeovers.";
    FAILOVER_SESSIONS: "tandem.ha.failover.sessions", Counter, "{session}", "Sessions preserved and lost in failovers.";
    OUTAGE_DURATION: "tandem.ha.outage.duration", Histogram, "s", "Time from the peer's last message until this node announced itself; 0 for a planned switchover.";
    RAFT_ROLE: "tandem.raft.role", UpDown, "{state}", "1 for this node's role in a Raft group, 0 for the other one.";
    RAFT_PROPOSALS: "tandem.raft.proposals", Counter, "{proposal}", "Raft proposals of this node, committed or failed.";
    RAFT_COMMIT: "tandem.raft.commit.duration", Histogram, "s", "Commit latency of this node's Raft proposals.";
    RAFT_FSYNC: "tandem.raft.fsync.duration", Histogram, "s", "Each flush of the control group's store.";
    LINK_RTT: "tandem.ha.link.rtt", Histogram, "s", "The round trip of each heartbeat.";
    LINK_IO: "tandem.ha.link.io", Counter, "By", "All traffic on the HA link's device, including heartbeats, replication and the fabric.";
    CLOCK_OFFSET: "tandem.clock.offset", Gauge, "s", "How far the other node's clock is ahead, as heartbeats measure it.";
    VRRP_STATE: "tandem.vrrp.state", UpDown, "{state}", "1 for the state of a virtual router here, 0 for the others.";
    VRRP_TRANSITIONS: "tandem.vrrp.transitions", Counter, "{transition}", "VRRP state transitions.";
    VRRP_ADVERTISEMENTS: "tandem.vrrp.advertisements", Counter, "{packet}", "VRRP advertisements sent, and valid ones received.";
    VRRP_ERRORS: "tandem.vrrp.errors", Counter, "{error}", "Advertisements that were refused, or list other addresses.";
    VRRP_PRIORITY_ZERO: "tandem.vrrp.priority_zero", Counter, "{packet}", "VRRP advertisements with priority 0.";
    VRRP_PRIORITY: "tandem.vrrp.priority", Gauge, "{priority}", "Effective VRRP priority after tracking.";
    GARP_PACKETS: "tandem.garp.packets", Counter, "{packet}", "Gratuitous ARP and unsolicited neighbour advertisements.";
    GARP_SUPPRESSED: "tandem.garp.suppressed", Counter, "{packet}", "Address announcements suppressed because others were pending.";
    GARP_BURSTS: "tandem.garp.bursts", Counter, "{burst}", "Bursts of address announcements started.";

    // Routing and peer paths
    RIB_CONVERGENCE_TIME: "tandem.rib.convergence.duration", Histogram, "s", "From the start of a routing protocol until it has converged.";
    FIB_PROGRAMMING_TIME: "tandem.fib.programming.duration", Histogram, "s", "Time from a route update to its installation in the data plane.";
    BGP_STATE: "tandem.bgp.peer.state", UpDown, "{state}", "1 for the state of the session with a BGP neighbour, 0 for the others.";
    BGP_UPTIME: "tandem.bgp.peer.uptime", Gauge, "s", "Time since the BGP session was established.";
    BGP_PREFIXES: "tandem.bgp.peer.prefixes", UpDown, "{prefix}", "Prefixes accepted from and sent to a BGP neighbour.";
    OSPF_STATE: "tandem.ospf.neighbor.state", UpDown, "{state}", "1 for the state of an OSPF neighbour, 0 for the others.";
    GRACEFUL_RESTARTS: "tandem.routing.graceful_restart.active", UpDown, "{restart}", "Protocols in graceful restart, while forwarding uses stale routes.";
    GRACEFUL_RESTART_TIME: "tandem.routing.graceful_restart.duration", Histogram, "s", "Duration of graceful restarts.";
    BFD_PACKETS: "tandem.bfd.packets", Counter, "{packet}", "BFD packets sent and accepted on a peer path.";
    BFD_MISSED: "tandem.bfd.missed", Counter, "{packet}", "BFD packets missed, estimated from receive gaps.";
    PATH_LATENCY: "tandem.peer_path.latency", Histogram, "s", "Half the round trip of each probe of the link tests.";
    PATH_FLAPS: "tandem.peer_path.flaps", Counter, "{flap}", "Times that a path has failed.";

    // Host
    SYSTEM_UPTIME: "system.uptime", Gauge, "s", "Time since boot.";
    CPU_TIME: "system.cpu.time", Counter, "s", "CPU time of all cores.";
    MEMORY_USAGE: "system.memory.usage", UpDown, "By", "System memory by state.";
    MEMORY_LIMIT: "system.memory.limit", UpDown, "By", "Total system memory.";
    HUGEPAGES_LIMIT: "system.memory.linux.hugepages.limit", UpDown, "{page}", "Huge pages in the pool.";
    HUGEPAGES_USAGE: "system.memory.linux.hugepages.usage", UpDown, "{page}", "Huge pages by state.";
    HUGEPAGES_UTILIZATION: "system.memory.linux.hugepages.utilization", Gauge, "1", "Fraction of huge pages by state.";
    HUGEPAGES_RESERVED: "system.memory.linux.hugepages.reserved", UpDown, "{page}", "Huge pages reserved but not yet allocated.";
    HUGEPAGES_SURPLUS: "system.memory.linux.hugepages.surplus", UpDown, "{page}", "Huge pages in excess of the pool size.";
    HUGEPAGES_SIZE: "system.memory.linux.hugepages.page_size", UpDown, "By", "Huge page size.";
    FILESYSTEM_USAGE: "system.filesystem.usage", UpDown, "By", "The file system with the data directory, by state.";
    FILESYSTEM_LIMIT: "system.filesystem.limit", UpDown, "By", "Size of the file system with the data directory.";
    PAGING_USAGE: "system.paging.usage", UpDown, "By", "Swap space, by state.";
    PAGING_UTILIZATION: "system.paging.utilization", Gauge, "1", "Fraction of swap space by state.";
    PAGING_FAULTS: "system.paging.faults", Counter, "{fault}", "Page faults of the machine.";
    PAGING_OPERATIONS: "system.paging.operations", Counter, "{operation}", "Pages that were swapped.";
    NETWORK_DROPS: "system.network.packet.dropped", Counter, "{packet}", "Frames dropped on receive or transmit, per interface.";
    NETWORK_ERRORS: "system.network.errors", Counter, "{error}", "Damaged frames and failed transmissions of a device, as its driver counts them.";
    CONNECTIONS: "system.network.connection.count", UpDown, "{connection}", "Kernel sockets in use; forwarded sessions use none.";
    UPTIME: "process.uptime", Gauge, "s", "Time since the node started.";
    PROCESS_TIME: "process.cpu.time", Counter, "s", "CPU time of the process.";
    THREADS: "process.thread.count", UpDown, "{thread}", "Threads of the process.";
    FILE_DESCRIPTORS: "process.unix.file_descriptor.count", UpDown, "{file_descriptor}", "Open file descriptors of the process.";
    CONTEXT_SWITCHES: "process.context_switches", Counter, "{context_switch}", "Context switches of all threads of the process.";
    PORT_IO: "hw.network.io", Counter, "By", "Bytes on all interfaces of a device, counted by the data plane.";
    PORT_PACKETS: "hw.network.packets", Counter, "{packet}", "Frames on all interfaces of a device, counted by the data plane.";
    PORT_UP: "hw.network.up", UpDown, "1", "Whether the device has a link.";
    PORT_LIMIT: "hw.network.bandwidth.limit", UpDown, "By/s", "Link speed, if the driver reports it.";
    PORT_UTILIZATION: "hw.network.bandwidth.utilization", Gauge, "1", "Recent link utilization in the busier direction.";
    HW_ERRORS: "hw.errors", Counter, "{error}", "Receive and transmit errors of a device.";
    HW_STATUS: "hw.status", UpDown, "1", "1 for the state of a device or sensor, 0 for the others.";
    TEMPERATURE: "hw.temperature", Gauge, "Cel", "Temperature per sensor.";
    FAN: "hw.fan.speed", Gauge, "rpm", "Speed per fan.";
    POWER_SUPPLY: "hw.power_supply.usage", UpDown, "W", "Power supply output.";
    POWER: "hw.host.power", Gauge, "W", "Host power draw, from the ACPI power meter.";

    // Management
    WS_SESSIONS: "tandem.ws.sessions", UpDown, "{session}", "WebSocket sessions: attached, detached, or requested from the peer.";
    WS_MESSAGES: "tandem.ws.messages", Counter, "{message}", "WebSocket requests and sequenced messages; events carry their channel.";
    WS_CONFLATED: "tandem.ws.conflated", Counter, "{message}", "Messages replaced by newer ones because the client was behind.";
    WS_RECOVERIES: "tandem.ws.recoveries", Counter, "{attempt}", "Requests to recover a session.";
    WS_RECOVERY_DURATION: "tandem.ws.recovery.duration", Histogram, "s", "Duration of WebSocket session recoveries.";
    WS_REPLAYED_MESSAGES: "tandem.ws.recovery.replayed", Histogram, "{message}", "Messages replayed per recovery.";
    HTTP_REQUEST_DURATION: "http.server.request.duration", Histogram, "s", "Duration of REST calls.";
    HTTP_ACTIVE_REQUESTS: "http.server.active_requests", UpDown, "{request}", "REST calls that are being answered.";
    ALARMS: "tandem.alarm.active", UpDown, "{alarm}", "Active alarms of the router, including shelved ones.";
    ALARM_TRANSITIONS: "tandem.alarm.transitions", Counter, "{transition}", "Alarms that this node has raised, acknowledged and cleared.";
    EVENTS: "tandem.event.log.size", UpDown, "{event}", "Events in the cluster's log, by topic.";
    EVENTS_LOST: "tandem.event.lost", Counter, "{event}", "Events dropped because they arrived too fast.";
    STATS_SAMPLE_DURATION: "tandem.stats.sample.duration", Histogram, "s", "Time to sample the metric registry.";
    SAMPLES_LATE: "tandem.stats.samples.late", Counter, "{sample}", "Samples taken at least one second late.";
    COMMITS: "tandem.config.commits", Counter, "{commit}", "Commit requests answered by this node.";
    COMMIT_DURATION: "tandem.config.commit.duration", Histogram, "s", "Duration of commit requests.";
    SPANS_EXPORTED: "otel.sdk.exporter.span.exported", Counter, "{span}", "Spans accepted by the collector or, with error.type, permanently rejected.";
    SPANS_INFLIGHT: "otel.sdk.exporter.span.inflight", UpDown, "{span}", "Spans in unanswered export requests.";
    SPANS_QUEUED: "otel.sdk.processor.span.queue.size", UpDown, "{span}", "Spans queued for export.";
    SPANS_CAPACITY: "otel.sdk.processor.span.queue.capacity", UpDown, "{span}", "Spans that the export queue can hold.";
    LOGS_EXPORTED: "otel.sdk.exporter.log.exported", Counter, "{log_record}", "Log records accepted by the collector or, with error.type, permanently rejected.";
    LOGS_INFLIGHT: "otel.sdk.exporter.log.inflight", UpDown, "{log_record}", "Log records in unanswered export requests.";
    LOGS_QUEUED: "otel.sdk.processor.log.queue.size", UpDown, "{log_record}", "Log records queued for export.";
    LOGS_CAPACITY: "otel.sdk.processor.log.queue.capacity", UpDown, "{log_record}", "Log records that the export queue can hold.";
    POINTS_EXPORTED: "otel.sdk.exporter.metric_data_point.exported", Counter, "{data_point}", "Data points accepted by the collector or, with error.type, permanently rejected.";
    POINTS_INFLIGHT: "otel.sdk.exporter.metric_data_point.inflight", UpDown, "{data_point}", "Data points in unanswered export requests.";
    EXPORT_DURATION: "otel.sdk.exporter.operation.duration", Histogram, "s", "Duration of export requests, including failed ones.";
}
