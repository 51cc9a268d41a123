//! Routing faults of a node, and whether they block a switchover.

use core::fmt;

use serde::{Deserialize, Serialize};

/// A routing fault.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum RoutingFault {
    /// The program at this path.
    Program(String),
    /// A place to run FRR, for this reason.
    Namespace(String),
    /// A daemon that runs, and has done so for a while: its name, and what became of the last one.
    Daemon(String),
    /// Convergence of a protocol, which waits for this.
    Convergence {
        /// Its name.
        protocol: String,
        /// In words.
        awaited: String,
    },
    /// A copy of its routes in the cluster.
    Copy,
    /// A neighbour of a protocol that has converged, in words.
    Neighbor(String),
}

impl RoutingFault {
    /// What to do about it.
    pub const fn next_step(&self) -> &'static str {
        match self {
            Self::Program(_) => {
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
            Self::Copy => {
                "see 'tandem show cluster': after a takeover now, packets would follow older routes at first"
            }
            Self::Neighbor(_) => {
                "see 'tandem show bgp summary' or 'show ospf neighbors' there; set 'shutdown true' on a retired \
                 neighbor, or 'passive true' on an interface without neighbors"
            }
        }
    }

    /// Whether the stack does not run as it should.
    pub(super) const fn is_a_breakdown(&self) -> bool {
        match self {
            Self::Program(_) | Self::Namespace(_) | Self::Daemon(_) => true,
            Self::Convergence { .. } | Self::Copy | Self::Neighbor(_) => false,
        }
    }
}

impl fmt::Display for RoutingFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Program(path) => write!(f, "FRR is not installed: there is no {path}"),
            Self::Namespace(why) => write!(f, "FRR cannot run: {why}"),
            Self::Daemon(what) | Self::Neighbor(what) => f.write_str(what),
            Self::Convergence { protocol, awaited } => {
                write!(f, "{protocol} has not converged: it waits for {awaited}")
            }
            Self::Copy => f.write_str("the cluster's copy of its learnt routes is seconds behind"),
        }
    }
}
