//! The `show` commands: the help text of each, its API call and its view.

use clap::Subcommand;
use proto::ops::{
    ShowAlarmsRequest, ShowBackupRequest, ShowCertificateRequest, ShowClientsRequest,
    ShowClusterRequest, ShowConfigHistoryRequest, ShowDhcpRequest, ShowDropsRequest,
    ShowDynamicDnsRequest, ShowFirewallRequest, ShowHaDriftRequest, ShowHaExplainRequest,
    ShowHaHistoryRequest, ShowHaLinksRequest, ShowHaRequest, ShowInterfacesRequest,
    ShowMulticastRequest, ShowNatRequest, ShowNeighborsRequest, ShowNotificationsRequest,
    ShowPeersRequest, ShowPlatformRequest, ShowProcessorsRequest, ShowReachabilityRequest,
    ShowRecentDropsRequest, ShowRedundancyGroupsRequest, ShowRetentionRequest, ShowRoutingRequest,
    ShowServicePathsRequest, ShowServicesRequest, ShowSessionRecordsRequest, ShowStatsRequest,
    ShowTenantsRequest, ShowTimeRequest, ShowTunnelsRequest, ShowUplinksRequest,
    ShowVersionRequest, ShowVrrpRequest,
};

use super::{CliOutput, ShowQuery, combined, requests};
use crate::args::{
    AlarmsArgs, BgpView, CertificateArgs, ClientsArgs, ConfigArgs, DeviceInterfaceArgs, DhcpArgs,
    DropsArgs, EventsArgs, FibArgs, HaArgs, HaView, IpView, MetricsView, NamedArgs, NatArgs,
    OspfView, RibArgs, RibPart, RoutingView, SessionsArgs, ShowOptions, StatsArgs, SystemArgs,
    SystemView, UtilizationView, VrrpArgs,
};
use crate::failure::Failure;
use crate::view::{
    self, ReplyWithFormatter, bgp_summary, igmp_tables, mroute_table, ospf_neighbors, pim_tables,
    processes_table, system_summary,
};

/// Show the state of a running node.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Exit status:
  0 success   1 the node could not answer   2 usage   3 not reachable   4 not permitted
  6 with --node all: one node did not answer

Examples:
  tandem show ha
  tandem show sessions --service web --rows 10
  tandem show cluster --json --socket /run/tandem/a.sock
  tandem show vrrp --watch 1")]
