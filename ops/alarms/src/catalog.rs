//! Every alarm there is. Those from `peer` on are the checks of `show ha`, under the same names.

use core::time::Duration;

use types::alarm::{Category, Severity};

/// One kind of alarm.
#[derive(Debug, Eq, PartialEq)]
pub struct Definition {
    /// Its name.
    pub kind: &'static str,
    /// What it is about.
    pub category: Category,
    /// How soon somebody has to act.
    pub severity: Severity,
    /// For how many seconds its condition must hold before it is raised, and be gone before it is cleared.
    pub seconds: (u64, u64),
    /// Why it is raised.
    pub cause: &'static str,
    /// What follows from that.
    pub impact: &'static str,
    /// What to do.
    pub next_step: &'static str,
}

impl Definition {
    /// The one of this name; the other node may run a version that has more.
    pub fn of(kind: &str) -> &'static Self {
        CATALOG
            .iter()
            .find(|it| it.kind == kind)
            .unwrap_or(&UNKNOWN)
    }

    pub(crate) const fn windows(&self) -> (Duration, Duration) {
        (
            Duration::from_secs(self.seconds.0),
            Duration::from_secs(self.seconds.1),
        )
    }
}

static UNKNOWN: Definition = Definition {
    kind: "unknown",
    category: Category::System,
    severity: Severity::Major,
    seconds: (0, 0),
    cause: "The other node runs a version that knows more alarms.",
    impact: "Its message says.",
    next_step: "Ask that node.",
};

