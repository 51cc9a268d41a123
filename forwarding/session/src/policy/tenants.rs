//! Finds the tenant of a source address, and holds the tenant hierarchy.

use std::net::IpAddr;

use ipnet::IpNet;
use prefix_trie::joint::map::JointPrefixMap;
use types::{Giid, Name};

use super::input::TenantInput;

/// The source prefixes of all tenants, for finding a sender's tenant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tenants {
    members: JointPrefixMap<IpNet, Vec<TenantOfPrefix>>,
}

#[derive(Clone, Debug)]
struct TenantOfPrefix {
    interface: Option<Giid>,
    tenant: Name,
}

impl Tenants {
    pub(crate) fn new(tenants: &[TenantInput]) -> Self {
        let mut members: JointPrefixMap<IpNet, Vec<TenantOfPrefix>> = JointPrefixMap::new();
        for tenant in tenants {
            for member in &tenant.source_prefixes {
                let list = members.entry(member.prefix.trunc()).or_default();
                list.push(TenantOfPrefix {
                    interface: member.interface,
                    tenant: tenant.name.clone(),
                });
            }
        }
        Self { members }
    }

    pub(crate) fn prefixes(&self) -> impl Iterator<Item = IpNet> {
        self.members.iter().map(|(prefix, _)| prefix)
    }

    /// The tenant with the most specific member prefix that contains `source`. For the same prefix, a member bound to
    /// `interface` takes precedence over an unbound one.
    pub(crate) fn find(&self, interface: Giid, source: IpAddr) -> Option<&Name> {
        self.members
            .cover(&IpNet::from(source))
            .filter_map(|(_, members)| {
                let on = |wanted| members.iter().find(|member| member.interface == wanted);
                on(Some(interface)).or_else(|| on(None))
            })
            .last()
            .map(|member| &member.tenant)
    }
}

/// Whether `ancestor` is `tenant` itself or one of its ancestors. `corp` covers `lab.staff.corp`, but not `xcorp`.
pub(crate) fn is_self_or_ancestor(ancestor: &Name, tenant: &Name) -> bool {
    let rest = tenant.as_str().strip_suffix(ancestor.as_str());
    rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// The number of levels in a tenant's name. Deeper is more specific.
pub(crate) fn tenant_depth(tenant: &Name) -> usize {
    tenant.as_str().split('.').count()
}

/// How specifically a rule for the tenants `named` matches `tenant`; higher is closer. An empty list matches every
/// tenant at 0, and `None` means no match.
pub(crate) fn tenant_match_specificity(named: &[Name], tenant: Option<&Name>) -> Option<usize> {
    if named.is_empty() {
        return Some(0);
    }
    let tenant = tenant?;
    let covering = named.iter().filter(|it| is_self_or_ancestor(it, tenant));
    covering.map(tenant_depth).max()
}
