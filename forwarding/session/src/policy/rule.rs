//! Names rules, for hit counts and diagnostics.

use types::Name;
use types::digest::mix;

use super::input::AccessRule;

/// A firewall rule, an access rule of one service, or the default of its scope.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Rule {
    /// A hash of the service name and `text`, so that a hit count outlives a commit.
    pub id: u64,
    /// The permission and the source, such as `deny guest`.
    pub text: Name,
    /// Whether it admits the source.
    pub allows: bool,
}

impl Rule {
    pub(super) fn of_access(service: &Name, rule: &AccessRule) -> Self {
        let source = match (&rule.tenant, rule.prefix) {
            (Some(tenant), Some(prefix)) => format!("{tenant}@{prefix}"),
            (Some(tenant), None) => tenant.to_string(),
            (None, Some(prefix)) => prefix.to_string(),
            (None, None) => "any".to_owned(),
        };
        Self::of_source(service, rule.allow, &source)
    }

    pub(super) fn of_scope(service: &Name, is_public: bool) -> Self {
        Self::of_source(service, is_public, "by default")
    }

    fn of_source(service: &Name, allows: bool, source: &str) -> Self {
        let text = format!("{} {source}", if allows { "allow" } else { "deny" });
        Self::new(service.as_str(), text, allows)
    }

    /// `context` distinguishes rules with the same text.
    pub(super) fn new(context: &str, text: String, allows: bool) -> Self {
        let bytes = context.bytes().chain([0]).chain(text.bytes());
        Self {
            id: bytes.fold(1, |hash, byte| mix(hash ^ u64::from(byte))),
            text: text.into(),
            allows,
        }
    }
}
