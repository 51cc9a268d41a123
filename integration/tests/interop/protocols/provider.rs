//! Runs FRR or BIRD on the server's host as a provider's router. It announces the prefixes of the IPv4 and IPv6 remote
//! hosts, and two that it can change during a failover: 198.19.1.0/24 is withdrawn, and 198.19.2.0/24 gets another next
//! hop.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::frr::Frr;
use integration::packages::find_program;
use integration::{Pair, wait};
use lab::process::Process;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The routing software that the provider runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RoutingSoftware {
    Frr,
    Bird,
}

/// The routing protocols that the provider runs with the pair.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ProviderProtocols {
    /// BGP with the pair's virtual addresses, as a graceful restart helper.
    Bgp,
    /// BGP with the pair's virtual addresses, without graceful restart.
    BgpNoGracefulRestart,
    /// BGP with each node's own address, with a password and BFD.
    BgpWithBothNodes,
    Ospf,
    BgpAndOspf,
    BgpAndOspfv3,
    /// A custom configuration: a file for FRR's OSPF daemons, or BIRD protocol blocks.
    Custom(&'static str),
}

pub(crate) struct ProviderRouter {
    router: RoutingDaemon,
    /// An `ip monitor` process that logs the route changes in the provider's kernel.
    monitor: Process,
}

enum RoutingDaemon {
    Frr(Frr),
    Bird(Process, PathBuf),
}

const ANNOUNCED_PREFIXES: [&str; 3] = ["198.51.100.0/24", "198.19.1.0/24", "198.19.2.0/24"];

impl ProviderRouter {
    pub(crate) fn start(
        pair: &Pair,
        software: RoutingSoftware,
        protocols: ProviderProtocols,
    ) -> Result<Self> {
        let (host, directory) = (&pair.network.server, pair.directory());
        let monitor = start_route_monitor(pair)?;
        let router = match (software, protocols) {
            (RoutingSoftware::Frr, ProviderProtocols::Ospf) => {
                RoutingDaemon::Frr(Frr::start(host, directory, "ospfd", FRR_OSPF_CONFIG)?)
            }
            (RoutingSoftware::Frr, ProviderProtocols::Custom(text)) => {
                let daemon = if text.contains("router ospf6") {
                    "ospf6d"
                } else {
                    "ospfd"
                };
                RoutingDaemon::Frr(Frr::start(host, directory, daemon, text)?)
            }
            (RoutingSoftware::Frr, _) => {
                RoutingDaemon::Frr(Frr::start(host, directory, "bgpd", &frr_bgp_config())?)
            }
            (RoutingSoftware::Bird, _) => {
                let file = directory.join("bird.conf");
                std::fs::write(&file, bird_config(protocols))?;
                let mut bird = Command::new(find_program("bird")?);
                bird.args(["-f", "-c"])
                    .arg(&file)
                    .arg("-s")
                    .arg(directory.join("bird.ctl"));
                RoutingDaemon::Bird(
                    Process::start(host, "bird", bird, &directory.join("bird.log"))?,
                    file,
                )
            }
        };
        Ok(Self { router, monitor })
    }

    /// Starts FRR with bgpd and the `others` daemons, each given by its name and configuration.
    pub(crate) fn start_frr_daemons(
        pair: &Pair,
        bgpd_config: &str,
        others: &[(&str, &str)],
    ) -> Result<Self> {
        let (host, monitor) = (&pair.network.server, start_route_monitor(pair)?);
        let mut frr = Frr::start(host, pair.directory(), "bgpd", bgpd_config)?;
        for (name, configuration) in others {
            frr.start_other_daemon(host, name, configuration)?;
        }
        let router = RoutingDaemon::Frr(frr);
        Ok(Self { router, monitor })
    }

    /// Applies the configuration `lines` to the provider's FRR through vtysh.
    pub(crate) fn configure(&self, lines: &[&str]) -> Result<()> {
        let RoutingDaemon::Frr(frr) = &self.router else {
            anyhow::bail!("only FRR takes commands");
        };
        frr.vtysh(&[&["configure terminal"], lines].concat())
            .map(drop)
    }

