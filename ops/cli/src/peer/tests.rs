//! Runs the `peer` commands on configurations, and checks the results with the validator.

use clap::Parser;
use config::invitation::{BranchKey, Invitation};
use config::secrets::{mask_secrets, unmask_secrets};
use config::valid::{Peer, Permission, Router, Service};
use ipnet::IpNet;

use super::prefixes::{default_ranges, overlaps, subtract};
use super::site::Site;
use super::{PeerChange, comma_list, invite, join, remove};
use crate::args::PeerCommand;

const OFFICE_CONFIG: &str = include_str!("../../../../proto/config/examples/office.conf");
const HUB_NAME: &str = "hub-198-51-100-2";
const NODE_A: &str = "router pair node a device-interface";

#[derive(Parser)]
struct CommandLine {
    #[command(subcommand)]
    command: PeerCommand,
}

/// A router's stored configuration, which commands see and commit as through the API.
#[derive(Clone)]
struct TestRouter {
    text: String,
    leases: Vec<(types::Name, IpNet)>,
    unix_s: u64,
    /// The notes of the latest command.
    notes: String,
}

impl TestRouter {
    fn new(text: &str) -> Self {
        Self {
            text: config::render(&config::parse(text).unwrap()),
            leases: Vec::new(),
            unix_s: 1_000,
            notes: String::new(),
        }
    }

    fn set_up(lan: &str, uplink: &str) -> Self {
        let line = format!("--lan lan0 --lan-address {lan} --wan wan0 --wan-address {uplink}");
        Self::new(&crate::setup::configuration_for_options(&line))
    }

    fn hub() -> Self {
        Self::set_up("10.0.0.1/24", "198.51.100.2/24 --gateway 198.51.100.1")
    }

    fn branch(number: u8) -> Self {
        Self::set_up(&format!("10.{number}.0.1/24"), "dhcp")
    }

    fn with(self, lines: &[&str]) -> Self {
        let lines = lines.iter().flat_map(|it| ["config authority ", it, "\n"]);
        Self::new(&(self.text + &lines.collect::<String>()))
    }

    fn with_vlan(self, tenant: &str, address: &str) -> Self {
        let vlan = format!("{NODE_A} lan network-interface other");
        self.with(&[
            &format!("tenant {tenant} name {tenant}"),
            &format!("{vlan} vlan 30"),
            &format!("{vlan} tenant {tenant}"),
            &format!("{vlan} address {address} prefix-length 24"),
        ])
    }

    fn with_second_uplink(self, address: &str, gateway: &str, length: u8) -> Self {
        let uplink = format!("{NODE_A} wan network-interface second");
        self.with(&[
            &format!("{uplink} vlan 40"),
            &format!("{uplink} address {address} prefix-length {length}"),
            &format!("{uplink} address {address} gateway {gateway}"),
        ])
    }

    fn router(&self) -> Router {
        config::check(&self.text).unwrap().routers()[0].clone()
    }

    fn service(&self) -> Service {
        self.site().sites_service().unwrap().clone()
    }

    fn peer(&self, name: &str) -> Peer {
        let peers = self.router().peers;
        peers
            .into_iter()
            .find(|it| it.name.as_str() == name)
            .unwrap()
    }

    fn public_key(&self) -> config::key_pair::PublicKey {
        self.site().public_key.unwrap()
    }

    fn site(&self) -> Site {
        let key = self.router().private_key.map(|it| it.public_key());
        Site::read(
            &mask_secrets(&self.text),
            "pair",
            key,
            &self.leases,
            self.unix_s,
        )
        .unwrap()
    }

