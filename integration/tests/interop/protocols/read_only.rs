//! FRR runs while the data directory is read-only.

use std::path::Path;

use anyhow::{Context as _, Result};
use integration::reply::{list, number, string_field};
use integration::{Disk, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::provider::{ProviderProtocols, RoutingSoftware};
use super::{BGP, start_with_provider};

pub(super) fn frr_restarts_with_a_read_only_data_directory(sandbox: &Sandbox) -> Result<()> {
    let _run = Disk::mount(Path::new("/run"))?;
    let (mut pair, first, _provider) = start_with_provider(
        sandbox,
        &[BGP],
        RoutingSoftware::Bird,
        ProviderProtocols::Bgp,
    )?;
    let reply = pair.wait_for_convergence(first, 1)?;
    let [active, standby] =
        [first, first.other()].map(|side| pair.home(Member::Node(side)).join("data"));
    let _read_only = (Disk::read_only(&active)?, Disk::read_only(&standby)?);

    let bgpd = list(&reply, "daemons")
        .iter()
        .find(|it| string_field(it, "name") == "bgpd")
        .context("bgpd does not run")?;
    kill(
        Pid::from_raw(number(bgpd, "process_id").try_into()?),
        Signal::SIGKILL,
    )?;
    let socket = proto::socket_path::fallback(&active.join("frr")).join("bgpd.vty");
    wait::until_true("bgpd to listen in /run", || Ok(socket.exists()))?;
    pair.wait_for_convergence(first, 2)?;

    pair.fail(first)?;
    pair.wait_for_convergence(first.other(), 1).map(drop)
}
