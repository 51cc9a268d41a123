//! Heartbeats and Raft continue while at least one HA link works.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Change;
use lab::link::{Cut, Wire};
use lab::operator::{CommitOutcome, Operator};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::net;
use runtime::Clock;
use serde_json::Value;

use crate::TANDEM;
use crate::support::Load;

pub(crate) const CASES: &[Case] = &[
    case!(the_loss_of_either_link_is_shown_and_not_felt),
    case!(a_link_comes_back_on_a_device_that_was_made_again).slow(),
    case!(three_of_four_links_fail_one_after_the_other_and_are_not_missed)
        .slow()
        .exclusive(),
    case!(operators_at_both_nodes_do_not_feel_the_loss_of_a_link)
        .slow()
        .exclusive(),
    case!(operators_do_not_feel_it_however_slow_advertisements_are)
        .slow()
        .exclusive(),
];

/// An operator's patience with one commit, on a machine that is busy with other tests. How long it takes on a quiet one says
/// `tandem lab bench links`.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);

fn the_loss_of_either_link_is_shown_and_not_felt(sandbox: &Sandbox) -> Result<()> {
    let files = Files {
        edit: &listening_on_both_links,
        ..Files::default()
    };
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let mut load = Load::start(&pair, 20)?;
    let epoch = pair.ha(active)?.epoch;
    let standby = active.other();
    links_are(&pair, ["up", "up"])?;
    says(&pair, active, "protected")?;
    let cost = pair.show(active, "stats ha what-if part ha-link name ha0")?;
    let figures = [0, 1, 2].map(|row| cost.pointer(&format!("/stats/{row}/value"))?.as_f64());
    ensure!(
        figures == [0.0, 0.0, 1.0].map(Some),
        "gap, sessions lost, survived: {cost}"
    );
    let cost = pair.show(active, "stats ha what-if part active-node")?;
    let gap = cost.pointer("/stats/0/value").and_then(Value::as_f64);
    ensure!(gap > Some(100.0), "a takeover needs its timers: {cost}");

    // The network that the witness is on, for the standby alone: agreement goes over the other link.
    let node = pair.network.node(standby);
    pair.network.cut(standby, &node.ha, Cut::Silent)?;
    links_are(&pair, ["down", "up"])?;
    says(&pair, active, "degraded")?;
    let explained = pair.show(active, "ha explain")?;
    ensure!(
        explained.to_string().contains("\"name\":\"ha-links\""),
        "{explained}"
    );
    load.open(&pair, 10)?;
    pair.copied(load.sessions())?;
    pair.nobody_moves(active, Duration::from_secs(1))?;
    let node = pair.network.node(standby);
    pair.network.restore(standby, &node.ha)?;
    links_are(&pair, ["up", "up"])?;
    says(&pair, active, "protected")?;

    // The direct wire.
    let host = &pair.network.node(standby).host;
    host.apply(&[Change::Down("ha1")])?;
    links_are(&pair, ["up", "down"])?;
    load.open(&pair, 10)?;
    pair.copied(load.sessions())?;
    pair.nobody_moves(active, Duration::from_secs(1))?;
    pair.network
        .node(standby)
        .host
        .apply(&[Change::Up("ha1")])?;
    links_are(&pair, ["up", "up"])?;

    ensure!(pair.ha(active)?.epoch == epoch, "the epoch has moved");
    load.everything_goes_on()?;
    load.stop_unharmed()
}

fn three_of_four_links_fail_one_after_the_other_and_are_not_missed(
    sandbox: &Sandbox,
) -> Result<()> {
    let files = Files {
        edit: &with_four_links,
        ..Files::default()
    };
    let mut pair = Pair::prepare(sandbox, TANDEM, files)?;
    let [a, b] = Side::BOTH.map(|side| &pair.network.node(side).host);
    for link in MORE_LINKS {
        let device = format!("ha{link}");
        Wire::between(a, b, &device)?;
        for (side, host) in Side::BOTH.into_iter().zip([a, b]) {
            host.apply(&[Change::Address(&device, net(on_link(link, side), 30))])?;
        }
    }
    for member in [
        Member::Node(Side::A),
        Member::Node(Side::B),
        Member::Witness,
    ] {
        pair.start(member)?;
    }
    let active = pair.ready()?;
    links_are(&pair, ["up"; 4])?;
    let mut load = Load::start(&pair, 20)?;
    let commits = Commits::start(&pair)?;
    let standby = active.other();

    // The one that is left is not the one that anything began with.
    let ha0 = &pair.network.node(standby).ha;
    pair.network.cut(standby, ha0, Cut::Silent)?;
    let mut states = ["down", "up", "up", "up"];
    for next in ["ha1", "ha2", ""] {
        commits.go_on()?;
        load.open(&pair, 10)?;
        pair.copied(load.sessions())?;
        links_are(&pair, states)?;
        if let Some(state) = states
            .iter_mut()
            .find(|state| **state == "up")
            .filter(|_| !next.is_empty())
        {
            *state = "down";
            let host = &pair.network.node(standby).host;
            host.apply(&[Change::Down(next)])?;
        }
    }
    pair.nobody_moves(active, Duration::from_secs(1))?;
    let (done, slowest) = commits.stop()?;
    ensure!(
        slowest < WAIT_TIMEOUT,
        "one of {done} commits took {slowest:?}"
    );
    load.everything_goes_on()?;
    load.stop_unharmed()
}

