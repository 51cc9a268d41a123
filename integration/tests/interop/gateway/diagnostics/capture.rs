//! `tandem capture`, read by tshark and compared with tcpdump's own filtering.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::{Child, ChildStderr, Stdio};

use anyhow::{Context, Result, ensure};
use integration::Pair;
use integration::reply::string_field;
use integration::sockets::{bind_udp, udp_round_trip};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER, WAN_ADDRESS};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::DENY_ONE_DESTINATION_CONFIG;
use crate::gateway::run_on_host;
use crate::router;

/// Capture filters that each select part of the test traffic. The last reads further into the packet than the fast path
/// does.
const CAPTURE_FILTERS: [&str; 4] = [
    "udp and src net 192.0.2.0/24 and portrange 1024-65535 and greater 400",
    "udp and (len * 3 + ip[8]) % 7 > (udp[4:2] >> 2) & 3",
    "udp and (((len << 1) ^ ip[8]) | 1) / 5 - ip[9] >= 200",
    "udp[300] != udp[301]",
];

/// A running `tandem capture` process that writes its standard output to a file.
struct CaptureProcess {
    child: Child,
    stderr: BufReader<ChildStderr>,
    file: PathBuf,
}

impl CaptureProcess {
    fn start(pair: &Pair, side: Side, name: &str, arguments: &str) -> Result<Self> {
        let file = pair.directory().join(name);
        let mut command = pair.cli_command(&["capture", "--socket"]);
        command
            .arg(pair.api_socket(side))
            .args(arguments.split(' '));
        let mut child = command
            .stdout(File::create(&file)?)
            .stderr(Stdio::piped())
            .spawn()?;
        let mut stderr = BufReader::new(child.stderr.take().context("no standard error")?);
        let mut line = String::new();
        stderr.read_line(&mut line)?;
        ensure!(line.starts_with("Capturing"), "{arguments}: {line}");
        Ok(Self {
            child,
            stderr,
            file,
        })
    }

    fn interrupt(self) -> Result<Self> {
        kill(Pid::from_raw(self.child.id().try_into()?), Signal::SIGINT)?;
        Ok(self)
    }

    /// Waits for the capture to exit, checks that it printed `summary`, and returns the path of its file.
    fn wait_for_summary(mut self, summary: &str) -> Result<String> {
        let mut text = String::new();
        self.stderr.read_to_string(&mut text)?;
        ensure!(
            self.child.wait()?.success() && text.contains(summary),
            "expected '{summary}' in {text}"
        );
        Ok(self.file.display().to_string())
    }
}

/// Decodes a capture `file` with tshark into one line per packet: interface, direction, source, destination and
/// comment.
fn decode_capture(pair: &Pair, file: &str) -> Result<Vec<String>> {
    let fields = "-e frame.interface_name -e frame.packet_flags_direction -e ip.src -e ip.dst -e frame.comment";
    let text = run_on_host(
        &pair.network.client,
        &format!("tshark -n -r {file} -T fields {fields}"),
    )?;
    let text = text
        .replace('\t', " ")
        .replace("0x00000001", "in")
        .replace("0x00000002", "out")
        .replace("0x00000000", "-");
    Ok(text.lines().map(|it| it.trim_end().to_owned()).collect())
}

pub(super) fn capture_contains_every_packet_of_a_flow_offloaded_to_tc(
    sandbox: &Sandbox,
) -> Result<()> {
    check_offloaded_capture(sandbox, "tc")
}

pub(super) fn capture_contains_every_packet_of_a_flow_offloaded_to_xdp(
    sandbox: &Sandbox,
) -> Result<()> {
    check_offloaded_capture(sandbox, "xdp")
}

