//! Firewall rules at both ends of a session between peers.

use session::policy::{Action, FieldCondition, FirewallRule, FlowMatch, interface_key};
use types::{DropReason, Giid};

use super::sites::SiteSettings;
use super::world::{TestNetwork, client_segment};

const SYN: u8 = 2;

fn drop_rule_matching(conditions: FlowMatch) -> Vec<FirewallRule> {
    vec![FirewallRule::new(1, Action::Drop, conditions, "")]
}

#[test]
fn drop_rule_on_either_router_refuses_new_svr_sessions_and_ends_open_ones() {
    for at_hub in [false, true] {
        let mut world = TestNetwork::new(SiteSettings::default());
        let seen = world.connect(40_000);
        let router = if at_hub {
            &mut world.hub
        } else {
            &mut world.branch
        };
        router.commit_firewall(drop_rule_matching(FlowMatch::default()));
        world.run_for_ms(100);
        assert!(!world.connection_works(40_000, seen));
        assert_eq!(
            world.send_from_client(client_segment(40_001, SYN, b"")),
            Vec::<Vec<u8>>::new()
        );
        let router = if at_hub { &world.hub } else { &world.branch };
        assert!(router.drop_count(DropReason::FirewallDropped) > 0);
    }
}

#[test]
fn responder_firewall_matches_the_initiators_tenant_and_its_own_egress_interface() {
    for (giid, delivered) in [(3, 0), (1, 1)] {
        let mut world = TestNetwork::new(SiteSettings::default());
        let key = interface_key(Some(Giid(giid)));
        let tenant = world.branch.topology.plan.interfaces[0].tenant.clone();
        world.hub.commit_firewall(drop_rule_matching(FlowMatch {
            tenants: vec![tenant.unwrap()],
            egress: FieldCondition::matching_values_in((key, key).into()),
            ..FlowMatch::default()
        }));
        assert_eq!(
            world
                .send_from_client(client_segment(40_000, SYN, b""))
                .len(),
            delivered
        );
    }
}
