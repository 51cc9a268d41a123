//! The mDNS relay, between Avahi daemons in the VLANs of a trunk.

use std::net::{Ipv4Addr, UdpSocket};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::sockets::expect_no_datagram;
use integration::{Pair, packages, wait};
use lab::VlanTrunk;
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::{HostSpec, authority_config};
use lab::topology::Side;
use wire::mdns::{GROUP_V4, PORT};

use crate::router;

pub(crate) const CASES: &[Case] = &[case!(
    avahi_finds_a_service_in_another_vlan_before_and_after_a_node_failure
)];

/// Runs Avahi with a private `/run`, so that it meets no other instance. Its user maps to root, which is the only user
/// in an unprivileged sandbox.
const AVAHI_START_COMMAND: &str = "mount -t tmpfs tmpfs /run && mount --bind passwd /etc/passwd && mount --bind group /etc/group \
    && exec \"$0\" --file avahi.conf --no-drop-root --no-chroot --no-rlimits";

/// An Avahi daemon on a lab host, with a message bus of its own.
struct Avahi {
    host: Host,
    directory: PathBuf,
    processes: Vec<Process>,
}

impl Avahi {
    fn start(pair: &Pair, host: Host) -> Result<Self> {
        let directory = pair.directory().join(host.name());
        std::fs::create_dir(&directory)?;
        write_avahi_files(&directory, host.name())?;
        let mut avahi = Self {
            host,
            directory,
            processes: Vec::new(),
        };
        avahi.spawn("dbus-daemon", &["--config-file=bus.conf", "--nofork"])?;
        // The socket file exists before the bus listens, and Avahi exits if its one attempt to connect fails.
        let bus = avahi.directory.join("bus");
        wait::until("the bus", || Ok(Some(UnixStream::connect(&bus)?)))?;
        let daemon = packages::find_program("avahi-daemon")?;
        let daemon = daemon.to_string_lossy();
        avahi.spawn(
            "unshare",
            &["--mount", "sh", "-c", AVAHI_START_COMMAND, &daemon],
        )?;
        Ok(avahi)
    }

    fn command(&self, program: &str, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(packages::find_program(program)?);
        let bus = format!("unix:path={}/bus", self.directory.display());
        command.args(arguments).current_dir(&self.directory);
        command.env("DBUS_SYSTEM_BUS_ADDRESS", bus);
        Ok(command)
    }

    fn spawn(&mut self, program: &str, arguments: &[&str]) -> Result<()> {
        let (command, log) = (
            self.command(program, arguments)?,
            self.directory.join("log"),
        );
        let process = Process::start(&self.host, program, command, &log)?;
        self.processes.push(process);
        Ok(())
    }

    /// Waits until the printer in VLAN 20 is found and resolved through both families.
    fn wait_for_printer(&self) -> Result<()> {
        wait::until_true("the printer", || {
            let mut browse = self.command("avahi-browse", &["-prt", "_ipp._tcp"])?;
            browse.stdout(Stdio::piped()).stderr(Stdio::null());
            let found = String::from_utf8(self.host.spawn(browse)?.wait_with_output()?.stdout)?;
            let log = std::fs::read_to_string(self.directory.join("log"))?;
            for (family, address) in [("IPv4", "198.19.20.100"), ("IPv6", "2001:db8:20::100")] {
                let (start, end) = (
                    format!("=;lan0;{family};laser;"),
                    format!(";{address};631;"),
                );
                let is_printer = |line: &str| line.starts_with(&start) && line.contains(&end);
                ensure!(found.lines().any(is_printer), "{found}\n{log}");
            }
            Ok(true)
        })
    }
}

fn write_avahi_files(directory: &Path, name: &str) -> Result<()> {
    let avahi = format!(
        "[server]\nhost-name={name}\nallow-interfaces=lan0\n[wide-area]\nenable-wide-area=no\n\
         [publish]\npublish-aaaa-on-ipv4=no\n"
    );
    let bus = format!(
        "<busconfig><listen>unix:path={}/bus</listen><policy context='default'><allow own='*'/>\
         <allow send_destination='*'/><allow receive_sender='*'/></policy></busconfig>",
        directory.display()
    );
    for (file, text) in [
        ("avahi.conf", avahi.as_str()),
        ("bus.conf", &bus),
        ("passwd", "avahi:x:0:0::/:/bin/false\n"),
        ("group", "avahi:x:0:\n"),
    ] {
        std::fs::write(directory.join(file), text)?;
    }
    Ok(())
}