    /// Runs a command and commits its change, which must be valid and add no warning. Returns the token, if any.
    fn run(&mut self, line: &str) -> Result<String, String> {
        let words = ["peer"].into_iter().chain(line.split(' '));
        let command = CommandLine::try_parse_from(words).map_err(|it| it.to_string())?;
        let site = self.site();
        let change: Result<PeerChange, _> = match command.command {
            PeerCommand::Invite(args) => invite::invite_branch(&site, &args),
            PeerCommand::Join(args) => {
                let invitation = Invitation::from_token(&args.token.unwrap()).unwrap();
                join::join_hub(&site, &invitation, &args.uplinks)
            }
            PeerCommand::Remove(args) => remove::remove_peer(&site, &args.name),
        };
        let change = change.map_err(|it| it.to_string())?;
        let before = config::check(&self.text).unwrap();
        self.text = unmask_secrets(&config::render(&change.candidate), &self.text);
        for warning in config::check(&self.text).unwrap().warnings() {
            let is_old = before
                .warnings()
                .iter()
                .any(|it| it.reason == warning.reason);
            let is_about_two_hubs = warning.reason.contains("of peer hub-");
            assert!(is_old || is_about_two_hubs, "{warning}");
        }
        self.notes = change.notes.join("\n");
        Ok(change.token_and_branch_key.map_or_default(|it| it.0))
    }

    /// The configuration without the disabled service that the removal of the last peer leaves.
    fn released_text(&self) -> String {
        let mut editor = super::editor::Editor(config::parse(&self.text).unwrap());
        editor.delete("service sites").unwrap();
        editor
            .delete_if_marked_and_unused("security sites")
            .unwrap();
        config::render(&editor.0)
    }

    fn join(&mut self, hub: &mut Self, invitation: &str) {
        let token = hub.run(&format!("invite {invitation}")).unwrap();
        self.run(&format!("join {token}")).unwrap();
    }

    #[track_caller]
    fn assert_refuses(&mut self, line: &str, reason: &str) {
        let error = self.run(line).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }

    fn covers(&self, address: &str) -> bool {
        let address: std::net::IpAddr = address.parse().unwrap();
        self.service()
            .addresses
            .iter()
            .any(|it| it.contains(&address))
    }

    /// The access policy of the service, with `!` before a denied source.
    fn access(&self) -> String {
        comma_list(self.service().access_policies.iter().map(|it| {
            let mark = if it.permission == Permission::Deny {
                "!"
            } else {
                ""
            };
            let prefix = it.source.prefix.map(|it| format!("@{it}"));
            let tenant = it.source.tenant.clone().unwrap();
            format!("{mark}{tenant}{}", prefix.unwrap_or_default())
        }))
    }

    fn paths_of_node(&self, node: &str) -> String {
        let all = self.router().adjacencies.into_iter();
        let own = all.filter(|it| it.via.node.as_str() == node);
        comma_list(own.map(|it| format!("{} {} {}", it.via.interface, it.remote, it.peer)))
    }
}

fn prefixes(text: &str) -> Vec<IpNet> {
    text.split_whitespace()
        .map(|it| it.parse().unwrap())
        .collect()
}

#[test]
fn set_up_routers_get_matching_keys_paths_and_an_encrypted_service() {
    let (mut hub, mut north) = (TestRouter::hub(), TestRouter::branch(1));
    north.join(&mut hub, "north --prefix 10.1.0.0/24");
    let known = hub.peer("north");
    assert_eq!(known.public_keys, [north.public_key()]);
    assert_eq!(known.prefixes, prefixes("10.1.0.0/24"));
    assert_eq!(comma_list(known.tenants), "lan");
    assert_eq!(north.peer(HUB_NAME).public_keys, [hub.public_key()]);
    assert!(
        !hub.text
            .contains(&north.router().private_key.unwrap().to_base64())
    );
    for (router, name, path) in [
        (&hub, HUB_NAME, "wan 0.0.0.0 north".to_owned()),
        (&north, "north", format!("wan 198.51.100.2 {HUB_NAME}")),
    ] {
        assert_eq!(router.router().name_known_to_peers.as_str(), name);
        assert_eq!(
            [router.paths_of_node("a"), router.paths_of_node("b")],
            [path.clone(), path]
        );
        let service = router.service();
        assert_eq!(
            service.addresses,
            prefixes("10.0.0.0/8 172.16.0.0/12 192.168.0.0/16")
        );
        assert_eq!(service.security_policy, Some("sites".into()));
        assert_eq!(
            (router.access().as_str(), router.notes.as_str()),
            ("lan", "")
        );
    }
}

