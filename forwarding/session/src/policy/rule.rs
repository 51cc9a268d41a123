//! Names rules, for hit counts and diagnostics.

use types::Name;
use types::digest::splitmix64;

use super::input::AccessRule;

/// The identity and outcome of a firewall rule, an access rule or a default access, for hit counts and diagnostics.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RuleLabel {
    /// A hash of the service name and `text`, which stays the same across commits and keys the rule's hit count.
    pub id: u64,
    /// The rule as shown to operators: its permission and source, such as `deny guest`.
    pub text: Name,
    /// Whether the rule allows the flows that it matches.
    pub allows: bool,
}

impl RuleLabel {
    /// The label of the entry `rule` in the access policy of `service`.
    pub fn from_access_rule(service: &Name, rule: &AccessRule) -> Self {
        let source = match (&rule.tenant, rule.prefix) {
            (Some(tenant), Some(prefix)) => format!("{tenant}@{prefix}"),
            (Some(tenant), None) => tenant.to_string(),
            (None, Some(prefix)) => prefix.to_string(),
            (None, None) => "any".to_owned(),
        };
        Self::from_sender_description(service, rule.allow, &source)
    }

    pub(super) fn from_sender_description(service: &Name, allows: bool, source: &str) -> Self {
        let text = format!("{} {source}", if allows { "allow" } else { "deny" });
        Self::new(service.as_str(), text, allows)
    }

    /// Creates a rule label whose ID hashes `context` and `text`. `context` distinguishes rules with the same text.
    pub(super) fn new(context: &str, text: String, allows: bool) -> Self {
        let bytes = context.bytes().chain([0]).chain(text.bytes());
        Self {
            id: bytes.fold(1, |hash, byte| splitmix64(hash ^ u64::from(byte))),
            text: text.into(),
            allows,
        }
    }
}
