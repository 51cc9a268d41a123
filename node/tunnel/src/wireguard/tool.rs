//! Runs `wg` in a tunnel's namespace.
//!
//! Changes use `wg set`, because `wg syncconf` empties and refills the allowed IPs of every peer, which loses packets.
//! Secret keys are passed as files in a private tmpfs, which exists only during the command.

use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use config::key_pair::{PrivateKey, PublicKey};
use ipnet::IpNet;
use nix::mount::{MntFlags, umount2};
use runtime::daemon::{Namespace, mount_tmpfs};
use tokio::process::Command;

use super::dump::Dump;
use super::peer::Change;
use super::peers::DeviceChanges;
use crate::programs;

pub(super) const PROGRAM: &str = "wg";
/// The name of the WireGuard device in every tunnel's namespace.
pub(super) const DEVICE: &str = "wg0";
/// The only directory that Ubuntu's AppArmor profile lets `wg` read.
const KEY_DIRECTORY: &str = "/etc/wireguard";
const SHOW_TIMEOUT: Duration = Duration::from_secs(4);
/// The kernel waits for an RCU grace period for each peer that it removes.
const SET_TIMEOUT_PER_CHANGE: Duration = Duration::from_millis(20);
/// Keeps the command line well below the kernel's limit.
const MAX_CHANGES_PER_COMMAND: usize = 512;

/// Reads the state of the device.
pub(super) async fn show(namespace: &Namespace) -> io::Result<Dump> {
    let output = Invocation::new(&["show", DEVICE, "dump"])
        .run(namespace, SHOW_TIMEOUT)
        .await?;
    Dump::parse(&String::from_utf8_lossy(&output)).map_err(io::Error::other)
}

/// Applies `changes`, if there are any. After an error, the device may have some of them.
pub(super) async fn set(namespace: &Namespace, changes: &DeviceChanges) -> io::Result<()> {
    if changes.private_key.is_some() || changes.listen_port.is_some() {
        let mut invocation = Invocation::new(&["set", DEVICE]);
        invocation.push_secret("private-key", changes.private_key.as_ref());
        invocation.push("listen-port", changes.listen_port);
        invocation.run(namespace, SHOW_TIMEOUT).await?;
    }
    for chunk in changes.peers.chunks(MAX_CHANGES_PER_COMMAND) {
        let (mut invocation, mut timeout) = (Invocation::new(&["set", DEVICE]), SHOW_TIMEOUT);
        for (peer, change) in chunk {
            invocation.push_change(peer, change);
            timeout += SET_TIMEOUT_PER_CHANGE;
        }
        invocation.run(namespace, timeout).await?;
    }
    Ok(())
}

struct Invocation {
    arguments: Vec<String>,
    key_files: Vec<(String, PrivateKey)>,
}

impl Invocation {
    fn new(arguments: &[&str]) -> Self {
        Self {
            arguments: arguments.iter().map(ToString::to_string).collect(),
            key_files: Vec::new(),
        }
    }

    fn push(&mut self, option: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.arguments
                .extend([option.to_owned(), value.to_string()]);
        }
    }

    fn push_secret(&mut self, option: &str, key: Option<&PrivateKey>) {
        if let Some(key) = key {
            let path = format!("{KEY_DIRECTORY}/{}", self.key_files.len());
            self.push(option, Some(&path));
            self.key_files.push((path, key.clone()));
        }
    }

    fn push_allowed_ips(&mut self, prefixes: &[IpNet]) {
        let prefixes: Vec<_> = prefixes.iter().map(IpNet::to_string).collect();
        self.push("allowed-ips", Some(prefixes.join(",")));
    }

    fn push_change(&mut self, peer: &PublicKey, change: &Change) {
        self.push("peer", Some(peer));
        match change {
            Change::Remove => self.arguments.push("remove".to_owned()),
            Change::Add {
                pre_shared_key,
                endpoint,
                allowed_ips,
            } => {
                self.push_secret("preshared-key", pre_shared_key.as_ref());
                self.push("endpoint", *endpoint);
                self.push_allowed_ips(allowed_ips);
            }
            Change::AllowedIps(prefixes) => self.push_allowed_ips(prefixes),
            Change::Endpoint(endpoint) => self.push("endpoint", Some(endpoint)),
            Change::KeepaliveSeconds(interval) => self.push("persistent-keepalive", Some(interval)),
        }
    }

    async fn run(self, namespace: &Namespace, timeout: Duration) -> io::Result<Vec<u8>> {
        let has_key_files = !self.key_files.is_empty();
        if has_key_files {
            let mount = || mount_tmpfs(KEY_DIRECTORY, "mode=700");
            namespace.run(mount).await?;
        }
        let finished = async {
            let child = namespace.run(|| self.spawn()).await?;
            child.wait_with_output().await
        };
        let finished = tokio::time::timeout(timeout, finished).await;
        if has_key_files {
            let unmount = || Ok(umount2(KEY_DIRECTORY, MntFlags::MNT_DETACH)?);
            namespace.run(unmount).await?;
        }
        let no_answer =
            |_| io::Error::new(io::ErrorKind::NotConnected, "the device does not answer");
        let output = finished.map_err(no_answer)??;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let message = String::from_utf8_lossy(&output.stderr);
        let message = format!("wg failed ({}): {}", output.status, message.trim());
        Err(io::Error::new(io::ErrorKind::NotConnected, message))
    }

    fn spawn(self) -> io::Result<tokio::process::Child> {
        for (path, key) in &self.key_files {
            fs::write(path, key.to_base64())?;
        }
        Command::new(programs::find(PROGRAM).ok_or(io::ErrorKind::NotFound)?)
            .args(self.arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
    }
}

/// Whether `wg` ran but could not talk to the device.
pub(super) fn is_device_failure(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotConnected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pre_shared_key_is_passed_as_a_file() {
        let key = PrivateKey::from_bytes([7; 32]);
        let add = Change::Add {
            pre_shared_key: Some(key.clone()),
            endpoint: None,
            allowed_ips: Vec::new(),
        };
        let mut invocation = Invocation::new(&[]);
        invocation.push_change(&key.public_key(), &add);
        assert_eq!(
            invocation.arguments[2..],
            ["preshared-key", "/etc/wireguard/0", "allowed-ips", ""]
        );
        assert_eq!(invocation.key_files, [("/etc/wireguard/0".to_owned(), key)]);
    }
}