#[test]
fn later_branch_and_repeated_commands_change_nothing_at_the_first_branch() {
    let (mut hub, mut north) = (TestRouter::hub(), TestRouter::branch(1));
    let first_token = hub.run("invite north --prefix 10.1.0.0/24").unwrap();
    north.run(&format!("join {first_token}")).unwrap();
    TestRouter::set_up("192.168.7.1/24", "dhcp").join(&mut hub, "south --prefix 192.168.7.0/24");
    assert_eq!(hub.notes, "");
    let before = [hub.text.clone(), north.text.clone()];
    let token = hub.run("invite north --prefix 10.1.0.0/24").unwrap();
    let key = Invitation::from_token(&token).unwrap().branch.key;
    assert_eq!(key, BranchKey::Existing(north.public_key()));
    for token in [token, first_token] {
        north.run(&format!("join {token}")).unwrap();
    }
    assert_eq!([hub.text, north.text.clone()], before);
    assert!(north.covers("192.168.7.9"));
}

#[test]
fn removal_restores_each_earlier_configuration() {
    let (mut hub, mut north) = (TestRouter::hub(), TestRouter::branch(1));
    let plain = [hub.text.clone(), north.text.clone()];
    north.join(&mut hub, "north --prefix 10.1.0.0/24");
    let with_north = hub.text.clone();
    hub.run("invite south --prefix 10.2.0.0/24 --tenant staff")
        .unwrap();
    assert_eq!(hub.access(), "lan, staff@10.2.0.0/24");
    assert!(
        hub.notes.contains("do not know tenant staff"),
        "{}",
        hub.notes
    );
    hub.run("remove south").unwrap();
    hub.assert_refuses("remove south", "no peer south, and nothing was changed");
    assert_eq!(hub.text, with_north);
    hub.run("remove north").unwrap();
    north.run(&format!("remove {HUB_NAME}")).unwrap();
    for router in [&hub, &north] {
        let valid = config::check(&router.text).unwrap();
        let kept = &valid.authority().disabled_services[0];
        let other_site: IpNet = "10.1.0.0/24".parse().unwrap();
        assert!(
            kept.security_policy.is_some()
                && kept.addresses.iter().any(|it| overlaps(it, &other_site))
        );
    }
    assert_eq!([hub.released_text(), north.released_text()], plain);
}

#[test]
fn removed_branchs_public_prefix_stays_in_the_encrypted_service() {
    let mut hub = TestRouter::hub();
    hub.run("invite north --prefix 10.1.0.0/24").unwrap();
    hub.run("invite south --prefix 203.0.113.0/24").unwrap();
    assert!(
        hub.notes.contains("do not know 203.0.113.0/24"),
        "{}",
        hub.notes
    );
    hub.run("remove south").unwrap();
    assert!(hub.covers("203.0.113.9"));
}

#[test]
fn guest_vlans_and_uplink_subnets_stay_outside_the_service() {
    let mut hub = TestRouter::hub().with_vlan("guest", "10.0.30.1");
    let mut north = TestRouter::branch(1).with_vlan("guest", "10.1.30.1");
    north
        .leases
        .push(("wan".into(), "192.168.1.57/24".parse().unwrap()));
    north.join(&mut hub, "north --prefix 10.1.0.0/16");
    assert_eq!([hub.access(), north.access()], ["lan", "lan"]);
    for (router, inside, outside) in [
        (&hub, "10.0.0.9 10.0.31.9 10.1.0.9 192.168.1.1", "10.0.30.9"),
        (
            &north,
            "10.0.0.9 10.1.0.9 192.168.2.1",
            "10.0.30.9 10.1.30.9 192.168.1.1",
        ),
    ] {
        assert!(inside.split(' ').all(|it| router.covers(it)), "{inside}");
        assert!(!outside.split(' ').any(|it| router.covers(it)), "{outside}");
    }
}

#[test]
fn unshared_network_with_the_tenant_of_another_site_gains_no_access() {
    let mut hub = TestRouter::hub().with_vlan("staff", "10.0.30.1");
    let mut north = TestRouter::branch(1).with_vlan("staff", "10.1.30.1");
    north.join(&mut hub, "north --prefix 10.1.0.0/24 --hub-tenant staff");
    assert_eq!(hub.access(), "staff, lan@10.1.0.0/24");
    assert!(hub.covers("10.0.30.9") && !hub.covers("10.0.0.9"));
    assert_eq!(north.access(), "lan, staff, !staff@10.1.30.0/24");
    north.join(&mut hub, "north --prefix 10.1.0.0/16 --tenant lan,staff");
    assert_eq!(hub.access(), "staff, lan@10.1.0.0/16");
    assert_eq!(north.access(), "lan, staff");
    assert!(north.covers("10.1.30.9"));
}