pub enum ShowCommand {
    /// Show HA status, failed checks, node roles, HA links and recent failovers
    ///
    /// The first line is the verdict, computed from the state of both nodes. A node learns of its peer's role, and
    /// of a standby's failed link, at once. It learns of the peer's other faults up to a second later.
    ///
    /// Verdicts:
    ///   - `protected`: Every tested service (see health.md) works, and either node can fail without losing one or a
    ///     session.
    ///   - `degraded`: A takeover would be incomplete, or a service, an HA link or the witness is down. A link with
    ///     10% heartbeat loss counts as down.
    ///   - `unprotected`: No node is active, none could take over, or one lacks a network, DHCP or DNS.
    ///   - `maintenance`: Replaces `degraded` and `unprotected` while the router (`maintenance-mode true`) or a
    ///     node (`tandem request ha maintenance`) is in maintenance. Failed checks are still listed.
    ///   - `no-quorum`: The configuration is read-only and sessions are not replicated. Forwarding and session
    ///     setup continue.
    ///   - `split-brain`: Both nodes forward.
    ///
    /// Failed checks follow, most severe first, each with its next step: `roles`, `quorum`, `groups`, `peer`,
    /// `standby`, `ha-links`, `witness`, `interfaces`, `devices`, `neighbors`, `conditions`, `addresses`,
    /// `configuration`, `replication`, `refusals`, `drift`, `storage`, `candidates`, `drill`, `clocks`, `routing`,
    /// `virtual-mac`, `nat-ports`, `session-table`, `next-hop`, `services`. Each raises the alarm (see alarms.md) of
    /// the same name, except that `services` raises that of the service (see health.md). Consequences are listed under
    /// their cause.
    ///
    /// Columns:
    ///   - Router: The router of both nodes.
    ///   - Node: First the node that answers, then its peer.
    ///   - Role state: `joining`: no configuration yet. `syncing`: loading sessions. `standby-ready`: can take over
    ///     now. `standby-not-ready`: a takeover would be incomplete. `active`: forwarding. `isolated`: reaches
    ///     neither peer nor leader. `failed`: an interface of the group is down; the node would take over with the
    ///     rest. Without status reports from the peer, its row shows the heartbeat state (`initialize`, `backup`,
    ///     `fault`, `released`, `active`) or `--`.
    ///   - Epoch: The highest epoch (see failover.md) that the node knows.
    ///   - Leader of: The Raft groups it leads. Leadership is independent of the active role.
    ///   - Config index: Number of the committed configuration.
    ///   - Session lag: Age of the oldest committed session change not yet applied here.
    ///   - Last heard: Time since the peer was last heard: by a heartbeat on any HA link, or over the Raft
    ///     connection. It can read up to 100 ms too high.
    ///   - Last failover: When the node last took over. The peer's entry follows within about 2 s, and needs a
    ///     quorum.
    ///   - Ready: `yes`, or `no` with the numbered list "This node is not ready because".
    ///
    /// "Sessions" compares the local table with the replicated one. The rows differ while changes are in transit;
    /// the heading says whether they are in sync.
    ///
    /// Columns:
    ///   - Table: `programmed here`: the session processors' table. `committed by cluster`: the replicated table.
    ///   - Sessions: Session count.
    ///   - Checksum: Order-independent checksum of the sessions.
    ///
    /// "Storage":
    ///   - Free: Free space on the data directory's disk.
    ///   - Total: Size of that disk.
    ///   - Minimum free: Commits block when less is free.
    ///   - Write blocked for: How long a write has been blocked, or `--`.
    ///
    /// "HA links":
    ///   - Link: Its name in `node.toml`.
    ///   - Local: This node's end.
    ///   - Remote: The peer's end.
    ///   - State: `up` while heartbeats arrive.
    ///   - RTT: Smoothed round-trip time of heartbeats.
    ///   - Loss: Share of the peer's heartbeats that did not arrive in the last 10 to 20 seconds; 100 % while
    ///     nothing is heard.
    ///   - Sent: Heartbeats sent.
    ///   - Received: Heartbeats received.
    ///
    /// "Takeovers by this node" (`failovers` in JSON), newest first. Each phase is the time since the former active
    /// node was last heard, or since detection if it was never heard:
    ///   - Epoch: The epoch that was claimed.
    ///   - Time: When, in UTC.
    ///   - Cause: Trigger of the takeover.
    ///   - Outage: The time in which no node would have forwarded: until "Announced", or 0 for a planned
    ///     switchover. After a crash it is an upper bound, because the fast path can outlast the last heartbeat.
    ///   - Detected: The loss was noticed.
    ///   - Decided: This node decided to take over.
    ///   - Programmed: The session processors were activated.
    ///   - Announced: The first gratuitous ARP or unsolicited neighbour advertisement had left.
    ///   - First packet: The first packet was forwarded, if one came within 2 s. This includes the wait for
    ///     traffic.
    ///   - Sessions: Sessions in the table at the takeover.
    ///
    /// With several redundancy groups, a node is `active` if it is active for any. An extra table lists `Group`,
    /// `Active on`, `Epoch` and `Interfaces`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem show ha                   protection status and failed checks
  tandem show ha --json | jq .verdict
  tandem show ha --watch 1         follow a switchover
  tandem show ha explain           predicted effect of each failure
  tandem show ha drift             session consistency between the nodes
  tandem show ha links             heartbeat loss per HA link")]
    Ha(HaArgs),
    /// Show VRRP virtual routers: state, priority and advertisement counters
    ///
    /// Columns:
    ///   - Node: The node that answers.
    ///   - Interface: The network interface.
    ///   - VRID: Number of the virtual router, the same on both nodes.
    ///   - Family: `ipv4` or `ipv6`.
    ///   - State: `initialize`, `backup` or `active`.
    ///   - Priority: Configured / effective, after penalties for tracked objects and failed links.
    ///   - Interval: Advertisement interval.
    ///   - Active router: The active router, as seen by this node.
    ///   - Transitions: Changes of state since the node's start.
    ///   - Last change: Time of the last transition, in UTC.
    ///   - Sent: Advertisements sent.
    ///   - Received: Valid advertisements received.
    ///   - Invalid: Advertisements that failed a check: wrong TTL, checksum, version, addresses …
    ///   - GARPs sent: Gratuitous ARPs, or unsolicited neighbour advertisements for IPv6.
    ///
    /// `detail` adds the addresses, the virtual MAC, the active-down interval, invalid advertisements by reason,
    /// address list mismatches and keepalived-style checksums.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem show vrrp
  tandem show vrrp detail          timers, addresses, invalid advertisements by reason
  tandem show vrrp --json | jq '.virtual_routers[].state'")]
    Vrrp(VrrpArgs),
    /// Show redundancy groups: active node, priorities and tracked objects
    ///
    /// The state of each group on the queried node comes first, then that on the peer as reported in its
    /// heartbeats.
    ///
    /// Columns:
    ///   - Group: The redundancy-group.
    ///   - Node: The node in this state.
    ///   - State: `initialize`, `backup`, `active`, `fault` (standby with a link down), or `released` (has just
    ///     resigned).
    ///   - Epoch: The active epoch, or the highest known one.
    ///   - Priority: Configured / effective. Each lost neighbour subtracts its weight, and a failed link reduces it
    ///     to 1.
    ///   - Preempt: Whether a higher-priority node takes over from a healthy one.
    ///   - Interfaces: The shared network interfaces, which move together.
    ///   - Transitions: Changes of state since the node's start.
    ///   - Last change: Time of the last transition, in UTC.
    ///   - Cause: Trigger of the last change.
    ///
    /// The placement line says whether tracking or the `revert` policy will move the group, and what it is waiting
    /// for.
    ///
    /// Tracked local conditions (see failover.md):
    ///   - Condition: An interface, a process, routing, or the copy of the sessions.
    ///   - State: `holds`, `fails`, or `returning` during the hold-down after a recovery.
    ///
    /// Tracked neighbors, from `track` in the configuration:
    ///   - Neighbor: Probed by ARP or Neighbor Discovery, or by ping if it is behind a gateway.
    ///   - Via: That gateway.
    ///   - Device: The Linux device that sends the probes.
    ///   - Weight: Priority penalty while it is unreachable.
    ///   - State: `reached`; `lost` after three unanswered probes; `returning` until ten consecutive replies, or
    ///     more after recent flaps.
    ///   - Probes: Probes sent since startup.
    ///   - Replies: Replies received.
    ///   - Last reply: Time of the last reply, in UTC.
    ///   - BFD: The session's state, if BFD is configured: `up`, `init`, `down`. Once it has been up, only BFD says
    ///     whether the neighbour is reached.
    ///   - Detection: Negotiated BFD detection time.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show redundancy-groups
  tandem show redundancy-groups --json | jq '.groups[].tracked[] | select(.state != \"reached\").address'")]
    RedundancyGroups(ShowOptions),
    /// Show interface status, redundancy status, addresses and counters
    ///
    /// Columns:
    ///   - Name: `node:interface`.
    ///   - Device: The Linux device.
    ///   - GIID: Global interface id: the same on both nodes for a shared interface.
    ///   - Admin Status: Administrative state (`ip link set DEVICE up`); `down` if the device is missing.
    ///   - Oper Status: `up` while the device has a carrier.
    ///   - Redundancy Status: `vrrp-active` or `vrrp-standby` for a shared interface; `non-redundant` for an
    ///     interface of one node. `vrrp-active, by the other node`: the link is down here, and the peer's link is
    ///     used; the peer shows `vrrp-standby, lent`. `isolated` is added if the link has a carrier but passes no
    ///     traffic (see health.md).
    ///   - MAC Address: The interface's MAC address; the virtual one on a shared interface.
    ///   - Address: IP addresses, one per line.
    ///   - Port: Receive path to the session processors: `af-xdp`, or else `raw` or `pnet` as `port` in `node.toml`
    ///     selects. Transmission uses `raw` or `pnet`. `none`: out of service because the device is missing or the
    ///     kernel has its address; it recovers automatically. Reasons are printed below the table.
    ///   - Fast Path: The level (see fast-path.md) that forwards known flows (`xdp`, `xdp-generic` or `tc`), and its
    ///     share of the received packets. `no`: all packets use the session processors. Reasons are below the
    ///     table.
    ///   - Rx Packets: Packets received.
    ///   - Rx Bytes: Octets received.
    ///   - Tx Packets: Packets sent.
    ///   - Tx Bytes: Octets sent.
    ///   - Drops: Received packets that were dropped; see `show drops`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show interfaces
  tandem show interfaces --json | jq '.interfaces[] | select(.oper == \"down\").name'")]
    Interfaces(ShowOptions),
    /// Show status and counters per device-interface (port)
    ///
    /// `in-discards` counts dropped received packets, and `out-errors` packets that the device rejected.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show device-interface summary --node all
  tandem show device-interface --name lan")]
    DeviceInterface(DeviceInterfaceArgs),
    /// Show addresses, gateways and status per network-interface
    ///
    /// The columns are those of the Session Smart Router CLI. Device is the device-interface.
    ///
    /// Columns:
    ///   - Forwarding: Always `true`: HA links are defined in `node.toml`.
    ///   - VLAN: The VLAN tag; 0 is untagged.
    ///   - Device Type: `ethernet`, or `host` for a host interface.
    ///   - Type: Always `external`.
    ///   - DHCP: `v4` for a DHCP client, and otherwise `disabled`.
    ///   - Gateway: The gateways of its addresses.
    ///   - Hostname: Always `--`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show network-interface")]
    NetworkInterface(ShowOptions),
    /// Show sessions, one row per direction
    ///
    /// The oldest session comes first. All filters must match. With `--by-id`, the Redundancy State is `LOCAL`
    /// until the session is published for replication, and then shows the published version.
    ///
    /// Columns:
    ///   - Session Id: The same on both nodes, before and after a failover.
    ///   - Dir: `fwd` from the initiator, `rev` to it.
    ///   - Service: The matching service.
    ///   - Tenant: Source tenant; empty for the global tenant.
    ///   - Dev Name: Interface where this direction's packets arrive.
    ///   - Proto: TCP, UDP, ICMP, ICMPv6, or another IP protocol (see nat.md).
    ///   - Src IP: Source as the packet arrives.
    ///   - Src Port: Source port, or the identifier of an ICMP request.
    ///   - Dest IP: Destination as the packet arrives.
    ///   - Dest Port: Destination port, or the identifier of an ICMP reply.
    ///   - NAT IP: Source after translation.
    ///   - NAT Port: Source port after translation.
    ///   - State: TCP: `syn-sent`, `syn-received`, `established`, `fin-wait`, `closing`, `time-wait`, `reset`.
    ///     Others: `opening` until the other side has answered, then `established`.
    ///   - Timeout: Idle timeout.
    ///   - Uptime: Time since it was opened, on whichever node.
    ///   - Packets: Packets that this node forwarded in this direction, including the fast path. Counts do not
    ///     carry over a failover.
    ///   - Bytes: Their size, including IP headers.
    ///
    /// `top bandwidth` lists the ten sessions with the highest bandwidth on both nodes, or on the one that `--node`
    /// names. The same filters apply:
    ///   - Bandwidth: Both directions, including IP headers.
    ///   - Protocol: IP protocol.
    ///
    /// `recovery` has one row per session with a peer (see peers.md). The same filters apply:
    ///   - UUID: The session's name on both routers.
    ///   - Peer: The other router.
    ///   - End: This router's side: `initiator` at the client, `responder` at the server.
    ///   - Proto: IP protocol. ICMP echo is carried in UDP.
    ///   - Source: Client endpoint.
    ///   - Destination: Server endpoint.
    ///   - Waypoint: This router's address and port.
    ///   - Peer Waypoint: The peer's, as seen from here.
    ///   - Moves: Number of path changes.
    ///   - Recovery: `opening`, `answering`: packets carry metadata. `moving`: likewise, until the peer
    ///     acknowledges the new path. `active`: no metadata. `suspect`: the inactivity timeout expired. `probing`:
    ///     the peer has been probed. `resync`: metadata is being resent. `lost`: three probes went unanswered;
    ///     probing continues. `stranded`: the initiator must choose other waypoints.
    ///   - Encryption: The cipher of the payload: `aes-256-gcm` or `none`.
    ///
    /// `records` shows the export of session records (see session-records.md).
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show sessions                              the 50 oldest
  tandem show sessions --rows all --service web
  tandem show sessions --protocol udp --port 53
  tandem show sessions top bandwidth
  tandem show sessions --by-id 00000000-0000-0000-0000-000000000001
  tandem show sessions --address 192.0.2.10 --json")]
    Sessions(SessionsArgs),
    /// Show Raft groups, members, forced-quorum history and candidate configurations
    ///
    /// Columns:
    ///   - Group: `control`: configuration, membership, epochs, NAT blocks; on disk. `state`: sessions, neighbours
    ///     and learned routes; in memory.
    ///   - Leader: Current Raft leader.
    ///   - Generation: Incremented each time the group is bootstrapped; for the control group, only by a forced
    ///     quorum.
    ///   - Bootstrap node: The node that started this generation.
    ///   - Term: Raft term.
    ///   - Last log: Index of the last log entry here.
    ///   - Applied: Index of the last entry that took effect here.
    ///
    /// "Members" follows. Only the group's leader reports the last two columns:
    ///   - Member: Name and number in `node.toml`.
    ///   - Kind: `node`, or `witness`: votes and holds no data.
    ///   - Vote: `voter`; `learner`: still catching up; `stopped`: the group has ended there, and its log says why;
    ///     `absent`: not added to the group.
    ///   - Last heard: Time since its last answer.
    ///   - Match index: Last log index known to be on it.
    ///
    /// "Quorum-loss policy" is `witness`, `freeze` or `survive`. The state, shown with its reasons, is `settled`
    /// (quorum present), `waiting`, `frozen`, `surviving`, or `yielding` to a peer that also forced a quorum.
    ///
    /// "Forced quorums" lists each time a node continued without its peer.
    ///
    /// Columns:
    ///   - Reason: `evidence` (the `survive` policy), `operator` (`force-quorum`) or `thaw` (`unfreeze`).
    ///   - By: The requesting user, or `policy`.
    ///   - Started: Start time of the generation.
    ///   - Revision: The generation's first revision; for a candidate, its revision in its own generation.
    ///   - Outcome: `retained`: the current state descends from it. `superseded`: the peer also forced a quorum and
    ///     won.
    ///
    /// "Candidates" are configurations committed in a superseded generation. They are not applied.
    /// `tandem show config --candidate NAME` prints one; `tandem request cluster drop-candidate NAME` deletes it.
    ///
    /// Columns:
    ///   - Candidate: Its name: the node that held it and its revision there.
    ///   - Author: Who committed it.
    ///   - Committed: Commit time.
    ///   - Held by: The node that held it.
    ///   - Generation: The generation in which it was committed, and its bootstrap node.
    ///   - Bytes: Length of its text.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show cluster
  tandem show cluster --json | jq -r '.candidates[].name'
  tandem show cluster --json | jq '.groups[] | {name, leader}'")]
    Cluster(ShowOptions),
    /// Show the forwarding table (FIB)
    ///
    /// There is one row per next hop, limited by `--rows` and to 100 000 routes. With `--json`, `learnt_checksum`
    /// is the same on both nodes when the standby has all learnt routes.
    ///
    /// Columns:
    ///   - Prefix: Destination; the longest match applies.
    ///   - Via: The gateway, `connected`, or `blackhole`; with its weight among several, unless that is 1.
    ///   - Interface: Egress interface.
    ///   - Origin: `connected`, `static`, `bgp` or `ospf`.
    ///   - Distance: Administrative distance; the lowest wins. iBGP routes show 20, although FRR selects them with
    ///     200.
    ///   - Learnt: Time of the last change, preserved across takeovers.
    ///   - State: `fresh`; `stale` while the next hop is held for a neighbour that has not returned; `copy` on the
    ///     node that does not run the routing stack.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show fib
  tandem show fib --rows all
  tandem show fib lookup 198.51.100.7")]
    Fib(FibArgs),
    /// Show IP routes.
    #[command(
        subcommand,
        visible_alias = "ipv6",
        after_help = "Examples:\n  tandem show ip route"
    )]
    Ip(IpView),
    /// Show port forwards, NAT rules and source NAT
    ///
    /// These are the configured translations (see nat.md); `show sessions` has those in use. The API has the same reply
    /// at `GET /api/v1/nat`, and needs `config-read`.
    ///
    /// Columns:
    ///   - Entry: The NAT rule, port forward, 1:1 mapping, service, service-route or interface.
    ///   - Translation: The new address and port, or `none`.
    ///
    /// The other columns are the entry's conditions. `show firewall` says who may use it.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show nat\n  tandem show nat destination")]
    Nat(NatArgs),
    /// Look for faults of gateways, port forwards, VLAN tags, resolvers and other services
    ///
    /// The command needs `config-read`. See troubleshooting.md.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show faults")]
    Faults(ShowOptions),
    /// Show the local routing table (RIB), including routes that are not selected
    ///
    /// It has all connected and static routes, and the learnt ones that FRR has selected on this node. The columns
    /// are those of `show fib`. The state is `selected`, `dead`, `beaten` by another route, or why a static route
    /// is unusable.
    ///
    /// Columns of `summary`:
    ///   - Route Source: The origin.
    ///   - Routes: In this node's RIB.
    ///   - FIB: Routes in the FIB, including stale ones and copies.
    ///   - Stale: Routes with a stale next hop.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem show rib summary
  tandem show rib static           static routes, with the reason if unused")]
    Rib(RibArgs),
    /// Show BGP state.
    #[command(subcommand, after_help = "Examples:\n  tandem show bgp summary")]
    Bgp(BgpView),
    /// Show OSPF state.
    #[command(subcommand, after_help = "Examples:\n  tandem show ospf neighbors")]
    Ospf(OspfView),
    /// Show the state of the routing stack (FRR).
    #[command(
        subcommand,
        after_help = "Examples:\n  tandem show routing convergence --watch 1"
    )]
    Routing(RoutingView),
    /// Show dropped packets by reason
    ///
    /// The counts begin at startup.
    ///
    /// Columns:
    ///   - Reason: The drop reason (see drop-reasons.md).
    ///   - Count: Packets.
    ///   - Meaning: Short description.
    ///
    /// If a trunk has dropped ARP or IP frames as `unknown-vlan`, a second table has each device and tag, with the
    /// number of frames and a recent sender. Each session processor remembers up to 256 tags, and skips this record
    /// while it is overloaded.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem show drops                reasons with a non-zero count
  tandem show drops --all          all reasons, with descriptions
  tandem show drops recent         addresses and rules of the latest drops
  tandem show drops --watch 1")]
    Drops(DropsArgs),
    /// Show the running configuration in loadable form
    ///
    /// The JSON has `revision`, `text`, the author, the commit time and `committed_revision`, the newest revision
    /// that the node knows. The running revision can lag behind that, and just after a restart it can be older than
    /// before.
    ///
    /// Columns of `history`:
    ///   - Back: The argument for `tandem configure rollback`.
    ///   - Committed: Commit time.
    ///   - Confirmation: For a commit with `--confirmed`: the deadline, `confirmed`, `lapsed`, or `superseded` by a
    ///     rollback or another commit.
    ///   - Comment: The author's comment.
    #[command(verbatim_doc_comment)]
    #[command(
        visible_alias = "configuration",
        after_help = "The text goes to standard output, everything else to standard error. Secrets are shown as (hidden); committing
