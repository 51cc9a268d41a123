//! Session, packet, peer and route metrics.

use super::declare::metrics;

metrics! {
    TrafficMetric {
        Bandwidth = gauge("bandwidth", "bit/s", "IP traffic forwarded by this node, both directions.");
        BandwidthReceived = gauge_with_opt_in_history("bandwidth-received", "bit/s", "Bandwidth received.");
        BandwidthReceivedTcp = gauge_with_opt_in_history("bandwidth-received-tcp", "bit/s", "TCP bandwidth.");
        BandwidthReceivedUdp = gauge_with_opt_in_history("bandwidth-received-udp", "bit/s", "UDP bandwidth.");
        BandwidthTcp = gauge_with_opt_in_history("bandwidth-tcp", "bit/s", "TCP bandwidth, both directions.");
        BandwidthTransmitted = gauge_with_opt_in_history("bandwidth-transmitted", "bit/s", "Bandwidth transmitted.");
        BandwidthTransmittedTcp = gauge_with_opt_in_history("bandwidth-transmitted-tcp", "bit/s", "TCP bandwidth.");
        BandwidthTransmittedUdp = gauge_with_opt_in_history("bandwidth-transmitted-udp", "bit/s", "UDP bandwidth.");
        BandwidthUdp = gauge_with_opt_in_history("bandwidth-udp", "bit/s", "UDP bandwidth, both directions.");
        Packets = gauge_with_opt_in_history("packets", "packets/s", "Packet rate, both directions.");
        SessionArrivalRate = gauge("session-arrival-rate", "sessions/s", "Sessions created on this node.");
        SessionCount = gauge("session-count", "sessions", "Sessions in the tables, including replicas.");
        SessionDepartureRate = gauge("session-departure-rate", "sessions/s", "Sessions ended on this node.");
    }
    ThreadMetric {
        CpuIowait = gauge("cpu/iowait", "%", "Time waiting for disk I/O, as a share of one core.");
        CpuSystemUsage = gauge("cpu/system-usage", "%", "Kernel CPU time, as a share of one core.");
        CpuUsage = gauge("cpu/usage", "%", "Total CPU time, as a share of one core.");
        CpuUserUsage = gauge("cpu/user-usage", "%", "User CPU time, as a share of one core.");
        QueueDelay = gauge("queue/delay", "us", "Queueing delay per packet.");
        QueueDepth = gauge("queue/depth", "packets", "Packets in the queue.");
        QueueTotal = counter("queue/total", "packets", "Packets received.");
        TaskErrors = counter("task/errors", "packets", "Packets that failed processing.");
        TaskExecutionTime = gauge("task/execution-time", "us", "Processing time per packet.");
        TaskTotal = counter("task/total", "packets", "Packets processed.");
    }
    InternalApplicationMetric {
        PerTrafficClassBufferCapacityExceededPackets = counter("per-traffic-class/buffer-capacity-exceeded-packets", "packets", "Dropped because the queue was full.");
        PerTrafficClassDequeueAqmDropPackets = counter("per-traffic-class/dequeue-aqm-drop-packets", "packets", "Dropped by active queue management, which is not used.");
        PerTrafficClassDequeueMaxLatencyDropPackets = counter("per-traffic-class/dequeue-max-latency-drop-packets", "packets", "Dropped after the queue timeout.");
        PerTrafficClassDequeueSuccessPackets = counter("per-traffic-class/dequeue-success-packets", "packets", "Dequeued in time.");
        PerTrafficClassScheduleFailurePackets = counter("per-traffic-class/schedule-failure-packets", "packets", "Packets not enqueued.");
        PerTrafficClassScheduleSuccessPackets = counter("per-traffic-class/schedule-success-packets", "packets", "Packets enqueued.");
        ScheduleFailure = counter("schedule-failure", "packets", "Packets not enqueued, all classes.");
        ScheduleSuccess = counter("schedule-success", "packets", "Packets enqueued, all classes.");
        SchedulerReset = counter("scheduler-reset", "times", "Configurations applied.");
        SentRetry = counter("sent-retry", "packets", "Packets retried after waiting.");
        SentSuccess = counter("sent-success", "packets", "Reached a session processor in time.");
        SentTimeout = counter("sent-timeout", "packets", "Timed out in the queue; steady growth means overload.");
    }
    SessionMetric {
        Bandwidth = gauge("bandwidth", "bit/s", "IP traffic forwarded by this node, both directions.");
        BandwidthTcp = gauge("bandwidth-tcp", "bit/s", "TCP bandwidth.");
        BandwidthUdp = gauge("bandwidth-udp", "bit/s", "UDP bandwidth.");
        FabricPacketsCrossed = counter("fabric-packets-crossed", "packets", "Sent to the other node for a redundancy group that is active there.");
        FabricSessionsTaken = counter("fabric-sessions-taken", "sessions", "Sessions moved from the other node.");
        ModifyQueueDepth = gauge("modify-queue-depth", "sessions", "Sessions awaiting revalidation.");
        Packets = gauge("packets", "packets/s", "Packets forwarded by this node, both directions.");
        SessionArrivalRate = gauge("session-arrival-rate", "sessions/s", "Sessions created on this node.");
        SessionCount = gauge("session-count", "sessions", "Sessions in the tables, including replicas.");
        SessionDepartureRate = gauge("session-departure-rate", "sessions/s", "Sessions ended on this node.");
        SessionModified = counter("session-modified", "sessions", "Sessions revalidated.");
        SessionProcessorUtilization = gauge("session-processor-utilization", "%", "Mean time running or runnable; the alarm uses this value.");
        SourceNatPortCount = gauge("source-nat-port-count", "ports", "In use for source NAT.");
    }
    MetadataMetric {
        AddFalsePositiveCorrection = counter("add-false-positive-correction", "packets", "Payloads escaped because they resembled metadata.");
        Added = counter("added", "packets", "Packets sent with metadata.");
        DuplicationEliminated = counter("duplication/eliminated", "packets", "Duplicates discarded.");
        DuplicationSent = counter("duplication/sent", "packets", "Packets duplicated on a second path.");
        DuplicationTooBig = counter("duplication/too-big", "packets", "Not duplicated: no room for a sequence number.");
        HmacInvalid = counter("hmac/invalid", "packets", "Packets with an invalid signature.");
        Moved = counter("moved", "sessions", "Sessions moved to another path.");
        Removed = counter("removed", "packets", "Packets received with metadata.");
        Stale = counter("stale", "packets", "Signed packets that were outdated or replayed.");
    }
    SessionRecoveryMetric {
        Lost = counter("lost", "sessions", "Sessions whose probes were not answered.");
        PeerRestarts = counter("peer-restarts", "times", "Peer restarts, and peer failovers that kept none of this router's sessions.");
        Probing = counter("probing", "sessions", "Sessions probed.");
        Rebuilt = counter("rebuilt", "sessions", "Sessions rebuilt from the peer.");
        ReceivedEnableMetadata = counter("received-enable-metadata", "packets", "Metadata requests accepted from the peer.");
        Recovered = counter("recovered", "sessions", "Sessions restored to the peer.");
        SentEnableMetadata = counter("sent-enable-metadata", "packets", "Requests for metadata to the peer.");
        StaleAnswers = counter("stale-answers", "packets", "Outdated signed replies.");
        Suspect = counter("suspect", "sessions", "Sessions silent for the inactivity timeout.");
        TimeToRecover1Ms = counter("time-to-recover/1-ms", "sessions", "Recovered within a millisecond.");
        TimeToRecover10Ms = counter("time-to-recover/10-ms", "sessions", "Recovered in 1 to 10 ms.");
        TimeToRecover100Ms = counter("time-to-recover/100-ms", "sessions", "Recovered in 10 to 100 ms.");
        TimeToRecover1000Ms = counter("time-to-recover/1000-ms", "sessions", "Recovered in 100 ms to 1 s.");
        TimeToRecoverLonger = counter("time-to-recover/longer", "sessions", "Later.");
    }
    PeerPathMetric {
        Jitter = gauge("jitter", "us", "How much the latency varies.");
        Latency = gauge("latency", "us", "Latency measured by link tests.");
        Loss = gauge("loss", "%", "Link test packets lost.");
        Mtu = gauge("mtu", "bytes", "The longest IP packet that reaches the peer.");
        Up = gauge("up", "0/1", "Whether the path is usable.");
    }
    InterfaceMetric {
        ReceivedBytes = counter("received/bytes", "bytes", "Frame bytes received.");
        ReceivedDropped = counter("received/dropped", "packets", "Frames dropped before processing.");
        ReceivedPackets = counter("received/packets", "packets", "Frames received.");
        SentBytes = counter("sent/bytes", "bytes", "Frame bytes sent.");
        SentPackets = counter("sent/packets", "packets", "Frames sent.");
        Up = gauge("up", "0/1", "Whether it has a link.");
    }
    DropMetric {
        Dropped = counter("dropped", "packets", "Packets dropped; see docs/operate/drop-reasons.md.");
    }
    HostLimitMetric {
        Refused = counter("refused", "requests", "Refused because their host had used its share; the alarm host-limit names the host.");
    }
    MdnsMetric {
        Relayed = counter("relayed", "messages", "Messages that this node repeated on at least one interface.");
        Sent = counter("sent", "packets", "Copies of those messages.");
    }
    FibMetric {
        Entries = gauge("entries", "routes", "Routes installed.");
        ProgrammingLatency = gauge("programming-latency", "us", "Time to install the last route update; origin 'all' only.");
        StaleEntries = gauge("stale-entries", "routes", "Held until their protocol has converged.");
    }
    RibMetric {
        ConvergenceTime = gauge("convergence-time", "ms", "How long routes were held during the last reconvergence.");
        Routes = gauge("routes", "routes", "Routes known locally, installed or not.");
    }
    RouteUpdateMetric {
        ReceivedAdd = counter("received/add", "routes", "Routes added or changed by the local routing stack.");
        ReceivedDelete = counter("received/delete", "routes", "Routes withdrawn by the local routing stack.");
        ReceivedTotal = counter("received/total", "routes", "Both.");
    }
}
