//! Cases in which the lease files cannot be written, or are gone.

use anyhow::{Result, ensure};
use integration::disk::TestFileSystem;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::server::{LEASE_REPLICATED_JSON, POOL_CONFIG, STATIC_UPLINK_CONFIG};
use super::{add_dhcp_client, client, leased_addresses, prepare_pair, start_pair};

pub(super) fn dhcp_keeps_leasing_addresses_when_both_disks_are_full(
    sandbox: &Sandbox,
) -> Result<()> {
    let lines = [
        client::DHCP_UPLINK_CONFIG,
        POOL_CONFIG,
        "SERVER max-lease-time 12",
    ]
    .concat();
    let mut pair = prepare_pair(sandbox, &lines, "")?;
    let [a, b] = Side::BOTH
        .map(|side| TestFileSystem::mount(&pair.member_dir(Member::Node(side)).join("data")));
    let (disks, provider) = ([a?, b?], client::start_wan_dhcp_server(&pair, 50)?);
    let active = pair.start_and_wait()?;
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    disks.iter().try_for_each(TestFileSystem::fill)?;
    let (first, _host) = add_dhcp_client(&pair, "lan", "first")?;
    let address = first.wait_for_address()?;
    ensure!(leased_addresses(&pair, active.other())? == [address.to_string()]);
    drop(provider);
    let _provider = client::start_wan_dhcp_server(&pair, 51)?;
    pair.wait_for_show_text(active.other(), "dhcp", "203.0.113.51/24")?;
    pair.wait_for_alarm(active, "dhcp-lease-file")?;

    pair.power_off(active)?;
    let (second, _host) = add_dhcp_client(&pair, "lan", "second")?;
    ensure!(second.wait_for_address()? != address && first.wait_for_renewal()? == address);
    Ok(())
}

pub(super) fn pair_with_lost_lease_files_renews_old_leases_without_duplicates(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair(
        sandbox,
        &[
            STATIC_UPLINK_CONFIG,
            POOL_CONFIG,
            "SERVER max-lease-time 40",
        ]
        .concat(),
    )?;
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    let (old, _host) = add_dhcp_client(&pair, "lan", "old")?;
    let address = old.wait_for_address()?;
    for member in Member::ALL {
        pair.kill(member)?;
        std::fs::remove_dir_all(pair.member_dir(member).join("data"))?;
    }
    let active = pair.start_and_wait()?;
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    let (new, _host) = add_dhcp_client(&pair, "lan", "new")?;
    ensure!(
        new.wait_for_address()? != address,
        "{address} was leased twice"
    );
    ensure!(old.wait_for_renewal()? == address);
    Ok(())
}
