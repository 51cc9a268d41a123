//! Faults of peers, programs and devices.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::capture::Capture;
use integration::packages::find_program;
use integration::reply::{string_field, u64_field};
use integration::wait;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::WAN_ADDRESS;
use lab::traffic::UdpProbe;
use lab::wireguard::KeyPair;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Vpn, start_probe, wait_for_reply};
use crate::program;
use crate::tunnels::topology::{ECHO_PORT, Site, remote_address, run_on_host};

/// The directory in `/proc` of the node's thread that runs in the tunnel's namespaces.
pub(super) fn tunnel_thread(site: &Site, node: Side) -> Result<PathBuf> {
    let threads = fs::read_dir(format!(
        "/proc/{}/task",
        site.pair.process_id(Member::Node(node))?
    ))?;
    let is_tunnel = |name: String| {
        name.strip_prefix("tunnel-")
            .is_some_and(|it| it.trim().parse::<u16>().is_ok())
    };
    let mut paths = threads.flatten().map(|it| it.path());
    paths
        .find(|it| fs::read_to_string(it.join("comm")).is_ok_and(is_tunnel))
        .context("no tunnel thread")
}

pub(super) fn run_in_tunnel_namespace(site: &Site, node: Side, command: &str) -> Result<String> {
    let thread = tunnel_thread(site, node)?;
    let id = thread.file_name().context("no thread ID")?.display();
    run_on_host(
        site.pair.host(Member::Node(node)),
        &format!("nsenter --target {id} --net --mount --root {command}"),
    )
}

/// The `wireguard-go` of a node. There is none if the kernel has WireGuard.
fn daemon_of(site: &Site, node: Side) -> Result<Option<Pid>> {
    let namespace = fs::read_link(tunnel_thread(site, node)?.join("ns/net"))?;
    let is_daemon = |path: PathBuf| {
        fs::read_link(path.join("ns/net")).is_ok_and(|it| it == namespace)
            && fs::read_to_string(path.join("comm")).is_ok_and(|it| it == "wireguard-go\n")
    };
    let daemon = fs::read_dir("/proc")?
        .flatten()
        .find(|it| is_daemon(it.path()));
    Ok(daemon
        .and_then(|it| it.file_name().to_str()?.parse().ok())
        .map(Pid::from_raw))
}

pub(super) fn wireguard_shows_why_a_peer_is_down(sandbox: &Sandbox) -> Result<()> {
    let vpn = Vpn::start(sandbox)?;
    let site = &vpn.site;
    let quiet = vpn.connect_branch(1, remote_address(1))?;
    let dying = vpn.connect_branch(2, remote_address(2))?;
    let first_handshake = quiet.daemon.wg(&["show", "wg0", "latest-handshakes"])?;
    dying.daemon.process.suspend()?;

    check_reasons_of_misconfigured_peers(&vpn)?;
    // A dead site without traffic is noticed after about 40 s, which is longer than one wait.
    std::thread::sleep(Duration::from_secs(15));
    site.wait_for_peer(dying.name(), "no reply")?;
    let shown = site.wait_for_peer(quiet.name(), "up")?;
    ensure!(
        ["received_bytes", "sent_bytes"]
            .iter()
            .all(|it| u64_field(&shown, it) > 0),
        "{shown}"
    );
    ensure!(quiet.daemon.wg(&["show", "wg0", "latest-handshakes"])? == first_handshake);

    let capture = Capture::start(site.provider(), "wan0", "udp", site.pair.directory())?;
    let _probes = (dying.inner_addresses.iter())
        .map(|it| {
            UdpProbe::start(
                site.client(),
                (*it, ECHO_PORT).into(),
                Duration::from_millis(20),
            )
        })
        .collect::<Result<Vec<_>, _>>()?;
    std::thread::sleep(Duration::from_secs(1));
    capture.wait_for(&[("a handshake", "udp.port == 51820")])?;
    let clear = capture
        .stop()?
        .matching_frame_summaries(&format!("udp.port == {ECHO_PORT}"))?;
    ensure!(clear.is_empty(), "packets left in the clear: {clear}");
    dying.remote.host.resume_all_processes()?;
    site.wait_for_peer(dying.name(), "up").map(drop)
}

fn check_reasons_of_misconfigured_peers(vpn: &Vpn) -> Result<()> {
    let site = &vpn.site;
    let other = KeyPair::generate()?;
    let initiates = format!("Endpoint = {WAN_ADDRESS}:51820\nPersistentKeepalive = 1");
    let wrong_secret = format!("PresharedKey = {}", other.private);
    let mut wrong_public_key = vpn.start_peer(3, &initiates)?;
    wrong_public_key.keys = other;
    let cases = [
        (
            wrong_public_key,
            format!("endpoint {}", remote_address(3)),
            "wrong key",
        ),
        (
            vpn.start_peer(4, &wrong_secret)?,
            format!("endpoint {}", remote_address(4)),
            "wrong key",
        ),
        (
            vpn.start_peer(5, &format!("{initiates}\n{wrong_secret}"))?,
            String::new(),
            "wrong key",
        ),
        (
            vpn.start_peer(6, "")?,
            format!("endpoint {}\nendpoint-port 9", remote_address(6)),
            "no reply",
        ),
        (
            vpn.start_peer(7, "")?,
            "endpoint absent.example".to_owned(),
            "host name not resolved",
        ),
    ];
    let settings: String = cases
        .iter()
        .map(|(peer, more, _)| peer.settings(more))
        .collect();
    site.commit(&format!("{settings}router pair dns server 203.0.113.10"))?;
    for (peer, _, reason) in &cases {
        site.wait_for_peer(peer.name(), reason)?;
    }
    Ok(())
}

