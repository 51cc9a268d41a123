//! One module for each kind of object.

mod account;
mod address_set;
mod dns_name;
mod host;
mod internet;
mod network;
mod port_forward;
mod rule;
mod tunnel;
mod uplink;
mod vpn_profile;
mod vpn_server;
mod vpn_user;

use crate::Kind;

/// Every kind of object.
pub static KINDS: [&Kind; 11] = [
    &network::KIND,
    &uplink::KIND,
    &port_forward::KIND,
    &host::KIND,
    &dns_name::KIND,
    &vpn_user::KIND,
    &tunnel::KIND,
    &rule::KIND,
    &address_set::KIND,
    &account::USER_KIND,
    &account::API_KEY_KIND,
];
