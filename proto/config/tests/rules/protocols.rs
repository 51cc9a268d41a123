//! Routing protocols, and static routes that depend on something.

use std::time::Duration;

use config::valid::{Placement, StaticTarget};

use crate::rules::support::Site;

const I: &str = " routing default-instance";
const BGP: &str = " routing default-instance routing-protocol bgp";
const WAN: &str = "ospf ospfv2 area 0.0.0.0 interface a wan";

fn speaking() -> Site {
    Site::good()
        .with(&format!("R{I} router-id 203.0.113.1"))
        .with(&format!("R{BGP} local-as 64500"))
        .with(&format!("R{BGP} graceful-restart mode enabled"))
        .with(&format!("R{BGP} neighbor 203.0.113.10 neighbor-as 64510"))
}

/// Each of these lines of the routing instance makes this one error there.
fn each_fails(site: impl Fn() -> Site, cases: &[(&str, &str, &str)]) {
    for (line, path, reason) in cases {
        site()
            .with(&format!("R{I} {line}"))
            .fails(&[(&format!("{I} {path}"), reason)]);
    }
}

#[test]
fn what_is_left_out_has_its_default_also_where_its_container_is() {
    assert_eq!(Site::good().is_good().routers()[0].protocols, None);
    let valid = speaking().is_good();
    let protocols = valid.routers()[0].protocols.as_ref().unwrap();
    assert_eq!(
        (protocols.placement, protocols.hold_fib_time),
        (Placement::Active, Duration::from_mins(2))
    );
    assert_eq!(protocols.bgp.as_ref().unwrap().hold_time_s, 90);
}

#[test]
fn a_pair_is_warned_whose_takeover_would_end_its_announcements() {
    let site = speaking().without(&format!("R{BGP} graceful-restart"));
    site.warns(&[(BGP, "would withdraw")]);
    site.with("R ha routing prefer both").is_good();
}

#[test]
fn a_router_that_speaks_has_a_name_of_32_bits() {
    let nameless = || speaking().without(&format!("R{I} router-id"));
    nameless().fails(&[(&format!("{I} router-id"), "required")]);
    let cases = [
        ("router-id 2001:db8::1", "router-id", "32 bits"),
        ("router-id 0.0.0.0", "router-id", "not a valid router ID"),
    ];
    each_fails(nameless, &cases);
}

#[test]
fn neighbours_are_other_hosts_that_can_be_reached() {
    for (address, reason) in [
        ("203.0.113.2", "own address"),
        ("fe80::1", "link-local"),
        ("198.51.100.1", "in no subnet"),
    ] {
        let neighbor = format!("{BGP} neighbor {address}");
        speaking()
            .with(&format!("R{neighbor} neighbor-as 1"))
            .fails(&[(&neighbor, reason)]);
    }
    let far = format!("R{BGP} neighbor 198.51.100.1");
    speaking()
        .with(&format!("{far} neighbor-as 1"))
        .with(&format!("{far} multihop-ttl 3"))
        .is_good();
    let neighbor = format!("{BGP} neighbor 2001:db8:2::10");
    let address = "device-interface wan network-interface wan address 2001:db8:2::1";
    speaking()
        .with("R ha routing prefer both")
        .with(&format!("R{neighbor} neighbor-as 1"))
        .with(&format!("A {address} prefix-length 64"))
        .with(&format!("A {address} utility-ip-address 2001:db8:2::2"))
        .with(&format!("B {address} prefix-length 64"))
        .fails(&[(&neighbor, "node b has no address of its own")]);
}

#[test]
fn nothing_reaches_frr_that_it_would_read_otherwise() {
    let neighbor = "routing-protocol bgp neighbor 203.0.113.10";
    let (policy, password) = (
        format!("{neighbor} inbound-policy"),
        format!("{neighbor} auth-password"),
    );
    let matched = "policy p statement 1 match 192.0.2.0/24 up-to";
    let itself = "routing-protocol bgp redistribute bgp";
    let cases = [
        (&*format!("{policy} none"), &*policy, "no policy"),
        (
            &*format!("{password} what?"),
            &*password,
            "cannot be a password",
        ),
        (&*format!("{matched} 16"), matched, "no prefix within"),
        (&*format!("{matched} 33"), matched, "no prefix within"),
        (&*format!("{itself} protocol bgp"), itself, "itself"),
    ];
    each_fails(speaking, &cases);
}