    /// Withdraws 198.19.1.0/24 and changes the next hop of 198.19.2.0/24.
    pub(crate) fn withdraw_and_change_routes(&self) -> Result<()> {
        match &self.router {
            RoutingDaemon::Frr(frr) => frr
                .vtysh(&[
                    "configure terminal",
                    "router bgp 64510",
                    "address-family ipv4 unicast",
                    "no network 198.19.1.0/24",
                    "neighbor 203.0.113.1 route-map changed out",
                ])
                .map(drop),
            RoutingDaemon::Bird(_, file) => {
                let text = std::fs::read_to_string(file)?;
                let text = text.replace("route 198.19.1.0/24 blackhole;", "");
                std::fs::write(
                    file,
                    text.replace("define changed = 0;", "define changed = 1;"),
                )?;
                self.signal(Signal::SIGHUP)
            }
        }
    }

    /// Disables BIRD's BGP sessions with `neighbors`, and enables all others.
    pub(crate) fn disable_neighbors(&self, neighbors: &[&str]) -> Result<()> {
        let RoutingDaemon::Bird(_, file) = &self.router else {
            anyhow::bail!("only BIRD is told so");
        };
        let mut text = std::fs::read_to_string(file)?.replace("disabled; ", "");
        for neighbor in neighbors {
            let words = format!("neighbor {neighbor} ");
            text = text.replace(&words, &format!("disabled; {words}"));
        }
        std::fs::write(file, text)?;
        self.signal(Signal::SIGHUP)
    }

    /// Waits until the latest kernel route event for `prefix` contains `expected`.
    pub(crate) fn wait_for_last_route_event(&self, prefix: &str, expected: &str) -> Result<()> {
        wait::until(
            &format!("{prefix} to be {expected} at the provider"),
            || {
                let routes = self.monitor.log_tail(1_000);
                let last = routes.lines().rfind(|line| line.contains(prefix));
                ensure!(last.is_some_and(|line| line.contains(expected)), "{routes}");
                Ok(Some(()))
            },
        )
    }

    /// Sends `signal` to the provider's routing daemons. Its kernel keeps forwarding.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        for daemon in self.daemons() {
            kill(Pid::from_raw(daemon.id().try_into()?), signal)?;
        }
        Ok(())
    }

    /// Waits until the provider's kernel has installed a route whose text contains `expected`.
    pub(crate) fn wait_for_route(&self, expected: &str) -> Result<()> {
        wait::until(&format!("the provider to learn {expected}"), || {
            let routes = self.monitor.log_tail(1_000);
            let is_there = routes
                .lines()
                .any(|line| !line.starts_with("Deleted") && line.contains(expected));
            ensure!(is_there, "{routes}\n{}", self.daemon().log_tail(20));
            Ok(Some(()))
        })
    }

    /// Whether the provider has ever seen a withdrawal of the route to `prefix`.
    pub(crate) fn has_withdrawn(&self, prefix: &str) -> bool {
        self.withdrawal_count(prefix) > 0
    }

    /// The number of withdrawals of `prefix` in the daemon's log and the kernel's route events.
    pub(crate) fn withdrawal_count(&self, prefix: &str) -> usize {
        let logs = [self.daemon().log_tail(10_000), self.monitor.log_tail(1_000)].join("\n");
        let words = ["Tx route delete", "> removed", "Deleted "];
        let lines = logs.lines().filter(|line| line.contains(prefix));
        lines
            .filter(|line| words.iter().any(|words| line.contains(words)))
            .count()
    }

    /// How often a BFD session of the provider has left the Up state. The daemon must log its BFD events.
    pub(crate) fn bfd_failure_count(&self) -> usize {
        let logs: String = self.daemons().map(|it| it.log_tail(10_000)).collect();
        logs.matches("changed state from Up").count() + logs.matches("] up -> ").count()
    }

    /// The last lines of the routing daemons' logs.
    pub(crate) fn log_tail(&self) -> String {
        let tails: Vec<_> = self.daemons().map(|it| it.log_tail(60)).collect();
        tails.join("\n")
    }

    fn daemons(&self) -> impl Iterator<Item = &Process> {
        let others = match &self.router {
            RoutingDaemon::Frr(frr) => frr.other_daemons.as_slice(),
            RoutingDaemon::Bird(..) => &[],
        };
        [self.daemon()].into_iter().chain(others)
    }

    const fn daemon(&self) -> &Process {
        match &self.router {
            RoutingDaemon::Frr(frr) => &frr.daemon,
            RoutingDaemon::Bird(bird, _) => bird,
        }
    }
}

fn start_route_monitor(pair: &Pair) -> Result<Process> {
    let mut monitor = Command::new(find_program("ip")?);
    monitor.args(["monitor", "route"]);
    let log = pair.directory().join("monitor.log");
    Ok(Process::start(&pair.network.server, "ip", monitor, &log)?)
}

