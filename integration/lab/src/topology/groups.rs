//! Generates the pair's redundancy-group configuration.

use std::net::IpAddr;

use super::Side;
use super::pair_witness::{CLIENT, SERVER, SERVER_V6};

/// Which interfaces move together.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Groups {
    /// The LAN and the WAN.
    One,
    /// Each by itself: the LAN belongs on node a and the WAN on node b, so that every session is between the nodes.
    Apart,
}

/// Groups go back to where they belong.
const REVERT: &str = "                revert
                    policy  when-ready
                    hold-time  1
                exit
";

impl Groups {
    /// The node with the higher priority on an interface.
    pub(super) fn home_of(self, interface: &str) -> Side {
        match self {
            Self::Apart if interface == "wan" => Side::B,
            Self::One | Self::Apart => Side::A,
        }
    }

    /// Their blocks. The provider's end of the WAN, as far as this network has one, may be tracked.
    pub(super) fn text(self, sides: &[Side], tracks_server: bool, tracks_client: bool) -> String {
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
            Self::One => group("pair", sides, &["lan", "wan"], &(tracked + &client)),
            Self::Apart => {
                group("lan", sides, &["lan"], &(client + REVERT))
                    + &group("wan", sides, &["wan"], &(tracked + REVERT))
            }
        }
    }
}

fn group(name: &str, sides: &[Side], interfaces: &[&str], rest: &str) -> String {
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