#[test]
fn overlapping_prefixes_and_clashing_names_or_keys_are_refused() {
    let (mut hub, mut north) = (TestRouter::hub(), TestRouter::branch(1));
    north.join(&mut hub, "north --prefix 10.1.0.0/24");
    let [own, norths] = [hub.public_key(), north.public_key()];
    for (line, reason) in [
        (
            "south --prefix 10.0.0.128/25",
            "overlaps 10.0.0.0/24 of network-interface lan",
        ),
        ("south --prefix 198.51.0.0/16", "of network-interface wan"),
        (
            "south --prefix 10.2.0.0/24 10.1.0.0/16",
            "overlaps 10.1.0.0/24 of peer north",
        ),
        ("south --prefix 10.2.0.1/24", "did you mean 10.2.0.0/24?"),
        ("south --prefix 0.0.0.0/0", "other than a default route"),
        (
            "south --prefix 10.2.0.0/24 --uplink lte",
            "these are: lan, wan",
        ),
        (
            "south --prefix 10.2.0.0/24 --hub-tenant guest",
            "has tenant guest",
        ),
        (
            "south --prefix 10.2.0.0/24 --address 2001:db8::1",
            "same family",
        ),
        (&format!("{HUB_NAME} --prefix 10.2.0.0/24"), "own name"),
        (
            &format!("south --prefix 10.2.0.0/24 --public-key {own}"),
            "own key",
        ),
        (
            &format!("south --prefix 10.2.0.0/24 --public-key {norths}"),
            "belongs to peer north",
        ),
    ] {
        hub.assert_refuses(&format!("invite {line}"), reason);
    }
    let join = format!(
        "join {}",
        hub.run("invite south --prefix 10.2.0.0/24").unwrap()
    );
    TestRouter::branch(3).assert_refuses(&join, "has no network there");
    let mut south = TestRouter::branch(3).with_vlan("staff", "10.2.0.1");
    south.assert_refuses(&join, "--new-key and --tenant staff");
    let mut south = TestRouter::branch(2).with_vlan("guest", "10.0.0.1");
    south.assert_refuses(&join, "overlaps 10.0.0.0/24 of network-interface other");
}

#[test]
fn lost_token_is_replaced_only_on_request() {
    let (mut hub, mut north) = (TestRouter::hub(), TestRouter::branch(1));
    hub.run("invite north --prefix 10.1.0.0/24").unwrap();
    let token = hub.run("invite north --prefix 10.1.0.0/24").unwrap();
    north.assert_refuses(&format!("join {token}"), "with --new-key");
    for _ in 0..2 {
        let old = hub.peer("north").public_keys;
        north.join(&mut hub, "north --prefix 10.1.0.0/24 --new-key");
        assert_eq!(hub.peer("north").public_keys, [north.public_key()]);
        assert_ne!(old, [north.public_key()]);
    }
}

#[test]
fn branch_keeps_its_name_and_key_for_a_second_hub() {
    let (mut hub, mut north) = (TestRouter::hub(), TestRouter::branch(1));
    north.join(&mut hub, "north --prefix 10.1.0.0/24");
    let (key, with_one_hub) = (north.public_key(), north.text.clone());
    let mut second = TestRouter::set_up("10.9.0.1/24", "203.0.113.2/24 --gateway 203.0.113.1");
    for (name, advice) in [
        ("other", "invite north --public-key"),
        ("north", "with --public-key"),
    ] {
        let token = second
            .run(&format!("invite {name} --prefix 10.1.0.0/24"))
            .unwrap();
        north.assert_refuses(&format!("join {token}"), &format!("{advice} {key}"));
        second.run(&format!("remove {name}")).unwrap();
    }
    north.join(
        &mut second,
        &format!("north --prefix 10.1.0.0/24 --public-key {key}"),
    );
    assert_eq!(north.public_key(), key);
    for (name, subnet) in [
        (HUB_NAME, "10.0.0.0/24"),
        ("hub-203-0-113-2", "10.9.0.0/24"),
    ] {
        assert!(north.peer(name).prefixes.contains(&subnet.parse().unwrap()));
    }
    north.run("remove hub-203-0-113-2").unwrap();
    assert_eq!(north.text, with_one_hub);
}

