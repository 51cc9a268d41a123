//! The instruments of the catalogue (observability.md 4) that have no path in the registry, or more attributes than their path.
//! Those of OpenTelemetry's own conventions are here too, so that a new name is one edit.

use crate::Shape::{self, Counter, Gauge, Histogram, UpDown};

/// An instrument without a path.
#[derive(Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Kind {
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    /// UCUM.
    pub(crate) unit: &'static str,
    pub(crate) help: &'static str,
}

/// Declares each with its help as its documentation.
macro_rules! kinds {
    ($($kind:ident: $name:literal, $shape:expr, $unit:literal, $help:literal;)*) => {
        $(#[doc = $help] pub static $kind: Kind = Kind { name: $name, shape: $shape, unit: $unit, help: $help };)*
        #[cfg(test)]
        pub(crate) static ALL: &[&Kind] = &[$(&$kind),*];
    };
}

kinds! {
    // 4.1
    THREAD_TIME: "tandem.thread.cpu.time", Counter, "s", "What the threads of one name have used of a core.";
    QUEUE_WAIT: "tandem.thread.queue.wait.duration", Histogram, "s", "How long frames have waited for a session processor.";
    TASK: "tandem.thread.task.duration", Histogram, "s", "How long it has worked on each; the frames of one turn have equal shares of that.";

    // 4.2
    SESSIONS: "tandem.session.active", UpDown, "{session}", "In the tables, copies of the other node's included.";
    SESSIONS_CREATED: "tandem.session.created", Counter, "{session}", "Sessions that packets have opened here.";
    SESSIONS_CLOSED: "tandem.session.closed", Counter, "{session}", "Sessions that this node has ended; without error.type those that both ends have closed.";
    SESSIONS_MODIFIED: "tandem.session.modified", Counter, "{session}", "Sessions that were decided anew.";
    SESSION_SETUP: "tandem.session.setup.duration", Histogram, "s", "From when a first packet is fetched until it has left, or is refused.";
    SESSION_LIFE: "tandem.session.duration", Histogram, "s", "For how long ended sessions were in the table, their idle time included.";
    SESSION_TABLE_USAGE: "tandem.session.table.usage", UpDown, "{session}", "In use.";
    SESSION_TABLE_LIMIT: "tandem.session.table.limit", UpDown, "{session}", "How many there is room for.";
    SESSION_TABLE_UTILIZATION: "tandem.session.table.utilization", Gauge, "1", "The one of the other.";
    FLOW_TABLE_USAGE: "tandem.flow.table.usage", UpDown, "{flow}", "In use: a session has two.";
    FLOW_TABLE_LIMIT: "tandem.flow.table.limit", UpDown, "{flow}", "How many there is room for.";
    FLOW_TABLE_UTILIZATION: "tandem.flow.table.utilization", Gauge, "1", "The one of the other.";
    SYNC_LAG: "tandem.session_sync.lag", Gauge, "{entry}", "Changes of the other node (receive) and of this one (transmit) that wait to be agreed on.";
    SYNC_DELAY: "tandem.session_sync.delay", Gauge, "s", "How long the oldest entry has waited to be applied here (receive), and by the other node (transmit).";
    SESSION_ERRORS: "tandem.redundancy.session_errors", Counter, "{operation}", "TCP connections that came without a session (those of a scan too), and sessions of the other node that found no room or port.";

    // 4.3
    VERDICT: "tandem.ha.verdict", UpDown, "{state}", "1 for the verdict on the pair, 0 for the others.";
    READINESS: "tandem.ha.readiness", UpDown, "{check}", "1 for each check behind the verdict that passes, 0 for each that fails.";
    FAILOVERS: "tandem.ha.failovers", Counter, "{failover}", "Times that this node has taken a role from the other one.";
    FAILOVER: "tandem.ha.failover.duration", Histogram, "s", "The phases of this node's takeovers.";
    FAILOVER_SESSIONS: "tandem.ha.failover.sessions", Counter, "{session}", "Sessions that stood ready at those, and that turned out to be missing.";
    OUTAGE: "tandem.ha.outage.duration", Histogram, "s", "From the other node's last word until the first packet has left this one.";
    RAFT_ROLE: "tandem.raft.role", UpDown, "{state}", "1 for this node's role in a Raft group, 0 for the other one.";
    RAFT_PROPOSALS: "tandem.raft.proposals", Counter, "{proposal}", "Of this node: agreed on, or given up.";
    RAFT_COMMIT: "tandem.raft.commit.duration", Histogram, "s", "Until a proposal of this node is agreed on.";
    RAFT_FSYNC: "tandem.raft.fsync.duration", Histogram, "s", "Each flush of the control group's store.";
    LINK_RTT: "tandem.ha.link.rtt", Histogram, "s", "The round trip of each heartbeat.";
    LINK_IO: "tandem.ha.link.io", Counter, "By", "Have passed the link's device: heartbeats, replication, the fabric, and whatever shares it.";
    CLOCK_OFFSET: "tandem.clock.offset", Gauge, "s", "How far the other node's clock is ahead, as heartbeats measure it.";
    VRRP_STATE: "tandem.vrrp.state", UpDown, "{state}", "1 for the state of a virtual router here, 0 for the others.";
    VRRP_TRANSITIONS: "tandem.vrrp.transitions", Counter, "{transition}", "Changes of that state.";
    VRRP_ADVERTISEMENTS: "tandem.vrrp.advertisements", Counter, "{packet}", "Sent, and valid ones received.";
    VRRP_ERRORS: "tandem.vrrp.errors", Counter, "{error}", "Advertisements that were refused, or list other addresses.";
    VRRP_PRIORITY_ZERO: "tandem.vrrp.priority_zero", Counter, "{packet}", "Resignations.";
    VRRP_PRIORITY: "tandem.vrrp.priority", Gauge, "{priority}", "After all that is tracked.";
    GARP_PACKETS: "tandem.garp.packets", Counter, "{packet}", "Gratuitous ARP and unsolicited neighbour advertisements.";
    GARP_SUPPRESSED: "tandem.garp.suppressed", Counter, "{packet}", "Those that were left out, because others still waited.";
    GARP_BURSTS: "tandem.garp.bursts", Counter, "{burst}", "Times that all addresses have begun to be announced.";

    // 4.4
    CONVERGENCE: "tandem.rib.convergence.duration", Histogram, "s", "From the start of a routing protocol until it has converged.";
    PROGRAMMING: "tandem.fib.programming.duration", Histogram, "s", "From news of routes until the data plane has them.";
    BGP_STATE: "tandem.bgp.peer.state", UpDown, "{state}", "1 for the state of the session with a BGP neighbour, 0 for the others.";
    BGP_UPTIME: "tandem.bgp.peer.uptime", Gauge, "s", "Since that session is established.";
    BGP_PREFIXES: "tandem.bgp.peer.prefixes", UpDown, "{prefix}", "Accepted of a BGP neighbour, and sent to it.";
    OSPF_STATE: "tandem.ospf.neighbor.state", UpDown, "{state}", "1 for the state of an OSPF neighbour, 0 for the others.";
    RESTARTS: "tandem.routing.graceful_restart.active", UpDown, "{restart}", "Protocols that learn their routes anew, while packets follow stale ones.";
    RESTART: "tandem.routing.graceful_restart.duration", Histogram, "s", "How long each of those has taken.";
    BFD_PACKETS: "tandem.bfd.packets", Counter, "{packet}", "Sent on a peer path, and believed of the peer.";
    BFD_MISSED: "tandem.bfd.missed", Counter, "{packet}", "Those of the peer that did not come, by the length of its silences.";
    PATH_LATENCY: "tandem.peer_path.latency", Histogram, "s", "Half the round trip of each probe of the link tests.";
    PATH_FLAPS: "tandem.peer_path.flaps", Counter, "{flap}", "Times that a path has failed.";

    // 4.5
    SYSTEM_UPTIME: "system.uptime", Gauge, "s", "Since the machine has started.";
    CPU_TIME: "system.cpu.time", Counter, "s", "Of all its cores.";
    MEMORY_USAGE: "system.memory.usage", UpDown, "By", "Its memory, by state.";
    MEMORY_LIMIT: "system.memory.limit", UpDown, "By", "All of it.";
    HUGEPAGES_LIMIT: "system.memory.linux.hugepages.limit", UpDown, "{page}", "Huge pages in the pool.";
    HUGEPAGES_USAGE: "system.memory.linux.hugepages.usage", UpDown, "{page}", "The same by state.";
    HUGEPAGES_UTILIZATION: "system.memory.linux.hugepages.utilization", Gauge, "1", "The share of each state.";
    HUGEPAGES_RESERVED: "system.memory.linux.hugepages.reserved", UpDown, "{page}", "Promised, and not yet given out.";
    HUGEPAGES_SURPLUS: "system.memory.linux.hugepages.surplus", UpDown, "{page}", "Beyond the size of the pool.";
    HUGEPAGES_SIZE: "system.memory.linux.hugepages.page_size", UpDown, "By", "Of one.";
    FILESYSTEM_USAGE: "system.filesystem.usage", UpDown, "By", "The file system with the data directory, by state.";
    FILESYSTEM_LIMIT: "system.filesystem.limit", UpDown, "By", "All of it.";
    PAGING_USAGE: "system.paging.usage", UpDown, "By", "Swap space, by state.";
    PAGING_UTILIZATION: "system.paging.utilization", Gauge, "1", "The share of each state.";
    PAGING_FAULTS: "system.paging.faults", Counter, "{fault}", "Page faults of the machine.";
    PAGING_OPERATIONS: "system.paging.operations", Counter, "{operation}", "Pages that were swapped.";
    NETWORK_DROPS: "system.network.packet.dropped", Counter, "{packet}", "Frames of an interface that have ended here, and that its device did not take.";
    NETWORK_ERRORS: "system.network.errors", Counter, "{error}", "Damaged frames and failed transmissions of a device, as its driver counts them.";
    CONNECTIONS: "system.network.connection.count", UpDown, "{connection}", "The kernel's sockets in use; what is forwarded has none.";
    UPTIME: "process.uptime", Gauge, "s", "Since the node has started.";
    PROCESS_TIME: "process.cpu.time", Counter, "s", "What it has used of all cores.";
    THREADS: "process.thread.count", UpDown, "{thread}", "Its threads.";
    DESCRIPTORS: "process.unix.file_descriptor.count", UpDown, "{file_descriptor}", "Its open files and sockets.";
    CONTEXT_SWITCHES: "process.context_switches", Counter, "{context_switch}", "Of all its threads.";
    PORT_IO: "hw.network.io", Counter, "By", "Of all interfaces on one device, as the data plane counts them.";
    PORT_PACKETS: "hw.network.packets", Counter, "{packet}", "The same in frames.";
    PORT_UP: "hw.network.up", UpDown, "1", "Whether the device has a link.";
    PORT_LIMIT: "hw.network.bandwidth.limit", UpDown, "By/s", "The speed of that link, if its driver knows.";
    PORT_UTILIZATION: "hw.network.bandwidth.utilization", Gauge, "1", "What the busier direction has lately used of it.";
    HW_ERRORS: "hw.errors", Counter, "{error}", "Its errors of both directions together.";
    HW_STATUS: "hw.status", UpDown, "1", "1 for the state of a device or sensor, 0 for the others.";
    TEMPERATURE: "hw.temperature", Gauge, "Cel", "Of each sensor that the kernel has a driver for.";
    FAN: "hw.fan.speed", Gauge, "rpm", "The same of fans.";
    POWER_SUPPLY: "hw.power_supply.usage", UpDown, "W", "What a power supply delivers.";
    POWER: "hw.host.power", Gauge, "W", "What the machine takes, by its ACPI power meter.";

    // 4.6
    WS_SESSIONS: "tandem.ws.sessions", UpDown, "{session}", "WebSocket sessions: with a connection, without, or asked of the other node.";
    WS_MESSAGES: "tandem.ws.messages", Counter, "{message}", "Requests, and messages that were numbered; events have their channel.";
    WS_CONFLATED: "tandem.ws.conflated", Counter, "{message}", "Were replaced by newer ones while their client was behind.";
    RECOVERIES: "tandem.ws.recoveries", Counter, "{attempt}", "Requests to recover a session.";
    RECOVERY: "tandem.ws.recovery.duration", Histogram, "s", "From such a request until its answer.";
    REPLAYED: "tandem.ws.recovery.replayed", Histogram, "{message}", "What each recovery has replayed.";
    REQUEST: "http.server.request.duration", Histogram, "s", "From a REST call until its response is made.";
    REQUESTS: "http.server.active_requests", UpDown, "{request}", "REST calls that are being answered.";
    ALARMS: "tandem.alarm.active", UpDown, "{alarm}", "Of the router, the shelved ones included.";
    ALARM_TRANSITIONS: "tandem.alarm.transitions", Counter, "{transition}", "Alarms that this node has raised, acknowledged and cleared.";
    EVENTS: "tandem.event.log.size", UpDown, "{event}", "In the cluster's log, by topic.";
    EVENTS_LOST: "tandem.event.lost", Counter, "{event}", "Came too fast to be recorded.";
    SAMPLE: "tandem.stats.sample.duration", Histogram, "s", "The work on one sample of the registry.";
    SAMPLES_LATE: "tandem.stats.samples.late", Counter, "{sample}", "Were taken a second after their time, or later.";
    COMMITS: "tandem.config.commits", Counter, "{commit}", "Orders to commit that this node has answered.";
    COMMIT: "tandem.config.commit.duration", Histogram, "s", "From such an order until its answer.";
    SPANS_EXPORTED: "otel.sdk.exporter.span.exported", Counter, "{span}", "Taken by the collector; with error.type, refused for good.";
    SPANS_INFLIGHT: "otel.sdk.exporter.span.inflight", UpDown, "{span}", "In a request that is not answered yet.";
    SPANS_QUEUED: "otel.sdk.processor.span.queue.size", UpDown, "{span}", "Wait for the collector.";
    SPANS_CAPACITY: "otel.sdk.processor.span.queue.capacity", UpDown, "{span}", "The most that may.";
    LOGS_EXPORTED: "otel.sdk.exporter.log.exported", Counter, "{log_record}", "Taken by the collector; with error.type, refused for good.";
    LOGS_INFLIGHT: "otel.sdk.exporter.log.inflight", UpDown, "{log_record}", "In a request that is not answered yet.";
    LOGS_QUEUED: "otel.sdk.processor.log.queue.size", UpDown, "{log_record}", "Wait for the collector.";
    LOGS_CAPACITY: "otel.sdk.processor.log.queue.capacity", UpDown, "{log_record}", "The most that may.";
    POINTS_EXPORTED: "otel.sdk.exporter.metric_data_point.exported", Counter, "{data_point}", "Taken by the collector; with error.type, refused for good.";
    POINTS_INFLIGHT: "otel.sdk.exporter.metric_data_point.inflight", UpDown, "{data_point}", "In a request that is not answered yet.";
    EXPORT: "otel.sdk.exporter.operation.duration", Histogram, "s", "Each request to the collector, whatever has come of it.";
}
