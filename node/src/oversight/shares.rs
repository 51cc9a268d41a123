//! Sessions by service and by tenant: how many there are, and how fast they come and go.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use session::Share;
use tokio::sync::watch;
use types::{Instant, Name};

use crate::operator::{Desk, exact};

/// Between two looks, and how many of them a rate is the mean of.
const LOOK: Duration = Duration::from_secs(1);
const LOOKS: usize = 5;
/// What stands for sessions that are of no tenant.
const GLOBAL: &str = "<global>";

/// Some sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Turnover {
    /// In the tables, copies of the other node's included.
    pub(crate) sessions: u64,
    /// Begin here in a second.
    pub(crate) arrivals: f64,
    /// Are ended here in a second.
    pub(crate) departures: f64,
}

/// All of them in three ways. A name stays from its first session until it is configured no more, so that its history has zeros
/// and no gaps; one that nobody has used takes no series of the budget.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Shares {
    pub(crate) all: Turnover,
    pub(crate) services: BTreeMap<Name, Turnover>,
    pub(crate) tenants: BTreeMap<Name, Turnover>,
}

impl Shares {
    /// What follows on `self`, from `looks` with the newest last, each with the time since the one before.
    fn next(
        &self,
        looks: &VecDeque<(Duration, Vec<Share>)>,
        stays: impl Fn(&Name) -> bool,
    ) -> Self {
        let idle = |names: &BTreeMap<Name, Turnover>| {
            let staying = names.keys().filter(|name| stays(name));
            staying
                .map(|name| (name.clone(), Turnover::default()))
                .collect()
        };
        let mut next = Self {
            all: Turnover::default(),
            services: idle(&self.services),
            tenants: idle(&self.tenants),
        };
        let seconds = looks
            .iter()
            .map(|(time, _)| *time)
            .sum::<Duration>()
            .max(LOOK)
            .as_secs_f64();
        let global = Name::from(GLOBAL);
        for (age, (_, shares)) in looks.iter().rev().enumerate() {
            for share in shares {
                let tenant = share.tenant.as_ref().unwrap_or(&global);
                for sum in [
                    &mut next.all,
                    next.services.entry(share.service.clone()).or_default(),
                    next.tenants.entry(tenant.clone()).or_default(),
                ] {
                    sum.sessions += if age == 0 { share.sessions } else { 0 };
                    sum.arrivals += exact(share.opened) / seconds;
                    sum.departures += exact(share.ended) / seconds;
                }
            }
        }
        next
    }
}

/// Asks the session processors for as long as there are any.
pub(super) async fn follow(desk: &Desk, shares: &watch::Sender<Arc<Shares>>) {
    let (mut looks, mut last_at): (_, Instant) = (VecDeque::new(), desk.clock.now());
    loop {
        tokio::time::sleep(LOOK).await;
        let Ok(look) = desk.data_plane.take_shares().await else {
            return std::future::pending().await;
        };
        let now = desk.clock.now();
        looks.push_back((now - std::mem::replace(&mut last_at, now), look));
        looks.drain(..looks.len().saturating_sub(LOOKS));
        let valid = desk.valid();
        let services = valid.authority().services.iter().map(|it| it.name.as_str());
        let tenants = valid.authority().tenants.iter().map(|it| it.name.as_str());
        let names: BTreeSet<_> = services.chain(tenants).chain([GLOBAL]).collect();
        let next = shares
            .borrow()
            .next(&looks, |name| names.contains(name.as_str()));
        shares.send_replace(Arc::new(next));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processors_are_summed_rates_are_means_and_an_idle_name_stays_while_it_is_configured() {
        let share = |service: &str, sessions, opened, ended| Share {
            service: service.into(),
            tenant: None,
            sessions,
            opened,
            ended,
        };
        let looks = VecDeque::from([
            (LOOK, vec![share("web", 6, 6, 0), share("dns", 0, 2, 2)]),
            (LOOK, vec![share("web", 4, 0, 2), share("web", 2, 2, 0)]),
        ]);
        let busy = Shares::default().next(&looks, |_| true);
        let turnover = |sessions, arrivals, departures| Turnover {
            sessions,
            arrivals,
            departures,
        };
        assert_eq!(busy.services[&Name::from("web")], turnover(6, 4.0, 1.0));
        assert_eq!(busy.tenants[&Name::from(GLOBAL)], turnover(6, 5.0, 2.0));
        assert_eq!(busy.all, turnover(6, 5.0, 2.0));
        let idle = busy.next(&VecDeque::new(), |name| name.as_str() == "web");
        assert_eq!(
            idle.services,
            BTreeMap::from([("web".into(), Turnover::default())])
        );
    }
}
