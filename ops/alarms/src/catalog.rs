//! Defines every alarm. The alarms from `peer` on are the checks of `show ha`, under the same names.

use core::time::Duration;

use types::alarm::{Category, Severity};

/// The definition of one kind of alarm in the catalog.
#[derive(Debug, Eq, PartialEq)]
pub struct AlarmDefinition {
    /// The name of the alarm kind, such as `interface-down`.
    pub kind: &'static str,
    /// The subsystem or resource that the alarm concerns.
    pub category: Category,
    /// How urgently the alarm needs attention.
    pub severity: Severity,
    /// How long the condition must be present to raise the alarm, and absent to clear it, in seconds.
    pub raise_and_clear_delays_s: (u64, u64),
    /// The condition that raises the alarm, for operators.
    pub cause: &'static str,
    /// The condition's effect on service, for operators.
    pub impact: &'static str,
    /// The recommended action, for operators.
    pub next_step: &'static str,
}

impl AlarmDefinition {
    /// Finds the definition of `kind`, or a generic one for a kind that only the peer's software version defines.
    pub fn for_kind(kind: &str) -> &'static Self {
        let found = CATALOG.iter().find(|it| it.kind == kind);
        found.unwrap_or(&UNKNOWN_ALARM)
    }

    pub(crate) const fn raise_and_clear_delays(&self) -> (Duration, Duration) {
        let (raise, clear) = self.raise_and_clear_delays_s;
        (Duration::from_secs(raise), Duration::from_secs(clear))
    }
}

static UNKNOWN_ALARM: AlarmDefinition = AlarmDefinition {
    kind: "unknown",
    category: Category::System,
    severity: Severity::Major,
    raise_and_clear_delays_s: (0, 0),
    cause: "The other node raised an alarm that this version does not define.",
    impact: "See the alarm's message.",
    next_step: "Inspect the alarm on that node.",
};

