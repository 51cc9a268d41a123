//! Hit counts of firewall rules, access rules and tenants.

use ahash::HashMap;
use session::policy::RuleLabel;
use types::Name;

/// The maximum number of rules, and of tenants, with hit counts in one worker. Entries outlive their configuration, so
/// they need a bound.
const MAX_HIT_COUNTERS: usize = 1 << 18;

/// Counts of one tenant's allowed and denied flows.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TenantHits {
    /// The number of sessions opened.
    pub allowed_sessions: u64,
    /// The number of packets that policy denied.
    pub denied_packets: u64,
}

/// Hit counts per rule and per tenant since the node started.
#[derive(Clone, Debug, Default)]
pub struct PolicyHits {
    rules: HashMap<u64, u64>,
    tenants: HashMap<Name, TenantHits>,
    global_tenant: TenantHits,
}

impl TenantHits {
    const fn add(&mut self, other: Self) {
        self.allowed_sessions += other.allowed_sessions;
        self.denied_packets += other.denied_packets;
    }
}

impl PolicyHits {
    /// The number of sessions that `rule` has allowed, or of packets that it has denied.
    pub fn rule_hits(&self, rule: &RuleLabel) -> u64 {
        self.rules.get(&rule.id).copied().unwrap_or_default()
    }

    /// The number of packets that the rate limit of the firewall rule `rule` has dropped.
    pub fn rate_limit_drops(&self, rule: &RuleLabel) -> u64 {
        self.rules.get(&!rule.id).copied().unwrap_or_default()
    }

    /// Counts a new flow that the rate limit of `rule` has refused.
    pub fn count_rate_limit_drop(&mut self, tenant: Option<&Name>, rule: &RuleLabel) {
        self.add_rule_hits(!rule.id, 1);
        self.count_decision(tenant, None);
    }

    /// The counts of a tenant; `None` is the global one.
    pub fn tenant_hits(&self, tenant: Option<&Name>) -> TenantHits {
        tenant.map_or(self.global_tenant, |it| {
            self.tenants.get(it).copied().unwrap_or_default()
        })
    }

    /// Counts one policy decision for `tenant` and `rule`. `None` for `rule` counts as a denial: the packet matched no
    /// service.
    #[inline]
    pub fn count_decision(&mut self, tenant: Option<&Name>, rule: Option<&RuleLabel>) {
        let is_allowed = rule.is_some_and(|it| it.allows);
        if let Some(rule) = rule {
            self.add_rule_hits(rule.id, 1);
        }
        let hit = TenantHits {
            allowed_sessions: is_allowed.into(),
            denied_packets: (!is_allowed).into(),
        };
        match tenant {
            Some(name) => self.add_tenant_hits(name, hit),
            None => self.global_tenant.add(hit),
        }
    }

    /// Adds another worker's counts.
    pub fn merge(&mut self, other: &Self) {
        for (id, hits) in &other.rules {
            self.add_rule_hits(*id, *hits);
        }
        for (name, hits) in &other.tenants {
            self.add_tenant_hits(name, *hits);
        }
        self.global_tenant.add(other.global_tenant);
    }

    #[inline]
    fn add_rule_hits(&mut self, id: u64, hits: u64) {
        if self.rules.len() < MAX_HIT_COUNTERS || self.rules.contains_key(&id) {
            *self.rules.entry(id).or_default() += hits;
        }
    }

    #[inline]
    fn add_tenant_hits(&mut self, name: &Name, hits: TenantHits) {
        if let Some(known) = self.tenants.get_mut(name) {
            known.add(hits);
        } else if self.tenants.len() < MAX_HIT_COUNTERS {
            self.tenants.insert(name.clone(), hits);
        }
    }
}
