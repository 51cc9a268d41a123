//! Two BIRD routers announce the same prefixes, and return at different times after the routes have become stale.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, UdpSocket};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::packages::find_program;
use integration::reply::{array_field, string_field, u64_field};
use integration::routes::{REMOTE_HOST, REMOTE_HOST_V6};
use integration::{Pair, sockets, wait};
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT_V6, WAN_ADDRESS_V6, ip_prefix};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::restarts::{Takeover, move_active_role, wait_for_stale_route_removal};
use super::{OSPF_CONFIG, build_pair_with_routing, expand_config_abbreviations};

const BGP_CONFIG: &str = "
B local-as 64500
B graceful-restart mode enabled
B maximum-paths 4
B neighbor 203.0.113.11 neighbor-as 64510
B neighbor 203.0.113.12 neighbor-as 64510
B neighbor 2001:db8:2::11 neighbor-as 64510
B neighbor 2001:db8:2::12 neighbor-as 64510
";
/// The addresses that both routers announce and serve.
const SHARED_ADDRESSES: [IpAddr; 2] = [IpAddr::V4(REMOTE_HOST), IpAddr::V6(REMOTE_HOST_V6)];
/// The addresses that only the early router announces, and that it withdraws while no daemon listens.
const WITHDRAWN_ADDRESSES: [&str; 2] = ["198.19.1.1", "2001:db8:8::1"];
const WITHDRAWN_ROUTES: [&str; 2] = [
    "route 198.19.1.0/24 blackhole;",
    "route 2001:db8:8::/48 blackhole;",
];
const PORT: u16 = 7_000;
const FLOWS_PER_FAMILY: u8 = 24;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Protocol {
    Bgp,
    Ospf,
}

/// How the early router's paths compare with those of the late one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum EarlyPaths {
    EqualCost,
    Backup,
}

#[derive(Clone, Copy, Debug)]
enum Disruption {
    Takeover(Takeover),
    DaemonExit,
}

pub(super) fn equal_cost_bgp_paths_survive_a_node_failure(sandbox: &Sandbox) -> Result<()> {
    let site = Site::start(sandbox, Protocol::Bgp, EarlyPaths::EqualCost)?;
    site.check(Disruption::Takeover(Takeover::NodeFailure))
}

pub(super) fn equal_cost_bgp_paths_survive_a_switchover(sandbox: &Sandbox) -> Result<()> {
    let site = Site::start(sandbox, Protocol::Bgp, EarlyPaths::EqualCost)?;
    site.check(Disruption::Takeover(Takeover::Switchover))
}

pub(super) fn equal_cost_bgp_paths_survive_a_daemon_restart(sandbox: &Sandbox) -> Result<()> {
    Site::start(sandbox, Protocol::Bgp, EarlyPaths::EqualCost)?.check(Disruption::DaemonExit)
}

pub(super) fn equal_cost_ospf_paths_survive_a_node_failure(sandbox: &Sandbox) -> Result<()> {
    let site = Site::start(sandbox, Protocol::Ospf, EarlyPaths::EqualCost)?;
    site.check(Disruption::Takeover(Takeover::NodeFailure))
}

pub(super) fn bgp_backup_that_returns_first_takes_no_session(sandbox: &Sandbox) -> Result<()> {
    let site = Site::start(sandbox, Protocol::Bgp, EarlyPaths::Backup)?;
    site.check(Disruption::Takeover(Takeover::NodeFailure))
}

pub(super) fn ospf_backup_takes_no_session_in_a_daemon_restart(sandbox: &Sandbox) -> Result<()> {
    Site::start(sandbox, Protocol::Ospf, EarlyPaths::Backup)?.check(Disruption::DaemonExit)
}

/// A host on the WAN that runs BIRD without graceful restart, and has the shared addresses.
struct Router {
    bird: Process,
    config_file: PathBuf,
    sockets: Vec<UdpSocket>,
    _host: Host,
}

struct Site {
    early: Router,
    late: Router,
    pair: Pair,
    active: Side,
    early_paths: EarlyPaths,
    flows: Vec<UdpSocket>,
    /// The routers that each flow has ever reached.
    reached: BTreeMap<u8, BTreeSet<&'static str>>,
}

