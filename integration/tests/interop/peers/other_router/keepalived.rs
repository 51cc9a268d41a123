//! keepalived as another router on the LAN.

use std::process::Command;

use anyhow::{Result, ensure};
use integration::Pair;
use integration::packages::find_program;
use lab::host::Host;
use lab::process::Process;
use lab::topology::pair_witness::{LAN_GATEWAY, LAN_GATEWAY_V6};

use super::{
    OTHER_ROUTER_HOST_NUMBER, OTHER_ROUTER_LINK_LOCAL, ThirdPartyRouter, VIRTUAL_LINK_LOCAL,
    create_router_host, lan_ipv4_and_ipv6_addresses,
};

/// A keepalived process on its own host.
pub(crate) struct Keepalived {
    process: Process,
    mode: VrrpMode,
    _host: Host,
}

/// The VRRP version and transport that keepalived uses.
#[derive(Clone, Copy, Debug)]
pub(super) enum VrrpMode {
    /// VRRP version 2 (RFC 3768): IPv4 only, with intervals in whole seconds.
    VersionTwo,
    /// VRRP version 3 (RFC 5798 and 9568) by multicast.
    Multicast,
    /// VRRP version 3 by unicast to each node.
    Unicast,
}

impl Keepalived {
    pub(super) fn start_in_mode(mode: VrrpMode, pair: &Pair, priority: u8) -> Result<Self> {
        let name = format!("other{priority}");
        let host = create_router_host(pair, &name)?;
        let address = format!("ip address add {OTHER_ROUTER_LINK_LOCAL}/64 dev lan0 nodad");
        crate::gateway::run_on_host(&host, &address)?;
        let home = pair.directory().join(&name);
        std::fs::create_dir_all(&home)?;
        let file = home.join("keepalived.conf");
        std::fs::write(&file, keepalived_config(mode, priority))?;
        let mut command = Command::new(find_program("keepalived")?);
        command.arg("--use-file").arg(&file);
        command.arg("--pid").arg(home.join("pid"));
        command.arg("--vrrp_pid").arg(home.join("vrrp.pid"));
        command.args([
            "--dont-fork",
            "--vrrp",
            "--log-console",
            "--log-detail",
            "--no-syslog",
        ]);
        let process = Process::start(&host, &name, command, &home.join("log"))?;
        Ok(Self {
            process,
            mode,
            _host: host,
        })
    }
}

impl ThirdPartyRouter for Keepalived {
    fn start(pair: &Pair, priority: u8) -> Result<Self> {
        Self::start_in_mode(VrrpMode::Multicast, pair, priority)
    }

    fn expect_state(&self, state: &str) -> Result<()> {
        let instances: &[_] = match self.mode {
            VrrpMode::VersionTwo => &["lan4"],
            VrrpMode::Multicast | VrrpMode::Unicast => &["lan4", "lan6"],
        };
        let log = self.process.log_tail(1_000);
        for instance in instances {
            let entering = format!("({instance}) Entering ");
            let last = log.lines().rfind(|line| line.contains(&entering));
            ensure!(
                last.is_some_and(|line| line.contains(&state.to_uppercase())),
                "{log}"
            );
        }
        Ok(())
    }

    fn process(&self) -> &Process {
        &self.process
    }
}

/// Builds `keepalived.conf`. The startup delay lets keepalived receive Tandem's advertisements before it would take
/// over.
fn keepalived_config(mode: VrrpMode, priority: u8) -> String {
    let instance = |name: &str, interval: &str, addresses: &str, more: &str| {
        format!(
            "vrrp_instance {name} {{
    state BACKUP
    interface lan0
    virtual_router_id 10
    priority {priority}
    advert_int {interval}
    virtual_ipaddress {{
        {addresses}
    }}
    {more}
}}
"
        )
    };
    let v4 = format!("{LAN_GATEWAY}/24");
    let v6 = format!("{VIRTUAL_LINK_LOCAL}/64\n        {LAN_GATEWAY_V6}/64");
    let both = |four: &str, six: &str| {
        instance("lan4", "0.1", &v4, four) + &instance("lan6", "0.1", &v6, six)
    };
    let (number, instances) = match mode {
        VrrpMode::VersionTwo => (2, instance("lan4", "1", &v4, "")),
        VrrpMode::Multicast => (
            3,
            both("", &format!("mcast_src_ip {OTHER_ROUTER_LINK_LOCAL}")),
        ),
        VrrpMode::Unicast => {
            let [[a4, a6], [b4, b6], [own4, own6]] =
                [2, 3, OTHER_ROUTER_HOST_NUMBER].map(lan_ipv4_and_ipv6_addresses);
            let peers = |own, a, b| {
                format!("unicast_ttl 255\nunicast_src_ip {own}\nunicast_peer {{\n{a}\n{b}\n}}")
            };
            (3, both(&peers(own4, a4, b4), &peers(own6, a6, b6)))
        }
    };
    format!(
        "global_defs {{
    router_id other
    vrrp_version {number}
    vrrp_startup_delay 1
}}
{instances}"
    )
}
