//! Host and management metrics.

use super::declare::metrics;

metrics! {
    TableMetric {
        Entries = gauge("entries", "entries", "In use: sessions, neighbours, or ports of an address for source NAT in its busiest protocol.");
        Limit = gauge("limit", "entries", "Table capacity.");
        Usage = gauge("usage", "%", "Entries as a share of capacity.");
    }
    HostMetric {
        CpuUsage = gauge("cpu/usage", "%", "CPU usage across all cores.");
        DiskUsage = gauge("disk/usage", "%", "Usage of the data directory's file system.");
        MemoryResident = gauge("memory/resident", "bytes", "Resident memory of the node process.");
        MemoryUsage = gauge("memory/usage", "%", "Host memory usage, excluding reclaimable memory.");
    }
    AlarmMetric {
        Active = gauge("active", "alarms", "Active alarms of the router, including shelved ones.");
    }
    AuditMetric {
        EventsProduced = counter("events/produced", "events", "Audit events recorded by this node.");
    }
    ConfigMetric {
        CommittedRevision = gauge("committed-revision", "revisions", "Newest known committed revision.");
        RunningRevision = gauge("running-revision", "revisions", "Revision running on this node.");
    }
    StoreMetric {
        Bytes = gauge("bytes", "bytes", "Disk usage, including the other node's history.");
        CompactionTime = gauge("compaction-time", "us", "Time to write and roll up the last sample, and to compact and expire files.");
        Dropped = counter("dropped", "values", "Values dropped: over budget, out of space or out of order.");
        Series = gauge("series", "series", "Local series in the last sample.");
    }
    WebSocketMetric {
        CacheBytes = gauge("cache-bytes", "bytes", "Size of the resend caches, including replicas.");
        Conflated = counter("conflated", "messages", "Messages superseded while their client was behind.");
        Connections = gauge("connections", "connections", "Open now.");
        Messages = counter("messages", "messages", "Messages given a sequence number.");
        RecoveriesHere = counter("recoveries/here", "attempts", "Succeeded with a session of this node.");
        RecoveriesMoved = counter("recoveries/moved", "attempts", "Succeeded with a session of the other node.");
        RecoveriesRefused = counter("recoveries/refused", "attempts", "Failed.");
        SessionsAttached = gauge("sessions/attached", "sessions", "Sessions connected to this node.");
        SessionsCopies = gauge("sessions/copies", "sessions", "Replicas of the other node's sessions.");
        SessionsDetached = gauge("sessions/detached", "sessions", "Sessions awaiting reconnection.");
        SessionsUnreplicated = gauge("sessions/unreplicated", "sessions", "Recoverable sessions without a replica.");
        SlowDisconnects = counter("slow-disconnects", "connections", "Closed because their client did not read.");
        Subscriptions = gauge("subscriptions", "subscriptions", "Subscriptions of local sessions.");
    }
    TelemetryMetric {
        Dropped = counter("dropped", "items", "Spans, log records or data points dropped from a full queue.");
        Exported = counter("exported", "items", "Items accepted by the collector.");
        Failures = counter("failures", "requests", "Failed requests, which are retried.");
        QueueBytes = gauge("queue-bytes", "bytes", "Size of the export queue.");
        Rejected = counter("rejected", "items", "Items permanently rejected by the collector.");
    }
}
