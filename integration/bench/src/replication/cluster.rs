//! The measured cluster: active node, standby, witness.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use runtime::Clock;

use super::member::issue_certificates;
use super::network::MemberNetwork;
use super::protocol::{MemberReport, OfferedLoad};
use super::remote::MemberProcess;
use lab::sandbox::Sandbox;

/// The member ID of the active node.
pub(super) const ACTIVE_MEMBER_ID: u8 = 1;
/// The member ID of the standby node.
pub(super) const STANDBY_MEMBER_ID: u8 = 2;
/// The member ID of the witness.
pub(super) const WITNESS_MEMBER_ID: u8 = 3;
/// Time limit for the members to form a cluster.
const CLUSTER_FORMATION_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The three member processes of the replication benchmark: active node, standby and witness.
pub(super) struct BenchCluster<'a> {
    network: &'a MemberNetwork,
    program: PathBuf,
    directory: PathBuf,
    clock: Clock,
    members: [MemberProcess; 3],
    witness_peak_memory_bytes: u64,
}

impl<'a> BenchCluster<'a> {
    /// Starts the three members in a new directory and waits until they have formed a cluster.
    pub(super) fn start(
        network: &'a MemberNetwork,
        sandbox: &Sandbox,
        name: &str,
        clock: Clock,
    ) -> anyhow::Result<Self> {
        let program = sandbox.current_executable().to_owned();
        let directory = sandbox.directory().join(name);
        issue_certificates(&directory, clock)?;
        let start = |number| {
            let host = network.host(number).context("a host for each member")?;
            MemberProcess::start(number, host, &program, &directory)
        };
        let members = [
            start(ACTIVE_MEMBER_ID)?,
            start(STANDBY_MEMBER_ID)?,
            start(WITNESS_MEMBER_ID)?,
        ];
        let mut cluster = Self {
            network,
            program,
            directory,
            clock,
            members,
            witness_peak_memory_bytes: 0,
        };
        cluster.wait_until(
            "the members form a cluster",
            CLUSTER_FORMATION_TIMEOUT,
            |cluster| {
                let active = cluster.status(ACTIVE_MEMBER_ID)?;
                let formed =
                    active.healthy && active.voters == 3 && active.leader == Some(ACTIVE_MEMBER_ID);
                Ok(formed && cluster.status(STANDBY_MEMBER_ID)?.healthy)
            },
        )?;
        Ok(cluster)
    }

    fn member(&mut self, number: u8) -> &mut MemberProcess {
        let [active, standby, witness] = &mut self.members;
        match number {
            ACTIVE_MEMBER_ID => active,
            STANDBY_MEMBER_ID => standby,
            _ => witness,
        }
    }

    pub(super) fn status(&mut self, number: u8) -> anyhow::Result<MemberReport> {
        self.member(number).status()
    }

    pub(super) fn set_load(&mut self, offer: OfferedLoad) -> anyhow::Result<()> {
        self.member(ACTIVE_MEMBER_ID).set_load(offer)?;
        Ok(())
    }

    pub(super) fn memory_bytes(&mut self, number: u8) -> anyhow::Result<u64> {
        self.member(number).memory_bytes()
    }

    /// The witness's peak memory use in bytes since [`BenchCluster::reset_witness_peak_memory`]. Sampled at every poll,
    /// because the witness frees memory every few seconds.
    pub(super) const fn witness_peak_memory_bytes(&self) -> u64 {
        self.witness_peak_memory_bytes
    }

    /// Resets the witness's peak memory use, to exclude its startup.
    pub(super) const fn reset_witness_peak_memory(&mut self) {
        self.witness_peak_memory_bytes = 0;
    }

    /// The CPU time that each member has used, in seconds.
    pub(super) fn cpu_seconds(&self) -> anyhow::Result<[f64; 3]> {
        let [active, standby, witness] = &self.members;
        Ok([
            active.cpu_seconds()?,
            standby.cpu_seconds()?,
            witness.cpu_seconds()?,
        ])
    }

    /// The total bytes sent and received on a member's link.
    pub(super) fn link_traffic_bytes(&self, number: u8) -> anyhow::Result<u64> {
        self.network.link_traffic_bytes(number)
    }

    /// Kills the standby process without restarting it.
    pub(super) fn kill_standby(&mut self) -> anyhow::Result<()> {
        self.member(STANDBY_MEMBER_ID).kill()
    }

    /// Kills the standby process and restarts it with an empty session table.
    pub(super) fn restart_standby(&mut self) -> anyhow::Result<()> {
        let host = self
            .network
            .host(STANDBY_MEMBER_ID)
            .context("the standby's host")?;
        let [_, standby, _] = &mut self.members;
        standby.kill()?;
        *standby = MemberProcess::start(STANDBY_MEMBER_ID, host, &self.program, &self.directory)?;
        Ok(())
    }

    /// Polls until `holds` returns true, and returns the elapsed time. Fails after `time_limit`.
    pub(super) fn wait_until(
        &mut self,
        what: &str,
        time_limit: Duration,
        mut holds: impl FnMut(&mut Self) -> anyhow::Result<bool>,
    ) -> anyhow::Result<Duration> {
        let started = self.clock.now();
        loop {
            self.witness_peak_memory_bytes = self
                .witness_peak_memory_bytes
                .max(self.memory_bytes(WITNESS_MEMBER_ID)?);
            if holds(self)? {
                return Ok(self.clock.now() - started);
            }
            if self.clock.now() - started >= time_limit {
                let [active, standby] =
                    [ACTIVE_MEMBER_ID, STANDBY_MEMBER_ID].map(|node| self.status(node).ok());
                bail!(
                    "timed out after {time_limit:?} waiting until: {what}\nactive: {active:?}\nstandby: {standby:?}"
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
