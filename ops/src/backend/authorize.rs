//! Checks a caller's capabilities against the requirement of a call.

use proto::call::{CALLS, Requirement};
use types::access::{Caller, Capability};

use super::ports::ApiError;

/// The capability that the gRPC method `name` requires. For an unknown method, which this node may relay to a peer with
/// newer software, the capability is derived from the name's prefix.
pub(crate) fn requirement_of(name: &str) -> Requirement {
    match CALLS.iter().find(|call| call.name == name) {
        Some(call) => call.requires,
        None if name.starts_with("ShowConfig") => Requirement::ConfigRead,
        None if name.starts_with("Show") => Requirement::Nothing,
        None => Requirement::Everything,
    }
}

/// What a caller needs for `requirement`, in words.
pub const fn describe_requirement(requirement: Requirement) -> &'static str {
    match requirement {
        Requirement::Everything => "all capabilities, without resource restrictions",
        Requirement::Nothing => "no capability",
        Requirement::ConfigRead => Capability::ConfigRead.as_str(),
        Requirement::ConfigWrite => Capability::ConfigWrite.as_str(),
        Requirement::Provisioning => Capability::Provisioning.as_str(),
    }
}

pub(crate) fn check_requirement(requirement: Requirement, caller: &Caller) -> Result<(), ApiError> {
    let is_met = match requirement {
        Requirement::Everything => caller.is_administrator(),
        Requirement::Nothing => true,
        Requirement::ConfigRead => caller.has_capability(Capability::ConfigRead),
        Requirement::ConfigWrite => caller.has_capability(Capability::ConfigWrite),
        Requirement::Provisioning => caller.has_capability(Capability::Provisioning),
    };
    if is_met {
        return Ok(());
    }
    let required = describe_requirement(requirement);
    let reason = format!("{caller} is not authorized: this request requires {required}");
    Err(ApiError::Denied { reason })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn methods_requiring(requirement: Requirement) -> BTreeSet<&'static str> {
        let calls = CALLS.iter().filter(|call| call.requires == requirement);
        calls.map(|call| call.name).collect()
    }

    #[test]
    fn caller_without_capabilities_may_only_read_operational_state() {
        assert_eq!(
            methods_requiring(Requirement::Everything),
            [
                "Invite",
                "Replace",
                "StartCapture",
                "ReadCapture",
                "DownloadBackup",
                "StartRollout"
            ]
            .into()
        );
        assert!(methods_requiring(Requirement::Nothing).len() > 20);
        for method in methods_requiring(Requirement::Nothing) {
            assert!(
                (method.starts_with("Show")
                    || method.ends_with("Stats")
                    || method == "ChangeAccount")
                    && !method.contains("Config"),
                "{method}"
            );
        }
    }

    #[test]
    fn privileged_calls_are_audited() {
        let is_read_only = |it| matches!(it, Requirement::Nothing | Requirement::ConfigRead);
        let others = CALLS
            .iter()
            .filter(|it| !it.audited && !is_read_only(it.requires));
        // A commit may contain secrets, so its handler writes the details. The start of a capture is audited.
        assert_eq!(
            others.map(|it| it.name).collect::<BTreeSet<_>>(),
            ["CommitConfig", "DeleteObject", "PutObject", "ReadCapture"].into()
        );
    }

    #[test]
    fn method_names_are_unique_among_all_services() {
        let names: BTreeSet<_> = CALLS.iter().map(|call| call.name).collect();
        assert_eq!(names.len(), CALLS.len());
    }

    #[test]
    fn unknown_method_needs_all_capabilities_unless_it_is_a_show_call() {
        assert_eq!(requirement_of("Reboot"), Requirement::Everything);
        assert_eq!(requirement_of("ShowConfigLocks"), Requirement::ConfigRead);
        assert_eq!(requirement_of("ShowFans"), Requirement::Nothing);
    }
}