#[test]
fn second_router_of_a_hub_adds_its_key_and_another_hub_of_that_name_is_refused() {
    let named = |router: TestRouter| router.with(&["router pair peering-name centre"]);
    let (mut first, mut second) = (named(TestRouter::hub()), named(TestRouter::hub()));
    let mut north = TestRouter::branch(1);
    north.join(&mut first, "north --prefix 10.1.0.0/24");
    let invitation = format!(
        "north --prefix 10.1.0.0/24 --public-key {}",
        north.public_key()
    );
    north.join(&mut second, &invitation);
    assert_eq!(
        north.peer("centre").public_keys,
        [first.public_key(), second.public_key()]
    );
    assert_eq!(north.paths_of_node("a"), "wan 198.51.100.2 centre");
    let token = named(TestRouter::hub()).run(&format!("invite {invitation} --address 203.0.113.2"));
    north.assert_refuses(
        &format!("join {}", token.unwrap()),
        "another peer called centre",
    );
    first.run("remove north").unwrap();
    assert_eq!(first.released_text(), named(TestRouter::hub()).text);
}

#[test]
fn hub_behind_a_port_forward_needs_its_public_address() {
    let mut hub = TestRouter::set_up("10.0.0.1/24", "192.168.1.2/24 --gateway 192.168.1.1");
    let mut north = TestRouter::branch(1);
    hub.assert_refuses("invite north --prefix 10.1.0.0/24", "with --address");
    for address in ["198.51.100.2", "203.0.113.2"] {
        north.join(
            &mut hub,
            &format!("north --prefix 10.1.0.0/24 --address {address}"),
        );
        assert_eq!(
            north.paths_of_node("a"),
            format!("wan {address} {HUB_NAME}")
        );
    }
}

#[test]
fn every_uplink_gets_a_path_to_each_address_of_its_family() {
    let hub = TestRouter::hub().with(&["router pair peering-name hub"]);
    let mut hub = hub.with_second_uplink("2001:db8:3::2", "2001:db8:3::1", 64);
    let mut north = TestRouter::branch(1)
        .with_second_uplink("203.0.113.2", "203.0.113.1", 24)
        .with_second_uplink("2001:db8:2::2", "2001:db8:2::1", 64);
    let token = hub
        .run("invite north --prefix 10.1.0.0/24 fd00:1::/48")
        .unwrap();
    north.run(&format!("join {token}")).unwrap();
    assert_eq!(hub.paths_of_node("b"), "wan 0.0.0.0 north, second :: north");
    assert_eq!(
        north.paths_of_node("b"),
        "wan 198.51.100.2 hub, second 198.51.100.2 hub, second 2001:db8:3::2 hub"
    );
    assert!(north.covers("fd77::1") && !north.covers("2001:db8:9::1"));
    north.run(&format!("join {token} --uplink wan")).unwrap();
    assert_eq!(north.paths_of_node("b"), "wan 198.51.100.2 hub");
}

#[test]
fn office_example_keeps_its_services_as_a_hub() {
    let mut hub = TestRouter::new(OFFICE_CONFIG);
    let (plain, mut north) = (
        hub.text.clone(),
        TestRouter::set_up("198.19.1.1/24", "dhcp"),
    );
    hub.leases
        .push(("cable".into(), "198.51.100.50/24".parse().unwrap()));
    north.join(&mut hub, "north --prefix 198.19.1.0/24");
    for note in [
        "Service inside takes precedence for 192.0.2.0/24",
        "198.51.100.50 is assigned by the provider",
    ] {
        assert!(hub.notes.contains(note), "{}", hub.notes);
    }
    assert_eq!(north.router().adjacencies.len(), 4);
    assert!(north.covers("192.0.2.9") && north.covers("2001:db8:10::9"));
    assert!(hub.covers("198.19.1.9") && !hub.covers("198.19.30.9") && !north.covers("198.19.30.9"));
    hub.run("remove north").unwrap();
    assert_eq!(hub.released_text(), plain);
}