that placeholder keeps the existing secret.

Examples:
  tandem show config > site.conf
  tandem show config --candidate b-r7 > lost.conf
  tandem show config flat | grep wan
  tandem show config history
  tandem validate site.conf"
    )]
    Config(ConfigArgs),
    /// Show the neighbor table (ARP and IPv6 Neighbor Discovery)
    ///
    /// Columns:
    ///   - Dev Name: The neighbour's interface.
    ///   - IP: Its address.
    ///   - MAC Address: Learnt by ARP or Neighbor Discovery and replicated, so a takeover needs no address
    ///     resolution.
    #[command(verbatim_doc_comment)]
    #[command(
        visible_alias = "arp",
        after_help = "\
Examples:
  tandem show neighbors
  tandem show neighbors --json | jq '.neighbors[].mac'"
    )]
    Neighbors(ShowOptions),
    /// Show each uplink's state, addresses, delegated prefix, shaping and last error
    ///
    /// The command lists each network-interface that has a leased address, shaping or a default route, and each one
    /// without a tenant that has source NAT or a gateway. Its kind is `static`, `dhcp`, `pppoe`, or `ipv6` if it
    /// has only an IPv6 client. The REST path is `/api/v1/uplinks`.
    ///
    /// Lines:
    ///   - State: `up`, `down`, or `partial` if only one of IPv4 and IPv6 works. `in use` marks the preferred
    ///     working uplink (see host-services.md) of a family.
    ///   - Last Error: Why it is not up (see troubleshooting.md), or else the last failure of its PPPoE or IPv6 client.
    ///   - Active Node: The node that runs it. The standby shows that node's view; if the node does not answer,
    ///     this line is missing and the values are the standby's copies.
    ///   - Addresses, Gateway, IPv6 Gateway, MTU: The values in use, whether configured or assigned.
    ///   - Resolvers: The provider's DNS resolvers that the router uses.
    ///   - DHCP, Lease Expires: The state of the DHCP client (see uplinks.md).
    ///   - PPPoE, Session ID, Concentrator: The state of the PPPoE client, its session, and the name and MAC
    ///     address of the provider's end.
    ///   - IPv6 Client, DUID: The state of the IPv6 client, and the identifier by which the provider knows the
    ///     pair.
    ///   - Delegated Prefix, Preferred Lifetime, Valid Lifetime: The prefix for the LANs, and its remaining times.
    ///   - Former Prefixes: Prefixes that hosts are told to stop using.
    ///   - Upload, Download: The rate, queueing discipline and counters of shaping (see uplinks.md).
    ///
    /// `tandem show events system` lists each change of an address or prefix, and `tandem show stats uplink` has
    /// the metrics. They include the history of `bandwidth-received`, `bandwidth-sent` and `latency`. Latency is
    /// the round-trip time to the uplink's nearest probe target. Without one, it is that of the ARP, Neighbor
    /// Discovery or LCP echo requests to the gateway, which may be a local modem.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show uplinks
  tandem show uplinks --json | jq '.uplinks[] | {name, state, last_error}'")]
    Uplinks(ShowOptions),
    /// VPN tunnels: their peers and users, handshakes and traffic, and why one is down
    ///
    /// The tunnels (see tunnels.md) come first, and then their peers, beginning with those that are down. Below the
    /// tables are each WireGuard public key, the negotiated algorithms and the details of failures. The REST path
    /// is `/api/v1/tunnels`.
    ///
    /// Columns:
    ///   - Tunnel: Its name.
    ///   - Protocol: `wireguard`, `ipsec`, `ikev2-server`, `openvpn-server` or `openvpn-client`.
    ///   - State: The state and its reason (see tunnels.md). A tunnel is `partial` if only some of its sites are down.
    ///   - Node: The node that runs it.
    ///   - Addresses: The router's addresses inside the tunnel.
    ///   - Port: WireGuard's UDP port.
    ///   - Implementation: Whether the kernel or a program encrypts on the answering node.
    ///   - Peer: A WireGuard peer, or the name of an IPsec tunnel.
    ///   - Endpoint: Where the encrypted packets are sent.
    ///   - Handshake: The age of the last handshake.
    ///   - Received: The bytes from the peer. The count starts again at a takeover.
    ///   - Sent: The bytes to the peer.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show tunnels
  tandem show tunnels --json | jq '.tunnels[].peers[] | {name, state, reason}'")]
    Tunnels(ShowOptions),
    /// Show DHCP servers, relay agents, clients and leases
    ///
    /// Faults come first. The tables have the DHCP role of each interface, the router's own leases, and the leases
    /// that it has granted.
    ///
    /// Columns:
    ///   - Interface: The network-interface.
    ///   - Mode: `server`, `relay` or `client`.
    ///   - Pool Use: Leased and total dynamic addresses.
    ///   - Received: DHCP messages from the interface since this node started.
    ///   - Sent: DHCP messages to the interface.
    ///   - Ignored: Messages that had no effect, such as those for another server.
    ///   - Client: An interface with `dhcp v4`.
    ///   - State: The client's state in RFC 2131, `released` after a release (see uplinks.md), or `idle` on the
    ///     standby or without a link.
    ///   - Address: The leased address.
    ///   - Gateway: The router in the lease.
    ///   - Server: The server that granted it.
    ///   - MAC Address: The host that has the lease.
    ///   - Host Name: The name that it sent.
    ///   - Kind: `dynamic`, `static`, or `declined` if the host found the address in use.
    ///   - Expires (UTC): The end of the lease.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show dhcp --rows all
  tandem show dhcp leases
  tandem show dhcp --json | jq '.leases[] | {address, host_name}'")]
    Dhcp(DhcpArgs),
    /// Show the hosts of the inner networks with their traffic, busiest first
    ///
    /// Either node shows the traffic through both. The REST path is `/api/v1/clients`.
    ///
    /// Columns:
    ///   - Name: From the host's reservation, its DHCP request, its WireGuard peer entry or a local DNS record.
    ///   - Address: The IPv4 and IPv6 addresses that share one MAC address, the leased one first.
    ///   - MAC Address: Unknown for a host behind another router or a tunnel.
    ///   - VLAN: The tag of its network-interface.
    ///   - DHCP: `lease`, `reservation` or `none`.
    ///   - Sessions: Open sessions from or to the host.
    ///   - Download: The rate of IP traffic to the host over about five seconds, including the fast path.
    ///   - Upload: The rate from the host.
    ///   - Downloaded: The total to the host. A node's share is lost when that node stops.
    ///   - Uploaded: The total from the host.
    ///
    /// A host is listed if it has a reservation, a lease, a neighbour entry or counted traffic. It must be behind
    /// an interface that is not an uplink, and have a private address or one with a connected or static route. Only
    /// sessions count, so multicast and queries to the router do not. Totals belong to an address, and stay with it
    /// when another host leases it.
    ///
    /// Each node keeps the 16,384 busiest addresses, and a reply has up to 10,000 hosts. The figures come from a
    /// scan of the session table (see metrics.md).
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show clients --rows 10
  tandem show clients printer
  tandem show clients --interface lan --watch 2")]
    Clients(ClientsArgs),
    /// Show which network may open connections to which
    ///
    /// The matrix is computed from services, routes, NAT and firewall rules, as the review of a commit is. The REST
    /// path is `/api/v1/firewall/reachability`.
    ///
    /// With the networks `lan` and `guest`, the columns are:
    ///   - From \ To: The network that opens the connection.
    ///   - lan: Its access to the hosts of `lan`.
    ///   - guest: Its access to the hosts of `guest`.
    ///
    /// Cells:
    ///   - `all`: Every host of the row reaches every host of the column, on all ports. An uplink stands for the
    ///     Internet.
    ///   - `some`: Only some flows arrive. The first five allowed and denied kinds follow the matrix.
    ///   - `none`: No connection can be opened. Replies still pass.
    ///
    /// A port forward counts for the network of its target. `<router>` is the router's own services, and `<peers>`
    /// the sites of all peers. All paths count as working. The matrix has up to 64 of the answering node's
    /// networks, and no row for connections from peers.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show reachability
  tandem show reachability --json | jq '.cells[] | select(.source == \"guest\")'")]
    Reachability(ShowOptions),
    /// Show the HTTPS certificates, or print the one that clients must trust
    ///
    /// Each of the node's addresses has a certificate (see web.md), with its expiry and fingerprint. The
    /// source is `shared`, `custom` or `none`. The REST path is `/api/v1/system/certificate`.
    ///
    /// Columns:
    ///   - SHA-256: The fingerprint that a browser shows for that address.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show certificate
  tandem show certificate --pem > tandem.crt")]
    Certificate(CertificateArgs),
    /// Show the time sources of the node's chrony
    ///
    /// Columns:
    ///   - State: selected, usable or unusable.
    ///   - Last success (UTC): When the server last answered.
    ///   - Detail: The stratum, and how far the clock is ahead of the source.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show time")]
    Time(ShowOptions),
    /// Show the receivers of notifications, and the reported alarms
    ///
    /// Columns:
    ///   - State: ok, pending or failed.
    ///   - Detail: The number of queued messages.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show notifications")]
    Notifications(ShowOptions),
    /// Show the dynamic DNS names, and their last updates
    ///
    /// Columns:
    ///   - State: ok, pending or failed.
    ///   - Detail: The published addresses.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show dynamic-dns")]
    DynamicDns(ShowOptions),
    /// Show the destinations of backups, and the router's SFTP key
    ///
    /// Columns:
    ///   - State: ok, pending or failed.
    ///   - Detail: The last uploaded file.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show backup")]
    Backup(ShowOptions),
    /// Show IGMP and MLD interfaces and group memberships
    ///
    /// Columns:
    ///   - Protocol: The configured version of IGMP or MLD.
    ///   - Role: `querier`, `non-querier`, `standby` or `upstream`.
    ///   - Querier: The elected querier.
    ///   - Source: The joined source, or `*` for all.
    ///   - Reporter: The host that reported last.
    ///   - Expires In: The time left without another report.
    #[command(verbatim_doc_comment)]
    #[command(
        visible_alias = "mld",
        after_help = "\
Examples:
  tandem show igmp --rows all
  tandem show igmp --json | jq .memberships"
    )]
    Igmp(ShowOptions),
    /// Show the PIM state, neighbors and rendezvous points
    ///
    /// The rendezvous points are the static ones. The PIM state is `disabled`, `standby`, `down` while pimd does
    /// not answer, `converging` while stale routes or neighbors are held, or `converged`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show pim --rows all
  tandem show pim --json | jq .pim_neighbors")]
    Pim(ShowOptions),
    /// Show multicast routes
    ///
    /// This is the multicast FIB of the node that answers.
    ///
    /// Columns:
    ///   - Source: The sender, or `*` for all others.
    ///   - Incoming: The interface that PIM expects the stream on. With `*`, the unicast route to the source
    ///     decides.
    ///   - Outgoing: The interfaces with permitted receivers.
    ///   - Packets: Packets that this node has forwarded by the route.
    ///   - State: `current`, or `stale` until pimd confirms a held route.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show mroute --rows all
  tandem show mroute --json | jq .routes")]
    Mroute(ShowOptions),
    /// Show the status and quality of paths to Secure Vector Routing peers
    ///
    /// There is one row for each path to a peer (see peers.md).
    ///
    /// Columns:
    ///   - Peer: The remote router.
    ///   - Network Interface: Egress interface.
    ///   - Destination: Address and port from which the peer is heard.
    ///   - Status: `up`, `down`; `init` while BFD starts; `hold-down` just after a recovery; `waiting` for a peer
    ///     from which no path has been learned; `standby` on the standby node.
    ///   - Duration: Time in this status.
    ///   - Vector: The path's label in service policies.
    ///   - Latency: Half the mean round trip of the last link test.
    ///   - Jitter: Mean difference between successive measurements.
    ///   - Loss: Loss over the last ten tests.
    ///   - MTU: The longest IP packet that reaches the peer, from probes and ICMP errors.
    ///   - MOS: Mean opinion score, from 1 to 4.41.
    ///   - Seen As: This router's address as the peer sees it behind a NAT.
    ///   - Peer Interface: The peer's end of the path, as its hellos name it.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show peers
  tandem show peers --json | jq '.paths[] | select(.status != \"up\")'")]
    Peers(ShowOptions),
    /// Show the effective policy in order of evaluation, with hit counts
    ///
    /// The numbered rules come first, then the policy for other traffic to the router, then port forwards and
    /// services, the most specific first. The first match decides, unless a restriction (see firewall.md) holds.
    /// Entries marked `exempt from rules` apply before the rules. Sets and assertions follow. The API has the same
    /// reply at `GET /api/v1/firewall`, and needs `config-read`.
    ///
    /// Columns:
    ///   - Entry: A built-in protocol, or the type of a host service.
    ///   - Action: `allow`, `drop` or `reject`. An access policy's `deny` is `drop`.
    ///   - Transport: Protocols, destination ports and ICMP types.
    ///   - Options: `log`, the rate limit and its drops, the target of a port forward, and the description.
    ///     `default` marks the last entry of a service.
    ///   - Set: The name of an address-set or port-set.
    ///   - Values: The configured members, host names and URL.
    ///   - Fetched: Address ranges from the host names and the URL.
    ///   - Last Fetch: When they were fetched.
    ///   - Checksum: Equal on both nodes if they have the same ranges.
    ///   - Error: Why the last attempt failed.
    ///   - Assertion: The assertion's name.
    ///   - Reaches: `never` or `always`.
    ///
    /// Hits are the sessions that an entry has allowed, or the packets that it has refused, on this node. Host
    /// services, built-in entries and the two final defaults have no counter. A service whose prefixes or port
    /// ranges differ in size can appear in several places, each with the same counts. The node returns up to 5,000
    /// entries of each list, and 16 values of each condition or set.
    ///
    /// A rule with `log true` writes one line to the node's log for each decision. The line begins with
    /// `INFO tandem::rule_log: firewall`, and has the fields `rule`, `action`, `interface`, `tenant`, `protocol`,
    /// `source`, `destination` and `unix_ms`, as in `rule=10 action=reject`. The action `rate-limit` is a flow
    /// above the rule's limit. A line `firewall log limit exceeded` counts the decisions beyond the limit of the
    /// log (see firewall.md).
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show firewall --rows all
  tandem show firewall --json | jq '.rules[] | select(.hits == 0)'")]
    Firewall(ShowOptions),
    /// Show services and their access rules, with hit counts
    ///
    /// Columns:
    ///   - Addresses: Destination prefixes.
    ///   - Transports: Protocols and ports.
    ///   - Allowed: Sessions that this node has opened.
    ///   - Denied: Packets that policy has refused on this node.
    ///   - Rule: The permission and the source; `by default` is the service's scope.
    ///   - Hits: The rule's part of Allowed or Denied.
    #[command(verbatim_doc_comment)]
    #[command(
        after_help = "Examples:\n  tandem show service\n  tandem show service web --node all"
    )]
    Service(NamedArgs),
    /// Show tenants, with hit counts
    ///
    /// Columns:
    ///   - Interfaces: Network-interfaces that name the tenant.
    ///   - Members: Source prefixes that belong to it on other interfaces.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show tenant\n  tandem show tenant guest --json")]
    Tenant(NamedArgs),
    /// Show the paths of service-routes: uplinks, port forwards and their probes
    ///
    /// There is one row for each next hop of each service-route; see multi-wan.md.
    ///
    /// Columns:
    ///   - Route: The service-route.
    ///   - Destination: The gateway or the NAT target.
    ///   - Tenants: The tenants that use the route, if it names any.
    ///   - Priority: The lowest live value is used.
    ///   - Weight: The route's share among those of equal priority.
    ///   - Round Trip: The shortest one of its probes.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show service-path
  tandem show service-path --json | jq '.paths[] | select(.state == \"down\")'")]
    ServicePath(ShowOptions),
    /// Show sessions, packets and utilization per session processor thread
    ///
    /// The first table has one line for each session processor, followed by their average.
    ///
    /// Columns:
    ///   - Node: The node that answers.
    ///   - Thread: Its name, as `ps -L` shows it.
    ///   - Utilization: Share of recent time spent running or waiting for a core.
    ///   - Sessions: Sessions in its shard.
    ///   - Packets: Packets received.
    ///   - Forwarded: Session packets forwarded.
    ///   - Handed over: Frames it gave to the processor that owns their session.
    ///   - Queue: Queued first packets and frames from other processors.
    ///
    /// The second table lists the actors of the control plane. Each actor handles one event at a time, so a stalled
    /// actor's subsystem does not react to changes. Save a support bundle and the log if that happens.
    ///
    /// Columns:
    ///   - Actor: Its name.
    ///   - Events: Messages and deadlines that it has handled.
    ///   - Stalled for: How long the current event has taken, once that exceeds the actor's limit (30 s by
    ///     default). Otherwise `--`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show processors
  tandem show processors --watch 5")]
    Processors(ShowOptions),
    /// Show current or historical metrics by path
    ///
    /// Averages cover the last five seconds. A path can include the metric's name, separated by spaces or slashes.
    /// All metrics are listed in metrics.md.
    ///
    /// Columns:
    ///   - Metric: See below.
    ///   - Node: The node that answers.
    ///   - Process-name: `highway`: the process that forwards.
    ///   - Thread-name: As `top -H` shows it; threads with the same name are combined.
    ///   - Internal-application: `Service Area`.
    ///   - Value: Counters since the node's start, and means.
    ///
    /// Metrics:
    ///   - `cpu usage`, `cpu user-usage`, `cpu system-usage`, `cpu iowait`: Percent of a core.
    ///   - `queue depth`, `queue delay`, `queue total`: Packets queued now, delay per packet in µs, and total
    ///     packets queued.
    ///   - `task total`, `task execution-time`, `task errors`: Packets processed, time per packet in µs, and valid
    ///     packets dropped for lack of space or time.
    ///   - `schedule-success`, `schedule-failure`: Packets queued, and dropped at a full queue.
    ///   - `sent-success`, `sent-timeout`, `sent-retry`: Packets processed, expired in the queue, and retried after
    ///     address resolution.
    ///   - `scheduler-reset`: Configurations applied by the session processors.
    ///   - `per-traffic-class …`: The same for the only traffic class. There is no active queue management (`aqm`).
    ///
    /// Steady growth of `schedule-failure` or `sent-timeout` means that the session processors are overloaded.
    /// Fast-path packets are not counted here.
    ///
    /// `--since` shows the history of both nodes, or of `--node`, from the finest tier that covers it. Gaps are
    /// listed below the table.
    ///
    /// Columns:
    ///   - Unit: Unit of the values. Counters are shown as rates per second.
    ///   - Min: The lowest sample.
    ///   - Avg: The mean.
    ///   - Max: The highest sample.
    ///   - Trend: A bar for the highest sample of each point, and a blank for a gap.
    ///   - Kind: In the list of all metrics: `gauge` or `counter`.
    ///   - Description: What it means.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Without a path, all metrics are listed with their labels and units.

