//! Compiles the Raft members, timers and limits from node.toml.

use std::time::Duration;

use config::bootstrap::{Bootstrap, MemberAuthentication, MemberKind, StorageEngineSetting};
use raft::{
    ClusterStartupConfig, GroupTiming, IssuerConfig, JoinApplicant, ListenSockets, Member,
    RaftTiming, ReplicationLimits, StoreKind, TimerSettings, TlsFiles,
};

pub fn compile(bootstrap: &Bootstrap) -> ClusterStartupConfig {
    let addresses = bootstrap.local_member().map(|it| it.addresses.clone());
    ClusterStartupConfig {
        cluster_id: bootstrap.cluster_name.to_string(),
        local_id: bootstrap.local_id,
        members: bootstrap.members.iter().map(raft_member).collect(),
        membership_version: bootstrap.membership_version,
        listen: ListenSockets::Addresses(addresses.unwrap_or_default()),
        data_dir: bootstrap.data_directory.clone(),
        store: match bootstrap.storage_engine {
            StorageEngineSetting::Sled => StoreKind::Sled,
            StorageEngineSetting::Redb => StoreKind::Redb,
        },
        tls: match &bootstrap.member_authentication {
            MemberAuthentication::Tls {
                ca,
                certificate,
                key,
                authority_key,
                heartbeat_key_file,
            } => Some(TlsFiles {
                ca: ca.clone(),
                cert: certificate.clone(),
                key: key.clone(),
                issuer_config: authority_key.as_ref().map(|authority_key| IssuerConfig {
                    ca_key_file: authority_key.clone(),
                    router: bootstrap.router.clone(),
                    heartbeat_key_file: heartbeat_key_file.clone(),
                    raft_timers: configured_raft_timers(bootstrap),
                    check_joining_member,
                }),
            }),
            MemberAuthentication::InsecureLab => None,
        },
        timing: derived_raft_timing(bootstrap)
            .with_rtt(Duration::from_millis(bootstrap.max_member_rtt_ms.into())),
        limits: raft_limits(bootstrap),
    }
}

fn configured_raft_timers(bootstrap: &Bootstrap) -> TimerSettings {
    let millis = |timeout: Duration| u32::try_from(timeout.as_millis()).unwrap_or_default();
    TimerSettings {
        max_member_rtt_ms: bootstrap.max_member_rtt_ms,
        election_timeout_ms: bootstrap.election_timeout.map_or(0, millis),
    }
}

/// Checks that a joining node is named in the configuration, and that a witness is not. An unconfigured node could vote
/// but not run.
fn check_joining_member(applicant: &JoinApplicant<'_>) -> Result<(), String> {
    let JoinApplicant { name, router, .. } = applicant;
    let Some(text) = applicant.running_config_text else {
        return Err("the cluster has no configuration yet: see the first node's log".to_owned());
    };
    let valid = config::load_committed(text)
        .map_err(|_| "the running configuration cannot be read by this version".to_owned())?;
    let nodes = valid.router(router).into_iter().flat_map(|it| &it.nodes);
    let nodes: Vec<_> = nodes.map(|node| node.name.as_str()).collect();
    match applicant.kind {
        raft::MemberKind::Node if !nodes.contains(name) => Err(format!(
            "router {router} has no node {name}, it has {}: join as one of them, or have {name} committed first",
            nodes.join(", ")
        )),
        raft::MemberKind::Witness if nodes.contains(name) => Err(format!(
            "{name} is a node of router {router}: give the witness a name of its own"
        )),
        raft::MemberKind::Node | raft::MemberKind::Witness => Ok(()),
    }
}

/// Derives the Raft timers from the configured election timeout. A leader counts as lost after twice the timeout, and
/// an election starts one to two timeouts later. At least two heartbeats fit in a timeout; they are no more frequent
/// than needed, because the interval also limits the time to connect.
fn derived_raft_timing(bootstrap: &Bootstrap) -> RaftTiming {
    let own = RaftTiming::default();
    let control = |timeout: Duration| GroupTiming {
        heartbeat_interval: own.control.heartbeat_interval.min(timeout / 2),
        election_min: timeout,
        election_max: timeout * 2,
    };
    RaftTiming {
        control: bootstrap.election_timeout.map_or(own.control, control),
        ..own
    }
}

fn raft_limits(bootstrap: &Bootstrap) -> ReplicationLimits {
    let own = ReplicationLimits::default();
    let queue = bootstrap.max_unreplicated_session_changes;
    let queue = queue.and_then(|it| usize::try_from(it).ok());
    ReplicationLimits {
        max_pending_changes: queue.unwrap_or(own.max_pending_changes),
        ..own
    }
}

fn raft_member(from: &config::bootstrap::Member) -> Member {
    Member {
        id: from.id,
        name: from.name.clone(),
        kind: match from.kind {
            MemberKind::Node => raft::MemberKind::Node,
            MemberKind::Witness => raft::MemberKind::Witness,
        },
        addresses: from.addresses.clone(),
    }
}

/// The HA links of the node `name` if it was given none; empty unless `members` has it and a peer.
pub fn default_ha_links(name: &str, members: &[raft::Member]) -> Vec<config::bootstrap::HaLink> {
    let nodes = members
        .iter()
        .filter(|it| it.kind == raft::MemberKind::Node);
    let find = |is_own| {
        nodes
            .clone()
            .find(|it| (it.name.as_str() == name) == is_own)
    };
    let both = find(true).zip(find(false));
    both.map_or_default(|(own, peer)| {
        config::bootstrap::HaLink::defaults(&own.addresses, &peer.addresses)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITNESS_NODE_TOML: &str = "\
cluster = \"west\"
router = \"pair\"
node = \"w\"
insecure-lab = true
data-directory = \"/var/lib/tandem\"
[[member]]
id = 3
name = \"w\"
kind = \"witness\"
addresses = [\"198.18.0.3:7400\"]
";

    #[test]
    fn election_timeout_setting_changes_only_the_control_group_timers() {
        let timing = |key: &str| {
            let text = format!("{key}\n{WITNESS_NODE_TOML}");
            derived_raft_timing(&config::bootstrap::read(&text).unwrap())
        };
        let own = RaftTiming::default();
        assert_eq!(timing(""), own);
        // Setting the default value explicitly changes nothing.
        assert_eq!(timing("election-timeout-ms = 400"), own);
        let quick = timing("election-timeout-ms = 150");
        let ms = Duration::from_millis;
        assert_eq!(
            (
                quick.control.heartbeat_interval,
                quick.control.election_min,
                quick.control.election_max
            ),
            (ms(75), ms(150), ms(300))
        );
        assert_eq!(quick.state, own.state);
    }
}
