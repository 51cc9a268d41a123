//! Builds security policies, adjacencies and path policies.

use types::peering::PeerConnectivity;

use crate::candidate::Block;
use crate::keyword::{HmacMode, SessionRecoveryMode, TopologyRole};
use crate::problem::Problem;
use crate::schema::authority::NAME;
use crate::schema::interface::{IP_ADDRESS, NEIGHBORHOOD};
use crate::schema::peer as schema;
use crate::valid::{
    Adjacency, Bfd, LostSessionDetection, PathPolicy, PathQualityLimits, PeerSecurityPolicy, Secret,
};
use crate::validate::{peer, view};
use crate::value::BasisPoints;

pub(super) fn build_security_policy(block: &Block) -> Result<PeerSecurityPolicy, Problem> {
    let key = |key: &Block| Ok((key.get(&schema::KEY_ID)?, Secret(key.get(&schema::SECRET)?)));
    let mut pre_shared_keys: Vec<(u32, _)> = block.map_blocks(&schema::PRE_SHARED_KEY, key)?;
    let sends = block.find(&schema::SIGNING_KEY_ID)?;
    pre_shared_keys.sort_by_key(|(id, _)| (Some(*id) != sends, *id));
    Ok(PeerSecurityPolicy {
        name: block.get(&NAME)?,
        encrypts_metadata: block.get(&schema::ENCRYPT_METADATA)?,
        has_timestamped_signatures: block.get::<HmacMode>(&schema::HMAC_MODE)?
            == HmacMode::TimeBased,
        pre_shared_keys,
    })
}

pub(super) fn build_session_recovery(authority: &Block) -> Result<LostSessionDetection, Problem> {
    let block = authority.child_or_self(&schema::SESSION_RECOVERY);
    let timeout = block.get_seconds(&schema::IDLE_TIME_BEFORE_HEALTH_CHECK)?;
    Ok(match block.get(&schema::SESSION_RECOVERY_MODE)? {
        SessionRecoveryMode::PacketBased => LostSessionDetection::PacketBased,
        SessionRecoveryMode::InactivityBased => LostSessionDetection::InactivityBased(timeout),
        SessionRecoveryMode::Disabled => LostSessionDetection::Disabled,
    })
}

pub(super) fn path_policy(policy: &Block) -> Result<PathPolicy, Problem> {
    let limits = PathQualityLimits {
        latency: policy.get_millis(&schema::MAX_LATENCY)?,
        jitter: policy.get_millis(&schema::MAX_JITTER)?,
        loss_basis_points: policy.get::<BasisPoints>(&schema::MAX_LOSS)?.0,
        use_degraded_as_fallback: policy.get(&schema::USE_DEGRADED_PATH_AS_FALLBACK)?,
    };
    let vector = |block: &Block| {
        let is_used = !block.get::<bool>(&schema::PATH_LABEL_EXCLUDED)?;
        let cost = block.get(&schema::PATH_LABEL_COST)?;
        Ok((
            block.get(&schema::PATH_LABEL_NAME)?,
            is_used.then_some(cost),
        ))
    };
    Ok(PathPolicy {
        failover_mode: policy.get(&schema::PATH_FAILOVER_MODE)?,
        quality_limits: policy
            .get::<bool>(&schema::AVOID_DEGRADED_PATHS)?
            .then_some(limits),
        cost_by_path_label: policy.map_blocks(&schema::PATH_LABEL_PREFERENCE, vector)?,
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
    let (local, gateway) = peer::local_address_and_gateway(interface, path.remote)
        .ok_or_else(|| interface.block.missing_leaf_problem(&IP_ADDRESS))?;
    let bfd = path.defining_block.child_or_self(&schema::PATH_BFD);
    let ports = path
        .peer_port_range_block
        .child_or_self(&schema::PEER_PATH_PORT_RANGE);
    // An adjacency that overrides a generated one is still that of a hub.
    let mut neighborhoods = interface.block.blocks(&NEIGHBORHOOD);
    let is_hub =
        neighborhoods.any(|it| it.get_if_valid(&schema::TOPOLOGY_ROLE) == Some(TopologyRole::Hub));
    Ok(Adjacency {
        via: interface.to_node_interface()?,
        peer: path.peer.into(),
        local,
        remote: path.remote,
        peer_interface: path.peer_interface.map(Into::into),
        connectivity: match path.defining_block.get(&schema::PEER_CONNECTIVITY)? {
            PeerConnectivity::Auto if is_hub => PeerConnectivity::Bidirectional,
            configured @ (PeerConnectivity::Auto
            | PeerConnectivity::Bidirectional
            | PeerConnectivity::OutboundOnly) => configured,
        },
        gateway,
        security_policy: interface.block.get(&schema::INTERFACE_SECURITY_POLICY)?,
        path_label: path.defining_block.find(&schema::PATH_LABEL)?,
        cost: path.defining_block.get(&schema::PEER_PATH_COST)?,
        peer_port_range: ports.get(&schema::PEER_PATH_FIRST_PORT)?
            ..=ports.get(&schema::PEER_PATH_LAST_PORT)?,
        max_sessions: path.defining_block.get(&schema::MAX_SESSIONS_PER_PATH)?,
        nat_keepalive: path.defining_block.get_seconds(&schema::NAT_KEEPALIVE)?,
        bfd: Bfd {
            desired_tx_interval: bfd.get_millis(&schema::PATH_TX_INTERVAL)?,
            required_min_rx_interval: bfd.get_millis(&schema::PATH_RX_INTERVAL)?,
            multiplier: bfd.get(&schema::PATH_BFD_MULTIPLIER)?,
        },
        recovery_hold_down: bfd.get_seconds(&schema::RECOVERED_PATH_HOLD_DOWN)?,
        quality_test_interval: bfd.get_seconds(&schema::PATH_QUALITY_TEST_INTERVAL)?,
        probes_per_quality_test: bfd.get(&schema::PROBES_PER_QUALITY_TEST)?,
    })
}
