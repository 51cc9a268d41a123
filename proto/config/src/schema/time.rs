//! The time servers of the nodes.

use types::ClusterVersion;

use super::Kind;
use super::declare::leaf;

section! {
    /// The time sources that the nodes give to chrony.
    #[non_exhaustive]
    pub struct Time(block);

    /// The time sources of both nodes, besides those in chrony's own configuration.
    TIME = container("time").since(ClusterVersion::V18) {
        /// An NTP server, which is preferred to chrony's own sources; repeat the line for several.
        TIME_SERVER = leaf("server", Kind::AddressOrHostName).repeatable() => servers: Vec<String>;
    }
}
