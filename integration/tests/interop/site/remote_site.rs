//! The peer of `extended.conf` and `broadband.conf`: a router on the Internet, with one host behind it.

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Result;
use lab::host::Host;
use lab::link::Switch;

use super::topology::host_on;
use crate::sites::{Router, router_host, single_node_router};

/// The address of the host behind the peer.
pub(crate) const REMOTE_SITE_HOST: Ipv4Addr = Ipv4Addr::new(198, 19, 50, 10);
const LAN_BRIDGE_NAME: &str = "remote-lan";

pub(crate) struct RemoteSite {
    pub(crate) host: Host,
    _router: Router,
}

impl RemoteSite {
    /// Starts the peer, with its uplink on the bridge `internet`.
    pub(crate) fn start(switch: &Switch, internet: &str, directory: &Path) -> Result<Self> {
        let host = host_on("far", LAN_BRIDGE_NAME)
            .address(format!("{REMOTE_SITE_HOST}/24"))
            .gateway("198.19.50.1")
            .build_on(switch)?;
        let machine = router_host("remote", LAN_BRIDGE_NAME).port(internet, "wan0");
        let spec = single_node_router("remote").config(include_str!("remote.conf"));
        let router = Router::start_first(&spec, &machine, switch, directory)?;
        Ok(Self {
            host,
            _router: router,
        })
    }
}
