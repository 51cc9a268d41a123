//! Takeovers with three peers: over IPv4, over IPv6, and behind a NAT.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{connect_tcp, listen_tcp};
use integration::wait;
use lab::sandbox::Sandbox;
use lab::strongswan::Connection;
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS_V6};

use super::branch::{Branch, KEY, daemons, default_tunnel, stock_connection, tunnel_settings};
use crate::tunnels::topology::{Connections, Site, remote_address_v6, run_on_host};

pub(super) fn ipsec_survives_a_node_failure_and_a_switchover(sandbox: &Sandbox) -> Result<()> {
    survive_takeovers(sandbox, 1)
}

pub(super) fn ipsec_survives_ten_node_failures_and_switchovers(sandbox: &Sandbox) -> Result<()> {
    survive_takeovers(sandbox, 10)
}

fn add_branches(site: &Site) -> Result<[Branch; 3]> {
    let roaming = Connection {
        local_id: "roaming".to_owned(),
        ..stock_connection()
    };
    let branches = [
        Branch::add(site, 1, &stock_connection())?,
        Branch::add(site, 2, &Connection::new(WAN_ADDRESS_V6.into(), KEY))?,
        Branch::add(site, 3, &roaming)?,
    ];
    site.put_behind_nat(&branches[2].remote)?;
    let key = format!("pre-shared-key {KEY}");
    let settings = [
        default_tunnel(1),
        tunnel_settings(
            2,
            &format!("{key}\nremote-address {}", remote_address_v6(2)),
        ),
        tunnel_settings(3, &format!("{key}\nremote-id roaming")),
    ];
    site.commit(&settings.concat())?;
    site.wait_for_peer("branch3", "not connected")?;
    branches[2].charon.initiate()?;
    branches
        .iter()
        .try_for_each(|it| it.check_transfers(site))?;
    Ok(branches)
}

fn survive_takeovers(sandbox: &Sandbox, rounds: usize) -> Result<()> {
    let mut site = Site::start(sandbox, "")?;
    let branches = add_branches(&site)?;
    let [first, second, behind_nat] = &branches;
    let outbound = Connections::open(site.client(), first.addresses()[1])?;
    let inbound = Connections::open(&second.remote.host, CLIENT.into())?;
    let listener = listen_tcp(site.client(), CLIENT.into())?;
    let mut receiver = connect_tcp(&behind_nat.remote.host, listener.local_addr()?)?;
    receiver.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    let (mut sender, _) = listener.accept()?;
    let initiations = behind_nat.count_in_log("initiating IKE_SA");
    let mut check = |event: &str| {
        sender.write_all(event.as_bytes())?;
        let mut data = vec![0; event.len()];
        receiver
            .read_exact(&mut data)
            .with_context(|| format!("no data behind the NAT after a {event}"))?;
        ensure!(data == event.as_bytes());
        let stall = outbound.check_alive()?.max(inbound.check_alive()?);
        println!("TCP stalled for {stall:?} at a {event}");
        // These peers have no liveness checks, so only INITIAL_CONTACT removes their old SAs.
        branches.iter().try_for_each(|it| it.wait_for_child_sas(1))
    };
    for _ in 0..rounds {
        site.fail_active_node()?;
        check("node failure")?;
        site.restart_failed_node()?;
    }
    for _ in 0..rounds {
        site.switch_over()?;
        check("switchover")?;
    }
    ensure!(behind_nat.count_in_log("initiating IKE_SA") == initiations);
    check_silent_standby(&site, branches.len())
}

/// The standby's daemons have their connection, but no SA, and send nothing.
fn check_silent_standby(site: &Site, tunnel_count: usize) -> Result<()> {
    let ids = daemons(site, site.pair.active.other())?;
    ensure!(ids.len() == tunnel_count, "{ids:?}");
    for id in &ids {
        let socket = format!("unix:///proc/{id}/root/run/charon.vici");
        let list = |what| {
            run_on_host(
                site.client(),
                &format!("swanctl --list-{what} --uri {socket}"),
            )
        };
        ensure!(list("conns")?.contains("IKEv2"));
        wait::until_true("the standby to discard its SAs", || {
            Ok(list("sas")?.is_empty())
        })?;
    }
    let udp_counters = || -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for (id, file) in ids.iter().flat_map(|id| [(id, "snmp"), (id, "snmp6")]) {
            let text = std::fs::read_to_string(format!("/proc/{id}/net/{file}"))?;
            lines.extend(
                text.lines()
                    .filter(|it| it.starts_with("Udp"))
                    .map(str::to_owned),
            );
        }
        Ok(lines)
    };
    let before = udp_counters()?;
    wait::check_repeatedly_for(Duration::from_secs(2), || {
        ensure!(
            udp_counters()? == before,
            "the standby has sent or received UDP"
        );
        Ok(())
    })
}
