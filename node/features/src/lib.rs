//! The features of a node. Each is one module, which the node reaches only through this file and [`Feature`].
//!
//! A feature's root file has its handle, its `start` and the snapshots that others may read. Its folder uses these names:
//!
//! | File | Contents |
//! | --- | --- |
//! | `plan.rs` | Compiles what the actor needs from the configuration |
//! | `actor.rs` | Owns the state, and publishes snapshots |
//! | `replication.rs` | Keeps the other node's copy current |
//! | `status.rs` | Answers `show` commands, and lists states for events |
//! | `requests.rs` | Handles the API calls that change something |
//! | `faults.rs` | Finds faults and alarm conditions |
//! | `metrics.rs` | Reads metric values |

#![expect(missing_docs, reason = "only the node uses these items")]

pub mod acme;
pub mod address_sets;
pub mod backups;
pub mod broadcast_relay;
pub mod dhcp;
pub mod directories;
pub mod dynamic_dns;
pub mod jobs;
pub mod local_services;
pub mod logouts;
pub mod multicast;
pub mod node_files;
pub mod notifications;
pub mod outbound;
pub mod peering;
mod registry;
pub mod rollout;
pub mod routing;
pub mod session_records;
pub mod sessions;
pub mod time;
pub mod traffic;
pub mod tunnels;
pub mod uplinks;

use context::{Feature, Setup};
use runtime::watch;

/// What features need from the node besides its [`context::NodeContext`].
pub struct Inputs {
    pub data_plane_events: runtime::Mailbox<forwarding::Event>,
    pub first_forward_times: sessions::FirstForwardTimeSenders,
    /// Loaded before the data plane starts, like `tunnel_networks`, so that its policy is complete from the first packet.
    pub address_sets: address_sets::AddressSets,
    pub tunnel_networks: routing::StoredTunnelNetworks,
    /// The tunnels that carry nothing. Routing starts before the tunnels, which need it to reach RADIUS servers.
    pub down_tunnels: watch::Sender<std::collections::BTreeSet<types::Giid>>,
    /// Signals each change of a Linux device.
    pub links: watch::Receiver<()>,
    pub exporter: telemetry::Exporter,
    pub alarms: watch::Receiver<Vec<alarms::ObservedAlarm>>,
    /// The path of `node.toml`.
    pub bootstrap_file: std::path::PathBuf,
}

// The features start in this order, so each can be given the snapshots of those above it.
registry::features! {
    |setup, inputs| $
    sessions: sessions::Sessions = start(inputs.data_plane_events, inputs.first_forward_times);
    routing: routing::Routing = start(inputs.tunnel_networks, inputs.links.clone(), inputs.down_tunnels.subscribe()) answers [
        ShowRoutingRequest, ShowFibRequest, ShowRibRequest, ShowServicePathsRequest, RestartRoutingRequest, ClearBgpRequest,
        ClearTunnelRoutesRequest
    ];
    dhcp: dhcp::Dhcp = start(routing.watch()) answers [
        ShowDhcpRequest, RenewDhcpLeaseRequest, ReleaseDhcpLeaseRequest, ClearDhcpLeasesRequest
    ];
    traffic: traffic::Traffic = start(dhcp.service().clone()) answers [ShowClientsRequest];
    uplinks: uplinks::Uplinks = start(routing.watch(), dhcp.service().clone(), traffic.watch()) answers [
        ShowUplinksRequest, ReconnectUplinkRequest
    ];
    local_services: local_services::LocalServices = start(routing.watch(), uplinks.watch_prefix_lifetimes());
    outbound: outbound::Outbound = start(dhcp.clone(), inputs.links);
    tunnels: tunnels::Tunnels = start(outbound.clone(), inputs.down_tunnels) answers [ShowTunnelsRequest];
    address_sets: address_sets::AddressSets = start(
        inputs.address_sets, outbound.link.clone(), dhcp.service().watch_dhcp_learned_resolvers()
    );
    time: time::Time = start() answers [ShowTimeRequest];
    notifications: notifications::Notifications = start(outbound.clone(), inputs.alarms) answers [
        ShowNotificationsRequest, TestNotificationsRequest
    ];
    dynamic_dns: dynamic_dns::DynamicDns = start(outbound.clone(), routing.watch()) answers [ShowDynamicDnsRequest];
    acme: acme::Acme = start(outbound.clone());
    backups: backups::Backups = start(outbound.clone(), inputs.bootstrap_file.clone()) answers [ShowBackupRequest, DownloadBackupRequest];
    rollout: rollout::Rollout = start(inputs.bootstrap_file) answers [ShowRolloutRequest, StartRolloutRequest];
    node_files: node_files::NodeFiles = start();
    directories: directories::Directories = start(outbound.clone());
    multicast: multicast::Multicast = start(routing.watch()) answers [ShowMulticastRequest];
    broadcast_relay: broadcast_relay::BroadcastRelays = start();
    peering: peering::Peering = start() answers [ShowPeersRequest];
    session_records: session_records::SessionRecords = start(inputs.exporter);
    logouts: logouts::SharedLogouts = start();
}