/// The definitions of all alarms.
#[rustfmt::skip]
pub static CATALOG: &[AlarmDefinition] = &[
    AlarmDefinition {
        kind: "session-processing", category: Category::PlatformStat, severity: Severity::Major, raise_and_clear_delays_s: (0, 0),
        cause: "A node's session processors are busier on average than service-area-alarm-threshold-profile allows.",
        impact: "A burst, such as that of a path failure, would delay or drop first packets.",
        next_step: "See 'tandem show system utilization session-processors'; add session processors, or find the source of the sessions.",
    },
    AlarmDefinition {
        kind: "session-processing-thread", category: Category::PlatformStat, severity: Severity::Major, raise_and_clear_delays_s: (0, 0),
        cause: "One of several session processors is near its limit.",
        impact: "Sessions on that processor are delayed although the average load is normal.",
        next_step: "See 'tandem show processors' and look for one large flow.",
    },
    AlarmDefinition {
        kind: "interface-down", category: Category::Interface, severity: Severity::Critical, raise_and_clear_delays_s: (1, 1),
        cause: "An interface has no link.",
        impact: "This node can forward on it only through the other node.",
        next_step: "Check the cable, the switch and 'tandem show interfaces'.",
    },
    AlarmDefinition {
        kind: "interface-disabled", category: Category::Interface, severity: Severity::Info, raise_and_clear_delays_s: (1, 1),
        cause: "An interface's device is administratively down.",
        impact: "This node does not forward on it.",
        next_step: "Bring it up with 'ip link', or remove it from the configuration.",
    },
    AlarmDefinition {
        kind: "peer-path-down", category: Category::Peer, severity: Severity::Major, raise_and_clear_delays_s: (1, 1),
        cause: "BFD does not come up on a path to a peer.",
        impact: "Sessions take the other paths, if their policy lets them.",
        next_step: "Check 'tandem show peers' and the network path.",
    },
    AlarmDefinition {
        kind: "peer-unreachable", category: Category::Peer, severity: Severity::Critical, raise_and_clear_delays_s: (1, 1),
        cause: "All paths to a peer are down.",
        impact: "Services behind it cannot be reached.",
        next_step: "Check 'tandem show peers' and that the peer is running.",
    },
    AlarmDefinition {
        kind: "peer-loses-sessions", category: Category::Peer, severity: Severity::Major, raise_and_clear_delays_s: (1, 1),
        cause: "A peer has lost sessions three times in ten minutes: it restarts, or a NAT on the path expires them.",
        impact: "Their packets are lost each time, until the sessions are recovered.",
        next_step: "See 'tandem show stats session-recovery': if peer-restarts grows check the peer, otherwise the NAT timeouts on the path.",
    },
    AlarmDefinition {
        kind: "bgp-neighbor-down", category: Category::BgpNeighbor, severity: Severity::Major, raise_and_clear_delays_s: (10, 1),
        cause: "A BGP session is not established.",
        impact: "Routes of that neighbour are missing, or held as stale.",
        next_step: "See 'tandem show bgp summary'.",
    },
    AlarmDefinition {
        kind: "service-path-down", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (1, 1),
        cause: "A path of a service-route fails its probes, or has no link, address or live gateway, or an uplink's sessions get no answer.",
        impact: "Sessions take another route of the service, if one is up. Those with source NAT reconnect.",
        next_step: "See the reason in 'tandem show service-path', and check the provider or server.",
    },
    AlarmDefinition {
        kind: "gateway-down", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (1, 1),
        cause: "The gateway of a static route or service-route does not answer, or every tracked host behind it is lost.",
        impact: "Traffic takes another next hop, if there is one.",
        next_step: "Check the gateway; see 'tandem show rib' and 'tandem show redundancy-groups'.",
    },
    AlarmDefinition {
        kind: "process-exited", category: Category::Process, severity: Severity::Major, raise_and_clear_delays_s: (1, 5),
        cause: "A routing daemon is not running.",
        impact: "Its routes are held, and do not follow changes.",
        next_step: "See 'tandem show routing convergence' for its last output.",
    },
    AlarmDefinition {
        kind: "task-stalled", category: Category::Process, severity: Severity::Major, raise_and_clear_delays_s: (2, 2),
        cause: "A task of the node has been handling one event for too long, by default 30 s.",
        impact: "The function of that task is delayed. The node is not ready, and passes the active role to a ready peer.",
        next_step: "Check the node's log, disk and CPU load. If the alarm stays, save a support bundle and restart the node.",
    },
    AlarmDefinition {
        kind: "dnsmasq-down", category: Category::Process, severity: Severity::Critical, raise_and_clear_delays_s: (2, 1),
        cause: "dnsmasq is missing or keeps failing.",
        impact: "While this node is active, DNS queries get no answer.",
        next_step: "See 'tandem show dhcp' and the node's log. If the program is missing, install dnsmasq-base or correct dnsmasq-program in node.toml.",
    },
    AlarmDefinition {
        kind: "dns-no-resolver", category: Category::Interface, severity: Severity::Critical, raise_and_clear_delays_s: (0, 1),
        cause: "The DNS forwarder has no upstream resolver, or no upstream resolver or no server of a domain has answered for 8 s.",
        impact: "Hosts resolve only cached and local names, in that domain or in general.",
        next_step: "Check the uplinks and the resolvers in 'tandem show dhcp', or set a dns server that every uplink reaches.",
    },
    AlarmDefinition {
        kind: "dhcp-lease-file", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (5, 1),
        cause: "The lease file cannot be read or written, or was missing or damaged at startup.",
        impact: "Leases continue. An address whose lease both nodes forget is protected only while its host answers ARP.",
        next_step: "Free space in the data directory. After a lost file, start the other node.",
    },
    AlarmDefinition {
        kind: "address-set-fetch-failed", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (0, 1),
        cause: "The list of an address-set cannot be downloaded, is too large or is invalid, or one of its host names does not resolve.",
        impact: "Firewall rules use the last good copy.",
        next_step: "Check the url or host-name, the router's dns server and the route to the server.",
    },
    AlarmDefinition {
        kind: "address-set-missing", category: Category::System, severity: Severity::Critical, raise_and_clear_delays_s: (10, 1),
        cause: "An address-set has no copy of its list, or none of its host names has resolved yet.",
        impact: "Rules fail closed: a block list blocks every new transit flow, and an allow list admits none.",
        next_step: "See 'tandem show firewall' for the error of the last attempt.",
    },
    AlarmDefinition {
        kind: "address-set-differs", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (0, 1),
        cause: "The nodes have had different copies of an address-set for 5 s.",
        impact: "A failover would change what firewall rules match.",
        next_step: "Check the HA links, and that both nodes run the same revision.",
    },
    AlarmDefinition {
        kind: "address-set-file", category: Category::System, severity: Severity::Minor, raise_and_clear_delays_s: (5, 1),
        cause: "The copy of an address-set cannot be written to disk.",
        impact: "After a restart, the node uses an older copy or none until the other node or the server answers.",
        next_step: "Free space in the data directory.",
    },
    AlarmDefinition {
        kind: "dhcp-pool-exhausted", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (0, 1),
        cause: "A DHCP client found no free address in the last two minutes.",
        impact: "New hosts get no address.",
        next_step: "Enlarge the pool or shorten max-lease-time. Without the other node, only half of a pool is available.",
    },
    AlarmDefinition {
        kind: "dhcp-no-lease", category: Category::Interface, severity: Severity::Critical, raise_and_clear_delays_s: (10, 1),
        cause: "An interface with dhcp v4 has no usable lease.",
        impact: "It carries no IPv4 traffic.",
        next_step: "See 'tandem show dhcp' for the reason, and check the provider's equipment.",
    },
    AlarmDefinition {
        kind: "lease-overlaps-private-network", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (1, 1),
        cause: "An uplink has leased a subnet that overlaps an inner network, or one behind a tunnel or a peer.",
        impact: "The addresses stay private, so the provider's hosts and resolvers among them cannot be reached.",
        next_step: "Give the modem another subnet, or place a smaller subnet on the uplink with a static-route.",
    },
    AlarmDefinition {
        kind: "delegated-subnet-unusable", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (1, 1),
        cause: "A subnet-id does not fit the delegated prefix, or its subnet is already in use.",
        impact: "The interface gets no IPv6 subnet from that uplink.",
        next_step: "Change the subnet-id, or request a shorter prefix with prefix-length-hint.",
    },
    AlarmDefinition {
        kind: "pppoe-down", category: Category::Interface, severity: Severity::Critical, raise_and_clear_delays_s: (10, 1),
        cause: "A PPPoE interface has no session, or no usable IPv4 address.",
        impact: "It carries no IPv4 traffic.",
        next_step: "See 'tandem show uplinks' for the reason, and check the modem, the VLAN and the account.",
    },
    AlarmDefinition {
        kind: "ipv6-uplink-down", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (10, 1),
        cause: "An interface with ipv6-client lacks a router, an address or the requested prefix.",
        impact: "Hosts cannot use it for IPv6.",
        next_step: "See 'tandem show uplinks' for the reason, and check what the provider offers.",
    },
    AlarmDefinition {
        kind: "tunnel-down", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (5, 1),
        cause: "The handshake with an IPsec peer, or with a WireGuard peer that has an endpoint, fails.",
        impact: "Traffic for that site is dropped, unless another tunnel has a route to it.",
        next_step: "See 'tandem show tunnels' for the reason, and compare the settings of both ends.",
    },
    AlarmDefinition {
        kind: "tunnel-failed", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (5, 1),
        cause: "The node lacks a VPN program, or cannot start it.",
        impact: "The node cannot run the tunnel, and is not ready.",
        next_step: "Install the package that the message names, or see the node's log.",
    },
    AlarmDefinition {
        kind: "uplink-state-file", category: Category::Interface, severity: Severity::Minor, raise_and_clear_delays_s: (5, 1),
        cause: "The node cannot write the file with its PPPoE sessions and IPv6 leases.",
        impact: "If it restarts without the other node, it must ask the provider again.",
        next_step: "Free space in the data directory, or repair the disk.",
    },
    AlarmDefinition {
        kind: "dhcp-relay-no-reply", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (5, 1),
        cause: "No server has replied to a DHCP relay agent, although clients have asked for an address for 10 s.",
        impact: "Hosts on the interface get no address, unless the server only ignores these clients.",
        next_step: "Check that the server runs, serves this subnet and has a route back to the interface's address.",
    },
    AlarmDefinition {
        kind: "dhcp-nat-conflict", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (0, 1),
        cause: "A NAT address of an interface is a gateway or the server in its DHCP lease.",
        impact: "The router does not answer ARP for the address, so flows that are translated to it get no replies.",
        next_step: "Change the to-address, nat-pool or remote-ip to addresses that the provider has assigned to you.",
    },
    AlarmDefinition {
        kind: "dhcp-no-router", category: Category::Interface, severity: Severity::Critical, raise_and_clear_delays_s: (10, 1),
        cause: "The DHCP lease of an interface with source-nat names no router and no route.",
        impact: "The interface reaches only the hosts on its link.",
        next_step: "Ask the provider for the router's address, and set it as gateway-ip of the service-route's next-hop, with gateway-on-link true.",
    },
    AlarmDefinition {
        kind: "memory", category: Category::System, severity: Severity::Critical, raise_and_clear_delays_s: (5, 5),
        cause: "More than 90 % of a machine's memory is in use; it clears at 80 %.",
        impact: "The kernel may kill the node.",
        next_step: "Find what uses it; 'tandem show stats system'.",
    },
    AlarmDefinition {
        kind: "host-cpu", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (30, 30),
        cause: "A machine's cores are more than 85 % busy; it clears at 70 %.",
        impact: "Session processors and heartbeats have to wait.",
        next_step: "See 'tandem show stats process thread', and what else runs there.",
    },
    AlarmDefinition {
        kind: "table-full", category: Category::Platform, severity: Severity::Major, raise_and_clear_delays_s: (1, 5),
        cause: "More than 90 % of the session table, the neighbour table or the ports of a NAT address is in use; it clears at 80 %.",
        impact: "When it is full, new sessions are refused, new neighbours cannot be resolved, or NAT ports are shared.",
        next_step: "'tandem show stats aggregate-session by-tenant' and 'by-service' show the source of the sessions; shorten their timeouts, or raise max-sessions.",
    },
    AlarmDefinition {
        kind: "host-limit", category: Category::Platform, severity: Severity::Minor, raise_and_clear_delays_s: (1, 5),
        cause: "A host has exceeded its share of a queue, table or rate in the last 30 s.",
        impact: "Some of its packets or requests are dropped. Other hosts keep their shares.",
        next_step: "Look for a scan, a loop or a faulty program on that host; 'tandem show stats host-limit' counts the refusals.",
    },
    AlarmDefinition {
        kind: "version", category: Category::Asset, severity: Severity::Critical, raise_and_clear_delays_s: (5, 0),
        cause: "The two nodes run different versions of the software.",
        impact: "They may treat traffic differently, and settings of the newer version cannot be committed.",
        next_step: "Finish the upgrade; 'tandem show system version'.",
    },
    AlarmDefinition {
        kind: "certificate", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (5, 0),
        cause: "The certificate of a member expires within two weeks, and has not been renewed.",
        impact: "After expiry the other members reject its connections.",
        next_step: "Fix the cause given in that member's log, then run 'tandem cluster rotate' there.",
    },
    AlarmDefinition {
        kind: "metrics-dropped", category: Category::System, severity: Severity::Minor, raise_and_clear_delays_s: (0, 300),
        cause: "Samples were dropped: no disk space, too many series, or the clock was set back.",
        impact: "The history has gaps.",
        next_step: "See 'tandem show metrics retention' and the node's log.",
    },
    AlarmDefinition {
        kind: "shaping-failed", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (2, 0),
        cause: "A node cannot install the queue of a shaped uplink.",
        impact: "While this node is active, the traffic is forwarded without its rate limit and priorities.",
        next_step: "Fix the cause given in the message, and delete any ingress qdisc of another shaper; the node retries automatically.",
    },
    AlarmDefinition {
        kind: "host-link-failed", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (2, 0),
        cause: "A node cannot create or configure a device that connects the router to its Linux.",
        impact: "Its host services or a host interface are unreachable.",
        next_step: "Fix the cause given in the message; the node retries automatically.",
    },
    AlarmDefinition {
        kind: "host-service-down", category: Category::Process, severity: Severity::Major, raise_and_clear_delays_s: (5, 1),
        cause: "No program listens on the port of a host service, although one did, or does on the other node.",
        impact: "The service is unavailable while this node is active.",
        next_step: "Start the program on that node, or delete the host-service.",
    },
    AlarmDefinition {
        kind: "hook-failed", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (0, 0),
        cause: "A hook did not start, failed or timed out, or it names an unknown redundancy group or uplink.",
        impact: "A program that should follow the active role may be in the wrong state, or a DNS name may have an old address.",
        next_step: "See the hook's output in the node's log. Role hooks run again at the next role change, and address hooks until they succeed.",
    },
    AlarmDefinition {
        kind: "api-unavailable", category: Category::System, severity: Severity::Minor, raise_and_clear_delays_s: (5, 0),
        cause: "A node cannot listen at its api-address, or cannot use its certificate.",
        impact: "It serves neither the API over HTTPS nor the web page. The shell works.",
        next_step: "Fix the cause given in the message; the node retries automatically.",
    },
    AlarmDefinition {
        kind: "api-certificate", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (5, 0),
        cause: "A node's HTTPS certificate has expired, or will within two weeks and a quarter of its lifetime.",
        impact: "After expiry, browsers and programs refuse the web page and the API.",
        next_step: "Check the node's date and 'tandem show certificate'. Replace api.pem if you supplied it.",
    },
    AlarmDefinition {
        kind: "snmp-down", category: Category::Process, severity: Severity::Minor, raise_and_clear_delays_s: (5, 0),
        cause: "snmpd is missing, has exited or does not answer, or another program has UDP port 161.",
        impact: "Pollers get no answer from this node. Traffic is not affected.",
        next_step: "Install the package snmpd, or fix the cause given in the message; the node retries automatically.",
    },
    AlarmDefinition {
        kind: "api-sessions-unreplicated", category: Category::Redundancy, severity: Severity::Minor, raise_and_clear_delays_s: (10, 5),
        cause: "The other node does not acknowledge messages of recoverable WebSocket sessions within peer-ack-timeout.",
        impact: "If this node fails, their clients have to open new sessions.",
        next_step: "See 'tandem show ha'.",
    },
    AlarmDefinition {
        kind: "collector-unreachable", category: Category::System, severity: Severity::Minor, raise_and_clear_delays_s: (60, 0),
        cause: "Exports to the OpenTelemetry collector fail.",
        impact: "Telemetry is queued in memory and the oldest is dropped, failover traces last.",
        next_step: "Fix the cause given in the message; 'tandem show stats telemetry' counts what is lost.",
    },
    AlarmDefinition {
        kind: "record-collector-down", category: Category::System, severity: Severity::Minor, raise_and_clear_delays_s: (10, 2),
        cause: "An IPFIX or syslog collector refuses session records, does not answer, or reads them too slowly.",
        impact: "Records are queued in memory, and new ones are lost when the queue is full.",
        next_step: "Check the collector and the route to it; 'tandem show sessions records' counts what is queued and lost.",
    },
    AlarmDefinition {
        kind: "unconfirmed-commit", category: Category::System, severity: Severity::Minor, raise_and_clear_delays_s: (0, 0),
        cause: "The running configuration awaits confirmation.",
        impact: "It is rolled back when the confirmation timeout expires.",
        next_step: "'tandem configure confirm' keeps it.",
    },
    AlarmDefinition {
        kind: "dual-active", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (0, 0),
        cause: "The nodes lost contact and both became active. One has since stepped down; the alarm clears after ten minutes.",
        impact: "Both nodes forwarded, and sessions opened meanwhile may have broken.",
        next_step: "See 'tandem show ha history'. Look for a point of failure common to the HA links and the shared interfaces.",
    },
    AlarmDefinition {
        kind: "other-router-bfd", category: Category::Redundancy, severity: Severity::Minor, raise_and_clear_delays_s: (10, 2),
        cause: "BFD with the other node, or the other router, does not come up on a shared interface.",
        impact: "A takeover would wait for advertisements there.",
        next_step: "See 'tandem show redundancy-groups', and whether UDP port 3784 passes between the two.",
    },
    AlarmDefinition {
        kind: "role-held", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (0, 2),
        cause: "A switchover is suppressed after too many for the same reason in the last hour.",
        impact: "The node with lower priority or reachability stays active. Failover still works.",
        next_step: "See 'tandem show ha history' for what flaps and 'tandem show redundancy-groups' for the remaining time.",
    },
    AlarmDefinition {
        kind: "revert-pending", category: Category::Redundancy, severity: Severity::Minor, raise_and_clear_delays_s: (30, 0),
        cause: "A revert to the node with the higher priority is pending.",
        impact: "None while this node is healthy.",
        next_step: "See 'tandem show redundancy-groups' for the reason, or run 'tandem request ha switchover' to revert now.",
    },
    AlarmDefinition {
        kind: "peer", category: Category::System, severity: Severity::Critical, raise_and_clear_delays_s: (2, 2),
        cause: "The other node sends no heartbeats or no status reports.",
        impact: "No standby is available to take over.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "roles", category: Category::Redundancy, severity: Severity::Critical, raise_and_clear_delays_s: (2, 2),
        cause: "Both nodes are active, or neither is.",
        impact: "Both nodes forward, or neither does, and sessions break.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "quorum", category: Category::Redundancy, severity: Severity::Critical, raise_and_clear_delays_s: (2, 2),
        cause: "A Raft group has no leader.",
        impact: "Nothing can be committed, or sessions are not replicated; packets flow.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "groups", category: Category::Redundancy, severity: Severity::Critical, raise_and_clear_delays_s: (2, 2),
        cause: "A Raft group has stopped on a node.",
        impact: "That node receives no updates.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "standby", category: Category::Redundancy, severity: Severity::Critical, raise_and_clear_delays_s: (30, 30),
        cause: "The standby is not ready to take over.",
        impact: "A failure now would cost sessions.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "ha-links", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (2, 2),
        cause: "An HA link is down, works one way only or loses heartbeats.",
        impact: "Without any HA link the nodes cannot distinguish a partition from a node failure.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "witness", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (5, 2),
        cause: "The witness is unreachable or cannot vote.",
        impact: "A node failure would also lose the quorum.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "interfaces", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (2, 2),
        cause: "A shared interface is down on a node, or has no connectivity.",
        impact: "That node's effective priority is reduced.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "devices", category: Category::Interface, severity: Severity::Critical, raise_and_clear_delays_s: (2, 2),
        cause: "An interface has no network device that can be used.",
        impact: "It is out of service on that node.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "neighbors", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (2, 2),
        cause: "A tracked neighbour does not answer a node.",
        impact: "That node's effective priority is reduced.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "conditions", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (2, 2),
        cause: "A tracked process or interface of a node is down.",
        impact: "That node's effective priority is reduced.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "addresses", category: Category::Redundancy, severity: Severity::Critical, raise_and_clear_delays_s: (2, 2),
        cause: "Another host claims a virtual address.",
        impact: "Hosts send their packets there.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "configuration", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (5, 2),
        cause: "A node does not run the committed configuration, or needs a restart for a part of it.",
        impact: "The nodes may treat traffic differently.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "replication", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (5, 5),
        cause: "Session replication to the other node is lagging.",
        impact: "A takeover would lose the newest sessions.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "refusals", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (2, 2),
        cause: "Session changes were dropped before replication.",
        impact: "A takeover may lose those sessions.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "drift", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (5, 5),
        cause: "The session tables differ from the committed state.",
        impact: "A takeover may lose sessions until they are repaired.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "storage", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (2, 2),
        cause: "A node's disk is nearly full, or its store was damaged.",
        impact: "Commits may be refused.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "candidates", category: Category::System, severity: Severity::Minor, raise_and_clear_delays_s: (2, 2),
        cause: "A configuration committed during a partition is not running.",
        impact: "An operator's change is not applied.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "drill", category: Category::Redundancy, severity: Severity::Minor, raise_and_clear_delays_s: (2, 2),
        cause: "The standby has not been active within drill-interval, or has failed a drill.",
        impact: "Failover is unverified.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "clocks", category: Category::System, severity: Severity::Major, raise_and_clear_delays_s: (5, 5),
        cause: "The nodes' clocks differ.",
        impact: "Events and metrics of the two cannot be compared, and certificates may be refused.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "routing", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (10, 5),
        cause: "The routing stack does not run or has not converged, or the standby lacks its routes.",
        impact: "Routes may be missing, now or after a takeover.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "nat-ports", category: Category::Platform, severity: Severity::Critical, raise_and_clear_delays_s: (1, 2),
        cause: "A new session found no source NAT port for its destination in the last 10 s.",
        impact: "New sessions to that destination are refused, those of the busiest hosts first.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "session-table", category: Category::Platform, severity: Severity::Critical, raise_and_clear_delays_s: (1, 2),
        cause: "A new session found the session table full in the last 10 s.",
        impact: "New sessions are refused, those of the busiest hosts first.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "foreign-vrrp-router", category: Category::Redundancy, severity: Severity::Major, raise_and_clear_delays_s: (1, 2),
        cause: "A router that is not configured advertises a virtual router of the pair. The pair ignores it.",
        impact: "Hosts on that network may send their packets to it.",
        next_step: "Stop that router, or list it as 'vrrp other-router' if it may take the active role.",
    },
    AlarmDefinition {
        kind: "frames-lost", category: Category::Interface, severity: Severity::Major, raise_and_clear_delays_s: (1, 2),
        cause: "A shared network passes small frames between the nodes, but not large ones, broadcasts or those of a virtual MAC address.",
        impact: "Hosts on that network lose traffic now, or after a takeover.",
        next_step: "Check the MTU, storm control and port security of both nodes' switch ports, and switch over if the active node's port is at fault.",
    },
    AlarmDefinition {
        kind: "virtual-mac", category: Category::Interface, severity: Severity::Critical, raise_and_clear_delays_s: (1, 2),
        cause: "A switch or hypervisor does not deliver frames for a virtual MAC address to the active node.",
        impact: "Hosts on that network cannot use the gateway.",
        next_step: "See 'tandem show ha' for the next step.",
    },
    AlarmDefinition {
        kind: "next-hop", category: Category::Interface, severity: Severity::Critical, raise_and_clear_delays_s: (1, 2),
        cause: "Every next hop of a service or static route has lost its link or fails its probes.",
        impact: "Traffic to these destinations is probably lost.",
        next_step: "See 'tandem show ha' for the next step.",
    },
];
