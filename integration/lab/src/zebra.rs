//! Mock zebra for a node without FRR. It can send more routes than FRR would, faster, and invalid ones.

use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, TcpStream};

use anyhow::{Context as _, Result};
use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use wire::fpm::{self, Hop, Message, RouteNextHops, RouteProtocol};

use crate::netns::NetNs;
use crate::site::RouterSpec;
use crate::topology::pair_witness::SERVER;

/// The name of the node's thread that runs in the FRR network namespace.
const FRR_NAMESPACE_THREAD_NAME: &str = "frr-namespace";
/// The name of the lab's WAN interface in the FRR namespace.
const WAN_DEVICE_IN_FRR_NAMESPACE: &str = "g2";

/// Gives `router` a BGP neighbour but no FRR, so that only a [`MockZebra`] supplies its routes.
pub fn without_frr(router: RouterSpec) -> RouterSpec {
    let path = "router pair routing default-instance";
    router
        .node_keys("frr-directory = \"nowhere\"")
        .settings(&format!(
            "{path} router-id 203.0.113.1\n\
         {path} routing-protocol bgp local-as 64500\n\
         {path} routing-protocol bgp graceful-restart mode enabled\n\
         {path} routing-protocol bgp neighbor {SERVER} neighbor-as 64510"
        ))
}

/// An FPM message for a BGP route to `prefix` via `gateway` on the interface with the index `ifindex`.
pub fn bgp_route_message(prefix: IpNet, ifindex: u32, gateway: IpAddr) -> Message {
    let hop = Hop {
        ifindex,
        gateway: Some(gateway),
        weight: 1,
    };
    Message::Route {
        prefix,
        protocol: RouteProtocol::BGP,
        via: RouteNextHops::Hops(vec![hop]),
    }
}

/// Encodes `messages` as FPM frames, as zebra sends them.
pub fn encode_fpm_frames(messages: impl IntoIterator<Item = Message>) -> Vec<u8> {
    let mut frames = Vec::new();
    for message in messages {
        fpm::write(&mut frames, &message);
    }
    frames
}

/// A mock zebra, connected to a node's Forwarding Plane Manager (FPM) port.
#[derive(Debug)]
pub struct MockZebra {
    /// The FPM connection, for writing raw bytes.
    pub stream: TcpStream,
    /// The index of the interface that represents the WAN in the node's FRR network namespace.
    pub wan_ifindex: u32,
}

impl MockZebra {
    /// Connects to the node with process ID `node`. Fails until the node has created its FRR namespace.
    pub fn connect(node: u32) -> Result<Self> {
        let threads = std::fs::read_dir(format!("/proc/{node}/task"))?;
        let is_frr_thread = |thread: &std::path::PathBuf| {
            std::fs::read_to_string(thread.join("comm"))
                .is_ok_and(|name| name.trim() == FRR_NAMESPACE_THREAD_NAME)
        };
        let thread = threads
            .flatten()
            .map(|entry| entry.path())
            .find(is_frr_thread);
        let thread = thread.context("the node does not run the routing stack")?;
        NetNs::open(&thread.join("ns/net"))?.run(|| {
            Ok(Self {
                stream: TcpStream::connect((Ipv4Addr::LOCALHOST, fpm::PORT))?,
                wan_ifindex: if_nametoindex(WAN_DEVICE_IN_FRR_NAMESPACE)?,
            })
        })?
    }

    /// Sends `messages` to the node.
    pub fn send(&mut self, messages: impl IntoIterator<Item = Message>) -> Result<()> {
        Ok(self.stream.write_all(&encode_fpm_frames(messages))?)
    }
}