#[test]
fn ospf_is_spoken_once_on_an_interface_that_has_its_family() {
    let site = || speaking().with(&format!("R{I} {WAN} cost 5"));
    site().is_good();
    let (other_half, v3) = (WAN.replace(" a ", " b "), WAN.replace("v2", "v3"));
    let dead = format!("{WAN} dead-interval");
    let cases = [
        (
            &*format!("{other_half} cost 5"),
            &*other_half,
            "in an area already",
        ),
        (
            &*format!("{v3} cost 5"),
            &*v3,
            "no address of the IP version",
        ),
        (&*format!("{dead} 10"), &*dead, "before the next hello"),
    ];
    each_fails(site, &cases);
    site()
        .with("R ha routing prefer both")
        .fails(&[(&format!("{I} {WAN}"), "one router-id")]);
}

#[test]
fn the_stack_has_no_say_on_the_interfaces_of_a_later_group() {
    let mut site = speaking();
    for node in ["a", "b"] {
        let member = format!("member {node} wan node {node}");
        site = site.instead(
            &format!("R redundancy-group pair {member}"),
            &format!("R redundancy-group west {member}"),
        );
    }
    let neighbor = format!("{BGP} neighbor 203.0.113.10");
    site.fails(&[
        (&neighbor, "of node a moves with"),
        (&neighbor, "of node b moves with"),
    ]);
}

#[test]
fn a_recursive_gateway_may_be_anywhere_and_a_tracked_one_has_to_be_asked() {
    let route = "static-route 198.18.0.0/15 1";
    let far = Site::good()
        .with(&format!("R{I} {route} next-hop 198.51.100.1"))
        .with(&format!("R{I} {route} recursive true"));
    let target = StaticTarget::Recursive([198, 51, 100, 1].into());
    assert_eq!(far.is_good().routers()[0].static_routes[0].target, target);
    let near = || Site::good().with(&format!("R{I} {route} next-hop 203.0.113.10"));
    let tracked = format!("{route} tracked");
    each_fails(
        near,
        &[(&format!("{tracked} true"), &tracked, "is not tracked")],
    );
    near()
        .with(&format!("R{I} {tracked} true"))
        .with("R redundancy-group pair track 203.0.113.10 weight 1")
        .validate()
        .unwrap();
}

#[test]
fn communities_and_as_paths_are_limited_to_what_frr_accepts() {
    for (leaf, good, bad) in [
        (
            "match-as-path",
            ["^$", "^(64510_)+[0-9]*$", "_(1|2)_.?"],
            ["\"1 | 2\"", "[_]", "a"],
        ),
        (
            "match-community",
            ["65535:0", "no-export", "0:1"],
            ["65536:1", "+1:1", "\"1:1 exit\""],
        ),
    ] {
        let path = format!("{I} policy p statement 1 {leaf}");
        for (good, bad) in good.into_iter().zip(bad) {
            speaking().with(&format!("R{path} {good}")).is_good();
            speaking()
                .with(&format!("R{path} {bad}"))
                .fails(&[(&path, "it is not a")]);
        }
    }
}

#[test]
fn loopbacks_filters_and_secrets_must_fit_their_use() {
    let site = || {
        speaking()
            .with(&format!("R{I} interface six ip-address 2001:db8:9::1"))
            .with(&format!("R{I} policy p statement 1 match-community 1:1"))
    };
    let source =
        "routing-protocol bgp neighbor 203.0.113.10 transport local-address routing-interface";
    let kind = format!("{WAN} authentication-type");
    for (path, value, reason) in [
        (
            "interface lo ip-address",
            "203.0.113.77",
            "connected subnet",
        ),
        ("interface lo ip-address", "127.0.0.1", "not a routable"),
        (source, "six", "other IP version"),
        (source, "absent", "no routing interface"),
        (
            "ospf ospfv2 redistribute static policy",
            "p",
            "does not apply",
        ),
        ("ospf ospfv2 inbound-policy", "absent", "no policy"),
        (&kind, "md5", "no key"),
        (&kind, "simple", "no password"),
    ] {
        each_fails(site, &[(&format!("{path} {value}"), path, reason)]);
    }
    let password = format!("{WAN} auth-password");
    each_fails(
        site,
        &[(&format!("{password} short"), &kind, "would not be used")],
    );
    each_fails(
        || site().with(&format!("R{I} {kind} simple")),
        &[(&format!("{password} 123456789"), &password, "more than 8")],
    );
}
