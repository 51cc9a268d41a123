//! Declares every alarm. The alarms from `peer` on are the checks of `show ha`, under the same names.

use types::alarm::{Category, Severity};

use crate::definition::{AlarmDefinition, AlarmScope};

/// Each row has the variant, the name, the scope, the category, the severity, the delays in seconds to raise and to clear
/// the alarm, and after `after` the alarms that can cause it.
macro_rules! catalog {
    ($(
        $variant:ident $kind:literal: $scope:ident, $category:ident, $severity:ident, $delays:tt
        $(after [$($after:ident),*])? { cause: $cause:literal, impact: $impact:literal, next_step: $next_step:literal, }
    )*) => {
        /// An alarm that this build can raise.
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub enum AlarmKind {
            $(#[doc = concat!("The alarm `", $kind, "`.")] $variant,)*
        }

        /// The definitions of all alarms, in the order of [`AlarmKind`].
        pub static CATALOG: &[AlarmDefinition] = &[$(AlarmDefinition {
            kind: $kind,
            scope: AlarmScope::$scope,
            category: Category::$category,
            severity: Severity::$severity,
            raise_and_clear_delays_s: $delays,
            possible_causes: &[$($(AlarmKind::$after),*)?],
            cause: $cause,
            impact: $impact,
            next_step: $next_step,
        },)*];
    };
}

catalog! {
    SessionProcessing "session-processing": Node, PlatformStat, Major, (0, 0) {
        cause: "A node's session processors are busier on average than service-area-alarm-threshold-profile allows.",
        impact: "A burst, such as that of a path failure, would delay or drop first packets.",
        next_step: "See 'tandem show system utilization session-processors'; add session processors, or find the source of the sessions.",
    }
    SessionProcessingThread "session-processing-thread": Node, PlatformStat, Major, (0, 0) {
        cause: "One of several session processors is near its limit.",
        impact: "Sessions on that processor are delayed although the average load is normal.",
        next_step: "See 'tandem show processors' and look for one large flow.",
    }
    InterfaceDown "interface-down": Node, Interface, Critical, (1, 1) after [Devices] {
        cause: "An interface has no link.",
        impact: "This node can forward on it only through the other node.",
        next_step: "Check the cable, the switch and 'tandem show interfaces'.",
    }
    InterfaceDisabled "interface-disabled": Node, Interface, Info, (1, 1) {
        cause: "An interface's device is administratively down.",
        impact: "This node does not forward on it.",
        next_step: "Bring it up with 'ip link', or remove it from the configuration.",
    }
    PeerPathDown "peer-path-down": Router, Peer, Major, (1, 1) {
        cause: "BFD does not come up on a path to a peer.",
        impact: "Sessions take the other paths, if their policy lets them.",
        next_step: "Check 'tandem show peers' and the network path.",
    }
    PeerUnreachable "peer-unreachable": Router, Peer, Critical, (1, 1) after [NextHop] {
        cause: "All paths to a peer are down.",
        impact: "Services behind it cannot be reached.",
        next_step: "Check 'tandem show peers' and that the peer is running.",
    }
    PeerLosesSessions "peer-loses-sessions": Router, Peer, Major, (1, 1) {
        cause: "A peer has lost sessions three times in ten minutes: it restarts, or a NAT on the path expires them.",
        impact: "Their packets are lost each time, until the sessions are recovered.",
        next_step: "See 'tandem show stats session-recovery': if peer-restarts grows check the peer, otherwise the NAT timeouts on the path.",
    }
    BgpNeighborDown "bgp-neighbor-down": Router, BgpNeighbor, Major, (10, 1) {
        cause: "A BGP session is not established.",
        impact: "Routes of that neighbour are missing, or held as stale.",
        next_step: "See 'tandem show bgp summary'.",
    }
    ServicePathDown "service-path-down": Router, Interface, Major, (1, 1) after [DhcpNoLease, PppoeDown, Ipv6UplinkDown, GatewayDown] {
        cause: "A path of a service-route fails its probes, or has no link, address or live gateway, or an uplink's sessions get no answer.",
        impact: "Sessions take another route of the service, if one is up. Those with source NAT reconnect.",
        next_step: "See the reason in 'tandem show service-path', and check the provider or server.",
    }
    GatewayDown "gateway-down": Node, Interface, Major, (1, 1) after [PppoeDown] {
        cause: "The gateway of a static route or service-route does not answer, or every tracked host behind it is lost.",
        impact: "Traffic takes another next hop, if there is one.",
        next_step: "Check the gateway; see 'tandem show rib' and 'tandem show redundancy-groups'.",
    }
    ProcessExited "process-exited": Node, Process, Major, (1, 5) {
        cause: "A routing daemon is not running.",
        impact: "Its routes are held, and do not follow changes.",
        next_step: "See 'tandem show routing convergence' for its last output.",
    }
    TaskStalled "task-stalled": Node, Process, Major, (2, 2) {
        cause: "A task of the node has been handling one event for too long, by default 30 s.",
        impact: "The function of that task is delayed. The node is not ready, and passes the active role to a ready peer.",
        next_step: "Check the node's log, disk and CPU load. If the alarm stays, save a support bundle and restart the node.",
    }
    DnsmasqDown "dnsmasq-down": Node, Process, Critical, (2, 1) {
        cause: "dnsmasq is missing or keeps failing.",
        impact: "While this node is active, DNS queries get no answer.",
        next_step: "See 'tandem show dhcp' and the node's log. If the program is missing, install dnsmasq-base or correct dnsmasq-program in node.toml.",
    }
    DnsNoResolver "dns-no-resolver": Router, Interface, Critical, (0, 1) after [NextHop] {
        cause: "The DNS forwarder has no upstream resolver, or no upstream resolver or no server of a domain has answered for 8 s.",
        impact: "Hosts resolve only cached and local names, in that domain or in general.",
        next_step: "Check the uplinks and the resolvers in 'tandem show dhcp', or set a dns server that every uplink reaches.",
    }
    DhcpLeaseFile "dhcp-lease-file": Node, System, Major, (5, 1) after [Storage] {
        cause: "The lease file cannot be read or written, or was missing or damaged at startup.",
        impact: "Leases continue. An address whose lease both nodes forget is protected only while its host answers ARP.",
        next_step: "Free space in the data directory. After a lost file, start the other node.",
    }
    AddressSetFetchFailed "address-set-fetch-failed": Router, System, Major, (0, 1) after [DnsNoResolver, NextHop] {
        cause: "The list of an address-set or a DNS block list cannot be downloaded, is too large or is invalid, or one of its host names does not resolve.",
        impact: "The last good copy stays in use.",
        next_step: "Check the url or host-name, the router's dns server and the route to the server.",
    }
    AddressSetMissing "address-set-missing": Router, System, Critical, (10, 1) after [AddressSetFetchFailed] {
        cause: "An address-set or a DNS block list has no copy of its list, or none of its host names has resolved yet.",
        impact: "Rules fail closed: a block list blocks every new transit flow, and an allow list admits none. A DNS block list has only its typed domains.",
        next_step: "See 'tandem show firewall' for the error of the last attempt.",
    }
    AddressSetDiffers "address-set-differs": Node, System, Major, (0, 1) {
        cause: "The nodes have had different copies of an address-set for 5 s.",
        impact: "A failover would change what firewall rules match.",
        next_step: "Check the HA links, and that both nodes run the same revision.",
    }
    AddressSetFile "address-set-file": Node, System, Minor, (5, 1) after [Storage] {
        cause: "The copy of an address-set cannot be written to disk.",
        impact: "After a restart, the node uses an older copy or none until the other node or the server answers.",
        next_step: "Free space in the data directory.",
    }
    DhcpPoolExhausted "dhcp-pool-exhausted": Node, Interface, Major, (0, 1) {
        cause: "A DHCP client found no free address in the last two minutes.",
        impact: "New hosts get no address.",
        next_step: "Enlarge the pool or shorten max-lease-time. Without the other node, only half of a pool is available.",
    }
    DhcpNoLease "dhcp-no-lease": Node, Interface, Critical, (10, 1) {
        cause: "An interface with dhcp v4 has no usable lease.",
        impact: "It carries no IPv4 traffic.",
        next_step: "See 'tandem show dhcp' for the reason, and check the provider's equipment.",
    }
    LeaseOverlapsPrivateNetwork "lease-overlaps-private-network": Node, Interface, Major, (1, 1) {
        cause: "An uplink has leased a subnet that overlaps an inner network, or one behind a tunnel or a peer.",
        impact: "The addresses stay private, so the provider's hosts and resolvers among them cannot be reached.",
        next_step: "Give the modem another subnet, or place a smaller subnet on the uplink with a static-route.",
    }
    DelegatedSubnetUnusable "delegated-subnet-unusable": Node, Interface, Major, (1, 1) {
        cause: "A subnet-id does not fit the delegated prefix, or its subnet is already in use.",
        impact: "The interface gets no IPv6 subnet from that uplink.",
        next_step: "Change the subnet-id, or request a shorter prefix with prefix-length-hint.",
    }
    PppoeDown "pppoe-down": Node, Interface, Critical, (10, 1) {
        cause: "A PPPoE interface has no session, or no usable IPv4 address.",
        impact: "It carries no IPv4 traffic.",
        next_step: "See 'tandem show uplinks' for the reason, and check the modem, the VLAN and the account.",
    }
    Ipv6UplinkDown "ipv6-uplink-down": Node, Interface, Major, (10, 1) after [PppoeDown] {
        cause: "An interface with ipv6-client lacks a router, an address or the requested prefix.",
        impact: "Hosts cannot use it for IPv6.",
        next_step: "See 'tandem show uplinks' for the reason, and check what the provider offers.",
    }
    TunnelDown "tunnel-down": Router, Interface, Major, (5, 1) after [DhcpNoLease, PppoeDown, GatewayDown] {
        cause: "The handshake with an IPsec peer, an OpenVPN server or a WireGuard peer that has an endpoint fails, or the peer refuses a pair of subnets.",
        impact: "Traffic for that site is dropped, unless another tunnel has a route to it.",
        next_step: "See 'tandem show tunnels' for the reason, and compare the settings of both ends.",
    }
    RadiusDown "radius-down": Router, Interface, Major, (0, 1) after [DhcpNoLease, PppoeDown, GatewayDown] {
        cause: "No RADIUS server of a tunnel answers. A server is also silent if it has another secret, or does not know the router's address.",
        impact: "Its users cannot log in. Connected ones stay.",
        next_step: "See the server's log, and compare the secret.",
    }
    TunnelFailed "tunnel-failed": Node, Interface, Major, (5, 1) {
        cause: "The node lacks a VPN program, or cannot start it.",
        impact: "The node cannot run the tunnel, and is not ready.",
        next_step: "Install the package that the message names, or see the node's log.",
    }
    UplinkStateFile "uplink-state-file": Node, Interface, Minor, (5, 1) after [Storage] {
        cause: "The node cannot write the file with its PPPoE sessions and IPv6 leases.",
        impact: "If it restarts without the other node, it must ask the provider again.",
        next_step: "Free space in the data directory, or repair the disk.",
    }
    DhcpRelayNoReply "dhcp-relay-no-reply": Node, Interface, Major, (5, 1) {
        cause: "No server has replied to a DHCP relay agent, although clients have asked for an address for 10 s.",
        impact: "Hosts on the interface get no address, unless the server only ignores these clients.",
        next_step: "Check that the server runs, serves this subnet and has a route back to the interface's address.",
    }
    DhcpNatConflict "dhcp-nat-conflict": Node, Interface, Major, (0, 1) {
        cause: "A NAT address of an interface is a gateway or the server in its DHCP lease.",
        impact: "The router does not answer ARP for the address, so flows that are translated to it get no replies.",
        next_step: "Change the to-address, nat-pool or remote-ip to addresses that the provider has assigned to you.",
    }
    DhcpNoRouter "dhcp-no-router": Node, Interface, Critical, (10, 1) {
        cause: "The DHCP lease of an interface with source-nat names no router and no route.",
        impact: "The interface reaches only the hosts on its link.",
        next_step: "Ask the provider for the router's address, and set it as gateway-ip of the service-route's next-hop, with gateway-on-link true.",
    }
    Memory "memory": Node, System, Critical, (5, 5) {
        cause: "More than 90 % of a machine's memory is in use; it clears at 80 %.",
        impact: "The kernel may kill the node.",
        next_step: "Find what uses it; 'tandem show stats system'.",
    }
    HostCpu "host-cpu": Node, System, Major, (30, 30) {
        cause: "A machine's cores are more than 85 % busy; it clears at 70 %.",
        impact: "Session processors and heartbeats have to wait.",
        next_step: "See 'tandem show stats process thread', and what else runs there.",
    }
    TableFull "table-full": Router, Platform, Major, (1, 5) {
        cause: "More than 90 % of the session table, the neighbour table or the ports of a NAT address is in use; it clears at 80 %.",
        impact: "When it is full, new sessions are refused, new neighbours cannot be resolved, or NAT ports are shared.",
        next_step: "'tandem show stats aggregate-session by-tenant' and 'by-service' show the source of the sessions; shorten their timeouts, or raise max-sessions.",
    }
    HostLimit "host-limit": Node, Platform, Minor, (1, 5) {
        cause: "A host has exceeded its share of a queue, table or rate in the last 30 s.",
        impact: "Some of its packets or requests are dropped. Other hosts keep their shares.",
        next_step: "Look for a scan, a loop or a faulty program on that host; 'tandem show stats host-limit' counts the refusals.",
    }
    Version "version": Router, Asset, Critical, (5, 0) {
        cause: "The two nodes run different versions of the software.",
        impact: "They may treat traffic differently, and settings of the newer version cannot be committed.",
        next_step: "Finish the upgrade; 'tandem show system version'.",
    }
    Certificate "certificate": Router, System, Major, (5, 0) {
        cause: "The certificate of a member expires within two weeks, and has not been renewed.",
        impact: "After expiry the other members reject its connections.",
        next_step: "Fix the cause given in that member's log, then run 'tandem cluster rotate' there.",
    }
    MetricsDropped "metrics-dropped": Node, System, Minor, (0, 300) after [Storage, Clocks] {
        cause: "Samples were dropped: no disk space, too many series, or the clock was set back.",
        impact: "The history has gaps.",
        next_step: "See 'tandem show metrics retention' and the node's log.",
    }
    ShapingFailed "shaping-failed": Node, Interface, Major, (2, 0) {
        cause: "A node cannot install the queue of a shaped uplink.",
        impact: "While this node is active, the traffic is forwarded without its rate limit and priorities.",
        next_step: "Fix the cause given in the message, and delete any ingress qdisc of another shaper; the node retries automatically.",
    }
    HostLinkFailed "host-link-failed": Node, Interface, Major, (2, 0) {
        cause: "A node cannot create or configure a device that connects the router to its Linux.",
        impact: "Its host services or a host interface are unreachable.",
        next_step: "Fix the cause given in the message; the node retries automatically.",
    }
    HostServiceDown "host-service-down": Node, Process, Major, (5, 1) {
        cause: "No program listens on the port of a host service, although one did, or does on the other node.",
        impact: "The service is unavailable while this node is active.",
        next_step: "Start the program on that node, or delete the host-service.",
    }
    HookFailed "hook-failed": Node, System, Major, (0, 0) {
        cause: "A hook did not start, failed or timed out, or it names an unknown redundancy group or uplink.",
        impact: "A program that should follow the active role may be in the wrong state, or a DNS name may have an old address.",
        next_step: "See the hook's output in the node's log. Role hooks run again at the next role change, and address hooks until they succeed.",
    }
    ApiUnavailable "api-unavailable": Node, System, Minor, (5, 0) {
        cause: "A node cannot listen at its api-address, or cannot use its certificate.",
        impact: "It serves neither the API over HTTPS nor the web page. The shell works.",
        next_step: "Fix the cause given in the message; the node retries automatically.",
    }
    ApiCertificate "api-certificate": Node, System, Major, (5, 0) {
        cause: "A node's HTTPS certificate has expired, or will within two weeks and a quarter of its lifetime.",
        impact: "After expiry, browsers and programs refuse the web page and the API.",
        next_step: "Check the node's date and 'tandem show certificate'. Replace api.pem if you supplied it.",
    }
    NodeFilesDiffer "node-files-differ": Router, System, Major, (5, 1) {
        cause: "A file, hook or program that is installed on each node differs between the nodes.",
        impact: "The router behaves differently after a failover.",
        next_step: "Install the same on both nodes.",
    }
    ChronyDown "chrony-down": Node, Process, Major, (5, 1) {
        cause: "The configuration has time servers or serves NTP, and chrony does not answer.",
        impact: "The node's clock drifts, and hosts get no time from it.",
        next_step: "Install chrony, and see 'systemctl status chrony'.",
    }
    TimeUnsynchronized "time-unsynchronized": Node, System, Major, (600, 1) after [DnsNoResolver, NextHop, Peer] {
        cause: "chrony has no usable time source.",
        impact: "The node's clock drifts, and hosts may refuse its time.",
        next_step: "See 'tandem show time', and check the time servers and the firewall rules.",
    }
    NotificationFailed "notification-failed": Router, System, Major, (30, 1) after [DnsNoResolver, NextHop] {
        cause: "A receiver of notifications does not accept them.",
        impact: "Its messages are queued.",
        next_step: "See 'tandem show notifications' for the error.",
    }
    DynamicDnsFailed "dynamic-dns-failed": Router, System, Major, (5, 1) after [DnsNoResolver, NextHop] {
        cause: "The last update of a dynamic DNS name has failed.",
        impact: "The name may lead to a former address.",
        next_step: "See 'tandem show dynamic-dns' for the error.",
    }
    AcmeFailed "acme-failed": Router, System, Major, (5, 1) after [DnsNoResolver, NextHop, DynamicDnsFailed] {
        cause: "The last order of a certificate has failed.",
        impact: "The nodes serve the former certificate, which may expire.",
        next_step: "See 'tandem show certificate' for the error.",
    }
    BackupFailed "backup-failed": Router, System, Major, (5, 1) after [DnsNoResolver, NextHop] {
        cause: "The last upload of a backup has failed.",
        impact: "The destination lacks the newest configuration.",
        next_step: "See 'tandem show backup' for the error.",
    }
    SnmpDown "snmp-down": Node, Process, Minor, (5, 0) {
        cause: "snmpd is missing, has exited or does not answer, or another program has UDP port 161.",
        impact: "Pollers get no answer from this node. Traffic is not affected.",
        next_step: "Install the package snmpd, or fix the cause given in the message; the node retries automatically.",
    }
    ApiSessionsUnreplicated "api-sessions-unreplicated": Node, Redundancy, Minor, (10, 5) after [Peer] {
        cause: "The other node does not acknowledge messages of recoverable WebSocket sessions within peer-ack-timeout.",
        impact: "If this node fails, their clients have to open new sessions.",
        next_step: "See 'tandem show ha'.",
    }
    CollectorUnreachable "collector-unreachable": Node, System, Minor, (60, 0) {
        cause: "Exports to the OpenTelemetry collector fail.",
        impact: "Telemetry is queued in memory and the oldest is dropped, failover traces last.",
        next_step: "Fix the cause given in the message; 'tandem show stats telemetry' counts what is lost.",
    }
    RecordCollectorDown "record-collector-down": Node, System, Minor, (10, 2) {
        cause: "An IPFIX or syslog collector refuses session records, does not answer, or reads them too slowly.",
        impact: "Records are queued in memory, and new ones are lost when the queue is full.",
        next_step: "Check the collector and the route to it; 'tandem show sessions records' counts what is queued and lost.",
    }
    UnconfirmedCommit "unconfirmed-commit": Router, System, Minor, (0, 0) {
        cause: "The running configuration awaits confirmation.",
        impact: "It is rolled back when the confirmation timeout expires.",
        next_step: "'tandem configure confirm' keeps it.",
    }
    DualActive "dual-active": Router, Redundancy, Major, (0, 0) {
        cause: "The nodes lost contact and both became active. One has since stepped down; the alarm clears after ten minutes.",
        impact: "Both nodes forwarded, and sessions opened meanwhile may have broken.",
        next_step: "See 'tandem show ha history'. Look for a point of failure common to the HA links and the shared interfaces.",
    }
    OtherRouterBfd "other-router-bfd": Node, Redundancy, Minor, (10, 2) {
        cause: "BFD with the other node, or the other router, does not come up on a shared interface.",
        impact: "A takeover would wait for advertisements there.",
        next_step: "See 'tandem show redundancy-groups', and whether UDP port 3784 passes between the two.",
    }
    RoleHeld "role-held": Router, Redundancy, Major, (0, 2) {
        cause: "A switchover is suppressed after too many for the same reason in the last hour.",
        impact: "The node with lower priority or reachability stays active. Failover still works.",
        next_step: "See 'tandem show ha history' for what flaps and 'tandem show redundancy-groups' for the remaining time.",
    }
    RevertPending "revert-pending": Router, Redundancy, Minor, (30, 0) {
        cause: "A revert to the node with the higher priority is pending.",
        impact: "None while this node is healthy.",
        next_step: "See 'tandem show redundancy-groups' for the reason, or run 'tandem request ha switchover' to revert now.",
    }
    Peer "peer": Router, System, Critical, (2, 2) {
        cause: "The other node sends no heartbeats or no status reports.",
        impact: "No standby is available to take over.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Roles "roles": Router, Redundancy, Critical, (2, 2) {
        cause: "Both nodes are active, or neither is.",
        impact: "Both nodes forward, or neither does, and sessions break.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Quorum "quorum": Router, Redundancy, Critical, (2, 2) after [Peer, Groups, Storage] {
        cause: "A Raft group has no leader.",
        impact: "Nothing can be committed, or sessions are not replicated; packets flow.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Groups "groups": Router, Redundancy, Critical, (2, 2) after [Storage] {
        cause: "A Raft group has stopped on a node.",
        impact: "That node receives no updates.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Standby "standby": Router, Redundancy, Critical, (30, 30) after [Peer, Interfaces, DnsmasqDown, HostLinkFailed, HostServiceDown, Quorum, Groups, Configuration, Replication, Drift, Storage, TaskStalled, ShapingFailed] {
        cause: "The standby is not ready to take over.",
        impact: "A failure now would cost sessions.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    HaLinks "ha-links": Router, Redundancy, Major, (2, 2) {
        cause: "An HA link is down, works one way only or loses heartbeats.",
        impact: "Without any HA link the nodes cannot distinguish a partition from a node failure.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Witness "witness": Router, Redundancy, Major, (5, 2) {
        cause: "The witness is unreachable or cannot vote.",
        impact: "A node failure would also lose the quorum.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Interfaces "interfaces": Router, Redundancy, Major, (2, 2) after [Devices, InterfaceDown, InterfaceDisabled] {
        cause: "A shared interface is down on a node, or has no connectivity.",
        impact: "That node's effective priority is reduced.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Devices "devices": Router, Interface, Critical, (2, 2) {
        cause: "An interface has no network device that can be used.",
        impact: "It is out of service on that node.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Neighbors "neighbors": Router, Redundancy, Major, (2, 2) after [Interfaces] {
        cause: "A tracked neighbour does not answer a node.",
        impact: "That node's effective priority is reduced.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Conditions "conditions": Router, Redundancy, Major, (2, 2) {
        cause: "A tracked process or interface of a node is down.",
        impact: "That node's effective priority is reduced.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Addresses "addresses": Router, Redundancy, Critical, (2, 2) {
        cause: "Another host claims a virtual address.",
        impact: "Hosts send their packets there.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Configuration "configuration": Router, System, Major, (5, 2) after [UnconfirmedCommit] {
        cause: "A node does not run the committed configuration, or needs a restart for a part of it.",
        impact: "The nodes may treat traffic differently.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Replication "replication": Router, Redundancy, Major, (5, 5) after [Quorum, Peer] {
        cause: "Session replication to the other node is lagging.",
        impact: "A takeover would lose the newest sessions.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Refusals "refusals": Router, Redundancy, Major, (2, 2) after [Quorum, Replication] {
        cause: "Session changes were dropped before replication.",
        impact: "A takeover may lose those sessions.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Drift "drift": Router, Redundancy, Major, (5, 5) after [Quorum, Peer] {
        cause: "The session tables differ from the committed state.",
        impact: "A takeover may lose sessions until they are repaired.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Storage "storage": Router, System, Major, (2, 2) {
        cause: "A node's disk is nearly full, or its store was damaged.",
        impact: "Commits may be refused.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Candidates "candidates": Router, System, Minor, (2, 2) {
        cause: "A configuration committed during a partition is not running.",
        impact: "An operator's change is not applied.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Drill "drill": Router, Redundancy, Minor, (2, 2) {
        cause: "The standby has not been active within drill-interval, or has failed a drill.",
        impact: "Failover is unverified.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Clocks "clocks": Router, System, Major, (5, 5) {
        cause: "The nodes' clocks differ.",
        impact: "Events and metrics of the two cannot be compared, and certificates may be refused.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    Routing "routing": Router, Redundancy, Major, (10, 5) after [ProcessExited, BgpNeighborDown] {
        cause: "The routing stack does not run or has not converged, or the standby lacks its routes.",
        impact: "Routes may be missing, now or after a takeover.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    NatPorts "nat-ports": Router, Platform, Critical, (1, 2) {
        cause: "A new session found no source NAT port for its destination in the last 10 s.",
        impact: "New sessions to that destination are refused, those of the busiest hosts first.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    SessionTable "session-table": Router, Platform, Critical, (1, 2) {
        cause: "A new session found the session table full in the last 10 s.",
        impact: "New sessions are refused, those of the busiest hosts first.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    ForeignVrrpRouter "foreign-vrrp-router": Node, Redundancy, Major, (1, 2) {
        cause: "A router that is not configured advertises a virtual router of the pair. The pair ignores it.",
        impact: "Hosts on that network may send their packets to it.",
        next_step: "Stop that router, or list it as 'vrrp other-router' if it may take the active role.",
    }
    FramesLost "frames-lost": Node, Interface, Major, (1, 2) {
        cause: "A shared network passes small frames between the nodes, but not large ones, broadcasts or those of a virtual MAC address.",
        impact: "Hosts on that network lose traffic now, or after a takeover.",
        next_step: "Check the MTU, storm control and port security of both nodes' switch ports, and switch over if the active node's port is at fault.",
    }
    VirtualMac "virtual-mac": Router, Interface, Critical, (1, 2) {
        cause: "A switch or hypervisor does not deliver frames for a virtual MAC address to the active node.",
        impact: "Hosts on that network cannot use the gateway.",
        next_step: "See 'tandem show ha' for the next step.",
    }
    NextHop "next-hop": Router, Interface, Critical, (1, 2) after [DhcpNoLease, PppoeDown, Ipv6UplinkDown, GatewayDown, Interfaces, ServicePathDown] {
        cause: "Every next hop of a service or static route has lost its link or fails its probes.",
        impact: "Traffic to these destinations is probably lost.",
        next_step: "See 'tandem show ha' for the next step.",
    }
}
