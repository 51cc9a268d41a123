//! The pair that the manual's examples extend, with a provider that has a resolver and Internet hosts.

use anyhow::{Result, ensure};
use integration::Pair;
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use types::ClusterVersion;

use crate::dhcp::programs::start_dnsmasq;
use crate::router;

pub(super) const SETUP_OPTIONS: &str = "--lan lan0 --lan-address 192.0.2.1/24 --dhcp-range 192.0.2.100-192.0.2.199 \
    --wan wan0 --wan-address 203.0.113.1/24 --gateway 203.0.113.254 --dns 198.51.100.53";

pub(super) struct Rig {
    pub(super) pair: Pair,

    /// A host in VLAN 30 of the LAN, without an address.
    pub(super) guest: Host,

    _resolver: Process,
}

impl Rig {
    pub(super) fn start(sandbox: &Sandbox) -> Result<Self> {
        let provider = HostSpec::new("server")
            .sysctl("ipv4.conf.all.arp_ignore", "1")
            .addresses([7, 53, 70, 205].map(|host| format!("198.51.100.{host}")))
            .device("wan0")
            .address("203.0.113.254/24");
        // The slower timer keeps the role in place on a loaded machine.
        let site = router()
            .setup(SETUP_OPTIONS)
            .vrrp_interval_ms(500)
            .site()
            .vlans(&[30])
            .host(provider)
            .host(HostSpec::new("guest").port("lan-30", "lan0"));
        let mut pair = Pair::build(sandbox, site)?;
        let records = "--host-record=www.example,198.51.100.7 --address=/#/";
        let resolver = start_dnsmasq(&pair.network.server, sandbox.directory(), records)?;
        pair.start_and_wait()?;
        pair.wait_for_cluster_version(ClusterVersion::NEWEST_SUPPORTED)?;
        Ok(Self {
            guest: pair.named_host("guest")?,
            pair,
            _resolver: resolver,
        })
    }

    /// Runs `lines` in one shell of the active node, and returns the output.
    pub(super) fn shell(&self, lines: &[&str]) -> Result<String> {
        let output = self
            .pair
            .run_cli(self.pair.active, &[&["shell"], lines].concat())?;
        println!("# {}\n{}", lines.join("\n# "), output.text);
        output.expect_success("")?;
        Ok(output.text)
    }

    /// Runs `line`, and checks that its output has all of `words`.
    pub(super) fn expect(&self, line: &str, words: &[&str]) -> Result<()> {
        let text = self.shell(&[line])?;
        ensure!(
            words.iter().all(|it| text.contains(it)),
            "no {words:?} in {text}"
        );
        Ok(())
    }
}
