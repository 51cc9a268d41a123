//! BFD with BGP and OSPF neighbours, through takeovers, commits and failures.

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field, u64_field};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::host::NetChange;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::provider::{ProviderProtocols, ProviderRouter, RoutingSoftware};
use super::restarts::{Takeover, move_active_role, wait_for_stale_route_removal};
use super::{
    EXPECTED_NON_STALE_BGP_ROUTE, LAN_PREFIX, OSPF_LAN_CONFIG, build_pair_with_routing,
    expand_config_abbreviations, start_with_provider,
};

/// Three BGP sessions and an OSPF adjacency. Their own timers are too slow to detect a failure while a test waits.
const PROTOCOLS_CONFIG: &str = "
I interface lo ip-address 198.18.0.1
I static-route 198.18.0.2/32 1 next-hop 203.0.113.10
B local-as 64500
B graceful-restart mode enabled
B timers hold-time 240
B network 198.18.7.0/24 prefix 198.18.7.0/24
B network 2001:db8:9::/48 prefix 2001:db8:9::/48
B neighbor 203.0.113.10 neighbor-as 64510
B neighbor 2001:db8:2::10 neighbor-as 64510
B neighbor 198.18.0.2 neighbor-as 64510
B neighbor 198.18.0.2 multihop-ttl 2
B neighbor 198.18.0.2 transport local-address routing-interface lo
I ospf ospfv2 graceful-restart mode enabled
O network-type point-to-point
O hello-interval 1
O dead-interval 90
";
const BLOCKS_WITH_BFD: [&str; 4] = [
    "B neighbor 203.0.113.10",
    "B neighbor 2001:db8:2::10",
    "B neighbor 198.18.0.2",
    "O",
];
const ANNOUNCED_PREFIXES: [&str; 3] = [LAN_PREFIX, "198.18.7.0/24", "2001:db8:9::/48"];
/// An address behind the provider for each kind of route, and that route.
const LEARNED_ROUTES: [(&str, &str); 3] = [
    ("198.51.100.7", EXPECTED_NON_STALE_BGP_ROUTE),
    ("2001:db8:7::7", "fresh"),
    ("198.19.1.1", "ospf 203.0.113.10 fresh"),
];
/// The sessions of the four blocks: IPv4 BGP and OSPF share one.
const SESSION_COUNT: usize = 3;

const BIRD_CONFIG: &str = r#"
protocol bfd { debug { events }; interface "wan0" { interval 300 ms; multiplier MULTIPLIER; }; multihop { interval 300 ms; multiplier MULTIPLIER; }; }
protocol static { ipv4; route 198.18.0.1/32 via 203.0.113.1; }
template bgp tandem { local as 64510; bfd on; error wait time 1, 2; connect delay time 1; debug { states, routes }; }
protocol bgp from tandem { neighbor 203.0.113.1 as 64500; ipv4 { import all; export where net = 198.51.100.0/24; }; }
protocol bgp from tandem { neighbor 2001:db8:2::1 as 64500; ipv6 { import all; export where source = RTS_STATIC; }; }
protocol bgp from tandem { local 198.18.0.2; neighbor 198.18.0.1 as 64500; multihop; ipv4 { import all; export where net = 198.51.100.0/24; }; }
protocol ospf v2 { debug { events }; ipv4 { import all; export where net = 198.19.1.0/24; };
  area 0 { interface "wan0" { type ptp; hello 1; dead 90; bfd on; }; }; }"#;
const FRR_BFD_CONFIG: &str = "\
log stdout debugging
debug bfd peer
bfd
 profile pair
  transmit-interval 300
  receive-interval 300
  detect-multiplier MULTIPLIER
";
const FRR_BGP_CONFIG: &str = "\
log stdout debugging
debug bgp zebra
router bgp 64510
 bgp router-id 203.0.113.10
 bgp log-neighbor-changes
 no bgp ebgp-requires-policy
 no bgp network import-check
 no bgp default ipv4-unicast
 neighbor 203.0.113.1 remote-as 64500
 neighbor 203.0.113.1 bfd profile pair
 neighbor 2001:db8:2::1 remote-as 64500
 neighbor 2001:db8:2::1 bfd profile pair
 neighbor 198.18.0.1 remote-as 64500
 neighbor 198.18.0.1 ebgp-multihop 2
 neighbor 198.18.0.1 update-source 198.18.0.2
 neighbor 198.18.0.1 bfd profile pair
 address-family ipv4 unicast
  network 198.51.100.0/24
  neighbor 203.0.113.1 activate
  neighbor 198.18.0.1 activate
 exit-address-family
 address-family ipv6 unicast
  network 2001:db8:7::/48
  neighbor 2001:db8:2::1 activate
