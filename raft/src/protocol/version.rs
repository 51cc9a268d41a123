//! Checks a member's protocol version against the cluster version.

use types::ClusterVersion;

use super::transport::RpcFailure;

pub(crate) const SOFTWARE_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The newest cluster version (level of the wire and storage formats) of this build, which every message advertises.
pub const PROTOCOL_VERSION: u32 = ClusterVersion::NEWEST_SUPPORTED.0;

#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "a member that speaks protocol {found} cannot take part at cluster version {required}: upgrade that member first"
)]
pub(crate) struct ProtocolTooOld {
    found: u32,
    required: ClusterVersion,
}

impl From<ProtocolTooOld> for RpcFailure {
    fn from(old: ProtocolTooOld) -> Self {
        Self::Refused(old.to_string())
    }
}

pub(crate) const fn check_protocol_version(
    protocol: u32,
    required: ClusterVersion,
) -> Result<(), ProtocolTooOld> {
    if protocol < required.0 {
        return Err(ProtocolTooOld {
            found: protocol,
            required,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_with_an_old_protocol_is_rejected_with_upgrade_advice() {
        for found in [17, 18, 21] {
            assert_eq!(check_protocol_version(found, ClusterVersion::V17), Ok(()));
        }
        for found in [0, 1, 17] {
            let refused = check_protocol_version(found, ClusterVersion::V18)
                .unwrap_err()
                .to_string();
            assert!(refused.contains(&format!("protocol {found}")), "{refused}");
            assert!(refused.contains("upgrade that member first"), "{refused}");
        }
    }
}
