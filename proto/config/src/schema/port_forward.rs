//! `port-forward`: the short form of a service with a translating service-route.

use types::ClusterVersion;

use super::ChangeImpact::Flow;
use super::authority::{DefaultAccess, NAME};
use super::declare::{choice, flag, leaf, number};
use super::service_route::ROUTE_TENANT;
use super::{ConditionValueKind, DESCRIPTION, Kind};

branches! {
    /// Leads public ports to a server. It acts as a service and a service-route of the same name.
    PORT_FORWARD = list("port-forward").since(ClusterVersion::V18) {
        NAME;
        DESCRIPTION;
        /// Whether the ports are forwarded.
        FORWARD_ENABLED = flag("enabled").default("true").disturbs(Flow);
        /// The network-interface whose current addresses are the public ones; repeat the line for several.
        PUBLIC_INTERFACE = leaf("public-interface", Kind::Reference("network-interface")).repeatable().disturbs(Flow);
        /// A fixed public address; repeat the line for several. Required without public-interface.
        PUBLIC_ADDRESS = leaf("public-address", Kind::PrefixOrSubnet).repeatable().disturbs(Flow);
        /// A protocol to forward; repeat the line for several. Without any, all traffic that no other forward takes.
        FORWARD_PROTOCOL = leaf("protocol", Kind::Member(ConditionValueKind::Protocol)).repeatable().disturbs(Flow);
        /// A public TCP or UDP port, or a range; repeat the line for several. Without any, all ports.
        PUBLIC_PORT = leaf("public-port", Kind::Member(ConditionValueKind::Ports)).repeatable().disturbs(Flow);
        /// The address of the server.
        SERVER = leaf("server", Kind::AddressOrHost).required().disturbs(Flow);
        /// The port on the server; by default the public one.
        SERVER_PORT = number("server-port", 1, 65_535).disturbs(Flow);
        /// A sender that may connect; repeat the line for several. With any, the forward is closed to all others.
        ALLOWED_SOURCE = leaf("allowed-source", Kind::Source).repeatable().disturbs(Flow);
        /// Who may connect without an allowed-source: everybody (public), those whom any firewall rule allows (rules), or
        /// those whom a rule for the server's address and port names (private).
        FORWARD_SCOPE = choice::<DefaultAccess>("scope").default("public").disturbs(Flow);
        ROUTE_TENANT;
    }
}
