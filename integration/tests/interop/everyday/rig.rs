//! The pair that the manual's examples extend, with a provider that has a resolver and Internet hosts.

use std::process::Command;

use anyhow::{Result, ensure};
use integration::{Pair, PairOptions};
use lab::VlanTrunk;
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use types::ClusterVersion;

use crate::TANDEM_BINARY;
use crate::dhcp::programs::start_dnsmasq;
use crate::gateway::run_on_host;

pub(super) const SETUP: &str = "setup --lan lan0 --lan-address 192.0.2.1/24 --dhcp-range 192.0.2.100-192.0.2.199 \
    --wan wan0 --wan-address 203.0.113.1/24 --gateway 203.0.113.254 --dns 198.51.100.53";

pub(super) struct Rig {
    pub(super) pair: Pair,
    pub(super) active: Side,
    /// A host in VLAN 30 of the LAN, without an address.
    pub(super) guest: Host,
    _trunk: VlanTrunk,
    _resolver: Process,
}

impl Rig {
    pub(super) fn start(sandbox: &Sandbox) -> Result<Self> {
        let output = Command::new(TANDEM_BINARY)
            .args(SETUP.split(' '))
            .args(["--output", "-"])
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        // The slower timer keeps the role in place on a loaded machine.
        let site = String::from_utf8(output.stdout)?.replace("interval 100", "interval 500");
        let edit =
            |name: &str, text: &str| if name == "site.conf" { &site } else { text }.to_owned();
        let options = PairOptions {
            rewrite_generated_file: &edit,
            ..PairOptions::default()
        };
        let mut pair = Pair::build_without_starting(sandbox, TANDEM_BINARY, options)?;
        let (provider, switch) = (&pair.network.server, &pair.network.switch);
        run_on_host(provider, "sysctl -w net.ipv4.conf.all.arp_ignore=1")?;
        run_on_host(provider, "ip address add 203.0.113.254/24 dev wan0")?;
        for host in [7, 53, 70, 205] {
            run_on_host(
                provider,
                &format!("ip address add 198.51.100.{host}/32 dev lo"),
            )?;
        }
        let records = "--host-record=www.example,198.51.100.7 --address=/#/";
        let resolver = start_dnsmasq(provider, sandbox.directory(), records)?;
        let trunk = VlanTrunk::new(switch, "lan", &[30])?;
        let guest = trunk.create_host_in_vlan(switch, "guest", 30)?;
        for member in lab::cluster::Member::ALL {
            pair.start(member)?;
        }
        let active = pair.wait_until_ready()?;
        pair.wait_for_cluster_version(ClusterVersion::NEWEST_SUPPORTED)?;
        Ok(Self {
            pair,
            active,
            guest,
            _trunk: trunk,
            _resolver: resolver,
        })
    }

    /// Runs `lines` in one shell of the active node, and returns the output.
    pub(super) fn shell(&self, lines: &[&str]) -> Result<String> {
        let output = self
            .pair
            .run_cli(self.active, &[&["shell"], lines].concat())?;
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