/// Direct wires beside those that the network has.
const MORE_LINKS: [u8; 2] = [2, 3];

/// A node's end of one of them.
const fn on_link(link: u8, side: Side) -> Ipv4Addr {
    let [.., host] = side.ha1().octets();
    Ipv4Addr::new(198, 18, link, host)
}

/// Members listen on all four links, and heartbeats go over them.
fn with_four_links(name: &str, text: &str) -> String {
    let mut text = listening_on_both_links(name, text);
    for side in Side::BOTH {
        let listening = format!("\"{}:7400\"", side.ha1());
        let more = MORE_LINKS.map(|link| format!(", \"{}:7400\"", on_link(link, side)));
        text = text.replacen(&listening, &(listening.clone() + &more.concat()), 1);
        if !text.contains(&format!("local = \"{}:", side.ha1())) {
            continue;
        }
        let more = MORE_LINKS.map(|link| {
            let [local, remote] = [side, side.other()].map(|side| on_link(link, side));
            format!(
                "\n[[ha-link]]\nname = \"ha{link}\"\nlocal = \"{local}:7401\"\nremote = \"{remote}:7401\"\n\
                 device = \"ha{link}\"\n"
            )
        });
        text += &more.concat();
    }
    text
}

/// To the kernel that is another device than the one that the link's socket was bound to.
fn a_link_comes_back_on_a_device_that_was_made_again(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    links_are(&pair, ["up", "up"])?;
    let [a, b] = Side::BOTH.map(|side| &pair.network.node(side).host);
    b.apply(&[Change::Delete("ha1")])?;
    links_are(&pair, ["up", "down"])?;
    Wire::between(a, b, "ha1")?;
    for (side, host) in Side::BOTH.into_iter().zip([a, b]) {
        host.apply(&[Change::Address("ha1", net(side.ha1(), 30))])?;
    }
    links_are(&pair, ["up", "up"])?;
    ensure!(pair.ready()? == active);
    Ok(())
}

fn operators_at_both_nodes_do_not_feel_the_loss_of_a_link(sandbox: &Sandbox) -> Result<()> {
    committing_while_links_fail(sandbox, Files::default().advertisement_ms)
}

/// A link is called down long after connections have left it.
fn operators_do_not_feel_it_however_slow_advertisements_are(sandbox: &Sandbox) -> Result<()> {
    committing_while_links_fail(sandbox, 1000)
}

fn committing_while_links_fail(sandbox: &Sandbox, advertisement_ms: u16) -> Result<()> {
    let files = Files {
        edit: &listening_on_both_links,
        advertisement_ms,
        ..Files::default()
    };
    let (pair, active) = Pair::start_all(sandbox, TANDEM, files)?;
    let standby = active.other();
    links_are(&pair, ["up", "up"])?;
    let commits = Commits::start(&pair)?;
    commits.go_on()?;
    for _ in 0..2 {
        let ha0 = &pair.network.node(standby).ha;
        pair.network.cut(standby, ha0, Cut::Silent)?;
        commits.go_on()?;
        pair.network.restore(standby, ha0)?;
        links_are(&pair, ["up", "up"])?;

        let wire = &pair.network.node(standby).host;
        wire.apply(&[Change::Down("ha1")])?;
        commits.go_on()?;
        wire.apply(&[Change::Up("ha1")])?;
        links_are(&pair, ["up", "up"])?;
    }
    let (done, slowest) = commits.stop()?;
    ensure!(
        slowest < WAIT_TIMEOUT,
        "one of {done} commits took {slowest:?}"
    );
    // Else connections have waited for their own timers, which take ten times as long.
    let logs = Side::BOTH
        .map(|side| pair.last_words(Member::Node(side), 100_000))
        .concat();
    ensure!(
        logs.contains("dead-way"),
        "heartbeats have moved no connection"
    );
    Ok(())
}

