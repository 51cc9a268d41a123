//! The `show` commands: the help text of each, its API call and its view.

use clap::Subcommand;
use proto::ops::{
    ShowAlarmsRequest, ShowCertificateRequest, ShowClientsRequest, ShowClusterRequest,
    ShowConfigHistoryRequest, ShowDhcpRequest, ShowDropsRequest, ShowFirewallRequest,
    ShowHaDriftRequest, ShowHaExplainRequest, ShowHaHistoryRequest, ShowHaLinksRequest,
    ShowHaRequest, ShowInterfacesRequest, ShowMulticastRequest, ShowNatRequest,
    ShowNeighborsRequest, ShowPeersRequest, ShowPlatformRequest, ShowProcessorsRequest,
    ShowReachabilityRequest, ShowRecentDropsRequest, ShowRedundancyGroupsRequest,
    ShowRetentionRequest, ShowRoutingRequest, ShowServicePathsRequest, ShowServicesRequest,
    ShowSessionRecordsRequest, ShowStatsRequest, ShowTenantsRequest, ShowTunnelsRequest,
    ShowUplinksRequest, ShowVersionRequest, ShowVrrpRequest,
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
    /// Show HA status, failed checks, node roles, HA links and recent failovers.
    #[command(after_help = "Examples:
  tandem show ha                   protection status and failed checks
  tandem show ha --json | jq .verdict
  tandem show ha --watch 1         follow a switchover
  tandem show ha explain           predicted effect of each failure
  tandem show ha drift             session consistency between the nodes
  tandem show ha links             heartbeat loss per HA link")]
    Ha(HaArgs),
    /// Show VRRP virtual routers: state, priority and advertisement counters.
    #[command(after_help = "Examples:
  tandem show vrrp
  tandem show vrrp detail          timers, addresses, invalid advertisements by reason
  tandem show vrrp --json | jq '.virtual_routers[].state'")]
    Vrrp(VrrpArgs),
    /// Show redundancy groups: active node, priorities and tracked objects.
    #[command(after_help = "\
Examples:
  tandem show redundancy-groups
  tandem show redundancy-groups --json | jq '.groups[].tracked[] | select(.state != \"reached\").address'")]
    RedundancyGroups(ShowOptions),
    /// Show interface status, redundancy status, addresses and counters.
    #[command(after_help = "\
Examples:
  tandem show interfaces
  tandem show interfaces --json | jq '.interfaces[] | select(.oper == \"down\").name'")]
    Interfaces(ShowOptions),
    /// Show status and counters per device-interface (port).
    #[command(after_help = "\
Examples:
  tandem show device-interface summary --node all
  tandem show device-interface --name lan")]
    DeviceInterface(DeviceInterfaceArgs),
    /// Show addresses, gateways and status per network-interface.
    #[command(after_help = "Examples:\n  tandem show network-interface")]
    NetworkInterface(ShowOptions),
    /// Show sessions, one row per direction.
    #[command(after_help = "\
Examples:
  tandem show sessions                              the 50 oldest
  tandem show sessions --rows all --service web
  tandem show sessions --protocol udp --port 53
  tandem show sessions top bandwidth
  tandem show sessions --by-id 00000000-0000-0000-0000-000000000001
  tandem show sessions --address 192.0.2.10 --json")]
    Sessions(SessionsArgs),
    /// Show Raft groups, members, forced-quorum history and candidate configurations.
    #[command(after_help = "\
Examples:
  tandem show cluster
  tandem show cluster --json | jq -r '.candidates[].name'
  tandem show cluster --json | jq '.groups[] | {name, leader}'")]
    Cluster(ShowOptions),
    /// Show the forwarding table (FIB).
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
    /// Show port forwards, NAT rules and source NAT.
    #[command(after_help = "Examples:\n  tandem show nat\n  tandem show nat destination")]
    Nat(NatArgs),
    /// Look for faults of gateways, port forwards, VLAN tags, resolvers and other services.
    #[command(after_help = "Examples:\n  tandem show faults")]
    Faults(ShowOptions),
    /// Show the local routing table (RIB), including routes that are not selected.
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
    /// Show dropped packets by reason.
    #[command(after_help = "Examples:
  tandem show drops                reasons with a non-zero count
  tandem show drops --all          all reasons, with descriptions
  tandem show drops recent         addresses and rules of the latest drops
  tandem show drops --watch 1")]
    Drops(DropsArgs),
    /// Show the running configuration in loadable form.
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
    /// Show the neighbor table (ARP and IPv6 Neighbor Discovery).
    #[command(
        visible_alias = "arp",
        after_help = "\
Examples:
  tandem show neighbors
  tandem show neighbors --json | jq '.neighbors[].mac'"
    )]
    Neighbors(ShowOptions),
    /// Show each uplink's state, addresses, delegated prefix, shaping and last error.
    #[command(after_help = "\
