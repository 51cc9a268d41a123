//! Protocols that change while they run.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::routes::{FAR_V6, Probe};
use integration::wait;
use lab::cluster::Member;
use lab::sandbox::Sandbox;

use super::provider::{Make, Speech};
use super::{BGP, LEARNT, OSPF, OSPF_LAN, OURS, site, spelt, undisturbed};

pub(super) fn a_commit_changes_policy_and_the_sessions_go_on(sandbox: &Sandbox) -> Result<()> {
    let (pair, active, provider) = site(sandbox, &[BGP], Make::Frr, Speech::Bgp)?;
    pair.converged(active, 1)?;
    let before = pair.runs(active)?;
    let more = "I policy few statement 10 match 198.19.0.0/16 up-to 24
I policy few statement 10 permission deny
I policy few statement 20 set local-preference 200
I static-route 198.18.7.0/24 1 blackhole true
B redistribute static protocol static
B neighbor 203.0.113.10 inbound-policy few";
    pair.commit(active, &(before.clone() + &spelt(more)))?
        .is(0, &["is committed"])?;
    pair.routes(active.other(), "198.19.1.1", "")?;
    pair.routes(active, "198.51.100.7", LEARNT)?;
    provider.learns("198.18.7.0/24 ")?;
    let further = spelt(more).replace("198.18.7.0/24 1 ", "198.18.7.0/24 7 ");
    pair.commit(active, &(before.clone() + &further))?
        .is(0, &["is committed"])?;
    wait::throughout(Duration::from_secs(2), || {
        ensure!(
            !provider.has_withdrawn("198.18.7.0/24"),
            "with its distance"
        );
        Ok(())
    })?;
    pair.commit(active, &before)?.is(0, &["is committed"])?;
    pair.routes(active, "198.19.1.1", LEARNT)?;
    wait::until_true("the static route to be withdrawn", || {
        Ok(provider.has_withdrawn("198.18.7.0/24"))
    })?;
    undisturbed(&pair, active)?;
    ensure!(!provider.has_withdrawn(OURS), "{}", provider.log());

    // And a planned switchover is a restart like any other.
    pair.verdict(active, "protected")?;
    pair.tell(active, &["request", "ha", "switchover"])?
        .is(0, &["is active"])?;
    pair.converged(active.other(), 1)?;
    ensure!(!provider.has_withdrawn(OURS), "{}", provider.log());
    pair.have_the_same_routes()
}

pub(super) fn graceful_restart_holds_when_it_is_committed_later(sandbox: &Sandbox) -> Result<()> {
    let helper = BGP.replace("mode enabled", "mode helper");
    let (pair, active, provider) = site(sandbox, &[&helper], Make::Bird, Speech::Bgp)?;
    pair.converged(active, 1)?;
    let enabled = pair.runs(active)?.replace("helper", "enabled");
    pair.commit(active, &enabled)?.is(0, &["is committed"])?;
    // Only a new session can offer it.
    pair.converged(active, 2)?;
    pair.verdict(active, "protected")?;
    let withdrawals = provider.withdrawals(OURS);
    pair.tell(active, &["request", "ha", "switchover"])?
        .is(0, &["is active"])?;
    pair.converged(active.other(), 1)?;
    ensure!(
        provider.withdrawals(OURS) == withdrawals,
        "{}",
        provider.log()
    );

    provider.refuse(&["203.0.113.1"])?;
    wait::until_true("the verdict to name the neighbour", || {
        let verdict = pair.verdict(active, "degraded")?.to_string();
        Ok(verdict.contains("no session with BGP neighbor 203.0.113.10"))
    })
}

pub(super) fn protocols_that_are_taken_away_say_so(sandbox: &Sandbox) -> Result<()> {
    let v3 = (OSPF.to_owned() + OSPF_LAN).replace("ospfv2", "ospfv3");
    let (pair, active, provider) = site(sandbox, &[BGP, &v3], Make::Bird, Speech::BgpAndOspfv3)?;
    provider.learns("192.0.2.0/24 ")?;
    provider.learns("2001:db8:1::/64 via fe80:")?;
    pair.routes(active, "2001:db8:7::7", "ospf fe80 fresh")?;
    let probe = Probe::start(&pair, FAR_V6.into())?;
    pair.converged(active, 2)?;
    let since = probe.is_answered()?;
    let all = std::fs::read_to_string(pair.home(Member::Node(active)).join("site.conf"))?;
    let without = |text: &str, words: &str| {
        let lines = text.lines().filter(|line| !line.contains(words));
        lines.collect::<Vec<_>>().join("\n")
    };
    let ospf = without(&all, "routing-protocol bgp");
    let more = spelt("I ospf ospfv3 redistribute static protocol static");
    pair.commit(active, &(ospf + &more))?
        .is(0, &["is committed"])?;
    // Graceful restart would keep it for two minutes.
    provider.ends_with(OURS, "Deleted")?;
    wait::throughout(Duration::from_secs(2), || {
        pair.routes(active, "2001:db8:7::7", "ospf fe80 fresh")
    })?;
    ensure!(probe.lost(since)? == 0, "the adjacency was reset");
    pair.commit(active, &without(&all, "routing default-instance"))?
        .is(0, &["is committed"])?;
    provider.ends_with("2001:db8:1::/64", "Deleted")
}