pub(super) fn wireguard_daemon_and_links_are_repaired(sandbox: &Sandbox) -> Result<()> {
    let mut vpn = Vpn::start(sandbox)?;
    let user = vpn.connect_user(1)?;
    let probe = start_probe(vpn.site.client(), user.inner_addresses[0])?;
    let site = &mut vpn.site;
    for (signal, is_active) in [
        (Signal::SIGKILL, true),
        (Signal::SIGSTOP, true),
        (Signal::SIGSTOP, false),
    ] {
        let node = if is_active {
            site.pair.active
        } else {
            site.pair.active.other()
        };
        if let Some(daemon) = daemon_of(site, node)? {
            kill(daemon, signal)?;
            wait::until_true("a new daemon", || {
                Ok(daemon_of(site, node)?.is_some_and(|it| it != daemon))
            })?;
        }
        wait_for_reply(&probe).with_context(|| signal.to_string())?;
        site.wait_until_standby_is_ready()?;
    }
    for fault in ["del inner", "del outer", "set outer down", "del wg0"] {
        run_in_tunnel_namespace(site, site.pair.active, &format!("ip link {fault}"))?;
        wait_for_reply(&probe).context(fault)?;
        site.wait_until_standby_is_ready()?;
    }
    // An open namespace keeps the devices of the crashed process.
    let standby = site.pair.active.other();
    let _namespace = fs::File::open(tunnel_thread(site, standby)?.join("ns/net"))?;
    site.pair.kill(Member::Node(standby))?;
    site.restart_failed_node()?;
    site.switch_over()?;
    vpn.check_transfers(&user)
}

pub(super) fn wireguard_missing_program_makes_a_node_unready(sandbox: &Sandbox) -> Result<()> {
    let mut site = Vpn::start(sandbox)?.site;
    let (standby, wg) = (site.pair.active.other(), find_program("wg")?);
    site.pair.terminate(Member::Node(standby))?;
    let mut command = Command::new("unshare");
    // Shared mounts let the later unmount reach the tunnel's namespace.
    let hide = r#"mount --make-rshared / && mount -n --bind /dev/null "$0" && exec "$@""#;
    command.args(["--mount", "sh", "-c", hide]);
    command.arg(&wg).arg(program());
    site.pair
        .start_with_command(Member::Node(standby), command)?;
    wait::until_true("an alarm that names the package", || {
        let alarms = site.pair.show_nonempty_array(standby, "alarms", "alarms")?;
        Ok(alarms
            .iter()
            .any(|it| string_field(it, "message").contains("wireguard-tools")))
    })?;
    wait::check_repeatedly_for(Duration::from_secs(5), || {
        ensure!(
            !site.pair.ha_status(standby)?.ready_to_be_active,
            "the node is ready"
        );
        Ok(())
    })?;
    let node = site.pair.process_id(Member::Node(standby))?;
    run_on_host(
        site.client(),
        &format!(
            "nsenter --target {node} --mount --root umount -n {}",
            wg.display()
        ),
    )?;
    site.pair
        .wait_for_ha_verdict(standby, "protected")
        .map(drop)
}

/// Runs a program under a seccomp filter that fails one system call with `EPERM`. Arguments: its number, the command.
const DENY_SYSTEM_CALL: &str = "
import ctypes, os, struct, sys
LOAD_NUMBER, JEQ, RET, EPERM, ALLOW, PR_SET_SECCOMP, FILTER = 0x20, 0x15, 6, 0x50001, 0x7fff0000, 22, 2
steps = [(LOAD_NUMBER, 0, 0, 0), (JEQ, 0, 1, int(sys.argv[1])), (RET, 0, 0, EPERM), (RET, 0, 0, ALLOW)]
code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *it) for it in steps))
assert ctypes.CDLL(None).prctl(PR_SET_SECCOMP, FILTER, struct.pack('HP', len(steps), ctypes.addressof(code))) == 0
os.execv(sys.argv[2], sys.argv[2:])
";

pub(super) fn wireguard_works_without_bpf(sandbox: &Sandbox) -> Result<()> {
    let mut vpn = Vpn::start(sandbox)?;
    let branch = vpn.connect_branch(1, remote_address(1))?;
    let node = Member::Node(vpn.site.pair.active.other());
    vpn.site.pair.terminate(node)?;
    let mut command = Command::new(find_program("python3")?);
    command.args([
        "-c",
        DENY_SYSTEM_CALL,
        &nix::libc::SYS_bpf.to_string(),
        &program(),
    ]);
    vpn.site.pair.start_with_command(node, command)?;
    vpn.site.fail_active_node()?;
    ensure!(
        vpn.site
            .pair
            .log_tail(node, usize::MAX)
            .contains("slower than BPF"),
        "the node uses BPF"
    );
    vpn.check_transfers(&branch)
}