impl Site {
    fn start(sandbox: &Sandbox, protocol: Protocol, early_paths: EarlyPaths) -> Result<Self> {
        let ospf = expand_config_abbreviations(&format!("{OSPF_CONFIG}O priority 0"));
        let lines = match protocol {
            Protocol::Bgp => BGP_CONFIG.to_owned(),
            Protocol::Ospf => ospf.replace("ospfv2", "ospfv3") + &ospf,
        };
        let mut pair = build_pair_with_routing(sandbox, &[&lines])?;
        let early = Router::start(&pair, 11, &bird_config(protocol, Some(early_paths)))?;
        let late = Router::start(&pair, 12, &bird_config(protocol, None))?;
        let active = pair.start_and_wait()?;
        wait_for_stale_route_removal(&pair, active)?;
        let mut site = Self {
            early,
            late,
            pair,
            active,
            early_paths,
            flows: Vec::new(),
            reached: BTreeMap::new(),
        };
        wait::until("the routes of both routers", || {
            site.expect_next_hop_states("fresh").map(Some)
        })?;
        for address in WITHDRAWN_ADDRESSES {
            wait::until_true("the route that will be withdrawn", || {
                Ok(site.pair.fib_route(active, address)?.ends_with("fresh"))
            })?;
        }
        site.open_flows()?;
        Ok(site)
    }

    fn open_flows(&mut self) -> Result<()> {
        let client = &self.pair.network.client;
        for address in WITHDRAWN_ADDRESSES {
            sockets::connect_udp(client, (address.parse::<IpAddr>()?, PORT).into())?.send(&[0])?;
        }
        for address in SHARED_ADDRESSES {
            for _ in 0..FLOWS_PER_FAMILY {
                let flow = sockets::connect_udp(client, (address, PORT).into())?;
                self.flows.push(flow);
            }
        }
        self.wait_with_traffic("all flows", |site| {
            Ok(site.reached.len() == site.flows.len())
        })?;
        let used: BTreeSet<_> = self.reached.values().flatten().copied().collect();
        let expected = match self.early_paths {
            EarlyPaths::EqualCost => ["early", "late"].into(),
            EarlyPaths::Backup => ["late"].into(),
        };
        ensure!(used == expected, "{:?}", self.reached);
        self.pair.wait_for_same_routes()?;
        self.pair.wait_for_replication(self.flows.len() as u64)?;
        Ok(())
    }

    /// Checks that the early router's withdrawal applies while the late one is away, and that no flow changes routers.
    fn check(mut self, disruption: Disruption) -> Result<()> {
        self.disrupt(disruption)?;
        self.early.withdraw_and_resume()?;
        self.wait_with_traffic("the early router's withdrawal", |site| {
            let [v4, v6] = WITHDRAWN_ADDRESSES.map(|it| site.pair.fib_route(site.active, it));
            Ok(v4?.is_empty() && v6?.is_empty())
        })?;
        self.expect_next_hop_states("stale")?;

        self.late.signal(Signal::SIGCONT)?;
        self.wait_with_traffic("the late router's routes", |site| {
            site.expect_next_hop_states("fresh").map(|()| true)
        })?;
        let sweep = wait_for_stale_route_removal(&self.pair, self.active)?;
        self.expect_next_hop_states("fresh")?;
        ensure!(u64_field(&sweep, "swept") == 2, "{sweep}");
        self.exchange_datagrams()?;
        let before = std::mem::take(&mut self.reached);
        self.wait_with_traffic("all flows", |site| {
            Ok(site.reached.len() == site.flows.len())
        })?;
        ensure!(self.reached == before, "flows have moved: {before:?}");
        Ok(())
    }

    /// Makes the routes stale, and leaves both BIRDs paused. Their hosts keep serving.
    fn disrupt(&mut self, disruption: Disruption) -> Result<()> {
        wait::until_true("the standby to be ready", || {
            Ok(self.pair.ha_status(self.active.other())?.ready_to_be_active)
        })?;
        let reply = self.pair.show(self.active, "routing convergence")?;
        self.late.signal(Signal::SIGSTOP)?;
        self.early.signal(Signal::SIGSTOP)?;
        if let Disruption::Takeover(takeover) = disruption {
            self.active = move_active_role(&mut self.pair, self.active, takeover)?;
        } else {
            for daemon in array_field(&reply, "daemons") {
                if ["bgpd", "ospfd", "ospf6d"].contains(&&*string_field(daemon, "name")) {
                    let id = u64_field(daemon, "process_id").try_into()?;
                    kill(Pid::from_raw(id), Signal::SIGKILL)?;
                }
            }
        }
        self.wait_with_traffic("the hold", |site| {
            let reply = site.pair.show(site.active, "routing convergence")?;
            let mut protocols = array_field(&reply, "protocols").iter();
            Ok(protocols.any(|it| string_field(it, "state") == "waiting"))
        })
    }

    /// Checks the next hops of the shared addresses: the late router's has `late_state`, and the early one's is fresh.
    fn expect_next_hop_states(&self, late_state: &str) -> Result<()> {
        for address in SHARED_ADDRESSES {
            let route = self.pair.fib_route(self.active, &address.to_string())?;
            let states = route.split(", ").filter_map(|it| it.rsplit(' ').next());
            let mut states: Vec<_> = states.collect();
            states.sort_unstable();
            let is_expected = match self.early_paths {
                EarlyPaths::EqualCost => states == ["fresh", late_state],
                EarlyPaths::Backup => states == [late_state] && route.contains("12 "),
            };
            ensure!(is_expected, "{address} has the route '{route}'");
        }
        Ok(())
    }

