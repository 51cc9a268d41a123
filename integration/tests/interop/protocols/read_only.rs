//! FRR runs while the data directory is read-only.

use std::path::Path;

use anyhow::{Context as _, Result};
use integration::reply::{list, number, word};
use integration::{Disk, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::provider::{Make, Speech};
use super::{BGP, site};

pub(super) fn frr_restarts_with_a_read_only_data_directory(sandbox: &Sandbox) -> Result<()> {
    let _run = Disk::mount(Path::new("/run"))?;
    let (mut pair, first, _provider) = site(sandbox, &[BGP], Make::Bird, Speech::Bgp)?;
    let reply = pair.converged(first, 1)?;
    let [active, standby] =
        [first, first.other()].map(|side| pair.home(Member::Node(side)).join("data"));
    let _read_only = (Disk::read_only(&active)?, Disk::read_only(&standby)?);

    let bgpd = list(&reply, "daemons")
        .iter()
        .find(|it| word(it, "name") == "bgpd")
        .context("bgpd does not run")?;
    kill(
        Pid::from_raw(number(bgpd, "process_id").try_into()?),
        Signal::SIGKILL,
    )?;
    let socket = proto::socket_path::fallback(&active.join("frr")).join("bgpd.vty");
    wait::until_true("bgpd to listen in /run", || Ok(socket.exists()))?;
    pair.converged(first, 2)?;

    pair.fail(first)?;
    pair.converged(first.other(), 1).map(drop)
}
