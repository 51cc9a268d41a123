//! A lab host: a named network namespace with its devices and processes.

mod change;

use std::fmt::Display;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt;
use std::process::{Child, Command};
use std::sync::Arc;
use std::thread::JoinHandle;

use ipnet::IpNet;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::netns::{NamespaceError, NetNs};
use crate::sys::{self, Offload, OffloadState};
pub use change::{ChangeError, NetChange, UnknownUnicastPolicy, VethEnd};

/// A lab host: a named network namespace, which exists until its last clone and process are gone.
#[derive(Clone, Debug)]
pub struct Host {
    name: String,
    netns: Arc<NetNs>,
}

/// An error while creating or configuring a host.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The host's network namespace could not be created or entered.
    #[error("host {host} has no network namespace")]
    Namespace {
        /// The host's name.
        host: String,
        /// The underlying namespace error.
        #[source]
        source: NamespaceError,
    },
    /// The host's devices, addresses or routes could not be changed.
    #[error("cannot change the network configuration of host {host}")]
    Change {
        /// The host's name.
        host: String,
        /// The change that failed, and its cause.
        #[source]
        source: ChangeError,
    },
    /// The description of a host refers to something that does not exist.
    #[error("host {host} has no {what}")]
    Missing {
        /// The host's name.
        host: String,
        /// What the description refers to.
        what: String,
    },
    /// A kernel setting could not be written.
    #[error("host {host} cannot set {setting} to {value}")]
    Sysctl {
        /// The host's name.
        host: String,
        /// The setting below /proc/sys/net, with dots.
        setting: String,
        /// The value that could not be written.
        value: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// Offloads or queues of a device could not be set.
    #[error("host {host} cannot set offloads or queues of {device}")]
    Offload {
        /// The host's name.
        host: String,
        /// The device's name.
        device: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// A process could not be started.
    #[error("host {host} cannot start {program}")]
    Process {
        /// The host's name.
        host: String,
        /// The path of the executable.
        program: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

/// Sysctls of every new host: no duplicate address detection, no router solicitations or advertisements, and
/// unprivileged ICMP sockets.
const DEFAULT_SYSCTLS: [(&str, &str); 6] = [
    ("ipv6.conf.all.accept_dad", "0"),
    ("ipv6.conf.default.accept_dad", "0"),
    ("ipv6.conf.default.dad_transmits", "0"),
    ("ipv6.conf.default.accept_ra", "0"),
    ("ipv6.conf.default.router_solicitations", "0"),
    ("ipv4.ping_group_range", "0 0"),
];

impl Host {
    /// Creates a host with only a loopback device.
    pub fn new(name: &str) -> Result<Self, HostError> {
        let host = name.to_owned();
        let netns = NetNs::new().map_err(|source| HostError::Namespace { host, source })?;
        let host = Self::from_namespace(name, netns);
        for (setting, value) in DEFAULT_SYSCTLS {
            host.set_sysctl(setting, value)?;
        }
        host.apply(&[NetChange::Up("lo")])?;
        Ok(host)
    }

    /// Wraps an existing namespace, and changes nothing in it.
    pub(crate) fn from_namespace(name: &str, netns: NetNs) -> Self {
        Self {
            name: name.to_owned(),
            netns: Arc::new(netns),
        }
    }

    /// The host's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The host's network namespace.
    pub fn netns(&self) -> &NetNs {
        &self.netns
    }

    /// Runs `work` on a thread in the host's namespace and waits for it. Sockets that it creates stay in that
    /// namespace.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, HostError> {
        self.netns
            .run(work)
            .map_err(|source| self.namespace_error(source))
    }

    /// Spawns a thread in the host's namespace, without waiting for it.
    pub fn spawn_thread<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<JoinHandle<Result<T, NamespaceError>>, HostError> {
        self.netns
            .spawn_thread(name, work)
            .map_err(|source| self.namespace_error(source))
    }

    /// Starts a process in the host's namespace.
    pub fn spawn(&self, mut command: Command) -> Result<Child, HostError> {
        let namespace = self
            .netns
            .try_clone()
            .map_err(|source| self.namespace_error(source))?;
        sys::start_in_namespace(&mut command, namespace.into_descriptor());
        command.spawn().map_err(|source| HostError::Process {
            host: self.name.clone(),
            program: command.get_program().to_string_lossy().into_owned(),
            source,
        })
    }

    /// Whether `address` is currently assigned to the host, tested by binding a socket to it.
    pub fn has_address(&self, address: IpAddr) -> Result<bool, HostError> {
        self.run(|| std::net::UdpSocket::bind((address, 0)).is_ok())
    }

    /// Sends `SIGKILL` to every process in the host's namespace, and returns their number.
    ///
    /// All are stopped first, so that no child can react to its parent's death, as in a power failure.
    pub fn kill_all_processes(&self) -> Result<usize, HostError> {
        self.suspend_all_processes()?;
        self.signal_all_processes(Signal::SIGKILL)
    }

    /// Sends `SIGSTOP` to every process in the host's namespace. The kernel's network stack keeps running.
    pub fn suspend_all_processes(&self) -> Result<usize, HostError> {
        self.signal_all_processes(Signal::SIGSTOP)
    }

    /// Sends `SIGCONT` to every process in the host's namespace, which undoes [`Host::suspend_all_processes`]. Returns their number.
    pub fn resume_all_processes(&self) -> Result<usize, HostError> {
        self.signal_all_processes(Signal::SIGCONT)
    }

    fn signal_all_processes(&self, signal: Signal) -> Result<usize, HostError> {
        let entries = std::fs::read_dir("/proc")
            .map_err(|source| self.namespace_error(NamespaceError::Enter(source)))?;
        let own = std::process::id().cast_signed();
        let inside: Vec<_> = entries
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok())
            .filter(|process| *process != own && self.has_process(*process))
            .map(Pid::from_raw)
            .collect();
        for process in &inside {
            // The process may have exited in the meantime.
            let _gone = kill(*process, signal);
        }
        Ok(inside.len())
    }

    fn has_process(&self, process: i32) -> bool {
        let namespace = std::fs::metadata(format!("/proc/{process}/ns/net")).ok();
        namespace.is_some_and(|file| Some(file.ino()) == self.netns.inode())
    }

    /// Applies `changes` in order, up to the first that fails.
    pub fn apply(&self, changes: &[NetChange<'_>]) -> Result<(), HostError> {
        self.run(|| change::apply_changes(changes))?
            .map_err(|source| HostError::Change {
                host: self.name.clone(),
                source,
            })
    }

    /// Adds an address, such as `"192.0.2.7/24"`, to `device`. Without a length it is a host prefix.
    pub fn add_address(&self, device: &str, prefix: impl Display) -> Result<(), HostError> {
        self.apply(&[NetChange::Address(device, self.parse_prefix(prefix)?)])
    }

    /// Adds a route to the prefix `to`, which may be `"default"`.
    pub fn add_route(&self, to: impl Display, via: impl Display) -> Result<(), HostError> {
        let via = self.parse_prefix(via)?.addr();
        let to = match (to.to_string().as_str(), via) {
            ("default", IpAddr::V4(_)) => self.parse_prefix("0.0.0.0/0"),
            ("default", IpAddr::V6(_)) => self.parse_prefix("::/0"),
            (to, _) => self.parse_prefix(to),
        }?;
        self.apply(&[NetChange::Route { to, via }])
    }

    fn parse_prefix(&self, prefix: impl Display) -> Result<IpNet, HostError> {
        let text = prefix.to_string();
        let address = || text.parse::<IpAddr>().ok().map(IpNet::from);
        let prefix = text.parse().ok().or_else(address);
        prefix.ok_or_else(|| self.missing(format!("valid address in '{text}'")))
    }

    pub(crate) fn missing(&self, what: String) -> HostError {
        let host = self.name.clone();
        HostError::Missing { host, what }
    }

    /// Writes a kernel setting below `/proc/sys/net`, its path written with dots.
    pub fn set_sysctl(&self, setting: &str, value: &str) -> Result<(), HostError> {
        let file = format!("/proc/sys/net/{}", setting.replace('.', "/"));
        self.run(|| std::fs::write(&file, value))?
            .map_err(|source| HostError::Sysctl {
                host: self.name.clone(),
                setting: setting.to_owned(),
                value: value.to_owned(),
                source,
            })
    }

    /// Enables IPv4 and IPv6 forwarding in the host's kernel.
    pub fn enable_forwarding(&self) -> Result<(), HostError> {
        self.set_sysctl("ipv4.ip_forward", "1")?;
        self.set_sysctl("ipv6.conf.all.forwarding", "1")
    }

    /// Disables checksum and segmentation offloads on `device`, so that its frames have valid checksums and fit the
    /// MTU, as a user-space forwarder requires.
    pub fn disable_offloads(&self, device: &str) -> Result<(), HostError> {
        const OFFLOADS_TO_DISABLE: [Offload; 4] = [
            // Segmentation first: it depends on the checksum offload.
            Offload::TcpSegmentation,
            Offload::GenericSegmentation,
            Offload::GenericReceive,
            Offload::TransmitChecksum,
        ];
        let switch_off = || -> io::Result<()> {
            let socket = std::net::UdpSocket::bind("127.0.0.1:0")?;
            for offload in OFFLOADS_TO_DISABLE {
                sys::set_offload(socket.as_fd(), device, offload, OffloadState::Off)?;
            }
            Ok(())
        };
        self.run(switch_off)?
            .map_err(|source| self.offload_error(device, source))
    }

    /// Enables GRO on `device`. A veth accepts frames redirected by XDP only with GRO on.
    pub fn enable_gro(&self, device: &str) -> Result<(), HostError> {
        let switch_on = || -> io::Result<()> {
            let socket = std::net::UdpSocket::bind("127.0.0.1:0")?;
            let batches = Offload::GenericReceive;
            sys::set_offload(socket.as_fd(), device, batches, OffloadState::On)
        };
        self.run(switch_on)?
            .map_err(|source| self.offload_error(device, source))
    }

    /// Sets the number of receive and transmit queues of `device`, so that each core can have its own.
    pub fn set_queue_count(&self, device: &str, queues: u32) -> Result<(), HostError> {
        let set = || -> io::Result<()> {
            let socket = std::net::UdpSocket::bind("127.0.0.1:0")?;
            sys::set_queue_count(socket.as_fd(), device, queues)
        };
        self.run(set)?
            .map_err(|source| self.offload_error(device, source))
    }

    fn offload_error(&self, device: &str, source: io::Error) -> HostError {
        HostError::Offload {
            host: self.name.clone(),
            device: device.to_owned(),
            source,
        }
    }

    fn namespace_error(&self, source: NamespaceError) -> HostError {
        HostError::Namespace {
            host: self.name.clone(),
            source,
        }
    }
}
