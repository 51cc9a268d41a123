//! Keeps the list of closed ports: the devices on which the kernel's IP stack is off.
//!
//! The list is a sysctl file. The package links it into `sysctl.d`, and systemd applies it early in the boot and whenever
//! udev adds a device. A device enters the list with the first configuration that names it, and leaves it only by
//! [`release`].

mod connections;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use config::valid::Node;
use context::identity::NodeIdentity;
use context::running::RunningConfig;
use runtime::actor::{Actor, Event};
use runtime::files::{self, ReadAccess};
use runtime::watch;
use types::Instant;

const SYSCTL_FILE_HEADER: &str =
    "# Closes Tandem's ports to this machine's IP stack. 'tandem release-port DEVICE' opens one.\n";
/// The interval for checking the closed ports that the data plane does not watch, and for retrying after an error.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

pub fn sysctl_file_path(node_toml: &Path) -> PathBuf {
    node_toml.with_extension("sysctl")
}

/// The result of [`close`].
pub struct ClosedPorts {
    /// All devices in the list.
    pub listed: BTreeSet<String>,
    /// The listed devices that are still open because they carry a connection, such as the operator's login.
    pub in_use: Vec<String>,
    /// The first failure to write the list or a sysctl.
    pub error: Option<anyhow::Error>,
}

/// Adds `devices` to the list in `file`, and closes all listed devices now.
pub fn close<'a>(file: &Path, devices: impl IntoIterator<Item = &'a str>) -> ClosedPorts {
    let _lock = lock(file);
    let before = read_list(file);
    let mut listed = before.as_ref().cloned().unwrap_or_default();
    let devices = devices.into_iter().filter(|it| is_literal_device_name(it));
    listed.extend(devices.map(str::to_owned));
    let written = before.and_then(|it| {
        if it == listed {
            Ok(())
        } else {
            write_list(file, &listed)
        }
    });
    let (mut error, mut in_use) = (written.err(), Vec::new());
    for device in &listed {
        let mut open = forwarding::ip_disabling_sysctls(device);
        open.retain(|(key, wanted)| read_sysctl(key).is_some_and(|it| it != *wanted));
        if !open.is_empty() && connections::has_tcp_connection(device) {
            in_use.push(device.clone());
            continue;
        }
        for (key, value) in open {
            error = error.or(write_sysctl(&key, value).err());
        }
    }
    ClosedPorts {
        listed,
        in_use,
        error,
    }
}

/// Removes `device` from the list in `file`, and gives it the kernel's settings for new devices.
pub fn release(file: &Path, device: &str) -> anyhow::Result<()> {
    let _lock = lock(file);
    let mut listed = read_list(file)?;
    ensure!(
        listed.remove(device),
        "{device:?} is not a closed port: {} does not list it",
        file.display()
    );
    write_list(file, &listed)?;
    let defaults = forwarding::ip_disabling_sysctls("default");
    // In this order, IPv6 is enabled after `accept_ra` has its value.
    let settings = forwarding::ip_disabling_sysctls(device)
        .into_iter()
        .zip(defaults)
        .rev();
    for ((key, _), (default, _)) in settings {
        if let Some(value) = read_sysctl(&key).and_then(|_| read_sysctl(&default)) {
            write_sysctl(&key, &value)?;
        }
    }
    Ok(())
}

/// Excludes other changes of the list. Without the lock, a node could close a device just after its release.
fn lock(file: &Path) -> Option<File> {
    let directory = File::open(std::path::absolute(file).ok()?.parent()?).ok()?;
    directory.lock().ok().map(|()| directory)
}

