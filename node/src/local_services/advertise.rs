//! Sends router advertisements, and answers solicitations.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use forwarding::{Advertiser, AdvertiserPlan, PuntService};
use types::{Giid, Instant};
use wire::ndp::Station;
use wire::packet::parse;
use wire::{Frame, IpPacket};

use super::context::{Context, ticker};
use crate::plan;

pub(super) async fn run(context: &Context) {
    let Context { site, punt, .. } = context;
    let mut solicitations = punt.subscribe(PuntService::RouterDiscovery);
    let (mut advertisers, mut seen, mut ticker) = (BTreeMap::new(), None, ticker());
    loop {
        ticker.tick().await;
        let now = context.clock.now();
        if let (inputs, true) = context.inputs(&mut seen)
            && let Ok((_, node)) = plan::locate(&inputs.valid, &site.router, &site.node)
        {
            let plans = plan::router_advertisements::compile(node, &inputs.topology);
            let enabled: BTreeSet<Giid> = plans.keys().copied().collect();
            solicitations.set_filter(move |it| {
                (it.is_active && enabled.contains(&it.interface.giid)).into()
            });
            apply(&mut advertisers, plans, now);
        }
        while let Some(punted) = solicitations.try_next() {
            if let Some(advertiser) = advertisers.get_mut(&punted.interface)
                && let Ok(Frame::Ip(IpPacket {
                    src: IpAddr::V6(ip),
                    src_mac: mac,
                    ..
                })) = parse(&punted.frame)
            {
                advertiser.solicited(Station { mac, ip }, now);
            }
        }
        advertisers.retain(|_, it| !it.has_stopped(now));
        for (&giid, advertiser) in &mut advertisers {
            // The standby does not forward on its unshared interfaces either.
            let is_active = punt.is_active(giid) && context.roles.is_active();
            advertiser.poll(is_active, now, |frame| punt.send_frame(giid, frame));
        }
    }
}

fn apply(
    advertisers: &mut BTreeMap<Giid, Advertiser>,
    mut plans: BTreeMap<Giid, AdvertiserPlan>,
    now: Instant,
) {
    for (giid, advertiser) in &mut *advertisers {
        match plans.remove(giid) {
            Some(plan) => advertiser.update(plan, now),
            None => advertiser.disable(now),
        }
    }
    advertisers.extend(
        plans
            .into_iter()
            .map(|(giid, plan)| (giid, Advertiser::new(plan))),
    );
}
