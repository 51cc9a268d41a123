//! The server's machine as a provider's router, by FRR or by BIRD. It announces the prefixes of `FAR` and `FAR_V6`, and two
//! more that it can change while nobody listens: 198.19.1.0/24 vanishes, and 198.19.2.0/24 gets another next hop.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::frr::Frr;
use integration::packages::program;
use integration::{Pair, wait};
use lab::process::Process;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Whose software it runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Make {
    Frr,
    Bird,
}

/// What it speaks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Speech {
    /// With the virtual addresses, as a helper in graceful restart.
    Bgp,
    /// The same without.
    UngracefulBgp,
    /// With each node, signed, and with BFD.
    BgpWithBoth,
    Ospf,
    BgpAndOspf,
    BgpAndOspfv3,
    /// This file of FRR's OSPF daemons, or these protocols of BIRD.
    Custom(&'static str),
}

pub(crate) struct Provider {
    router: Router,
    /// Writes down what becomes of the routes in its kernel.
    monitor: Process,
}

enum Router {
    Frr(Frr),
    Bird(Process, PathBuf),
}

const ANNOUNCED: [&str; 3] = ["198.51.100.0/24", "198.19.1.0/24", "198.19.2.0/24"];

impl Provider {
    pub(crate) fn start(pair: &Pair, make: Make, speech: Speech) -> Result<Self> {
        let (host, directory) = (&pair.network.server, pair.directory());
        let mut monitor = Command::new(program("ip")?);
        monitor.args(["monitor", "route"]);
        let monitor = Process::start(host, "ip", monitor, &directory.join("monitor.log"))?;
        let router = match (make, speech) {
            (Make::Frr, Speech::Ospf) => {
                Router::Frr(Frr::start(host, directory, "ospfd", FRR_OSPF)?)
            }
            (Make::Frr, Speech::Custom(text)) => {
                let daemon = if text.contains("router ospf6") {
                    "ospf6d"
                } else {
                    "ospfd"
                };
                Router::Frr(Frr::start(host, directory, daemon, text)?)
            }
            (Make::Frr, _) => Router::Frr(Frr::start(host, directory, "bgpd", &frr_bgp())?),
            (Make::Bird, _) => {
                let file = directory.join("bird.conf");
                std::fs::write(&file, bird(speech))?;
                let mut bird = Command::new(program("bird")?);
                bird.args(["-f", "-c"])
                    .arg(&file)
                    .arg("-s")
                    .arg(directory.join("bird.ctl"));
                Router::Bird(
                    Process::start(host, "bird", bird, &directory.join("bird.log"))?,
                    file,
                )
            }
        };
        Ok(Self { router, monitor })
    }

    /// Changes FRR's configuration.
    pub(crate) fn configure(&self, lines: &[&str]) -> Result<()> {
        let Router::Frr(frr) = &self.router else {
            anyhow::bail!("only FRR takes commands");
        };
        frr.tell(&[&["configure terminal"], lines].concat())
            .map(drop)
    }

    /// Makes its two changes.
    pub(crate) fn change(&self) -> Result<()> {
        match &self.router {
            Router::Frr(frr) => frr
                .tell(&[
                    "configure terminal",
                    "router bgp 64510",
                    "address-family ipv4 unicast",
                    "no network 198.19.1.0/24",
                    "neighbor 203.0.113.1 route-map changed out",
                ])
                .map(drop),
            Router::Bird(_, file) => {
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

    /// BIRD has no sessions with these neighbours from now on, and with all others.
    pub(crate) fn refuse(&self, neighbors: &[&str]) -> Result<()> {
        let Router::Bird(_, file) = &self.router else {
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

    /// Waits until the newest word of its kernel about `prefix` has these `words`.
    pub(crate) fn ends_with(&self, prefix: &str, words: &str) -> Result<()> {
        wait::until(&format!("{prefix} to be {words} at the provider"), || {
            let routes = self.monitor.last_words(1_000);
            let last = routes.lines().rfind(|line| line.contains(prefix));
            ensure!(last.is_some_and(|line| line.contains(words)), "{routes}");
            Ok(Some(()))
        })
    }

    /// To its routing daemon; its kernel goes on.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.daemon().id().try_into()?), signal)?)
    }

    /// Waits until its kernel has got a route that is written with these words.
    pub(crate) fn learns(&self, words: &str) -> Result<()> {
        wait::until(&format!("the provider to learn {words}"), || {
            let routes = self.monitor.last_words(1_000);
            let is_there = routes
                .lines()
                .any(|line| !line.starts_with("Deleted") && line.contains(words));
            ensure!(is_there, "{routes}\n{}", self.daemon().last_words(20));
            Ok(Some(()))
        })
    }

    /// Whether `prefix` has ever been taken away from it.
    pub(crate) fn has_withdrawn(&self, prefix: &str) -> bool {
        self.withdrawals(prefix) > 0
    }

    /// How often the log of its daemon and its kernel say so.
    pub(crate) fn withdrawals(&self, prefix: &str) -> usize {
        let logs = [
            self.daemon().last_words(10_000),
            self.monitor.last_words(1_000),
        ]
        .join("\n");
        let words = ["Tx route delete", "> removed", "Deleted "];
        let lines = logs.lines().filter(|line| line.contains(prefix));
        lines
            .filter(|line| words.iter().any(|words| line.contains(words)))
            .count()
    }

    /// The end of its daemon's log.
    pub(crate) fn log(&self) -> String {
        self.daemon().last_words(60)
    }

    const fn daemon(&self) -> &Process {
        match &self.router {
            Router::Frr(frr) => &frr.daemon,
            Router::Bird(bird, _) => bird,
        }
    }
}

const FRR_OSPF: &str = "\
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

/// It connects as eagerly as it can, to provoke collisions.
fn frr_bgp() -> String {
    let networks = ANNOUNCED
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

fn bird(speech: Speech) -> String {
    let routes = ANNOUNCED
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
    let protocols = match speech {
        Speech::Bgp => sessions(""),
        Speech::Custom(text) => text.to_owned(),
        // It takes no new session before a keepalive has shown it that the old one is gone.
        Speech::UngracefulBgp => sessions("graceful restart off; hold time 15;"),
        Speech::BgpWithBoth => {
            let bfd = "protocol bfd { interface \"wan0\" { interval 200 ms; }; }\n";
            session("203.0.113.2", signed) + &session("203.0.113.3", signed) + bfd
        }
        Speech::Ospf => {
            ospf("v2", "ipv4", "source = RTS_STATIC") + &ospf("v3", "ipv6", "source = RTS_STATIC")
        }
        Speech::BgpAndOspfv3 => sessions("") + &ospf("v3", "ipv6", "source = RTS_STATIC"),
        Speech::BgpAndOspf => sessions("") + &ospf("v2", "ipv4", "net = 198.19.3.0/24"),
    };
    let by_ospf = if speech == Speech::BgpAndOspf {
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
