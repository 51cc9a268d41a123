//! Runs two nodes and a witness as processes in the pair topology.
//!
//! Each member has a directory with its `node.toml`, the files it references, its data, its log and its API
//! socket, `tandem.sock`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

use crate::host::HostError;
use crate::observe::{HaView, ObserveError, ShowClient};
use crate::operator::CommandClient;
use crate::process::{Process, ProcessError, resident_bytes};
use crate::topology::{PairNetwork, Side};
use crate::traffic::unix_nanos;

/// A member of the lab cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Member {
    /// One of the two nodes, identified by its side.
    Node(Side),
    /// The witness, which votes in Raft but forwards no traffic.
    Witness,
}

impl Member {
    /// All three members in start order. The witness is first, because its vote is needed for a quorum.
    pub const ALL: [Self; 3] = [Self::Witness, Self::Node(Side::A), Self::Node(Side::B)];

    /// The member's name, also used for its directory.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Node(side) => side.name(),
            Self::Witness => "witness",
        }
    }

    /// The kind of member, which is also the `tandem` subcommand that runs it.
    pub const fn kind(self) -> &'static str {
        match self {
            Self::Node(_) => "node",
            Self::Witness => "witness",
        }
    }
}

/// A file to write into a member's directory.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberFile {
    /// The file name, relative to the member's directory.
    pub name: &'static str,
    /// The file's contents.
    pub text: String,
}