Examples:
  tandem show uplinks
  tandem show uplinks --json | jq '.uplinks[] | {name, state, last_error}'")]
    Uplinks(ShowOptions),
    /// WireGuard and IPsec tunnels: their peers, handshakes and traffic, and why one is down.
    #[command(after_help = "\
Examples:
  tandem show tunnels
  tandem show tunnels --json | jq '.tunnels[].peers[] | {name, state, reason}'")]
    Tunnels(ShowOptions),
    /// Show DHCP servers, relay agents, clients and leases.
    #[command(after_help = "\
Examples:
  tandem show dhcp --rows all
  tandem show dhcp leases
  tandem show dhcp --json | jq '.leases[] | {address, host_name}'")]
    Dhcp(DhcpArgs),
    /// Show the hosts of the inner networks with their traffic, busiest first.
    #[command(after_help = "\
Examples:
  tandem show clients --rows 10
  tandem show clients printer
  tandem show clients --interface lan --watch 2")]
    Clients(ClientsArgs),
    /// Show which network may open connections to which.
    #[command(after_help = "\
Examples:
  tandem show reachability
  tandem show reachability --json | jq '.cells[] | select(.source == \"guest\")'")]
    Reachability(ShowOptions),
    /// Show the HTTPS certificates, or print the one that clients must trust.
    #[command(after_help = "\
Examples:
  tandem show certificate
  tandem show certificate --pem > tandem.crt")]
    Certificate(CertificateArgs),
    /// Show IGMP and MLD interfaces and group memberships.
    #[command(
        visible_alias = "mld",
        after_help = "\
Examples:
  tandem show igmp --rows all
  tandem show igmp --json | jq .memberships"
    )]
    Igmp(ShowOptions),
    /// Show the PIM state, neighbors and rendezvous points.
    #[command(after_help = "\
Examples:
  tandem show pim --rows all
  tandem show pim --json | jq .pim_neighbors")]
    Pim(ShowOptions),
    /// Show multicast routes.
    #[command(after_help = "\
Examples:
  tandem show mroute --rows all
  tandem show mroute --json | jq .routes")]
    Mroute(ShowOptions),
    /// Show the status and quality of paths to Secure Vector Routing peers.
    #[command(after_help = "\
Examples:
  tandem show peers
  tandem show peers --json | jq '.paths[] | select(.status != \"up\")'")]
    Peers(ShowOptions),
    /// Show the effective policy in order of evaluation, with hit counts.
    #[command(after_help = "\
Examples:
  tandem show firewall --rows all
  tandem show firewall --json | jq '.rules[] | select(.hits == 0)'")]
    Firewall(ShowOptions),
    /// Show services and their access rules, with hit counts.
    #[command(
        after_help = "Examples:\n  tandem show service\n  tandem show service web --node all"
    )]
    Service(NamedArgs),
    /// Show tenants, with hit counts.
    #[command(after_help = "Examples:\n  tandem show tenant\n  tandem show tenant guest --json")]
    Tenant(NamedArgs),
    /// Show the paths of service-routes: uplinks, port forwards and their probes.
    #[command(after_help = "\
Examples:
  tandem show service-path
  tandem show service-path --json | jq '.paths[] | select(.state == \"down\")'")]
    ServicePath(ShowOptions),
    /// Show sessions, packets and utilization per session processor thread.
    #[command(after_help = "\
Examples:
  tandem show processors
  tandem show processors --watch 5")]
    Processors(ShowOptions),
    /// Show current or historical metrics by path.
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
    /// Show node status, connectivity, processes and utilization.
    #[command(after_help = "\
Examples:
  tandem show system --node all
  tandem show system utilization session-processors
  tandem show system utilization session-processors detail --watch 2")]
    System(SystemArgs),
    /// Show the active alarms of both nodes.
    #[command(after_help = "Examples:
  tandem show alarms
  tandem show alarms --id 41       cause, impact and next step of one alarm
  tandem show alarms shelved")]
    Alarms(AlarmsArgs),
    /// Show the merged event and audit log of both nodes.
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
    /// Show CPU, memory, network drivers and packet I/O modes.
    #[command(after_help = "\
Examples:
  tandem show platform
  tandem show platform --json | jq '.devices[] | {name, driver, fast_path}'")]
    Platform(ShowOptions),
    /// Show the software version and uptime.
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