#[test]
fn settings_that_the_user_wrote_are_kept() {
    let wan = format!("{NODE_A} wan network-interface wan");
    let mut hub = TestRouter::hub().with(&[
        &format!("security sites key 1 secret {}", "k".repeat(32)),
        &format!("{wan} inter-router-security sites"),
        &format!("{wan} adjacency 203.0.113.9 old cost 1"),
    ]);
    let plain = hub.text.clone();
    for line in ["invite old --prefix 10.1.0.0/24", "remove old"] {
        hub.assert_refuses(line, "change or delete it in the shell");
    }
    hub.run("invite north --prefix 10.1.0.0/24 --network 10.0.0.0/12")
        .unwrap();
    hub.run("invite south --prefix 10.2.0.0/24").unwrap();
    assert_eq!(hub.router().name_known_to_peers.as_str(), "pair");
    assert_eq!(hub.service().addresses, prefixes("10.0.0.0/12"));
    hub.run("remove north").unwrap();
    hub.run("remove south").unwrap();
    // The remaining peer may be about to change to key pairs, so the router keeps its key.
    let key = hub.router().private_key.unwrap().to_base64();
    let with_key = TestRouter::new(&plain).with(&[&format!("router pair private-key {key}")]);
    assert_eq!(hub.released_text(), with_key.text);
    let mut hub = TestRouter::hub().with(&["service sites address 203.0.113.0/24"]);
    hub.assert_refuses("invite north --prefix 10.1.0.0/24", "has no security");
}

#[test]
fn branch_expects_none_of_its_own_addresses_behind_the_hub() {
    let mut hub = TestRouter::set_up("198.19.0.1/24", "198.51.100.2/24 --gateway 198.51.100.1");
    let mut north = TestRouter::set_up("192.0.2.1/24", "dhcp");
    north.join(&mut hub, "north --prefix 192.0.2.0/24");
    let expected = prefixes("198.19.0.0/16 198.19.0.0/24");
    assert_eq!(north.peer(HUB_NAME).prefixes, expected);
    assert!(north.covers("192.0.2.9"));
}

#[test]
fn withdrawn_tenant_loses_its_access_at_the_branch() {
    let mut hub = TestRouter::hub();
    let mut north = TestRouter::branch(1).with_vlan("guest", "10.1.30.1");
    north.join(
        &mut hub,
        "north --prefix 10.1.0.0/24 10.1.30.0/24 --tenant lan,guest",
    );
    assert_eq!(north.access(), "guest, lan");
    north.join(&mut hub, "north --prefix 10.1.0.0/24 --tenant lan");
    assert_eq!([hub.access(), north.access()], ["lan", "lan"]);
    assert!(!north.covers("10.1.30.9"));
}

#[test]
fn doubtful_invitations_are_refused_or_get_a_note() {
    let mut hub = TestRouter::hub();
    hub.run("invite north --prefix 203.0.113.0/24 --uplink wan,lan")
        .unwrap();
    for note in ["203.0.113.0/24 is not a private prefix", "lan has a tenant"] {
        assert!(hub.notes.contains(note), "{}", hub.notes);
    }
    hub.assert_refuses("invite North --prefix 10.2.0.0/24", "peer north already");
    hub.assert_refuses(
        "invite south --prefix 10.2.0.0/24 --address 10.2.0.1",
        "in a prefix of south",
    );
}

#[test]
fn default_ranges_leave_out_public_addresses_and_a_labs_internet() {
    for (sites, hub, ranges) in [
        (
            "172.20.0.0/24",
            "198.51.100.2",
            "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16",
        ),
        (
            "192.0.2.0/24 2001:db8:1::/64",
            "198.51.100.2",
            "192.0.2.0/24 198.19.0.0/16 2001:db8::/32",
        ),
        ("198.19.1.0/24", "192.0.2.2", "198.19.0.0/16"),
        ("2001:db8:1::/64 203.0.113.0/24", "2001:db8:3::2", ""),
    ] {
        let found = default_ranges(&prefixes(sites), &[hub.parse().unwrap()]);
        assert_eq!(found, prefixes(ranges), "{sites}");
    }
}

