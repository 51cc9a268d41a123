//! Counts the sessions that a proposed policy would end or leave without a route.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use session::{Ingress, Policy, Route};
use types::{Giid, Name, SessionRecord};

use crate::plan;
use crate::process::site::Site;
use crate::status::NodeView;

/// A large table is only sampled, so that it does not delay the commit.
const SCAN_TIMEOUT: Duration = Duration::from_millis(500);

struct Proposed {
    policy: Policy,
    tenants: BTreeMap<Giid, Option<Name>>,
}

impl Proposed {
    fn compile(valid: &Valid, site: &Site) -> Option<Self> {
        let (router, node) = plan::locate(valid, &site.router, &site.node).ok()?;
        let devices = router.nodes.iter().flat_map(|it| &it.device_interfaces);
        let interfaces = devices.flat_map(|it| &it.network_interfaces);
        Some(Self {
            policy: plan::policy::compile(valid.authority(), router, node),
            tenants: interfaces.map(|it| (it.giid, it.tenant.clone())).collect(),
        })
    }

    /// The route of the session's new service; `None` if policy refuses it.
    fn route(&self, session: &SessionRecord) -> Option<&Route> {
        let ingress = Ingress {
            interface: session.ingress,
            tenant: self.tenants.get(&session.ingress)?.as_ref(),
        };
        let mut key = session.forward;
        if let Some((_, local)) = self.policy.nat().to_local(key.dst.ip) {
            key.dst.ip = local;
        }
        Some(self.policy.classify(&ingress, &key).ok()?.route)
    }
}

/// One sentence for each effect that `next` has on a current session. Sessions between SVR peers are not counted.
pub(super) async fn ending_sessions(ctx: &NodeView, next: &Arc<Valid>) -> Vec<String> {
    if ctx.data_plane.status().counts().sessions == 0 {
        return Vec::new();
    }
    let (next, site, leases) = (
        Arc::clone(next),
        ctx.site.clone(),
        ctx.running.borrow().leases.clone(),
    );
    let compiling = tokio::task::spawn_blocking(move || {
        Proposed::compile(&next.with_leases(&site.router, &leases), &site)
    });
    let Ok(Some(proposed)) = compiling.await else {
        return Vec::new();
    };
    let [mut checked, mut denied, mut unrouted] = [0_u64; 3];
    let scan = ctx.data_plane.sessions().list(|row| {
        if row.record.peering.is_none() {
            checked += 1;
            match proposed.route(&row.record) {
                None => denied += 1,
                Some(Route::Hops(set)) if set.routes.is_empty() => unrouted += 1,
                Some(_) => {}
            }
        }
    });
    let is_complete = matches!(tokio::time::timeout(SCAN_TIMEOUT, scan).await, Ok(Ok(())));
    let sample = if is_complete { "" } else { "a sample of " };
    [
        (denied, "will end, because policy no longer allows them"),
        (
            unrouted,
            "will stall, because their service has no service-route",
        ),
    ]
    .into_iter()
    .filter(|(count, _)| *count > 0)
    .map(|(count, effect)| format!("Sessions: {count} of {sample}{checked} {effect}."))
    .collect()
}
