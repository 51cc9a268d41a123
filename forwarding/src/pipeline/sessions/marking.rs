//! Derives the priority and DSCP of a session from the firewall rules.
//!
//! Both nodes have the rules and the session, so the result needs no replication.

use session::PolicyIngress;
use session::policy::{Flow, FlowFacts};
use session::table::{Session, SessionTable, Slot};
use types::shaping::Marking;
use types::{Direction, FlowKey};

use crate::state::env::BatchEnv;
use crate::state::router_sessions::{is_opened_by_router, tunnel_of_session};

/// Evaluates the marking of the session in `slot` under the current rules, and stores it in the session.
pub(in crate::pipeline) fn refresh_marking(
    env: &BatchEnv,
    table: &mut SessionTable,
    slot: Slot,
) -> Marking {
    let marking = table
        .get(slot)
        .and_then(|it| marking_of_matching_rule(env, it))
        .unwrap_or_default();
    table.set_marking(slot, marking);
    marking
}

fn marking_of_matching_rule(env: &BatchEnv, session: &Session) -> Option<Marking> {
    let (topology, policy) = (&*env.topology, &env.topology.plan.policy);
    if !policy.firewall().has_markings()
        || is_opened_by_router(session)
        || tunnel_of_session(topology, session).is_some()
    {
        return None;
    }
    let (ingress, key) = (
        session.ingress_interface(Direction::Forward),
        session.original_key(),
    );
    let egress = Some(session.hop(Direction::Forward).interface);
    let facts = FlowFacts {
        source_mac: env.neighbors.mac_of(session.hop(Direction::Reverse)),
        destination_mac: env.neighbors.mac_of(session.hop(Direction::Forward)),
        is_new_transit: false,
    };
    let flow = if session.svr_state().is_some() {
        let ends_here = !session.goes_to_peer(Direction::Forward) && !session.is_relayed();
        Flow {
            ingress,
            egress: egress.filter(|_| ends_here),
            tenant: session.tenant(),
            key,
            facts,
        }
    } else {
        let from = PolicyIngress {
            interface: ingress,
            tenant: topology.by_giid(ingress)?.plan.tenant.as_ref(),
        };
        let dst = session.key(Direction::Reverse).src;
        Flow {
            ingress,
            egress,
            tenant: policy.tenant(&from, key.src.ip),
            key: FlowKey { dst, ..key },
            facts,
        }
    };
    Some(
        policy
            .firewall()
            .first_match(&flow, Some(session.service()))?
            .marking,
    )
}
