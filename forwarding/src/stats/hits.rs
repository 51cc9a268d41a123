//! Hit counts of firewall rules, access rules and tenants.

use ahash::HashMap;
use session::policy::Rule;
use types::Name;

/// Rules, and tenants, that one worker counts. Entries outlive their configuration, so they need a bound.
const MAX_ENTRIES: usize = 1 << 18;

/// The first packets of one tenant.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TenantHits {
    /// Sessions opened.
    pub allowed: u64,
    /// Packets that policy refused.
    pub denied: u64,
}

/// Hit counts since the node started.
#[derive(Clone, Debug, Default)]
pub struct Hits {
    rules: HashMap<u64, u64>,
    tenants: HashMap<Name, TenantHits>,
    global: TenantHits,
}

impl TenantHits {
    const fn add(&mut self, other: Self) {
        self.allowed += other.allowed;
        self.denied += other.denied;
    }
}

impl Hits {
    /// Sessions that `rule` has allowed, or packets that it has denied.
    pub fn of_rule(&self, rule: &Rule) -> u64 {
        self.rules.get(&rule.id).copied().unwrap_or_default()
    }

    /// Packets that the rate limit of the firewall rule `rule` has dropped.
    pub fn limited_by(&self, rule: &Rule) -> u64 {
        self.rules.get(&!rule.id).copied().unwrap_or_default()
    }

    pub(crate) fn count_limited(&mut self, tenant: Option<&Name>, rule: &Rule) {
        self.add_rule(!rule.id, 1);
        self.count(tenant, None);
    }

    /// The counts of a tenant; `None` is the global one.
    pub fn of_tenant(&self, tenant: Option<&Name>) -> TenantHits {
        tenant.map_or(self.global, |it| {
            self.tenants.get(it).copied().unwrap_or_default()
        })
    }

    /// Counts one decision. A packet without a rule matched no service.
    pub(crate) fn count(&mut self, tenant: Option<&Name>, rule: Option<&Rule>) {
        let is_allowed = rule.is_some_and(|it| it.allows);
        if let Some(rule) = rule {
            self.add_rule(rule.id, 1);
        }
        let hit = TenantHits {
            allowed: is_allowed.into(),
            denied: (!is_allowed).into(),
        };
        match tenant {
            Some(name) => self.add_tenant(name, hit),
            None => self.global.add(hit),
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (id, hits) in &other.rules {
            self.add_rule(*id, *hits);
        }
        for (name, hits) in &other.tenants {
            self.add_tenant(name, *hits);
        }
        self.global.add(other.global);
    }

    fn add_rule(&mut self, id: u64, hits: u64) {
        if self.rules.len() < MAX_ENTRIES || self.rules.contains_key(&id) {
            *self.rules.entry(id).or_default() += hits;
        }
    }

    fn add_tenant(&mut self, name: &Name, hits: TenantHits) {
        if let Some(known) = self.tenants.get_mut(name) {
            known.add(hits);
        } else if self.tenants.len() < MAX_ENTRIES {
            self.tenants.insert(name.clone(), hits);
        }
    }
}
