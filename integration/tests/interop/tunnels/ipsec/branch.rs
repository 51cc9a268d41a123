//! A remote strongSwan router, and the pair's tunnel to it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Result, ensure};
use integration::reply::string_field;
use integration::wait;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::strongswan::{Connection, DEVICE, StrongSwan};
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6, WAN_ADDRESS};

use crate::tunnels::topology::{Remote, Site, check_transfer, remote_address, run_on_host};

pub(super) const KEY: &str = "a-key-for-the-ipsec-tests";

/// Branch N has the tunnel `branchN` and the networks `198.19.N.0/24` and `2001:db8:4:N::/64`.
pub(super) struct Branch {
    pub(super) charon: StrongSwan,
    pub(super) remote: Remote,
    number: u8,
}

/// The peer's connection with strongSwan's defaults.
pub(super) fn stock_connection() -> Connection {
    Connection::new(WAN_ADDRESS.into(), KEY)
}

/// Turns each line of `lines` into a setting in the `ipsec` block of the branch's tunnel.
pub(super) fn ipsec_settings(number: u8, lines: &str) -> String {
    let block = format!("router pair tunnel branch{number} ipsec ");
    lines
        .lines()
        .flat_map(|it| [&block, it.trim(), "\n"])
        .collect()
}

/// The pair's tunnel, with these lines in its `ipsec` block.
pub(super) fn tunnel_settings(number: u8, ipsec: &str) -> String {
    let tunnel = format!("router pair tunnel branch{number}");
    format!(
        "{tunnel} tenant vpn\n\
         {tunnel} address 169.254.10.{} prefix-length 30\n\
         {tunnel} address 2001:db8:5:{number}::1 prefix-length 64\n\
         {tunnel} remote-network 198.19.{number}.0/24\n\
         {tunnel} remote-network 2001:db8:4:{number}::/64\n{}",
        4 * number + 1,
        ipsec_settings(number, ipsec)
    )
}

/// The pair's tunnel with [`KEY`] and the branch's IPv4 address.
pub(super) fn default_tunnel(number: u8) -> String {
    let address = remote_address(number);
    tunnel_settings(
        number,
        &format!("remote-address {address}\npre-shared-key {KEY}"),
    )
}

/// Starts the pair and branch 1, and then commits `settings`.
pub(super) fn start(
    sandbox: &Sandbox,
    connection: &Connection,
    settings: &str,
) -> Result<(Site, Branch)> {
    let site = Site::start(sandbox, "")?;
    let branch = Branch::add(&site, 1, connection)?;
    site.commit(settings)?;
    Ok((site, branch))
}

/// The process IDs of a node's charons. Fails if there is none.
pub(super) fn daemons(site: &Site, node: Side) -> Result<Vec<String>> {
    let parent = site.pair.process_id(Member::Node(node))?;
    let ids = run_on_host(
        site.client(),
        &format!("pgrep --exact --parent {parent} charon"),
    )?;
    Ok(ids.lines().map(str::to_owned).collect())
}

/// Waits until branch 1 has `state`, and `words` in its details.
pub(super) fn wait_for_detail(site: &Site, state: &str, words: &str) -> Result<()> {
    wait::until_true(words, || {
        let peer = site.wait_for_peer("branch1", state)?;
        ensure!(string_field(&peer, "detail").contains(words), "{peer}");
        Ok(true)
    })
}

impl Branch {
    pub(super) fn add(site: &Site, number: u8, connection: &Connection) -> Result<Self> {
        let remote = site.add_remote(number)?;
        let charon = StrongSwan::start(&remote.host, site.pair.directory(), connection)?;
        let branch = Self {
            charon,
            remote,
            number,
        };
        let [v4, v6] = branch.addresses();
        for change in [
            format!("address add {v4}/24"),
            format!("address add {v6}/64"),
            format!("address add 169.254.10.{}/30", 4 * number + 2),
            "route add 192.0.2.0/24".to_owned(),
            "route add 2001:db8:1::/64".to_owned(),
        ] {
            run_on_host(&branch.remote.host, &format!("ip {change} dev {DEVICE}"))?;
        }
        Ok(branch)
    }

    /// The branch's addresses behind the tunnel.
    pub(super) fn addresses(&self) -> [IpAddr; 2] {
        [
            Ipv4Addr::new(198, 19, self.number, 1).into(),
            Ipv6Addr::new(0x2001, 0xdb8, 4, self.number.into(), 0, 0, 0, 1).into(),
        ]
    }

    /// Checks connections from both ends, in both IP versions.
    pub(super) fn check_transfers(&self, site: &Site) -> Result<()> {
        site.wait_for_peer(&format!("branch{}", self.number), "up")?;
        for (own, client) in self
            .addresses()
            .into_iter()
            .zip([CLIENT.into(), CLIENT_V6.into()])
        {
            check_transfer(site.client(), &self.remote.host, own)?;
            check_transfer(&self.remote.host, site.client(), client)?;
        }
        Ok(())
    }

    pub(super) fn count_in_log(&self, words: &str) -> usize {
        self.charon
            .process()
            .log_tail(usize::MAX)
            .matches(words)
            .count()
    }

    pub(super) fn wait_for_child_sas(&self, count: usize) -> Result<()> {
        wait::until_true(
            &format!("{count} child SAs on branch {}", self.number),
            || Ok(self.charon.child_sa_count()? == count),
        )
    }

    /// Deletes the SAs, and continues with `connection`.
    pub(super) fn reconfigure(&self, connection: &Connection) -> Result<()> {
        self.charon.load(connection)?;
        let _may_have_none = self
            .charon
            .swanctl(&["--terminate", "--ike", "lab", "--force"]);
        Ok(())
    }
}