Examples:
  tandem show stats process thread cpu usage --since 1h
  tandem show stats interface received bytes interface wan --since 1d --function p95
  tandem show stats vrrp --node all
  tandem show stats process thread process-name highway thread-name SessionProc-00
  tandem show stats traffic-eng internal-application internal-application 'Service Area'
  tandem show stats process thread --json | jq '.stats[] | select(.metric == \"cpu usage\")'")]
    Stats(StatsArgs),
    /// Show node status, connectivity, processes and utilization
    ///
    /// Without a subcommand, it shows the version, the uptime and the number of unshelved alarms.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show system --node all
  tandem show system utilization session-processors
  tandem show system utilization session-processors detail --watch 2")]
    System(SystemArgs),
    /// Show the active alarms of both nodes
    ///
    /// The most severe alarm comes first. All alarms are described in alarms.md.
    ///
    /// Columns:
    ///   - ID: `node.router:number`: the node that saw it first, and the event's sequence number.
    ///   - Time: When it was raised, or happened.
    ///   - Severity: `critical`, `major`, `minor` or `info`.
    ///   - Source: The affected node or router.
    ///   - Category: The affected subsystem.
    ///   - Message: What was found, and who has acknowledged it.
    ///   - Reason: The shelf that it is on.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem show alarms
  tandem show alarms --id 41       cause, impact and next step of one alarm
  tandem show alarms shelved")]
    Alarms(AlarmsArgs),
    /// Show the merged event and audit log of both nodes
    ///
    /// The oldest event comes first. The log of the process is in `journalctl -u tandem`. For `--since`, a UTC time
    /// is written as `2026-11-21T10:40:00`, and `launch` is the node's start.
    ///
    /// Columns:
    ///   - Sequence: Clock-independent order. One node assigns odd numbers and the other even ones, so there are
    ///     gaps.
    ///   - Topic: `alarm`, `audit`, `config`, `ha`, `routing` or `system`.
    ///   - Router: In `show events alarm`: the alarm's router.
    ///   - Event Type: `add`, `acknowledge` or `clear`.
    ///   - Shelved Status: The shelf that such an alarm is on now.
    #[command(verbatim_doc_comment)]
    #[command(
        visible_alias = "log",
        after_help = "\
Examples:
  tandem show events --since 1h
  tandem show events alarm         the history of alarms
  tandem show events audit --rows all --json"
    )]
    Events(EventsArgs),
    /// Show how metric history is stored.
    #[command(subcommand, after_help = "Examples:\n  tandem show metrics retention")]
    Metrics(MetricsView),
    /// Show CPU, memory, network drivers and packet I/O modes
    ///
    /// `Session processors` explains the thread count. `Heartbeats` shows the scheduling policy of the heartbeat
    /// thread, which must be real-time on a busy machine.
    ///
    /// Columns:
    ///   - Device: A network device of the configuration.
    ///   - Interface: The interfaces on it.
    ///   - Driver: Kernel driver; `--` if the device is missing.
    ///   - Bus: Bus address; none for virtual devices.
    ///   - Rx Queues: Receive queues. AF_XDP requires one per session processor.
    ///   - Fast Path: `xdp`, `xdp-generic`, `tc`: the kernel forwards known sessions; `no`: it does not, and
    ///     `tandem show interfaces` says why.
    ///   - Port: Receive path of first packets, as in `tandem show interfaces`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show platform
  tandem show platform --json | jq '.devices[] | {name, driver, fast_path}'")]
    Platform(ShowOptions),
    /// Show the software version and uptime
    ///
    /// Columns:
    ///   - Router: The router.
    ///   - Node: The node.
    ///   - Version: Software version.
    ///   - Uptime: Since the node's start.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show version")]
    Version(ShowOptions),
}

