//! Validates OSPF authentication and graceful restart.

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::ospf::{self, OspfAuthenticationType as Type};
use crate::schema::routing::{HA, HA_ROUTING, STALE_FIB_HOLD_TIME};
use crate::valid::GracefulRestartMode;

pub(super) fn check_authentication(interface: &Block, is_v6: bool, findings: &mut Findings) {
    let keys = || interface.blocks(&ospf::MESSAGE_DIGEST_KEY);
    // FRR would truncate longer secrets silently.
    for (block, leaf, limit) in
        keys()
            .map(|key| (key, &ospf::KEY_VALUE, 16))
            .chain([(interface, &ospf::PASSWORD, 8)])
    {
        if block.get_if_valid(leaf).is_some_and(|secret: String| {
            secret.len() > limit && secret != crate::secrets::dummy_secret(leaf)
        }) {
            let reason = format!("it has more than {limit} characters");
            findings.error(block.leaf_problem(leaf, reason, "type a shorter secret"));
        }
    }
    let (has_password, has_key) = (interface.has(&ospf::PASSWORD), keys().next().is_some());
    let (reason, next_step) = match interface.get_if_valid(&ospf::AUTHENTICATION_TYPE) {
        Some(Type::Simple | Type::Md5) if is_v6 => {
            ("OSPFv3 authentication is not supported", "leave it out")
        }
        Some(Type::Simple) if !has_password => ("there is no password", "add auth-password"),
        Some(Type::Md5) if !has_key => ("there is no key", "add message-digest-key"),
        Some(Type::None) if has_password || has_key => (
            "the interface has a secret that would not be used",
            "type simple or md5, or delete the secret",
        ),
        Some(_) | None => return,
    };
    findings.error(interface.leaf_problem(&ospf::AUTHENTICATION_TYPE, reason, next_step));
}

pub(super) fn check_graceful_restart(router: &Block, protocol: &Block, findings: &mut Findings) {
    let restart = protocol.child_or_self(&ospf::GRACEFUL_RESTART);
    if restart.get_if_valid(&ospf::RESTART_MODE) != Some(GracefulRestartMode::Enabled) {
        return;
    }
    let period = restart.get_if_valid::<u16>(&ospf::RESTART_TIME);
    let mut interfaces = protocol
        .blocks(&ospf::AREA)
        .flat_map(|it| it.blocks(&ospf::INTERFACE));
    if period
        >= router
            .child_or_self(&HA)
            .child_or_self(&HA_ROUTING)
            .get_if_valid(&STALE_FIB_HOLD_TIME)
    {
        let reason = "held routes may expire before the restart ends";
        let next_step = "make it shorter than ha routing hold-fib-time";
        findings.add_warning(restart.leaf_problem(&ospf::RESTART_TIME, reason, next_step));
    } else if interfaces.any(|it| {
        it.get_if_valid(&ospf::PASSIVE) == Some(false)
            && period <= it.get_if_valid(&ospf::DEAD_INTERVAL)
    }) {
        let reason = "an adjacency may need a whole dead-interval to return";
        let next_step = "type at least twice the dead-interval";
        findings.add_warning(restart.leaf_problem(&ospf::RESTART_TIME, reason, next_step));
    }
}
