//! FRR's vrrpd as another router on the LAN.

use std::process::Command;

use anyhow::{Result, ensure};
use integration::Pair;
use integration::frr::Frr;
use integration::packages::find_program;
use lab::host::Host;
use lab::process::Process;
use lab::topology::pair_witness::{LAN_GATEWAY, LAN_GATEWAY_V6};

use super::{OTHER_ROUTER_LINK_LOCAL, ThirdPartyRouter, VIRTUAL_LINK_LOCAL, create_router_host};

/// FRR's vrrpd on its own host.
pub(crate) struct Vrrpd {
    frr: Frr,
    _host: Host,
}

impl ThirdPartyRouter for Vrrpd {
    /// Starts FRR's vrrpd on a new host, after creating a macvlan device with the virtual MAC address for each family.
    fn start(pair: &Pair, priority: u8) -> Result<Self> {
        let host = create_router_host(pair, "vrrpd")?;
        for (family, address) in [
            (1, format!("{LAN_GATEWAY}/24")),
            (2, format!("{LAN_GATEWAY_V6}/64")),
        ] {
            let device = format!("vrrp{family}");
            for words in [
                format!(
                    "link add {device} link lan0 address 00:00:5e:00:0{family}:0a type macvlan mode bridge"
                ),
                format!("link set {device} addrgenmode none"),
                format!("address add {OTHER_ROUTER_LINK_LOCAL}/64 dev {device} nodad"),
                format!("address add {address} dev {device}"),
                format!("link set {device} up"),
            ] {
                let mut command = Command::new(find_program("ip")?);
                command.args(words.split(' '));
                ensure!(host.spawn(command)?.wait()?.success(), "ip {words}");
            }
        }
        let configuration = format!(
            "interface lan0
 vrrp 10 version 3
 vrrp 10 priority {priority}
 vrrp 10 advertisement-interval 100
 vrrp 10 ip {LAN_GATEWAY}
 vrrp 10 ipv6 {VIRTUAL_LINK_LOCAL}
 vrrp 10 ipv6 {LAN_GATEWAY_V6}
"
        );
        let frr = Frr::start(&host, pair.directory(), "vrrpd", &configuration)?;
        Ok(Self { frr, _host: host })
    }

    fn expect_state(&self, state: &str) -> Result<()> {
        let routers = self.frr.show("vrrp")?;
        for family in ["/v4/status", "/v6/status"] {
            let status = routers.first().and_then(|router| router.pointer(family));
            ensure!(status == Some(&state.into()), "{routers:#?}");
        }
        Ok(())
    }

    fn process(&self) -> &Process {
        &self.frr.daemon
    }
}