impl ShowCommand {
    /// The options common to all `show` commands.
    pub(crate) const fn options(&self) -> &ShowOptions {
        match self {
            Self::Ha(args) => args.options(),
            Self::Vrrp(args) => &args.options,
            Self::RedundancyGroups(options)
            | Self::Interfaces(options)
            | Self::NetworkInterface(options)
            | Self::Cluster(options)
            | Self::Bgp(BgpView::Summary(options))
            | Self::Ospf(OspfView::Neighbors(options))
            | Self::Routing(RoutingView::Convergence(options))
            | Self::Metrics(MetricsView::Retention(options))
            | Self::Neighbors(options)
            | Self::Uplinks(options)
            | Self::Tunnels(options)
            | Self::Time(options)
            | Self::Notifications(options)
            | Self::DynamicDns(options)
            | Self::Backup(options)
            | Self::Faults(options)
            | Self::Ip(IpView::Route { options, .. })
            | Self::Reachability(options)
            | Self::Igmp(options)
            | Self::Pim(options)
            | Self::Mroute(options)
            | Self::Peers(options)
            | Self::Firewall(options)
            | Self::ServicePath(options)
            | Self::Platform(options)
            | Self::Processors(options)
            | Self::Version(options) => options,
            Self::Fib(args) => args.options(),
            Self::Clients(args) => &args.options,
            Self::Certificate(args) => &args.options,
            Self::Rib(args) => &args.options,
            Self::Dhcp(args) => &args.options,
            Self::Nat(args) => &args.options,
            Self::Sessions(args) => &args.options,
            Self::Service(args) | Self::Tenant(args) => &args.options,
            Self::Drops(args) => &args.options,
            Self::Config(args) => &args.options,
            Self::Alarms(args) => &args.options,
            Self::Events(args) => &args.options,
            Self::Stats(args) => &args.options,
            Self::System(args) => args.options(),
            Self::DeviceInterface(args) => &args.options,
        }
    }