/// An operator at each node who commits one configuration after the other, and must be told what became of each.
struct Commits {
    ends: Arc<AtomicBool>,
    done: [Arc<AtomicU64>; 2],
    operators: Vec<JoinHandle<Result<Duration>>>,
}

impl Commits {
    fn start(pair: &Pair) -> Result<Self> {
        let mut commits = Self {
            ends: Arc::default(),
            done: Default::default(),
            operators: Vec::new(),
        };
        let clock = Clock::start();
        for (side, done) in Side::BOTH.into_iter().zip(&commits.done) {
            let operator = Operator::new(TANDEM.as_ref(), &pair.socket(side));
            let text = operator.config()?.text;
            let file = pair.directory().join(format!("operator-{}", side.name()));
            let (ends, done) = (Arc::clone(&commits.ends), Arc::clone(done));
            commits.operators.push(std::thread::spawn(move || {
                let (mut base, mut slowest) = (operator.config()?.revision, Duration::ZERO);
                while !ends.load(Ordering::Relaxed) {
                    std::fs::write(&file, format!("{text}# {} after {base}\n", side.name()))?;
                    let asked = clock.now();
                    let told = operator.commit(&file, base)?;
                    slowest = slowest.max(clock.now() - asked);
                    base = match told {
                        CommitOutcome::Committed { revision, .. } => {
                            done.fetch_add(1, Ordering::Relaxed);
                            revision
                        }
                        // The other one was quicker.
                        CommitOutcome::Stale { revision, .. } => revision,
                        CommitOutcome::Unknown | CommitOutcome::NotDone(_) => {
                            bail!("node {}: {told:?}", side.name())
                        }
                    };
                }
                Ok(slowest)
            }));
        }
        Ok(commits)
    }

    /// Waits until each operator has made some more commits.
    fn go_on(&self) -> Result<()> {
        let count = || {
            self.done
                .each_ref()
                .map(|done| done.load(Ordering::Relaxed))
        };
        let before = count();
        wait::until_true("commits at both nodes", || {
            let is_over = self.operators.iter().any(JoinHandle::is_finished);
            Ok(is_over
                || count()
                    .iter()
                    .zip(before)
                    .all(|(now, before)| *now >= before + 10))
        })
    }

    /// How many there were, and how long the slowest answer took.
    fn stop(self) -> Result<(u64, Duration)> {
        self.ends.store(true, Ordering::Relaxed);
        let mut slowest = Duration::ZERO;
        for operator in self.operators {
            let took = operator
                .join()
                .map_err(|_| anyhow!("an operator's thread broke"))??;
            slowest = slowest.max(took);
        }
        let done = self.done.iter().map(|done| done.load(Ordering::Relaxed));
        Ok((done.sum(), slowest))
    }
}

/// Both nodes listen for each other on both links.
fn listening_on_both_links(name: &str, text: &str) -> String {
    if name != "node.toml" {
        return text.to_owned();
    }
    let mut text = text.to_owned();
    for side in Side::BOTH {
        let first = format!("\"{}:7400\"", side.ha0());
        let both = format!("{first}, \"{}:7400\"", side.ha1());
        text = text.replacen(&first, &both, 1);
    }
    text
}

/// Waits until both nodes show the links in these states, with figures.
fn links_are<const N: usize>(pair: &Pair, expected: [&str; N]) -> Result<()> {
    wait::until_true(&format!("the links to be {expected:?}"), || {
        for side in Side::BOTH {
            let reply = pair.show(side, "ha links")?;
            let links = reply.get("links").and_then(Value::as_array);
            let links = links.context("links")?;
            let word = |link: &Value| Some(link.get("state")?.as_str()?.to_owned());
            let seen: Vec<_> = links.iter().filter_map(word).collect();
            ensure!(seen == expected, "{}: {seen:?}", side.name());
            for link in links {
                let number = |name: &str| link.get(name).and_then(Value::as_u64);
                ensure!(
                    number("sent") > Some(0) && number("heard") > Some(0),
                    "{link}"
                );
                // Those that waited in the kernel for a link to come back may arrive behind newer ones: counted as
                // lost before, and not taken then.
                ensure!(number("undecoded") <= number("lost"), "{link}");
                ensure!(number("rtt_us").is_some(), "{link}");
            }
        }
        Ok(true)
    })
}

fn says(pair: &Pair, side: Side, expected: &str) -> Result<()> {
    wait::until_true(&format!("the verdict {expected}"), || {
        let reply = pair.show(side, "ha")?;
        let verdict = reply.get("verdict").and_then(Value::as_str);
        let checks = reply.get("checks").map(ToString::to_string);
        ensure!(verdict == Some(expected), "{verdict:?}: {checks:?}");
        Ok(true)
    })
}
