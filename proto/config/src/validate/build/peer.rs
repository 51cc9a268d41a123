//! Builds security policies, adjacencies and path policies.

use crate::candidate::Block;
use crate::keyword::{HmacMode, RecoveryMode};
use crate::problem::Problem;
use crate::schema::authority::NAME;
use crate::schema::interface::IP_ADDRESS;
use crate::schema::peer as schema;
use crate::valid::{Adjacency, Bfd, PathLimits, PathPolicy, Secret, Security, SessionRecovery};
use crate::validate::{peer, view};
use crate::value::Percentage;

pub(super) fn build_security(block: &Block) -> Result<Security, Problem> {
    let key = |key: &Block| Ok((key.get(&schema::KEY_ID)?, Secret(key.get(&schema::SECRET)?)));
    let mut keys: Vec<(u32, _)> = block.map_blocks(&schema::PRE_SHARED_KEY, key)?;
    let sends = block.find(&schema::SEND_KEY)?;
    keys.sort_by_key(|(id, _)| (Some(*id) != sends, *id));
    Ok(Security {
        name: block.get(&NAME)?,
        encrypt: block.get(&schema::ENCRYPT_METADATA)?,
        has_timestamped_signatures: block.get::<HmacMode>(&schema::HMAC_MODE)?
            == HmacMode::TimeBased,
        keys,
    })
}

pub(super) fn build_session_recovery(authority: &Block) -> Result<SessionRecovery, Problem> {
    let block = authority.child_or_self(&schema::SESSION_RECOVERY);
    let timeout = block.get_seconds(&schema::INACTIVITY_TIMEOUT)?;
    Ok(match block.get(&schema::RECOVERY_MODE)? {
        RecoveryMode::PacketBased => SessionRecovery::PacketBased,
        RecoveryMode::InactivityBased => SessionRecovery::InactivityBased(timeout),
        RecoveryMode::Disabled => SessionRecovery::Disabled,
    })
}

pub(super) fn path_policy(policy: &Block) -> Result<PathPolicy, Problem> {
    let limits = PathLimits {
        latency: policy.get_millis(&schema::MAX_LATENCY)?,
        jitter: policy.get_millis(&schema::MAX_JITTER)?,
        loss_basis_points: policy.get::<Percentage>(&schema::MAX_LOSS)?.0,
        best_effort: policy.get(&schema::BEST_EFFORT)?,
    };
    let vector = |block: &Block| {
        let is_used = !block.get::<bool>(&schema::VECTOR_EXCLUDED)?;
        let cost = block.get(&schema::VECTOR_PRIORITY)?;
        Ok((block.get(&schema::VECTOR_NAME)?, is_used.then_some(cost)))
    };
    Ok(PathPolicy {
        resiliency: policy.get(&schema::SESSION_RESILIENCY)?,
        limits: policy
            .get::<bool>(&schema::PATH_QUALITY_FILTER)?
            .then_some(limits),
        vectors: policy.map_blocks(&schema::VECTOR_COST, vector)?,
    })
}

pub(super) fn build_adjacencies<'a>(
    routers: &[view::Router<'a>],
    router: &view::Router<'a>,
) -> Result<Vec<Adjacency>, Problem> {
    let mut all = Vec::new();
    for interface in router.interfaces() {
        for path in peer::peer_paths(routers, router, interface) {
            all.push(build_adjacency(interface, &path)?);
        }
    }
    Ok(all)
}

fn build_adjacency(
    interface: &view::Interface<'_>,
    path: &peer::PeerPath<'_>,
) -> Result<Adjacency, Problem> {
    let local = peer::local_waypoint(interface, path.remote)
        .ok_or_else(|| interface.block.missing_leaf_problem(&IP_ADDRESS))?;
    let bfd = path.block.child_or_self(&schema::PATH_BFD);
    let ports = path.remote_block.child_or_self(&schema::WAYPOINT_PORTS);
    Ok(Adjacency {
        via: interface.to_node_interface()?,
        peer: path.peer.into(),
        local: local.block.get(&IP_ADDRESS)?,
        remote: path.remote,
        gateway: local.gateway,
        security: interface.block.get(&schema::INTER_ROUTER_SECURITY)?,
        vector: path.block.find(&schema::VECTOR)?,
        cost: path.block.get(&schema::COST)?,
        ports: ports.get(&schema::FIRST_WAYPOINT_PORT)?..=ports.get(&schema::LAST_WAYPOINT_PORT)?,
        max_waypoints: path.block.get(&schema::MAX_WAYPOINTS)?,
        nat_keepalive: path.block.get_seconds(&schema::NAT_KEEPALIVE)?,
        bfd: Bfd {
            desired_tx_interval: bfd.get_millis(&schema::PATH_TX_INTERVAL)?,
            required_min_rx_interval: bfd.get_millis(&schema::PATH_RX_INTERVAL)?,
            multiplier: bfd.get(&schema::PATH_MULTIPLIER)?,
        },
        hold_down: bfd.get_seconds(&schema::HOLD_DOWN_TIME)?,
        link_test_interval: bfd.get_seconds(&schema::LINK_TEST_INTERVAL)?,
        probes_per_link_test: bfd.get(&schema::LINK_TEST_LENGTH)?,
    })
}