fn read_list(file: &Path) -> anyhow::Result<BTreeSet<String>> {
    match files::read_bytes(file) {
        Ok(bytes) => Ok(parse_list(&String::from_utf8_lossy(&bytes))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
    }
}

fn parse_list(text: &str) -> BTreeSet<String> {
    let keys = text
        .lines()
        .filter_map(|it| it.strip_prefix("-net/ipv4/conf/"));
    let devices = keys.filter_map(|it| Some(it.split_once('/')?.0));
    let devices = devices.filter(|it| is_literal_device_name(it));
    devices.map(str::to_owned).collect()
}

fn render_list(devices: &BTreeSet<String>) -> String {
    let lines = devices.iter().flat_map(|it| sysctl_lines(it));
    let mut text = SYSCTL_FILE_HEADER.to_owned();
    text.extend(lines.map(|line| line + "\n"));
    text
}

fn write_list(file: &Path, devices: &BTreeSet<String>) -> anyhow::Result<()> {
    Ok(files::replace(
        file,
        &render_list(devices),
        ReadAccess::Everybody,
    )?)
}

/// The value of a sysctl; `None` if its device or its address family does not exist.
fn read_sysctl(key: &str) -> Option<String> {
    let text = std::fs::read_to_string(Path::new("/proc/sys").join(key));
    text.ok().map(|it| it.trim().to_owned())
}

fn write_sysctl(key: &str, value: &str) -> anyhow::Result<()> {
    std::fs::write(Path::new("/proc/sys").join(key), value)
        .with_context(|| format!("cannot set {key} to {value}"))
}

/// Closes the listed ports and those of `node` while a node starts, so that they are closed even if the start fails.
pub fn close_at_startup(file: &Path, node: Option<&Node>) {
    if let Some(error) = close(file, node.into_iter().flat_map(data_plane_devices)).error {
        tracing::warn!(error = format!("{error:#}"), "cannot close the ports");
    }
}

/// The actor that adds the ports of each commit to the list, and keeps those that have left the configuration closed.
pub struct PortCloser {
    file: PathBuf,
    site: NodeIdentity,
    running: watch::Receiver<RunningConfig>,
    /// The devices that an error may have kept out of the list.
    unrecorded: BTreeSet<String>,
    recheck_at: Option<Instant>,
}

impl PortCloser {
    pub const fn new(
        file: PathBuf,
        site: NodeIdentity,
        running: watch::Receiver<RunningConfig>,
    ) -> Self {
        Self {
            file,
            site,
            running,
            unrecorded: BTreeSet::new(),
            recheck_at: None,
        }
    }
}

impl Actor for PortCloser {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.running.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.recheck_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        let running = self.running.get_and_mark_seen();
        let located = self.site.find_router_and_node(running.valid.committed());
        let nodes = located.into_iter().map(|(_, node)| node);
        let configured: BTreeSet<_> = nodes.flat_map(data_plane_devices).collect();
        let mut wanted = std::mem::take(&mut self.unrecorded);
        let had_failed = !wanted.is_empty();
        wanted.extend(configured.iter().map(|it| (*it).to_owned()));
        let (file, devices) = (self.file.clone(), wanted.clone());
        let closing = move || close(&file, devices.iter().map(String::as_str));
        let Ok(closed) = tokio::task::spawn_blocking(closing).await else {
            return;
        };
        if let Some(error) = &closed.error {
            self.unrecorded = wanted;
            if !had_failed {
                tracing::warn!(error = format!("{error:#}"), "cannot close the ports");
            }
        }
        let is_watched = |device: &String| configured.contains(device.as_str());
        let is_done = closed.error.is_none()
            && closed.in_use.is_empty()
            && closed.listed.iter().all(is_watched);
        self.recheck_at = (!is_done).then_some(now + RECHECK_INTERVAL);
    }
}

/// The Linux devices of `node` on which the kernel's IP stack is disabled at boot. Host interfaces and tunnels are
/// omitted, because they exist only while the node runs.
pub(crate) fn data_plane_devices(node: &Node) -> impl Iterator<Item = &str> {
    let enabled = node.device_interfaces.iter();
    let enabled = enabled.filter(|it| !it.is_created_by_node());
    let disabled = node.disabled_linux_devices.iter();
    enabled
        .map(|it| &it.linux_device_name)
        .chain(disabled.filter(|it| !forwarding::is_used_by_host(it)))
        .map(String::as_str)
}

/// The sysctl lines that disable the kernel's IP stack on `device`. Their `-` prefix makes sysctl ignore a device that
/// does not exist yet.
pub(crate) fn sysctl_lines(device: &str) -> impl Iterator<Item = String> + use<> {
    let sysctls = forwarding::ip_disabling_sysctls(device).into_iter();
    sysctls.map(|(key, value)| format!("-{key} = {value}"))
}

/// Whether sysctl reads `device` as the name of one device, and not as a pattern, `all` or `default`.
fn is_literal_device_name(device: &str) -> bool {
    !["", ".", "..", "all", "default"].contains(&device)
        && !device.contains(['*', '?', '[', '{', '\\', '='])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_of_closed_ports_round_trips_and_a_truncated_one_names_no_other_device() {
        let devices = BTreeSet::from(["eth0", "eth0.10", "wan-1", "en_p1"].map(str::to_owned));
        let text = render_list(&devices);
        assert_eq!(parse_list(&text), devices);
        for length in 0..text.len() {
            assert!(parse_list(&text[..length]).is_subset(&devices));
        }
    }

    #[test]
    fn patterns_and_host_wide_settings_are_no_ports() {
        let lines = ["all", "default", "..", "eth*"]
            .into_iter()
            .flat_map(sysctl_lines);
        assert_eq!(
            parse_list(&lines.collect::<Vec<_>>().join("\n")),
            BTreeSet::new()
        );
    }
}