#[test]
fn subtraction_covers_each_address_outside_the_holes_once() {
    let range: IpNet = "192.0.2.0/24".parse().unwrap();
    let holes = prefixes("192.0.2.7/32 192.0.2.64/26 192.0.2.96/27 203.0.113.0/24 2001:db8::/32");
    let pieces = subtract(range, &holes);
    for address in range.subnets(32).unwrap() {
        let count = |list: &[IpNet]| list.iter().filter(|it| overlaps(it, &address)).count();
        assert_eq!(count(&pieces), usize::from(count(&holes) == 0), "{address}");
    }
}

#[test]
fn dual_stack_pppoe_routers_join_in_both_families_and_keep_their_passwords() {
    let uplink = "pppoe --pppoe-user site --ipv6";
    let [mut hub, mut north] =
        ["10.0.0.1/24", "10.1.0.1/24"].map(|lan| TestRouter::set_up(lan, uplink));
    hub.assert_refuses(
        "invite north --prefix 10.1.0.0/24",
        "no uplink has a public address",
    );
    for address in ["198.51.100.2/32", "2001:db8:1::2/128"] {
        hub.leases.push(("wan".into(), address.parse().unwrap()));
    }
    north.join(&mut hub, "north --prefix 10.1.0.0/24");
    assert!(
        hub.notes
            .contains("2001:db8:1::2 is assigned by the provider")
    );
    for (router, remotes) in [(hub, "0.0.0.0, ::"), (north, "198.51.100.2, 2001:db8:1::2")] {
        let adjacencies = router.router().adjacencies;
        assert_eq!(
            comma_list(super::sorted_set(adjacencies.iter().map(|it| it.remote))),
            remotes
        );
        assert!(router.text.contains("swordfish"));
    }
}

#[test]
fn only_a_token_with_a_key_expires_and_a_repeated_invitation_renews_an_expired_one() {
    const WEEK_S: u64 = 604_800;
    let (mut hub, invite) = (TestRouter::hub(), "invite north --prefix 10.1.0.0/24");
    for (now, expiry) in [
        (1_000, 1_000),
        (2_000, 1_000),
        (WEEK_S + 1_000, WEEK_S + 1_000),
    ] {
        hub.unix_s = now;
        hub.run(invite).unwrap();
        let expires = hub.peer("north").invitation_expires_unix_s;
        assert_eq!(expires, Some(expiry + WEEK_S));
    }
    let key = hub.peer("north").public_keys[0];
    hub.run(&format!("{invite} --public-key {key}")).unwrap();
    assert_eq!(hub.peer("north").invitation_expires_unix_s, None);
}

#[test]
fn both_routers_list_the_networks_that_the_invitation_shares() {
    let mut hub = TestRouter::hub().with_vlan("guest", "10.0.30.1");
    let mut branch = TestRouter::branch(1);
    let token = hub.run("invite north --prefix 10.1.0.0/24").unwrap();
    branch.run(&format!("join {token}")).unwrap();
    for (router, network) in [(hub, "10.0.0.0/24"), (branch, "10.1.0.0/24")] {
        let mut routes = router.router().service_routes.into_iter();
        let shared = routes.find_map(|it| it.options.shared_networks);
        assert_eq!(shared, Some(vec![network.parse().unwrap()]));
    }
}

#[test]
fn imported_site_is_a_hub_or_a_branch_and_gets_its_rule_back_out() {
    let imported = TestRouter::new(include_str!("../../../objects/tests/imported.conf"));
    let (mut hub, mut branch) = (imported.clone(), imported);
    TestRouter::branch(1).join(&mut hub, "north --prefix 10.1.0.0/24");
    branch.join(&mut TestRouter::hub(), "south --prefix 192.0.2.0/24");
    for (mut router, peer) in [(hub, "north"), (branch, HUB_NAME)] {
        let rules = |it: &TestRouter| {
            config::check(&it.text)
                .unwrap()
                .authority()
                .firewall
                .rules
                .iter()
                .map(|it| it.number)
                .collect::<Vec<_>>()
        };
        assert_eq!(rules(&router), [10, 20, 999_999]);
        router.run(&format!("remove {peer}")).unwrap();
        assert_eq!(rules(&router), [10, 999_999]);
    }
}