";
const FRR_OSPF_CONFIG: &str = "\
interface wan0
 ip ospf network point-to-point
 ip ospf hello-interval 1
 ip ospf dead-interval 90
 ip ospf bfd
 ip ospf bfd profile pair
 ip ospf area 0
router ospf
 ospf router-id 203.0.113.10
 capability opaque
 graceful-restart helper enable
 log-adjacency-changes
 default-information originate always
";

/// A pair whose provider has BFD for every session.
struct BfdSite {
    pair: Pair,
    active: Side,
    provider: ProviderRouter,
}

/// Checks that `takeovers` and the removal of `bfd` disturb no session, and that a real failure is detected. The
/// detection time of 2.4 s leaves room for a loaded machine.
pub(super) fn check_takeovers_removal_and_failure(
    sandbox: &Sandbox,
    software: RoutingSoftware,
    takeovers: &[Takeover],
) -> Result<()> {
    let mut site = BfdSite::start(sandbox, software, 8)?;
    let disturbances = site.disturbance_count();
    site.check_takeovers(takeovers.iter().copied())?;

    let with_bfd = site.pair.running_config(site.active)?;
    site.delete_bfd_settings()?;
    site.wait_for_sessions_up(|session| {
        let detection_time_us = session.pointer("/session/detection_time_us");
        array_field(session, "protocols").is_empty()
            && detection_time_us.is_some_and(|it| *it == 8_000_000)
    })?;
    let committed = site.pair.commit(site.active, &with_bfd)?;
    committed.expect_exit(0, &["is committed"])?;
    site.wait_until_established()?;
    site.expect_disturbance_count(disturbances)?;

    site.provider.signal(Signal::SIGSTOP)?;
    site.wait_until_routes_are_withdrawn()?;
    site.provider.signal(Signal::SIGCONT)?;
    site.wait_until_established()?;

    // The new active node never hears the provider, and has only the copied routes.
    site.pair.wait_for_same_routes()?;
    site.active = move_active_role(&mut site.pair, site.active, Takeover::NodeFailure)?;
    site.provider.signal(Signal::SIGSTOP)?;
    site.wait_until_routes_are_withdrawn()
}

pub(super) fn check_ten_takeovers(sandbox: &Sandbox, software: RoutingSoftware) -> Result<()> {
    let kinds = [
        Takeover::Switchover,
        Takeover::NodeFailure,
        Takeover::KilledProcess,
    ];
    BfdSite::start(sandbox, software, 3)?.check_takeovers(kinds.into_iter().cycle().take(10))
}

/// Checks OSPFv3, whose session has link-local addresses, with `bfd` added to a running adjacency.
pub(super) fn ospfv3_adjacency_ends_when_bfd_fails(sandbox: &Sandbox) -> Result<()> {
    const NEIGHBOR_CONFIG: &str = r#"protocol bfd { interface "wan0" { interval 300 ms; multiplier 8; }; }
        protocol ospf v3 { ipv6 { import all; export where source = RTS_STATIC; };
        area 0 { interface "wan0" { type ptp; hello 1; dead 90; bfd on; }; }; }"#;
    let for_v3 = |lines| expand_config_abbreviations(lines).replace("ospfv2", "ospfv3");
    let link = for_v3("O network-type point-to-point\nO hello-interval 1\nO dead-interval 90");
    let protocols = ProviderProtocols::Custom(NEIGHBOR_CONFIG);
    let (pair, active, provider) =
        start_with_provider(sandbox, &[&link], RoutingSoftware::Bird, protocols)?;
    pair.wait_for_route(active, "2001:db8:7::7", "ospf fe80 fresh")?;
    let text = pair.running_config(active)? + &for_v3("O bfd interval 300");
    pair.commit(active, &text)?
        .expect_exit(0, &["is committed"])?;
    wait::until("the BFD session", || {
        let page = pair.run_cli(active, &["show", "ospf", "neighbors"])?;
        page.expect_exit(0, &["BFD Neighbor", " up ", "2400 ms"])?;
        Ok(Some(()))
    })?;
    provider.signal(Signal::SIGSTOP)?;
    pair.wait_for_route(active, "2001:db8:7::7", "")
}

