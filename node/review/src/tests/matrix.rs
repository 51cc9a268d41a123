//! The table of which network reaches which.

use proto::ops::{ReachabilityCell, ReachabilityReply};

use super::*;
use crate::matrix::reachability_matrix;

fn matrix_of(valid: &Valid) -> ReachabilityReply {
    let router = &valid.routers()[0];
    let placeholders = AddressPlaceholders::new([valid].into_iter(), router.name.as_str());
    let router = placeholders.with_placeholder_leases(router);
    reachability_matrix(valid, &router, &router.nodes[0]).unwrap()
}

fn cell<'a>(matrix: &'a ReachabilityReply, from: &str, to: &str) -> &'a ReachabilityCell {
    matrix
        .cells
        .iter()
        .find(|it| it.source == from && it.destination == to)
        .unwrap()
}

#[test]
fn office_matrix_shows_services_isolation_and_the_port_forward() {
    let matrix = matrix_of(&office_config_with(&[]));
    assert_eq!(matrix.cells.len(), 25);
    for (from, to, access) in [
        ("staff", "servers", "all"),
        ("servers", "staff", "none"),
        ("guest", "staff", "none"),
        ("guest", "servers", "some"),
        ("guest", "fibre", "all"),
        ("guest", "cable", "all"),
        ("guest", "<router>", "some"),
        ("fibre", "staff", "none"),
        ("fibre", "servers", "some"),
        ("fibre", "cable", "none"),
    ] {
        let found = cell(&matrix, from, to);
        assert_eq!(found.access, access, "{found:#?}");
    }
    assert!(
        cell(&matrix, "fibre", "servers")
            .allowed
            .concat()
            .contains("198.19.20.80:8080")
    );
}

#[test]
fn a_rule_for_one_host_and_port_makes_access_partial() {
    let matrix = matrix_of(&office_config_with(&[
        "firewall rule 10 source 192.0.2.9",
        "firewall rule 10 protocol tcp",
        "firewall rule 10 destination-port 22",
        "firewall rule 10 action drop",
    ]));
    assert_eq!(
        cell(&matrix, "staff", "servers").denied,
        ["staff (192.0.2.9): TCP 22 to 198.19.20.0/24"]
    );
    assert_eq!(cell(&matrix, "staff", "fibre").access, "some");
}

#[test]
fn traffic_to_a_peer_has_its_own_column() {
    let text = config::secrets::mask_secrets(include_str!(
        "../../../../proto/config/examples/peers-shared-key.conf"
    ));
    let matrix = matrix_of(
        &config::check(&config::secrets::replace_masks_with_dummy_secrets(&text)).unwrap(),
    );
    assert!(
        matrix
            .cells
            .iter()
            .any(|it| it.destination == "<peers>" && !it.allowed.is_empty()),
        "{matrix:#?}"
    );
}