fn check_offloaded_capture(sandbox: &Sandbox, level: &str) -> Result<()> {
    let site = router().fast_path(level).site().xdp_redirect();
    let (pair, active) = Pair::launch(sandbox, site)?;
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    let server = bind_udp(&pair.network.server, SERVER.into())?;
    let exchange = || {
        (0..50).try_for_each(|it| {
            udp_round_trip(&client, &server, 20 + it * 23, WAN_ADDRESS.into()).map(drop)
        })
    };
    exchange()?;

    let capture = CaptureProcess::start(&pair, active, "all", "udp")?;
    exchange()?;
    let all = capture
        .interrupt()?
        .wait_for_summary("200 packets captured, 0 lost; ended by request")?;
    // A lab in a user namespace cannot load BPF programs.
    let interfaces = pair.show_nonempty_array(active, "interfaces", "interfaces")?;
    let is_unprivileged = interfaces
        .iter()
        .any(|it| string_field(it, "fast_path_missing").contains("not permitted"));
    let note = if is_unprivileged {
        String::new()
    } else {
        format!(" fast path: {level}")
    };
    let round = [
        format!("lan in {CLIENT} {SERVER}{note}"),
        format!("wan out {WAN_ADDRESS} {SERVER}{note}"),
        format!("wan in {SERVER} {WAN_ADDRESS}{note}"),
        format!("lan out {SERVER} {CLIENT}{note}"),
    ];
    let packets = decode_capture(&pair, &all)?;
    ensure!(
        packets.iter().eq(round.iter().cycle().take(200)),
        "{packets:#?}"
    );

    check_filters_match_tcpdump(&pair, active, &all, &exchange)
}

pub(super) fn capture_records_drop_reasons_and_stops_at_its_limits(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    pair.commit_settings(active, &DENY_ONE_DESTINATION_CONFIG)?;
    pair.wait_for_same_config()?;
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    let send = |host: u8| client.send_to(&[0; 500], (IpAddr::from([203, 0, 113, host]), 9));

    let relayed = format!("--node {} -c 3 udp", active.name());
    let capture = CaptureProcess::start(&pair, active.other(), "drops", &relayed)?;
    pair.expect_cli(active, "capture", 1, &["another capture"])?;
    send(66)?;
    send(99)?;
    let packets = decode_capture(&pair, &capture.wait_for_summary("ended by count")?)?;
    for expected in [
        format!("lan in {CLIENT} 203.0.113.66 dropped: access-denied"),
        format!("{CLIENT} 203.0.113.99 dropped: neighbor-unreachable"),
    ] {
        ensure!(
            packets.iter().any(|it| it.ends_with(&expected)),
            "{packets:#?}"
        );
    }

    let capture = CaptureProcess::start(&pair, active, "small", "--dropped --max-bytes 2400 udp")?;
    for host in [10, 66].repeat(5) {
        send(host)?;
    }
    let file = capture.wait_for_summary("3 packets captured, 0 lost; ended by size")?;
    ensure!(std::fs::metadata(&file)?.len() <= 2400);
    ensure!(
        decode_capture(&pair, &file)?
            .iter()
            .all(|it| it.ends_with("access-denied"))
    );

    for (line, error) in [
        ("capture udp and and", "invalid filter"),
        ("capture vlan 7", "untagged"),
        ("capture inbound", "not supported"),
        ("capture -i dmz", "no network-interface 'dmz'"),
        ("capture -c 0", "must be from 1"),
        (format!("capture -w {file}/below").as_str(), "cannot write"),
    ] {
        pair.expect_cli(active, line, 1, &[error])?;
    }
    pair.run_cli(
        active,
        &[
            "shell",
            &format!("capture duration 1 write {file} tcp port 7"),
        ],
    )?
    .expect_success("0 packets captured, 0 lost; ended by duration")?;
    ensure!(decode_capture(&pair, &file)?.is_empty());
    Ok(())
}

fn check_filters_match_tcpdump(
    pair: &Pair,
    active: Side,
    all: &str,
    exchange: &dyn Fn() -> Result<()>,
) -> Result<()> {
    // Through standard input, because AppArmor limits the files that tcpdump opens.
    let dump = |file: &str, filter: &str| -> Result<String> {
        let output = std::process::Command::new("tcpdump")
            .args(["-ntqer", "-", filter])
            .stdin(File::open(file)?)
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    let wan = format!("host {WAN_ADDRESS}");
    for (arguments, filter) in CAPTURE_FILTERS
        .map(|it| (it, it))
        .into_iter()
        .chain([("-i wan udp", wan.as_str())])
    {
        let capture = CaptureProcess::start(pair, active, "part", &format!("-s 64 {arguments}"))?;
        exchange()?;
        let part = capture.interrupt()?.wait_for_summary(" 0 lost")?;
        let (found, expected) = (dump(&part, "")?, dump(all, filter)?);
        ensure!(
            found == expected && (1..200).contains(&found.lines().count()),
            "{filter}:\n{found}\nexpected:\n{expected}"
        );
    }
    Ok(())
}