impl BfdSite {
    /// Starts both sides with an interval of 300 ms and this `multiplier`, and waits until all sessions are up.
    fn start(sandbox: &Sandbox, software: RoutingSoftware, multiplier: u8) -> Result<Self> {
        let bfd = BLOCKS_WITH_BFD.map(|it| {
            [
                it,
                " bfd interval 300\n",
                it,
                " bfd multiplier MULTIPLIER\n",
            ]
            .concat()
        });
        let filled = |text: &str| text.replace("MULTIPLIER", &multiplier.to_string());
        let lines = [PROTOCOLS_CONFIG, OSPF_LAN_CONFIG, &filled(&bfd.concat())];
        let mut pair = build_pair_with_routing(sandbox, &lines)?;
        pair.network.server.apply(&[
            NetChange::Up("lo"),
            NetChange::Address("lo", "198.18.0.2/32".parse()?),
            NetChange::Route {
                to: "198.18.0.1/32".parse()?,
                via: "203.0.113.1".parse()?,
            },
        ])?;
        let provider = match software {
            RoutingSoftware::Bird => {
                let protocols = ProviderProtocols::Custom(filled(BIRD_CONFIG).leak());
                ProviderRouter::start(&pair, software, protocols)?
            }
            RoutingSoftware::Frr => {
                let others = [
                    ("bfdd", &*filled(FRR_BFD_CONFIG)),
                    ("ospfd", FRR_OSPF_CONFIG),
                ];
                ProviderRouter::start_frr_daemons(&pair, FRR_BGP_CONFIG, &others)?
            }
        };
        let site = Self {
            active: pair.start_and_wait()?,
            pair,
            provider,
        };
        wait_for_stale_route_removal(&site.pair, site.active)?;
        site.wait_until_established()?;
        for prefix in ANNOUNCED_PREFIXES {
            site.provider.wait_for_route(&format!("{prefix} "))?;
        }
        Ok(site)
    }

    /// Checks that the provider withdraws no route and loses no BFD session in `takeovers`.
    fn check_takeovers(&mut self, takeovers: impl Iterator<Item = Takeover>) -> Result<()> {
        let disturbances = self.disturbance_count();
        for (round, takeover) in takeovers.enumerate() {
            let previous = self.active;
            self.active = move_active_role(&mut self.pair, previous, takeover)?;
            self.pair.wait_until_active(self.active)?;
            if takeover != Takeover::Switchover {
                self.pair.power_on(previous)?;
            }
            let sweep = wait_for_stale_route_removal(&self.pair, self.active)?;
            ensure!(u64_field(&sweep, "swept") == 0, "{sweep}");
            self.wait_until_established()?;
            self.expect_disturbance_count(disturbances)
                .with_context(|| format!("round {round}, {takeover:?}"))?;
        }
        Ok(())
    }

    fn delete_bfd_settings(&self) -> Result<()> {
        let deletions = BLOCKS_WITH_BFD.map(|block| {
            let path = expand_config_abbreviations(&format!("{block} bfd"));
            format!("delete {}", path.trim())
        });
        let deletions = deletions.iter().map(String::as_str);
        let words: Vec<_> = ["shell"]
            .into_iter()
            .chain(deletions)
            .chain(["commit"])
            .collect();
        self.pair
            .run_cli(self.active, &words)?
            .expect_exit(0, &[])?;
        Ok(())
    }

    /// Waits until both protocols have their routes, and use BFD sessions that are up.
    fn wait_until_established(&self) -> Result<()> {
        for (address, route) in LEARNED_ROUTES {
            wait::until(&format!("the route to {address}"), || {
                let found = self.pair.fib_route(self.active, address)?;
                ensure!(found.ends_with(route), "{found}");
                Ok(Some(()))
            })?;
        }
        self.wait_for_sessions_up(|session| {
            let is_shared = string_field(session, "neighbor") == "203.0.113.10";
            array_field(session, "protocols").len() == 1 + usize::from(is_shared)
        })
    }

    fn wait_for_sessions_up(&self, is_as_expected: impl Fn(&Value) -> bool) -> Result<()> {
        wait::until("the BFD sessions", || {
            let reply = self.pair.show(self.active, "bgp summary")?;
            let is_up = |session: &Value| {
                let state = session.pointer("/session/state");
                state.is_some_and(|it| it == "up") && is_as_expected(session)
            };
            let sessions = array_field(&reply, "bfd_sessions");
            ensure!(
                sessions.len() == SESSION_COUNT && sessions.iter().all(is_up),
                "{reply}"
            );
            Ok(Some(()))
        })
    }

    fn wait_until_routes_are_withdrawn(&self) -> Result<()> {
        let mut addresses = LEARNED_ROUTES.iter().map(|(address, _)| address);
        addresses.try_for_each(|address| self.pair.wait_for_route(self.active, address, ""))
    }

    /// The number of withdrawals and BFD failures that the provider has seen.
    fn disturbance_count(&self) -> usize {
        let withdrawals = ANNOUNCED_PREFIXES.map(|it| self.provider.withdrawal_count(it));
        withdrawals.iter().sum::<usize>() + self.provider.bfd_failure_count()
    }

    fn expect_disturbance_count(&self, expected: usize) -> Result<()> {
        ensure!(
            self.disturbance_count() == expected,
            "the provider has withdrawn a route or lost BFD:\n{}\n{}",
            self.provider.log_tail(),
            self.pair.log_tail(Member::Node(self.active), 40)
        );
        Ok(())
    }
}