/// Commits the VLANs 10, 20 and 30, and then a relay between the first two.
fn configure_vlans(pair: &Pair, active: Side) -> Result<()> {
    let (mut vlans, mut relay) = (Vec::new(), Vec::new());
    for (node, vlan) in ["a", "b"]
        .into_iter()
        .flat_map(|it| [(it, 10), (it, 20), (it, 30)])
    {
        let path =
            format!("router pair node {node} device-interface lan network-interface v{vlan}");
        vlans.extend([
            format!("{path} vlan {vlan}"),
            format!("{path} address 198.19.{vlan}.1 prefix-length 24"),
            format!("{path} address 2001:db8:{vlan}::1 prefix-length 64"),
        ]);
        relay.extend((vlan != 30).then(|| format!("{path} mdns-relay home")));
    }
    for lines in [vlans, relay] {
        pair.commit_lines(active, &authority_config(&lines.join("\n")))?;
    }
    pair.wait_for_same_config().map(drop)
}

fn add_host(pair: &Pair, name: &str, (vlan, number): (u16, u8)) -> Result<Host> {
    let host = HostSpec::new(name)
        .port(&format!("lan-{vlan}"), "lan0")
        .address(format!("198.19.{vlan}.{number}/24"))
        .address(format!("2001:db8:{vlan}::{number}/64"))
        .gateway(format!("198.19.{vlan}.1"));
    pair.add_host(&host)
}

fn mdns_socket(host: &Host) -> Result<UdpSocket> {
    let socket = host.run(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT)))??;
    socket.join_multicast_v4(&GROUP_V4, &Ipv4Addr::UNSPECIFIED)?;
    Ok(socket)
}

/// Floods the relay with truncated messages, until it has counted them and limited their sender.
fn flood_with_malformed_messages(pair: &Pair, active: Side, guest: &Host) -> Result<()> {
    let socket = mdns_socket(guest)?;
    wait::until_true("the drops", || {
        for _ in 0..300 {
            socket.send_to(b"\0\0\0\0\0\x01\0\0\0\0\0\0\x3f", (GROUP_V4, PORT))?;
        }
        let has_drops = |reason| pair.drop_count(active, reason).map(|it| it > 0);
        Ok(has_drops("mdns-malformed")? && has_drops("punt-rate-limited")?)
    })?;
    let alarms = pair.wait_for_alarm(active, "host-limit")?;
    let names_guest = |it: &String| it.contains("198.19.10.66") && it.contains("mdns-messages");
    ensure!(alarms.iter().any(names_guest), "{alarms:?}");
    Ok(())
}

fn avahi_finds_a_service_in_another_vlan_before_and_after_a_node_failure(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    let _trunk = VlanTrunk::new(&pair.network.switch, "lan", &[10, 20, 30])?;
    configure_vlans(&pair, active)?;
    let outsider = add_host(&pair, "outsider", (30, 100))?;
    let unrelayed = mdns_socket(&outsider)?;

    let mut printer = Avahi::start(&pair, add_host(&pair, "printer", (20, 100))?)?;
    printer.spawn("avahi-publish", &["-f", "-s", "laser", "_ipp._tcp", "631"])?;
    let laptop = Avahi::start(&pair, add_host(&pair, "laptop", (10, 100))?)?;
    laptop.wait_for_printer()?;
    drop(laptop);
    let sent_by = |side| -> Result<bool> {
        let stats = pair.show_nonempty_array(side, "stats mdns", "stats")?;
        let mut values = stats.iter().filter_map(|it| it.get("value")?.as_f64());
        Ok(values.any(|it| it > 0.0))
    };
    ensure!(
        sent_by(active)? && !sent_by(active.other())?,
        "only the active node relays"
    );
    let guest = add_host(&pair, "guest", (10, 66))?;
    flood_with_malformed_messages(&pair, active, &guest)?;

    // A host with an empty cache must query through the other node, which has no quorum.
    pair.kill(Member::Witness)?;
    pair.power_off(active)?;
    let phone = Avahi::start(&pair, add_host(&pair, "phone", (10, 101))?)?;
    phone.wait_for_printer()?;
    expect_no_datagram(&unrelayed, Duration::from_millis(100))
}