/// An error while controlling the lab cluster.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// A member's files could not be written.
    #[error("cannot write {path}")]
    WriteFile {
        /// The path that could not be written.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// A process could not be started or ended.
    #[error("a member's process failed")]
    Process(#[from] ProcessError),
    /// A link could not be cut or restored.
    #[error("a member's links failed")]
    Host(#[from] HostError),
    /// A member process exited unexpectedly.
    #[error("{member} exited unexpectedly ({status}); end of its log:\n{log_tail}")]
    Exited {
        /// The member's name.
        member: &'static str,
        /// The exit status.
        status: String,
        /// The last lines of the member's log.
        log_tail: String,
    },
}

/// A lab cluster: the virtual network and the processes of two nodes and a witness.
#[derive(Debug)]
pub struct Cluster {
    network: PairNetwork,
    program: PathBuf,
    directory: PathBuf,
    members: Vec<(Member, Process)>,
    /// The process of a node that was halted but not yet killed.
    halted_process: Option<Process>,
}

impl Cluster {
    /// Writes the files of all members below `directory`; starts nothing yet.
    pub fn create_without_starting(
        network: PairNetwork,
        program: &Path,
        directory: &Path,
        files: impl Fn(Member, &Path) -> Vec<MemberFile>,
    ) -> Result<Self, ClusterError> {
        for member in Member::ALL {
            let home = directory.join(member.name());
            with_write_error_context(&home, |home| fs::create_dir_all(home))?;
            for file in files(member, &home) {
                with_write_error_context(&home.join(file.name), |path| {
                    fs::write(path, &file.text)
                })?;
            }
        }
        Ok(Self {
            network,
            program: program.to_owned(),
            directory: directory.to_owned(),
            members: Vec::new(),
            halted_process: None,
        })
    }

    /// The cluster's virtual network.
    pub fn network(&self) -> &PairNetwork {
        &self.network
    }

    /// A member's directory.
    pub fn member_directory(&self, member: Member) -> PathBuf {
        self.directory.join(member.name())
    }

    /// The path of a member's API socket.
    pub fn api_socket(&self, member: Member) -> PathBuf {
        self.member_directory(member).join("tandem.sock")
    }

    /// Starts a member's process without changing its links.
    pub fn start(&mut self, member: Member) -> Result<(), ClusterError> {
        let home = self.member_directory(member);
        let mut command = Command::new(&self.program);
        command
            .arg(member.kind())
            .arg("--config")
            .arg(home.join("node.toml"));
        let host = match member {
            Member::Node(side) => &self.network.node(side).host,
            Member::Witness => &self.network.witness,
        };
        let process = Process::start(host, member.name(), command, &home.join("log"))?;
        self.members.push((member, process));
        Ok(())
    }

    /// Simulates a power failure of a node: sends `SIGKILL` and cuts all its links. Returns the time in Unix
    /// nanoseconds.
    pub fn kill_and_cut_links(&mut self, side: Side) -> Result<u64, ClusterError> {
        let mut killed = self.take_process(Member::Node(side));
        let at = unix_nanos();
        if let Some(process) = &mut killed {
            process.send_sigkill()?;
        }
        self.network.cut_all_node_links(side)?;
        if let Some(mut process) = killed {
            process.kill()?;
        }
        Ok(at)
    }

    /// Simulates a power failure of a node with a large table: stops its process and cuts its links. Killing it would
    /// make the kernel free its memory on the survivors' cores, and lengthen the outage. Returns the time in Unix
    /// nanoseconds.
    pub fn suspend_and_cut_links(&mut self, side: Side) -> Result<u64, ClusterError> {
        let halted = self.take_process(Member::Node(side));
        let at = unix_nanos();
        if let Some(process) = &halted {
            process.suspend()?;
        }
        self.network.cut_all_node_links(side)?;
        self.halted_process = halted;
        Ok(at)
    }

    /// Kills a member's process without changing its links. Returns the time in Unix nanoseconds.
    pub fn kill(&mut self, member: Member) -> Result<u64, ClusterError> {
        let at = unix_nanos();
        if let Some(mut process) = self.take_process(member) {
            process.kill()?;
        }
        Ok(at)
    }

    /// Restarts a failed node and restores its links.
    pub fn restart_and_restore_links(&mut self, side: Side) -> Result<(), ClusterError> {
        if let Some(mut process) = self.halted_process.take() {
            process.kill()?;
        }
        self.network.restore_all_node_links(side)?;
        self.start(Member::Node(side))
    }

    /// Fails if a member process has exited unexpectedly.
    pub fn check_running(&mut self) -> Result<(), ClusterError> {
        for (member, process) in &mut self.members {
            if let Some(status) = process.try_wait()? {
                return Err(ClusterError::Exited {
                    member: member.name(),
                    status: status.to_string(),
                    log_tail: process.log_tail(20),
                });
            }
        }
        Ok(())
    }

    /// The resident memory of a member's process, in bytes.
    pub fn memory_bytes(&self, member: Member) -> anyhow::Result<u64> {
        resident_bytes(self.process_id(member)?)
    }

    /// The id of a member's process.
    pub fn process_id(&self, member: Member) -> anyhow::Result<u32> {
        let mut members = self.members.iter();
        let found = members.find(|(name, _)| *name == member);
        let (_, process) = found.with_context(|| format!("{} is not running", member.name()))?;
        Ok(process.id())
    }

    /// Queries a node's HA status through its API socket.
    pub fn ha_status(&self, side: Side) -> Result<HaView, ObserveError> {
        self.show_client(side).ha_status()
    }

    /// A read-only client for a node's API socket.
    pub fn show_client(&self, side: Side) -> ShowClient {
        ShowClient::new(&self.program, &self.api_socket(Member::Node(side)))
    }

    /// The value of one of a node's session metrics.
    pub fn session_metric(&self, side: Side, metric: &str) -> anyhow::Result<f64> {
        let figure = self.show_client(side).session_metric(metric)?;
        figure.with_context(|| format!("node {} does not report {metric}", side.name()))
    }

    /// A client that runs operator commands on a node's API socket.
    pub fn command_client(&self, side: Side) -> CommandClient {
        CommandClient::new(&self.program, &self.api_socket(Member::Node(side)))
    }

    fn take_process(&mut self, member: Member) -> Option<Process> {
        let position = self.members.iter().position(|(name, _)| *name == member)?;
        Some(self.members.swap_remove(position).1)
    }
}

fn with_write_error_context(
    path: &Path,
    action: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<(), ClusterError> {
    action(path).map_err(|source| ClusterError::WriteFile {
        path: path.to_owned(),
        source,
    })
}
