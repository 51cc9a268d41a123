//! Firewall rules at both ends of a session between peers.

use session::policy::{Action, Condition, FirewallRule, FlowMatch, interface_key};
use types::{DropReason, Giid};

use super::sites::Sites;
use super::world::{TestNetwork, upload};

const SYN: u8 = 2;

fn drop_all(conditions: FlowMatch) -> Vec<FirewallRule> {
    vec![FirewallRule::new(1, Action::Drop, conditions, "")]
}

#[test]
fn a_rule_at_either_end_refuses_new_sessions_and_ends_open_ones() {
    for at_hub in [false, true] {
        let mut world = TestNetwork::new(Sites::default());
        let seen = world.connect(40_000);
        let router = if at_hub {
            &mut world.hub
        } else {
            &mut world.branch
        };
        router.commit_firewall(drop_all(FlowMatch::default()));
        world.run(100);
        assert!(!world.connection_works(40_000, seen));
        assert_eq!(
            world.send_from_client(upload(40_001, SYN, b"")),
            Vec::<Vec<u8>>::new()
        );
        let router = if at_hub { &world.hub } else { &world.branch };
        assert!(router.drops(DropReason::FirewallDropped) > 0);
    }
}

#[test]
fn the_responder_matches_the_tenant_of_the_initiator_and_its_own_egress() {
    for (giid, delivered) in [(3, 0), (1, 1)] {
        let mut world = TestNetwork::new(Sites::default());
        let key = interface_key(Some(Giid(giid)));
        let tenant = world.branch.topology.plan.interfaces[0].tenant.clone();
        world.hub.commit_firewall(drop_all(FlowMatch {
            tenants: vec![tenant.unwrap()],
            egress: Condition::within((key, key).into()),
            ..FlowMatch::default()
        }));
        assert_eq!(
            world.send_from_client(upload(40_000, SYN, b"")).len(),
            delivered
        );
    }
}
