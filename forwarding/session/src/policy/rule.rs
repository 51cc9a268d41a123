//! Names the access rules of services, for hit counts and diagnostics.

use types::Name;
use types::digest::mix;

use super::input::AccessRule;

/// An access rule of one service, or the default of its scope.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Rule {
    /// A hash of the service name and `text`, so that a hit count outlives a commit.
    pub id: u64,
    /// The permission and the source, such as `deny guest`.
    pub text: Name,
    /// Whether it admits the source.
    pub allows: bool,
}

/// The parts of the policy that match a flow, whether it is allowed or not.
#[derive(Clone, Copy, Debug, Default)]
pub struct PolicyMatch<'a> {
    /// `None` is the global tenant.
    pub tenant: Option<&'a Name>,
    /// The service of the destination.
    pub service: Option<&'a Name>,
    /// The rule of that service which decides.
    pub rule: Option<&'a Rule>,
}

impl Rule {
    pub(super) fn of_access(service: &Name, rule: &AccessRule) -> Self {
        let source = match (&rule.tenant, rule.prefix) {
            (Some(tenant), Some(prefix)) => format!("{tenant}@{prefix}"),
            (Some(tenant), None) => tenant.to_string(),
            (None, Some(prefix)) => prefix.to_string(),
            (None, None) => "any".to_owned(),
        };
        Self::new(service, rule.allow, &source)
    }

    pub(super) fn of_scope(service: &Name, is_public: bool) -> Self {
        Self::new(service, is_public, "by default")
    }

    fn new(service: &Name, allows: bool, source: &str) -> Self {
        let text = format!("{} {source}", if allows { "allow" } else { "deny" });
        let bytes = service.as_str().bytes().chain([0]).chain(text.bytes());
        Self {
            id: bytes.fold(1, |hash, byte| mix(hash ^ u64::from(byte))),
            text: text.into(),
            allows,
        }
    }
}