/// All of them.
#[rustfmt::skip]
pub static CATALOG: &[Definition] = &[
    Definition {
        kind: "session-processing", category: Category::PlatformStat, severity: Severity::Major, seconds: (0, 0),
        cause: "A node's session processors are busier on average than service-area-alarm-threshold-profile allows.",
        impact: "A burst, such as that of a path failure, would delay or drop first packets.",
        next_step: "See 'tandem show system utilization session-processors'; give the node more of them, or find who opens so many sessions.",
    },
    Definition {
        kind: "session-processing-thread", category: Category::PlatformStat, severity: Severity::Major, seconds: (0, 0),
        cause: "One of several session processors is near its limit.",
        impact: "Sessions on that one wait, although the average looks well.",
        next_step: "See 'tandem show processors' and look for one large flow.",
    },
    Definition {
        kind: "interface-down", category: Category::Interface, severity: Severity::Critical, seconds: (1, 1),
        cause: "An interface has no link.",
        impact: "This node forwards nothing by it, except through the other node.",
        next_step: "Look at the cable and the switch; 'tandem show interfaces'.",
    },
    Definition {
        kind: "interface-disabled", category: Category::Interface, severity: Severity::Info, seconds: (1, 1),
        cause: "Somebody has set an interface's device down.",
        impact: "This node forwards nothing by it.",
        next_step: "Set it up with 'ip link', or take it out of the configuration.",
    },
    Definition {
        kind: "peer-path-down", category: Category::Peer, severity: Severity::Major, seconds: (1, 1),
        cause: "BFD does not come up on a path to a peer.",
        impact: "Sessions take the other paths, if their policy lets them.",
        next_step: "See 'tandem show peers', and look at the network in between.",
    },
    Definition {
        kind: "peer-unreachable", category: Category::Peer, severity: Severity::Critical, seconds: (1, 1),
        cause: "All paths to a peer are down.",
        impact: "Services behind it cannot be reached.",
        next_step: "See 'tandem show peers', and whether the peer runs.",
    },
    Definition {
        kind: "peer-loses-sessions", category: Category::Peer, severity: Severity::Major, seconds: (1, 1),
        cause: "A peer has lost sessions three times in ten minutes: it restarts, or a NAT on the way forgets them.",
        impact: "Their packets are lost each time, until the sessions are recovered.",
        next_step: "See 'tandem show stats session-recovery': with peer-restarts look at the peer, without at the timeouts on the way.",
    },
    Definition {
        kind: "bgp-neighbor-down", category: Category::BgpNeighbor, severity: Severity::Major, seconds: (10, 1),
        cause: "A BGP session is not established.",
        impact: "Routes of that neighbour are missing, or held as stale.",
        next_step: "See 'tandem show bgp summary'.",
    },
    Definition {
        kind: "process-exited", category: Category::Process, severity: Severity::Major, seconds: (1, 5),
        cause: "A routing daemon is not running.",
        impact: "Its routes are held, and do not follow changes.",
        next_step: "'tandem show routing convergence' has its last words.",
    },
    Definition {
        kind: "memory", category: Category::System, severity: Severity::Critical, seconds: (5, 5),
        cause: "More than 90 % of a machine's memory is in use; it clears at 80 %.",
        impact: "The kernel may kill the node.",
        next_step: "Find what uses it; 'tandem show stats system'.",
    },
    Definition {
        kind: "host-cpu", category: Category::System, severity: Severity::Major, seconds: (30, 30),
        cause: "A machine's cores are more than 85 % busy; it clears at 70 %.",
        impact: "Session processors and heartbeats have to wait.",
        next_step: "See 'tandem show stats process thread', and what else runs there.",
    },
    Definition {
        kind: "table-full", category: Category::Platform, severity: Severity::Major, seconds: (1, 5),
        cause: "More than 90 % of the session table or the neighbour table is in use; it clears at 80 %.",
        impact: "When all are, new sessions are refused, or new hosts not found.",
        next_step: "'tandem show stats aggregate-session by-tenant' and 'by-service' say whose the sessions are; shorten their timeouts, or raise max-sessions.",
    },
    Definition {
        kind: "version", category: Category::Asset, severity: Severity::Critical, seconds: (5, 0),
        cause: "The two nodes run different versions of the software.",
        impact: "They may treat traffic differently, and what only the newer one knows cannot be committed.",
        next_step: "Finish the upgrade; 'tandem show system version'.",
    },
    Definition {
        kind: "certificate", category: Category::System, severity: Severity::Major, seconds: (5, 0),
        cause: "The certificate of a member runs out within two weeks, and has not been renewed.",
        impact: "After that the others do not talk to it.",
        next_step: "The log of that member says why; mend that, and run 'tandem cluster rotate' there.",
    },
    Definition {
        kind: "metrics-dropped", category: Category::System, severity: Severity::Minor, seconds: (0, 300),
        cause: "Samples were not kept: no room, too many series, or a clock that was set back.",
        impact: "The history has gaps.",
        next_step: "See 'tandem show metrics retention' and the node's log.",
    },
    Definition {
        kind: "api-unavailable", category: Category::System, severity: Severity::Minor, seconds: (5, 0),
        cause: "A node cannot listen at its api-address, or cannot use its certificate.",
        impact: "It serves neither the API over HTTPS nor the web page. The shell works.",
        next_step: "Mend what the message says; the node tries again by itself.",
    },
    Definition {
        kind: "api-sessions-unreplicated", category: Category::Redundancy, severity: Severity::Minor, seconds: (10, 5),
        cause: "The other node does not say within peer-ack-timeout that it has the messages of recoverable WebSocket sessions.",
        impact: "If this node fails, their clients have to begin anew.",
        next_step: "See 'tandem show ha'.",
    },
    Definition {
        kind: "collector-unreachable", category: Category::System, severity: Severity::Minor, seconds: (60, 0),
        cause: "The OpenTelemetry collector does not take what is sent to it.",
        impact: "Telemetry waits in memory, and the oldest is dropped; failovers' traces go last.",
        next_step: "Mend what the message says; 'tandem show stats telemetry' counts what is lost.",
    },
    Definition {
        kind: "unconfirmed-commit", category: Category::System, severity: Severity::Minor, seconds: (0, 0),
        cause: "The running configuration was committed on trial.",
        impact: "It is rolled back when its time is over.",
        next_step: "'tandem configure confirm' keeps it.",
    },
    Definition {
        kind: "dual-active", category: Category::Redundancy, severity: Severity::Major, seconds: (0, 0),
        cause: "The nodes lost each other and both took the role. One has given way since; this stands for ten minutes.",
        impact: "Packets went both ways meanwhile, and sessions that began then may have broken.",
        next_step: "'tandem show ha history' has the report. Look at what the HA links and the shared interfaces have in common.",
    },
    Definition {
        kind: "other-router-bfd", category: Category::Redundancy, severity: Severity::Minor, seconds: (10, 2),
        cause: "BFD with the other node, or the other router, does not come up on a shared interface.",
        impact: "A takeover would wait for advertisements there.",
        next_step: "See 'tandem show redundancy-groups', and whether UDP port 3784 passes between the two.",
    },
    Definition {
        kind: "role-held", category: Category::Redundancy, severity: Severity::Major, seconds: (0, 2),
        cause: "The role should move, and has done so for the same reason too often in the last hour.",
        impact: "It stays on a node that has the lower priority, or reaches less. A failure still moves it.",
        next_step: "'tandem show ha history' says what flaps, and 'tandem show redundancy-groups' for how long the role is held.",
    },
    Definition {
        kind: "revert-pending", category: Category::Redundancy, severity: Severity::Minor, seconds: (30, 0),
        cause: "The role is to go back to the node with the higher priority, and waits for something.",
        impact: "None while this node is well.",
        next_step: "'tandem show redundancy-groups' says for what; 'tandem request ha switchover' does not wait.",
    },
    Definition {
        kind: "peer", category: Category::System, severity: Severity::Critical, seconds: (2, 2),
        cause: "The other node is not heard, or does not say how it is.",
        impact: "Nobody would take over.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "roles", category: Category::Redundancy, severity: Severity::Critical, seconds: (2, 2),
        cause: "Both nodes are active, or neither is.",
        impact: "Packets go both ways or nowhere, and sessions break.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "quorum", category: Category::Redundancy, severity: Severity::Critical, seconds: (2, 2),
        cause: "A Raft group has no leader.",
        impact: "Nothing can be committed, or sessions are not replicated; packets flow.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "groups", category: Category::Redundancy, severity: Severity::Critical, seconds: (2, 2),
        cause: "A Raft group has ended on a node.",
        impact: "That node learns nothing new.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "standby", category: Category::Redundancy, severity: Severity::Critical, seconds: (30, 30),
        cause: "The node that is not active could not take over.",
        impact: "A failure now would cost sessions.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "ha-links", category: Category::Redundancy, severity: Severity::Major, seconds: (2, 2),
        cause: "An HA link is down, works one way only or loses heartbeats.",
        impact: "With the last one gone the nodes cannot tell a cut from a death.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "witness", category: Category::Redundancy, severity: Severity::Major, seconds: (5, 2),
        cause: "The witness is not heard or cannot vote.",
        impact: "With a node's failure the quorum is lost too.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "interfaces", category: Category::Redundancy, severity: Severity::Major, seconds: (2, 2),
        cause: "A shared interface is down on a node, or leads nowhere.",
        impact: "That node is worth less as the active one.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "devices", category: Category::Interface, severity: Severity::Critical, seconds: (2, 2),
        cause: "An interface has no network device that can be used.",
        impact: "It is out of service on that node.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "neighbors", category: Category::Redundancy, severity: Severity::Major, seconds: (2, 2),
        cause: "A tracked neighbour does not answer a node.",
        impact: "That node is worth less as the active one.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "conditions", category: Category::Redundancy, severity: Severity::Major, seconds: (2, 2),
        cause: "A tracked process or interface of a node is not in order.",
        impact: "That node is worth less as the active one.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "addresses", category: Category::Redundancy, severity: Severity::Critical, seconds: (2, 2),
        cause: "Somebody else says that it has a virtual address.",
        impact: "Hosts send their packets there.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "configuration", category: Category::System, severity: Severity::Major, seconds: (5, 2),
        cause: "A node does not run the committed configuration, or needs a restart for a part of it.",
        impact: "The nodes may treat traffic differently.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "replication", category: Category::Redundancy, severity: Severity::Major, seconds: (5, 5),
        cause: "Session changes are late on their way to the other node.",
        impact: "A takeover would lose the newest sessions.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "refusals", category: Category::Redundancy, severity: Severity::Major, seconds: (2, 2),
        cause: "Session changes were given up.",
        impact: "A takeover may lose those sessions.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "drift", category: Category::Redundancy, severity: Severity::Major, seconds: (5, 5),
        cause: "The session tables differ from what was agreed on.",
        impact: "A takeover may lose sessions until they are mended.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "storage", category: Category::System, severity: Severity::Major, seconds: (2, 2),
        cause: "A node's disk is nearly full, or its store was damaged.",
        impact: "Commits may be refused.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "candidates", category: Category::System, severity: Severity::Minor, seconds: (2, 2),
        cause: "A configuration that was committed while the nodes were apart does not run.",
        impact: "Somebody's change is not in force.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "drill", category: Category::Redundancy, severity: Severity::Minor, seconds: (2, 2),
        cause: "The standby has not had the role for long, or has failed a drill.",
        impact: "Nobody knows that it would work.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "clocks", category: Category::System, severity: Severity::Major, seconds: (5, 5),
        cause: "The nodes' clocks differ.",
        impact: "Events and metrics of the two cannot be compared, and certificates may be refused.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "routing", category: Category::Redundancy, severity: Severity::Major, seconds: (10, 5),
        cause: "The routing stack does not run or has not converged, or the standby lacks its routes.",
        impact: "Routes may be missing, now or after a takeover.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "nat-ports", category: Category::Platform, severity: Severity::Critical, seconds: (1, 2),
        cause: "A new session found no source NAT port for its destination in the last 10 s.",
        impact: "New sessions to that destination are refused, those of the busiest hosts first.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "session-table", category: Category::Platform, severity: Severity::Critical, seconds: (1, 2),
        cause: "A new session found the session table full in the last 10 s.",
        impact: "New sessions are refused, those of the busiest hosts first.",
        next_step: "'tandem show ha' says what to do.",
    },
    Definition {
        kind: "next-hop", category: Category::Interface, severity: Severity::Critical, seconds: (1, 2),
        cause: "Every next hop of a service or static route has lost its link or fails its probes.",
        impact: "Traffic to these destinations is probably lost.",
        next_step: "'tandem show ha' says what to do.",
    },
];
