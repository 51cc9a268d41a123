//! Generates the pair's redundancy-group configuration.

use std::net::IpAddr;

use super::Side;
use super::pair_witness::{CLIENT, SERVER, SERVER_V6};

/// How interfaces are assigned to redundancy groups.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RedundancyGroupLayout {
    /// One group contains both the LAN and the WAN.
    SingleGroup,
    /// One redundancy group per interface. The LAN prefers node a and the WAN node b, so that every session is
    /// forwarded between the nodes over the HA links (the fabric).
    PerInterface,
}

/// Configuration that makes a group revert to its preferred node.
const REVERT_TO_PREFERRED_CONFIG: &str = "                revert
                    policy  when-ready
                    hold-time  1
                exit
";

impl RedundancyGroupLayout {
    /// The node with the higher priority on an interface.
    pub(super) fn preferred_node(self, interface: &str) -> Side {
        match self {
            Self::PerInterface if interface == "wan" => Side::B,
            Self::SingleGroup | Self::PerInterface => Side::A,
        }
    }

    /// The configuration text of the redundancy groups, optionally tracking the server and the client.
    pub(super) fn config_text(
        self,
        sides: &[Side],
        tracks_server: bool,
        tracks_client: bool,
    ) -> String {
        let track = |server: IpAddr| {
            format!(
                "                track  {server}\n                    weight  100\n                exit\n"
            )
        };
        let tracked = if tracks_server {
            [SERVER.into(), SERVER_V6.into()].map(track).concat()
        } else {
            String::new()
        };
        let client = tracks_client.then(|| track(CLIENT.into()));
        let client = client.unwrap_or_default();
        match self {
            Self::SingleGroup => group_config("pair", sides, &["lan", "wan"], &(tracked + &client)),
            Self::PerInterface => {
                group_config(
                    "lan",
                    sides,
                    &["lan"],
                    &(client + REVERT_TO_PREFERRED_CONFIG),
                ) + &group_config(
                    "wan",
                    sides,
                    &["wan"],
                    &(tracked + REVERT_TO_PREFERRED_CONFIG),
                )
            }
        }
    }
}

fn group_config(name: &str, sides: &[Side], interfaces: &[&str], rest: &str) -> String {
    let of_node = |side: Side| {
        let member = move |interface| {
            format!(
                "                member  {} {interface}\n                exit\n",
                side.name()
            )
        };
        interfaces.iter().map(member)
    };
    let members: String = sides.iter().copied().flat_map(of_node).collect();
    format!(
        "            redundancy-group  {name}\n                name  {name}\n{members}{rest}            exit\n"
    )
}
