//! Routing faults of a node, and whether they block a switchover.

use core::fmt;

use serde::{Deserialize, Serialize};

/// A fault of a node's routing stack.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum RoutingFault {
    /// The FRR executable at this path is missing.
    MissingProgram(String),
    /// FRR's network namespace cannot be created, for this reason.
    Namespace(String),
    /// An FRR daemon has failed recently or does not respond. The text describes the failure.
    Daemon(String),
    /// A routing protocol has not converged.
    Convergence {
        /// The protocol's name.
        protocol: String,
        /// A description of what the protocol is waiting for.
        awaited: String,
    },
    /// The replicated copy of the node's learned routes is lagging.
    ReplicaLag,
    /// A neighbour of a converged protocol is missing. The text describes it.
    Neighbor(String),
}

impl RoutingFault {
    /// The advice to operators for this fault.
    pub const fn operator_advice(&self) -> &'static str {
        match self {
            Self::MissingProgram(_) => {
                "install the package frr ('apt-get install frr'), or correct frr-directory in node.toml; connected and static \
                 routes work without it"
            }
            Self::Namespace(_) => {
                "run the node as root, with permission to create namespaces; it retries automatically"
            }
            Self::Daemon(_) => "it restarts automatically; its last output is in the node's log",
            Self::Convergence { .. } => {
                "wait, or see 'tandem show routing convergence' there: neighbors may withdraw this router's \
                 routes if it restarts again meanwhile"
            }
            Self::ReplicaLag => {
                "see 'tandem show cluster': after a takeover now, packets would follow older routes at first"
            }
            Self::Neighbor(_) => {
                "see 'tandem show bgp summary' or 'show ospf neighbors' there; set 'shutdown true' on a retired \
                 neighbor, or 'passive true' on an interface without neighbors"
            }
        }
    }

    /// Whether FRR itself is missing or failing, as opposed to a protocol or replication problem.
    pub(super) const fn is_frr_failure(&self) -> bool {
        match self {
            Self::MissingProgram(_) | Self::Namespace(_) | Self::Daemon(_) => true,
            Self::Convergence { .. } | Self::ReplicaLag | Self::Neighbor(_) => false,
        }
    }
}

impl fmt::Display for RoutingFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingProgram(path) => write!(f, "FRR is not installed: there is no {path}"),
            Self::Namespace(why) => write!(f, "FRR cannot run: {why}"),
            Self::Daemon(what) | Self::Neighbor(what) => f.write_str(what),
            Self::Convergence { protocol, awaited } => {
                write!(f, "{protocol} has not converged: it waits for {awaited}")
            }
            Self::ReplicaLag => {
                f.write_str("the cluster's copy of its learnt routes is seconds behind")
            }
        }
    }
}
