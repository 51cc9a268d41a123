//! Dual-router topology: two single-node routers that share only VRRP on both networks. There is no HA link,
//! witness or session replication, so NAT is off and the server has a return route.

use std::path::Path;

use super::files::{SiteOptions, site_config};
use super::pair_witness::{CLIENT, WAN_ADDRESS, ip_prefix};
use super::{PairNetwork, RedundancyGroupLayout, Side};
use crate::cluster::MemberFile;
use crate::host::{HostError, NetChange};

/// Adds the server's return route to the LAN.
pub fn add_server_route_to_lan(network: &PairNetwork) -> Result<(), HostError> {
    network.server.apply(&[NetChange::Route {
        to: ip_prefix(CLIENT, 24).trunc(),
        via: WAN_ADDRESS.into(),
    }])
}

/// The `node.toml` of the single-node router on `side`, whose directory is `home`.
pub fn node_toml(side: Side, home: &Path) -> MemberFile {
    single_node_toml(&format!("edge-{}", side.name()), side.name(), home)
}

/// `node.toml` of a `router` whose only node has this `name`.
pub fn single_node_toml(router: &str, name: &str, home: &Path) -> MemberFile {
    let home = home.display();
    let text = format!(
        "cluster = \"{name}\"\nrouter = \"{router}\"\nnode = \"{name}\"\ninsecure-lab = true\n\
         data-directory = \"{home}/data\"\napi-socket = \"{home}/tandem.sock\"\nconfiguration = \"{home}/site.conf\"\n\n\
         [[member]]\nid = 1\nname = \"{name}\"\nkind = \"node\"\naddresses = [\"127.0.0.1:7400\"]\n"
    );
    MemberFile {
        name: "node.toml",
        text,
    }
}

/// The `node.toml` and `site.conf` of the router on `side`. `enforcement` sets how mid-flow TCP without a session is
/// handled.
pub fn router_files(
    side: Side,
    home: &Path,
    options: SiteOptions,
    enforcement: &str,
) -> Vec<MemberFile> {
    let authority = "config authority";
    let policy = format!(
        "{authority} service-policy adopted transport-state-enforcement {enforcement}\n\
         {authority} service internet source-nat disabled\n\
         {authority} service internet service-policy adopted\n\
         {authority} service internet6 service-policy adopted\n"
    );
    let router = format!("edge-{}", side.name());
    let text = site_config(
        &router,
        &[side],
        SiteOptions {
            group_layout: RedundancyGroupLayout::SingleGroup,
            ..options
        },
    ) + &policy;
    let configuration = MemberFile {
        name: "site.conf",
        text,
    };
    vec![node_toml(side, home), configuration]
}