    fn wait_with_traffic(
        &mut self,
        what: &str,
        condition: impl Fn(&Self) -> Result<bool>,
    ) -> Result<()> {
        wait::until_true(what, || {
            self.exchange_datagrams()?;
            condition(self)
        })
    }

    /// Sends its number on each flow, and answers and records the datagrams that have arrived at the routers.
    fn exchange_datagrams(&mut self) -> Result<()> {
        for (number, flow) in (0_u8..).zip(&self.flows) {
            flow.send(&[number])?;
        }
        for (name, router) in [("early", &self.early), ("late", &self.late)] {
            for socket in &router.sockets {
                let mut number = [0];
                while let Ok((_, from)) = socket.recv_from(&mut number) {
                    self.reached.entry(number[0]).or_default().insert(name);
                    socket.send_to(&number, from)?;
                }
            }
        }
        Ok(())
    }
}

impl Router {
    /// Starts a router whose IPv4, IPv6 and link-local addresses end with `number`.
    fn start(pair: &Pair, number: u8, config: &str) -> Result<Self> {
        let (name, directory) = (format!("router{number}"), pair.directory());
        // The link-local address follows from the MAC address.
        let mac = format!("02:00:00:00:09:{number}").parse()?;
        let host = HostSpec::new(&name)
            .address(REMOTE_HOST)
            .address(REMOTE_HOST_V6)
            .port("wan", "wan0")
            .mac(mac)
            .address(format!("203.0.113.{number}/24"))
            .address(format!("2001:db8:2::{number}/64"))
            .route(ip_prefix(CLIENT_V6, 64), WAN_ADDRESS_V6);
        let host = pair.add_host(&host)?;
        let mut sockets = Vec::new();
        for address in SHARED_ADDRESSES {
            let socket = wait::until("the address", || {
                Ok(Some(host.run(|| UdpSocket::bind((address, PORT)))??))
            })?;
            socket.set_nonblocking(true)?;
            sockets.push(socket);
        }
        let file = |extension| directory.join(&name).with_extension(extension);
        let config_file = file("conf");
        std::fs::write(
            &config_file,
            format!("router id 203.0.113.{number};\n{config}"),
        )?;
        let mut bird = Command::new(find_program("bird")?);
        bird.args(["-f", "-c"])
            .arg(&config_file)
            .arg("-s")
            .arg(file("ctl"));
        Ok(Self {
            bird: Process::start(&host, "bird", bird, &file("log"))?,
            config_file,
            sockets,
            _host: host,
        })
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.bird.id().try_into()?), signal)?)
    }

    fn withdraw_and_resume(&self) -> Result<()> {
        let text = std::fs::read_to_string(&self.config_file)?;
        let [v4, v6] = WITHDRAWN_ROUTES;
        std::fs::write(&self.config_file, text.replace(v4, "").replace(v6, ""))?;
        self.signal(Signal::SIGHUP)?;
        self.signal(Signal::SIGCONT)
    }
}

/// The configuration of the early router, or of the late one if `early_paths` is `None`.
fn bird_config(protocol: Protocol, early_paths: Option<EarlyPaths>) -> String {
    let is_backup = early_paths == Some(EarlyPaths::Backup);
    // The early router is the designated one, so that the link works without the late one.
    let priority = u8::from(early_paths.is_some());
    let [v4, v6] = WITHDRAWN_ROUTES.map(|it| early_paths.map_or("", |_| it));
    let families = [
        ("ipv4", "v2", "203.0.113.1", "198.51.100.0/24", v4),
        ("ipv6", "v3", "2001:db8:2::1", "2001:db8:7::/48", v6),
    ];
    let families = families.map(|(family, version, neighbor, shared, withdrawn)| {
        let channel = |penalty| {
            let penalty = if is_backup { penalty } else { "" };
            format!("{family} {{ import none; export filter {{ {penalty} accept; }}; }};")
        };
        let speaker = match protocol {
            Protocol::Bgp => format!(
                "bgp {{ local as 64510; neighbor {neighbor} as 64500; graceful restart off; hold time 12;
                   error wait time 1, 2; connect delay time 1; connect retry time 2; {} }}",
                channel("bgp_path.prepend(64510);")
            ),
            Protocol::Ospf => format!(
                "ospf {version} {{ {} area 0 {{ interface \"wan0\" {{ hello 1; dead 4; wait 2; retransmit 2;
                   priority {priority}; }}; }}; }}",
                channel("ospf_metric2 = 20000;")
            ),
        };
        format!("protocol static {{ {family}; route {shared} blackhole; {withdrawn} }}\nprotocol {speaker}\n")
    });
    format!(
        "log stderr all; protocol device {{ }}\n{}",
        families.concat()
    )
}
