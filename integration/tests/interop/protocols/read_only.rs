//! FRR runs while the data directory is read-only.

use std::path::Path;

use anyhow::{Context as _, Result};
use integration::reply::{array_field, string_field, u64_field};
use integration::{TestFileSystem, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::provider::{ProviderProtocols, RoutingSoftware};
use super::{BGP_CONFIG, start_with_provider};

pub(super) fn frr_restarts_with_a_read_only_data_directory(sandbox: &Sandbox) -> Result<()> {
    let _run = TestFileSystem::mount(Path::new("/run"))?;
    let (mut pair, first, _provider) = start_with_provider(
        sandbox,
        &[BGP_CONFIG],
        RoutingSoftware::Bird,
        ProviderProtocols::Bgp,
    )?;
    let reply = pair.wait_for_routing_convergence(first, 1)?;
    let [active, standby] =
        [first, first.other()].map(|side| pair.member_dir(Member::Node(side)).join("data"));
    let _read_only = (
        TestFileSystem::bind_mount_read_only(&active)?,
        TestFileSystem::bind_mount_read_only(&standby)?,
    );

    let bgpd = array_field(&reply, "daemons")
        .iter()
        .find(|it| string_field(it, "name") == "bgpd")
        .context("bgpd does not run")?;
    kill(
        Pid::from_raw(u64_field(bgpd, "process_id").try_into()?),
        Signal::SIGKILL,
    )?;
    let socket = proto::socket_path::fallback_socket_path(&active.join("frr")).join("bgpd.vty");
    wait::until_true("bgpd to listen in /run", || Ok(socket.exists()))?;
    pair.wait_for_routing_convergence(first, 2)?;

    pair.power_off(first)?;
    pair.wait_for_routing_convergence(first.other(), 1)
        .map(drop)
}
