//! Role, consensus, HA link and replication metrics.

use super::declare::metrics;

metrics! {
    FailureImpactMetric {
        GapMs = gauge("gap-ms", "ms", "Predicted forwarding outage.");
        SessionsLost = gauge("sessions-lost", "sessions", "Predicted session loss.");
        Survived = gauge("survived", "0/1", "Whether forwarding would continue.");
    }
    HaNodeMetric {
        Active = gauge("active", "0/1", "Whether this node forwards for a redundancy group.");
        FailedChecks = gauge("failed-checks", "checks", "Failed checks of 'show ha'.");
        Protected = gauge("protected", "0/1", "Whether either node may fail now without a loss.");
        Ready = gauge("ready", "0/1", "Whether this node is ready for its role.");
    }
    FailoverMetric {
        Count = counter("count", "times", "Takeovers by this node.");
        DetectTime = gauge("detect-time", "us", "Last failover: time from the peer's last message to detection.");
        Duration = gauge("duration", "us", "Last failover: time from the peer's last message to forwarding.");
        SessionsAdopted = gauge("sessions-adopted", "sessions", "Sessions present at takeover.");
        SessionsLost = gauge("sessions-lost", "sessions", "Sessions found missing within ten seconds of takeover.");
    }
    RaftMetric {
        AppendFailures = counter("append-failures", "times", "Appends or heartbeats from this leader that did not reach a member.");
        AppliedIndex = gauge("applied-index", "entries", "Last applied log index.");
        CommitIndex = gauge("commit-index", "entries", "Last known committed log index.");
        LastIndex = gauge("last-index", "entries", "Last local log index.");
        Leader = gauge("leader", "0/1", "Whether this node leads.");
        LeaderChanges = counter("leader-changes", "times", "Leader changes and re-elections seen.");
        ProposalLatency = gauge("proposal-latency", "us", "Commit latency of local proposals; a moving mean of about eight.");
        Proposals = counter("proposals", "proposals", "Local proposals committed.");
        SnapshotBytes = gauge("snapshot-bytes", "bytes", "Size of the last snapshot sent to or received from the other node.");
        Term = gauge("term", "terms", "Raft term; the control group's may jump to a startup timestamp.");
    }
    HaLinkMetric {
        Bytes = counter("bytes", "bytes", "All traffic on the link's device, both directions.");
        Heard = counter("heard", "heartbeats", "Heartbeats received.");
        Loss = gauge("loss", "%", "Recent heartbeat loss.");
        Lost = counter("lost", "heartbeats", "Peer heartbeats lost.");
        Rtt = gauge("rtt", "us", "Round-trip time.");
        Sent = counter("sent", "heartbeats", "Heartbeats sent.");
        Up = gauge("up", "0/1", "Whether it works both ways.");
        UpTransitions = counter("up-transitions", "times", "Times that heartbeats began to arrive.");
    }
    ReplicationMetric {
        Exchanges = counter("exchanges", "times", "Attempts to exchange this state with the peer.");
        Failures = counter("failures", "times", "Exchanges that failed.");
        Lag = gauge("lag", "ms", "How long an exchange has been outstanding; grows while the peer is unreachable.");
    }
    SessionSyncMetric {
        BulkProgress = gauge("bulk-progress", "%", "Progress of an incoming table transfer; 100 when idle.");
        Bytes = counter("bytes", "bytes", "Size of committed local changes.");
        Committed = counter("committed", "changes", "Changes committed and passed to the session processors.");
        Dropped = counter("dropped", "changes", "Changes dropped because the queue was full.");
        Lag = gauge("lag", "ms", "Age of the oldest change not yet applied here.");
        Pending = gauge("pending", "changes", "Changes awaiting commit.");
    }
    VrrpMetric {
        Active = gauge("active", "0/1", "Whether the virtual router is Active here.");
        AdvertisementsReceived = counter("advertisements-received", "packets", "Advertisements received.");
        AdvertisementsSent = counter("advertisements-sent", "packets", "Advertisements sent.");
        GarpSent = counter("garp-sent", "packets", "Gratuitous ARP and unsolicited neighbour advertisements.");
        Invalid = counter("invalid", "packets", "Advertisements that were refused.");
        Priority = gauge("priority", "1-255", "Effective priority after tracking.");
        PriorityZero = counter("priority-zero", "packets", "Priority 0 advertisements received.");
        Transitions = counter("transitions", "times", "State transitions.");
    }
}