const FRR_OSPF_CONFIG: &str = "\
interface wan0
 ip ospf hello-interval 1
 ip ospf dead-interval 4
 ip ospf area 0
exit
router ospf
 ospf router-id 203.0.113.10
 redistribute connected
exit
";

/// The provider's bgpd configuration. It retries connections every second, to provoke connection collisions.
fn frr_bgp_config() -> String {
    let networks = ANNOUNCED_PREFIXES
        .map(|prefix| format!("  network {prefix}\n"))
        .concat();
    format!(
        "log stdout debugging
debug bgp zebra
ip prefix-list second seq 1 permit 198.19.2.0/24
route-map changed permit 1
 match ip address prefix-list second
 set ip next-hop 203.0.113.11
exit
route-map changed permit 2
exit
router bgp 64510
 bgp router-id 203.0.113.10
 bgp log-neighbor-changes
 no bgp ebgp-requires-policy
 no bgp network import-check
 no bgp default ipv4-unicast
 neighbor 203.0.113.1 remote-as 64500
 neighbor 2001:db8:2::1 remote-as 64500
 neighbor 203.0.113.1 timers connect 1
 neighbor 2001:db8:2::1 timers connect 1
 address-family ipv4 unicast
{networks}  neighbor 203.0.113.1 activate
 exit-address-family
 address-family ipv6 unicast
  network 2001:db8:7::/48
  neighbor 2001:db8:2::1 activate
 exit-address-family
exit
"
    )
}

fn bird_config(selected: ProviderProtocols) -> String {
    let routes = ANNOUNCED_PREFIXES
        .map(|prefix| format!("route {prefix} blackhole;"))
        .concat();
    let session = |neighbor: &str, more: &str| {
        let (family, change) = if neighbor.contains(':') {
            ("ipv6", "")
        } else {
            (
                "ipv4",
                "if net = 198.19.3.0/24 then reject; if changed = 1 && net = 198.19.2.0/24 then bgp_next_hop = 203.0.113.11;",
            )
        };
        format!(
            "protocol bgp {{ local as 64510; neighbor {neighbor} as 64500; error wait time 1, 2; connect delay time 1; connect retry time 2; debug {{ states, routes }}; {more}
               {family} {{ import all; export filter {{ if source != RTS_STATIC then reject; {change} accept; }}; }}; }}\n"
        )
    };
    let sessions = |more| session("203.0.113.1", more) + &session("2001:db8:2::1", more);
    let ospf = |version, family, exported| {
        format!(
            "protocol ospf {version} {{ {family} {{ import all; export where {exported}; }};
               area 0 {{ interface \"wan0\" {{ hello 1; dead 4; wait 2; }}; }}; }}\n"
        )
    };
    let signed = "password \"s3cr3t!\"; bfd on;";
    let protocols = match selected {
        ProviderProtocols::Bgp => sessions(""),
        ProviderProtocols::Custom(text) => text.to_owned(),
        // BIRD accepts no new session until a keepalive has shown that the old one is gone.
        ProviderProtocols::BgpNoGracefulRestart => sessions("graceful restart off; hold time 15;"),
        ProviderProtocols::BgpWithBothNodes => {
            let bfd = "protocol bfd { interface \"wan0\" { interval 200 ms; }; }\n";
            session("203.0.113.2", signed) + &session("203.0.113.3", signed) + bfd
        }
        ProviderProtocols::Ospf => {
            ospf("v2", "ipv4", "source = RTS_STATIC") + &ospf("v3", "ipv6", "source = RTS_STATIC")
        }
        ProviderProtocols::BgpAndOspfv3 => {
            sessions("") + &ospf("v3", "ipv6", "source = RTS_STATIC")
        }
        ProviderProtocols::BgpAndOspf => sessions("") + &ospf("v2", "ipv4", "net = 198.19.3.0/24"),
    };
    let by_ospf = if selected == ProviderProtocols::BgpAndOspf {
        "route 198.19.3.0/24 blackhole;"
    } else {
        ""
    };
    format!(
        "log stderr all; router id 203.0.113.10; define changed = 0;
         protocol device {{ }}
         protocol kernel {{ ipv4 {{ export where source != RTS_STATIC && net != 203.0.113.0/24; }}; }}
         protocol kernel {{ ipv6 {{ export where source != RTS_STATIC && net != 2001:db8:2::/64; }}; }}
         protocol static {{ ipv4; {routes} {by_ospf} }}
         protocol static {{ ipv6; route 2001:db8:7::/48 blackhole; }}
         {protocols}"
    )
}
