//! Mock zebra for a node without FRR. It can send more routes than FRR would, faster, and invalid ones.

use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, TcpStream};

use anyhow::{Context as _, Result};
use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use wire::fpm::{self, Hop, Message, Protocol, Via};

use crate::netns::NetNs;
use crate::topology::pair_witness::SERVER;

/// The node's thread that lives where its routing stack would.
const THREAD: &str = "frr-namespace";
/// What the routing stack calls the laboratory's WAN.
const WAN: &str = "g2";

/// A member's file `name` for such a node: it speaks BGP, and finds no FRR.
pub fn without_frr(name: &str, text: &str) -> String {
    if name == "node.toml" {
        return format!("frr-directory = \"nowhere\"\n{text}");
    }
    let lines = [
        "router-id 203.0.113.1".to_owned(),
        "routing-protocol bgp local-as 64500".to_owned(),
        "routing-protocol bgp graceful-restart mode enabled".to_owned(),
        format!("routing-protocol bgp neighbor {SERVER} neighbor-as 64510"),
    ];
    let lines =
        lines.map(|line| format!("config authority router pair routing default-instance {line}\n"));
    text.to_owned() + &lines.concat()
}

/// A route of BGP to `prefix`, by way of `gateway` on `device`.
pub fn route(prefix: IpNet, device: u32, gateway: IpAddr) -> Message {
    let hop = Hop {
        device,
        gateway: Some(gateway),
        weight: 1,
    };
    Message::Route {
        prefix,
        protocol: Protocol::BGP,
        via: Via::Hops(vec![hop]),
    }
}

/// These as zebra sends them.
pub fn frames(messages: impl IntoIterator<Item = Message>) -> Vec<u8> {
    let mut frames = Vec::new();
    for message in messages {
        fpm::write(&mut frames, &message);
    }
    frames
}

/// A connection to a node's Forwarding Plane Manager.
#[derive(Debug)]
pub struct Zebra {
    /// For whatever is to be said.
    pub stream: TcpStream,
    /// The index of the WAN's twin.
    pub wan: u32,
}

impl Zebra {
    /// To the node with this process id; fails while its routing stack has no namespace.
    pub fn connect(node: u32) -> Result<Self> {
        let threads = std::fs::read_dir(format!("/proc/{node}/task"))?;
        let is_it = |thread: &std::path::PathBuf| {
            std::fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.trim() == THREAD)
        };
        let thread = threads.flatten().map(|entry| entry.path()).find(is_it);
        let thread = thread.context("the node does not run the routing stack")?;
        NetNs::open(&thread.join("ns/net"))?.run(|| {
            Ok(Self {
                stream: TcpStream::connect((Ipv4Addr::LOCALHOST, fpm::PORT))?,
                wan: if_nametoindex(WAN)?,
            })
        })?
    }

    /// Says these.
    pub fn tell(&mut self, messages: impl IntoIterator<Item = Message>) -> Result<()> {
        Ok(self.stream.write_all(&frames(messages))?)
    }
}
