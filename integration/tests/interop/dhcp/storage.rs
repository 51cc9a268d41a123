//! Cases in which the lease files cannot be written, or are gone.

use anyhow::{Result, ensure};
use integration::disk::Disk;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::server::{POOL, REPLICATED, UPLINK};
use super::{MEMBERS, client, join, launch, leased, prepare, shows, start};

pub(super) fn full_disks_stop_no_lease(sandbox: &Sandbox) -> Result<()> {
    let lines = [client::UPLINK, POOL, "SERVER max-lease-time 12"].concat();
    let mut pair = prepare(sandbox, &lines, "")?;
    let [a, b] = Side::BOTH.map(|side| Disk::mount(&pair.home(Member::Node(side)).join("data")));
    let (disks, provider) = ([a?, b?], client::lease(&pair, 50)?);
    launch(&mut pair)?;
    let active = pair.wait_until_ready()?;
    shows(&pair, active, "dhcp", REPLICATED)?;
    disks.iter().try_for_each(Disk::fill)?;
    let (first, _host) = join(&pair, "lan", "first")?;
    let address = first.address()?;
    ensure!(leased(&pair, active.other())? == [address.to_string()]);
    drop(provider);
    let _provider = client::lease(&pair, 51)?;
    shows(&pair, active.other(), "dhcp", "203.0.113.51/24")?;
    pair.wait_for_alarm(active, "dhcp-lease-file")?;

    pair.fail(active)?;
    let (second, _host) = join(&pair, "lan", "second")?;
    ensure!(second.address()? != address && first.renewed()? == address);
    Ok(())
}

pub(super) fn a_rebuilt_pair_renews_old_leases_and_offers_other_addresses(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start(
        sandbox,
        &[UPLINK, POOL, "SERVER max-lease-time 40"].concat(),
    )?;
    shows(&pair, active, "dhcp", REPLICATED)?;
    let (old, _host) = join(&pair, "lan", "old")?;
    let address = old.address()?;
    for member in MEMBERS {
        pair.kill(member)?;
        std::fs::remove_dir_all(pair.home(member).join("data"))?;
    }
    launch(&mut pair)?;
    let active = pair.wait_until_ready()?;
    shows(&pair, active, "dhcp", REPLICATED)?;
    let (new, _host) = join(&pair, "lan", "new")?;
    ensure!(new.address()? != address, "{address} was leased twice");
    ensure!(old.renewed()? == address);
    Ok(())
}