    /// Sends the command's API request and formats the reply.
    #[expect(clippy::too_many_lines, reason = "a table with a row for each command")]
    pub(super) async fn run(&self, query: &ShowQuery<'_>) -> Result<CliOutput, Failure> {
        match self {
            Self::Stats(args) if args.since.is_some() => {
                let since_ms = requests::since_as_age_ms(args.since, &query.client).await?;
                query.show(requests::history_request(args, since_ms)).await
            }
            Self::Alarms(args) => {
                let request = ShowAlarmsRequest {
                    shelved: args.part.is_some(),
                    id: args.id.clone(),
                };
                let part = if args.id.is_some() {
                    view::alarm_details
                } else {
                    view::alarms_table
                };
                query.render(request, part).await
            }
            Self::Events(args) => {
                let part = if args.topic.as_deref() == Some("alarm") {
                    view::alarm_events_table
                } else {
                    view::events_table
                };
                let since_ms = requests::since_as_age_ms(args.since, &query.client).await?;
                let request = requests::events_request(args, since_ms);
                query.render(request, part).await
            }
            Self::Metrics(_) => query.show(ShowRetentionRequest {}).await,
            Self::Config(args) if args.part.as_deref() == Some("version") => {
                let request = requests::config_request(args);
                query.render(request, view::config_version).await
            }
            Self::Config(args)
                if let Some(verb) = args.part.as_deref().and_then(view::verb_of_flat_form) =>
            {
                let reply = query.client.call(requests::config_request(args)).await?;
                query.format(&view::flatten_config(reply, verb)?)
            }
            Self::Config(args) if args.part.is_some() => {
                query.show(ShowConfigHistoryRequest {}).await
            }
            Self::Stats(args) => {
                let words = args.words.clone();
                query.show(ShowStatsRequest { words }).await
            }
            Self::System(args) => match &args.view {
                None => query.render(ShowVersionRequest {}, system_summary).await,
                Some(SystemView::Version(_)) => query.show(ShowVersionRequest {}).await,
                Some(SystemView::Connectivity { part, .. }) => {
                    let part = if part.is_some() {
                        view::link_connectivity_table
                    } else {
                        view::connectivity_table
                    };
                    query.render(ShowHaRequest {}, part).await
                }
                Some(SystemView::Processes(_)) => {
                    query.render(ShowRoutingRequest {}, processes_table).await
                }
                Some(SystemView::Utilization(asked)) => {
                    let part =
                        if let UtilizationView::SessionProcessors { detail: None, .. } = asked {
                            view::utilization_table
                        } else {
                            view::utilization_detail
                        };
                    query.render(ShowProcessorsRequest {}, part).await
                }
            },
            Self::DeviceInterface(args) => {
                let part = if args.part.is_some() {
                    view::device_summary
                } else {
                    view::device_details
                };
                let reply = query.client.call(ShowInterfacesRequest {}).await?;
                let reply = view::filter_by_device(reply, args.name.as_ref())?;
                query.format(&ReplyWithFormatter(reply, part))
            }
            Self::NetworkInterface(_) => {
                query
                    .render(ShowInterfacesRequest {}, view::network_interfaces)
                    .await
            }
            Self::Sessions(args) if let Some(id) = &args.by_id => {
                let reply = query.client.call(requests::sessions_request(args)).await?;
                let reply = view::require_session(reply, id)?;
                query.format(&ReplyWithFormatter(reply, view::session_details))
            }
            Self::Ha(args) => match &args.view {
                None => query.show(ShowHaRequest {}).await,
                Some(HaView::Drift(_)) => query.show(ShowHaDriftRequest {}).await,
                Some(HaView::Explain(args)) => {
                    let reply = query.client.call(ShowHaExplainRequest {}).await?;
                    query.format(&view::filter_by_what_if_failure(reply, args)?)
                }
                Some(HaView::History(_)) => query.show(ShowHaHistoryRequest {}).await,
                Some(HaView::Links(_)) => query.show(ShowHaLinksRequest {}).await,
            },
            Self::Vrrp(_) => query.show(ShowVrrpRequest {}).await,
            Self::RedundancyGroups(_) => query.show(ShowRedundancyGroupsRequest {}).await,
            Self::Interfaces(_) => query.show(ShowInterfacesRequest {}).await,
            Self::Peers(_) => query.show(ShowPeersRequest {}).await,
            Self::ServicePath(_) => query.show(ShowServicePathsRequest {}).await,
            Self::Firewall(_) => query.show(ShowFirewallRequest::default()).await,
            Self::Service(args) => {
                let name = args.name.clone();
                query.show(ShowServicesRequest { limit: 0, name }).await
            }
            Self::Tenant(args) => {
                let name = args.name.clone();
                query.show(ShowTenantsRequest { limit: 0, name }).await
            }
            Self::Sessions(args) if args.part.as_deref() == Some("records") => {
                query.show(ShowSessionRecordsRequest {}).await
            }
            Self::Sessions(args) if args.part.is_some() => {
                let request = requests::sessions_request(args);
                if request.by_peer {
                    query
                        .render(request, view::svr_session_recovery_table)
                        .await
                } else {
                    combined::top_sessions(query, request).await
                }
            }
            Self::Sessions(args) => query.show(requests::sessions_request(args)).await,
            Self::Cluster(_) => query.show(ShowClusterRequest {}).await,
            Self::Fib(args) => query.show(requests::fib_request(args)).await,
            Self::Rib(args) if args.part == Some(RibPart::Summary) => {
                let request = requests::rib_request(args);
                query.render(request, view::rib_summary).await
            }
            Self::Rib(args) => query.show(requests::rib_request(args)).await,
            Self::Routing(_) => query.show(ShowRoutingRequest {}).await,
            Self::Bgp(_) => query.render(ShowRoutingRequest {}, bgp_summary).await,
            Self::Ospf(_) => query.render(ShowRoutingRequest {}, ospf_neighbors).await,
            Self::Drops(args) if args.part.is_some() => {
                let request = ShowRecentDropsRequest {
                    limit: 0,
                    address: args.address.clone(),
                    reason: args.reason.clone(),
                };
                query.show(request).await
            }
            Self::Drops(_) => query.show(ShowDropsRequest {}).await,
            Self::Config(args) => query.show(requests::config_request(args)).await,
            Self::Tunnels(_) => query.show(ShowTunnelsRequest {}).await,
            Self::Uplinks(_) => query.show(ShowUplinksRequest {}).await,
            Self::Ip(IpView::Route { address, .. }) => combined::ip_routes(query, *address).await,
            Self::Faults(_) => combined::faults(query).await,
            Self::Nat(args) => match args.part.as_deref() {
                None => query.show(ShowNatRequest {}).await,
                Some("source") => query.render(ShowNatRequest {}, view::source_nat).await,
                Some(_) => query.render(ShowNatRequest {}, view::destination_nat).await,
            },
            Self::Dhcp(args) if !args.part.is_empty() => {
                query.render(ShowDhcpRequest {}, view::dhcp_leases).await
            }
            Self::Dhcp(_) => query.show(ShowDhcpRequest {}).await,
            Self::Clients(args) => {
                let (interface, search) = (args.interface.clone(), args.search.clone());
                query
                    .show(ShowClientsRequest {
                        skip: 0,
                        sort: None,
                        is_reversed: false,
                        limit: 0,
                        interface,
                        search,
                    })
                    .await
            }
            Self::Reachability(_) => query.show(ShowReachabilityRequest {}).await,
            Self::Certificate(args) if args.pem => {
                let reply = query.client.call(ShowCertificateRequest {}).await?;
                view::certificate_to_trust(reply).map(CliOutput::from)
            }
            Self::Time(_) => query.show(ShowTimeRequest {}).await,
            Self::Notifications(_) => query.show(ShowNotificationsRequest {}).await,
            Self::DynamicDns(_) => query.show(ShowDynamicDnsRequest {}).await,
            Self::Backup(_) => query.show(ShowBackupRequest {}).await,
            Self::Certificate(_) => query.show(ShowCertificateRequest {}).await,
            Self::Igmp(_) => query.render(ShowMulticastRequest {}, igmp_tables).await,
            Self::Pim(_) => query.render(ShowMulticastRequest {}, pim_tables).await,
            Self::Mroute(_) => query.render(ShowMulticastRequest {}, mroute_table).await,
            Self::Neighbors(_) => query.show(ShowNeighborsRequest {}).await,
            Self::Processors(_) => query.show(ShowProcessorsRequest {}).await,
            Self::Platform(_) => query.show(ShowPlatformRequest {}).await,
            Self::Version(_) => query.show(ShowVersionRequest {}).await,
        }
    }
}
