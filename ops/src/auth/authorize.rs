//! Maps each RPC to the capabilities that it requires.

use types::access::{Caller, Capability};

use crate::backend::ports::ApiError;

/// The capabilities that an authenticated caller needs for a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Requirement {
    Nothing,
    One(Capability),
    Everything,
}

impl Requirement {
    /// The requirement of the RPC `method`. Unlisted methods need all capabilities, including those that admit a new
    /// member, which receives all secrets.
    pub(crate) fn of(method: &str) -> Self {
        match method {
            _ if method.starts_with("ShowConfig")
                || matches!(
                    method,
                    "CompareConfig" | "PreviewConfig" | "CreateSupportBundle"
                ) =>
            {
                Self::One(Capability::ConfigRead)
            }
            "Trace" | "ShowFirewall" | "ShowServices" | "ShowTenants" => {
                Self::One(Capability::ConfigRead)
            }
            "CommitConfig" | "ConfirmConfig" => Self::One(Capability::ConfigWrite),
            "Switchover" | "Maintain" | "Drill" | "RestartRouting" | "ClearBgp"
            | "SurviveCluster" | "ThawCluster" | "DropCandidates" | "AcknowledgeAlarms"
            | "Revoke" | "Remove" | "Rotate" | "DeleteSessions" | "FinalizeUpgrade" | "Ping"
            | "ServicePing" | "Traceroute" | "ClearNeighbors" => {
                Self::One(Capability::Provisioning)
            }
            "QueryStats" | "ClearStats" => Self::Nothing,
            _ if method.starts_with("Show") => Self::Nothing,
            _ => Self::Everything,
        }
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Nothing => "no capability",
            Self::One(capability) => capability.as_str(),
            Self::Everything => "all capabilities, without resource restrictions",
        }
    }

    pub(crate) fn check(self, caller: &Caller) -> Result<(), ApiError> {
        let is_met = match self {
            Self::Nothing => true,
            Self::One(capability) => caller.may(capability),
            Self::Everything => caller.is_administrator(),
        };
        is_met.then_some(()).ok_or_else(|| ApiError::Denied {
            reason: format!(
                "{caller} is not authorized: this request requires {}",
                self.as_str()
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_without_capabilities_may_only_read_operational_state() {
        let schemas = [
            include_str!("../../../proto/schema/ops.proto"),
            include_str!("../../../proto/schema/flows.proto"),
            include_str!("../../../proto/schema/members.proto"),
            include_str!("../../../proto/schema/diagnostics.proto"),
            include_str!("../../../proto/schema/management.proto"),
        ];
        let lines = schemas.iter().flat_map(|schema| schema.lines());
        let methods: Vec<_> = lines
            .filter_map(|line| Some(line.strip_prefix("  rpc ")?.split_once('(')?.0))
            .collect();
        let needing = |need| {
            methods
                .iter()
                .copied()
                .filter(move |method| Requirement::of(method) == need)
        };
        assert_eq!(
            needing(Requirement::Everything).collect::<Vec<_>>(),
            ["Invite", "Replace", "StartCapture", "ReadCapture"]
        );
        assert!(needing(Requirement::Nothing).count() > 20);
        for method in needing(Requirement::Nothing) {
            assert!(
                (method.starts_with("Show") || method.ends_with("Stats"))
                    && !method.contains("Config"),
                "{method}"
            );
        }
    }
}
