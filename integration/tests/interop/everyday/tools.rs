//! Host names in ping, captures as text, and the first join token.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration::sockets::connect_udp;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::rig::{Rig, SETUP_OPTIONS};
use crate::router;

pub(super) fn ping_resolves_names_and_capture_prints_its_packets(sandbox: &Sandbox) -> Result<()> {
    let rig = Rig::start(sandbox)?;
    rig.shell(&[
        "set dns record nas.lan address 192.0.2.100 record files.lan alias-of nas.lan",
        "set firewall rule 1 destination-port 9 action drop",
        "commit",
    ])?;
    rig.expect(
        "ping Files.LAN. count 1 timeout 5",
        &["reply from 192.0.2.100"],
    )?;
    rig.expect(
        "ping www.example count 1 timeout 5",
        &["reply from 198.51.100.7"],
    )?;
    rig.expect("traceroute www.example", &["198.51.100.7"])?;
    rig.expect(
        "service-ping www.example tenant lan count 1 timeout 5",
        &["reply from 198.51.100.7"],
    )?;
    for side in [rig.pair.active, rig.pair.active.other()] {
        rig.pair
            .run_cli(side, &["ping", "missing.example"])?
            .expect_exit(1, &["cannot resolve missing.example", "does not exist"])?;
    }
    // By now, each node has received the other's IGMP reports.
    let drops = rig.shell(&["show drops recent reason multicast"])?;
    ensure!(!drops.contains("224.0.0."), "{drops}");

    let sender = connect_udp(&rig.pair.network.client, "198.51.100.7:9".parse()?)?;
    let expected = format!(
        "{} > 198.51.100.7:9 UDP, length 5 [dropped: firewall-dropped]",
        sender.local_addr()?
    );
    for line in [
        "script -qec '\"$TANDEM\" capture --dropped -c 1 udp port 9' /dev/null",
        "\"$TANDEM\" capture --text --dropped -c 1 udp port 9",
        "\"$TANDEM\" shell 'capture dropped count 1 udp port 9 | grep UDP'",
    ] {
        let mut command = Command::new("sh");
        command
            .args(["-c", line])
            .env("TANDEM", rig.pair.cli_command(&[]).get_program());
        command.env("TANDEM_SOCKET", rig.pair.api_socket(rig.pair.active));
        let mut capture = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        wait::until(line, || {
            Ok(sender.send(b"hello").and(capture.try_wait())?)
        })?;
        let text = String::from_utf8(capture.wait_with_output()?.stdout)?;
        ensure!(text.contains(&expected), "{line}: {text}");
    }
    Ok(())
}

pub(super) fn cluster_token_waits_for_a_starting_node(sandbox: &Sandbox) -> Result<()> {
    let pair = Pair::build(sandbox, router())?;
    let (host, home) = (
        pair.host(Member::Node(Side::A)),
        sandbox.directory().join("first"),
    );
    std::fs::create_dir(&home)?;
    let tandem = |line: &str| {
        let mut command = pair.cli_command(&line.split(' ').collect::<Vec<_>>());
        command
            .current_dir(&home)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    };
    let init = "cluster init --cluster site --router pair --node a --address 198.18.0.1:7400 \
        --ha-link ha0=198.18.0.1:7401,198.18.0.2:7401 --configuration site.conf --directory . --data-directory data";
    let setup = format!("setup {SETUP_OPTIONS}");
    for line in [setup.as_str(), init] {
        let output = host.spawn(tandem(line))?.wait_with_output()?;
        ensure!(output.status.success(), "{output:?}");
    }
    let late = tandem("cluster token --socket data/tandem.sock --wait 1").output()?;
    ensure!(late.status.code() == Some(3), "{late:?}");

    let mut token = tandem("cluster token --socket data/tandem.sock").spawn()?;
    let mut notice = String::new();
    BufReader::new(token.stderr.as_mut().context("no pipe")?).read_line(&mut notice)?;
    ensure!(notice.starts_with("Waiting"), "{notice}");
    let _node = Process::start(
        host,
        "a",
        tandem("node --config node.toml"),
        &home.join("log"),
    )?;
    let output = token.wait_with_output()?;
    ensure!(
        String::from_utf8_lossy(&output.stdout).contains("join token"),
        "{output:?}"
    );
    Ok(())
}
