//! Validates the credentials and users of IKEv2 and OpenVPN servers, and the credentials of OpenVPN clients.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::certificates::{check_key_pair, check_revocation_lists};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::openvpn::{OPENVPN_CLIENT, OPENVPN_PASSWORD, OPENVPN_SERVER, OPENVPN_USER_NAME};
use crate::schema::remote_access::{
    ADMIT_UNLISTED_USERS, IKEV2_SERVER, MAX_VPN_USERS, RADIUS, RADIUS_SERVER, SERVER_CERTIFICATE,
    SERVER_KEY, USER_AUTHORITY, USER_REMOTE_NETWORK, VPN_USER, VPN_USER_ADDRESS, VPN_USER_PASSWORD,
    read_address,
};
use crate::schema::tunnel::{
    ALLOWED_NETWORK, ALLOWED_UPLINK, CERTIFICATE, CERTIFICATE_KEY, EXPIRES, PUBLIC_ADDRESS,
    TUNNEL_ADDRESS, WIREGUARD_PEER_ENABLED,
};
use crate::validate::address::check_host_address;
use crate::validate::references::check_interface_names;
use crate::validate::view::Router;

const MAX_RADIUS_SERVERS: usize = 4;
/// The longest common name (RFC 5280, appendix A).
const MAX_USER_NAME_BYTES: usize = 64;

pub(super) fn check_servers_and_client(
    router: &Router<'_>,
    tunnel: &Block,
    findings: &mut Findings,
) {
    if let Some(client) = tunnel.block(&OPENVPN_CLIENT) {
        check_client(client, findings);
        check_key_pair(client, [&CERTIFICATE, &CERTIFICATE_KEY], findings);
    }
    let Some(server) = tunnel
        .block(&IKEV2_SERVER)
        .or_else(|| tunnel.block(&OPENVPN_SERVER))
    else {
        return;
    };
    let own: Vec<_> = tunnel
        .blocks(&TUNNEL_ADDRESS)
        .flat_map(read_address)
        .collect();
    let count = |is_ipv4| {
        own.iter()
            .filter(|it| it.addr().is_ipv4() == is_ipv4)
            .count()
    };
    if count(true) != 1
        || count(false) > 1
        || own
            .iter()
            .any(|it| it.max_prefix_len() - it.prefix_len() < 3)
    {
        findings.error(tunnel.block_problem(
            "a server needs one IPv4 subnet for its users, and can have one IPv6 subnet",
            "give each at least eight addresses, with a prefix-length such as 24 or 64",
        ));
    }
    check_server(server, findings);
    check_revocation_lists(server, findings);
    check_key_pair(server, [&SERVER_CERTIFICATE, &SERVER_KEY], findings);
    let (mut names, mut holders) = (BTreeSet::new(), BTreeMap::new());
    for user in server.blocks(&VPN_USER).take(MAX_VPN_USERS) {
        if !names.insert(user.key().to_ascii_lowercase()) {
            findings.error(user.block_problem(
                "another user has the same name in another case",
                "delete one of the two",
            ));
        }
        check_user(server, user, findings);
        check_interface_names(router, user, &ALLOWED_UPLINK, findings);
        super::check_networks_are_remote(router, user, &USER_REMOTE_NETWORK, findings);
        check_user_addresses(user, &own, &mut holders, findings);
    }
}

fn check_client(client: &Block, findings: &mut Findings) {
    for [first, second] in [
        [&CERTIFICATE, &CERTIFICATE_KEY],
        [&OPENVPN_USER_NAME, &OPENVPN_PASSWORD],
    ] {
        if client.has(first) != client.has(second) {
            findings.error(client.missing_leaf_problem(if client.has(first) {
                second
            } else {
                first
            }));
        }
    }
    if !client.has(&CERTIFICATE) && !client.has(&OPENVPN_USER_NAME) {
        let next_step = "set certificate and private-key, user-name and password, or all four";
        findings.error(client.block_problem("it has no credentials", next_step));
    }
}

fn check_server(server: &Block, findings: &mut Findings) {
    let radius = server.block(&RADIUS);
    if let Some(extra) = server.blocks(&VPN_USER).nth(MAX_VPN_USERS) {
        findings.error(extra.block_problem(
            format!("a tunnel has at most {MAX_VPN_USERS} users"),
            "add another tunnel",
        ));
    }
    if let Some(radius) =
        radius.filter(|it| it.leaf_values(&RADIUS_SERVER).count() > MAX_RADIUS_SERVERS)
    {
        findings.error(radius.leaf_problem(
            &RADIUS_SERVER,
            format!("there are more than {MAX_RADIUS_SERVERS}"),
            "remove one",
        ));
    }
    if server.branch.is_one_of(&[&IKEV2_SERVER]) && !server.has(&PUBLIC_ADDRESS) {
        let reason = "devices compare the server's identity with the address that they connect to";
        findings.error(server.leaf_problem(
            &PUBLIC_ADDRESS,
            reason,
            "type the name or address that the certificate has",
        ));
    }
    let checks_others = radius.is_some() || server.has(&USER_AUTHORITY);
    if server.is_true(&ADMIT_UNLISTED_USERS) && !checks_others {
        findings.error(server.leaf_problem(
            &ADMIT_UNLISTED_USERS,
            "nothing checks who they are",
            "add radius or a ca-certificate",
        ));
    } else if checks_others
        && !server.is_true(&ADMIT_UNLISTED_USERS)
        && server.block(&VPN_USER).is_none()
    {
        findings.add_warning(server.block_problem(
            "nobody can connect",
            "add a user, or set admit-unlisted-users true",
        ));
    }
}

fn check_user(server: &Block, user: &Block, findings: &mut Findings) {
    let (name, is_ikev2) = (user.key(), server.branch.is_one_of(&[&IKEV2_SERVER]));
    let (has_radius, has_password) = (
        server.block(&RADIUS).is_some(),
        user.has(&VPN_USER_PASSWORD),
    );
    let is_confined = user.has(&ALLOWED_NETWORK) || user.has(&ALLOWED_UPLINK);
    let is_restricted = is_confined || user.has(&EXPIRES) || !user.is_true(&WIREGUARD_PEER_ENABLED);
    // strongSwan reads `*` and `%` as wildcards.
    let (reason, next_step) =
        if name.is_empty() || name.len() > MAX_USER_NAME_BYTES || name.contains(['*', '%', '=']) {
            (
                "a name has 1 to 64 bytes, and none of * % =",
                "type the login name or the common name",
            )
        } else if !has_password && !has_radius && !server.has(&USER_AUTHORITY) {
            (
                "the user has no credentials",
                "set a password, or give the server radius or a ca-certificate",
            )
        } else if is_confined && !user.has(&VPN_USER_ADDRESS) {
            (
                "allowed-network and allowed-uplink apply to a fixed address",
                "give the user an address",
            )
        } else if is_ikev2 && has_password && has_radius {
            (
                "IKEv2 checks all passwords in one place",
                "delete the password, or radius",
            )
        } else if is_ikev2 && user.has(&USER_REMOTE_NETWORK) {
            (
                "only an OpenVPN client can have a remote-network",
                "use an ipsec tunnel for a site",
            )
        } else if is_ikev2
            && is_restricted
            && server.has(&USER_AUTHORITY)
            && server.is_true(&ADMIT_UNLISTED_USERS)
        {
            (
                "the user could avoid its restriction by another name in its certificate",
                "list all users and delete admit-unlisted-users, or use a revocation-list",
            )
        } else {
            return;
        };
    findings.error(user.block_problem(reason, next_step));
}

/// Checks the addresses of `user`, and enters them and its networks into `holders`.
fn check_user_addresses<'a>(
    user: &'a Block,
    own: &[IpNet],
    holders: &mut BTreeMap<IpNet, &'a str>,
    findings: &mut Findings,
) {
    let addresses = user.get_all_if_valid::<IpAddr>(&VPN_USER_ADDRESS);
    if !addresses.is_empty()
        && (addresses.len() > 2 || addresses.iter().filter(|it| it.is_ipv4()).count() != 1)
    {
        findings.error(user.leaf_problem(
            &VPN_USER_ADDRESS,
            "a user has one IPv4 address, and can have one IPv6 address",
            "correct the list",
        ));
    }
    for &ip in &addresses {
        match own.iter().find(|it| it.addr().is_ipv4() == ip.is_ipv4()) {
            Some(own) if own.addr() != ip => {
                check_host_address(user, &VPN_USER_ADDRESS, ip, own.trunc(), findings);
            }
            Some(_) | None => findings.error(user.leaf_problem(
                &VPN_USER_ADDRESS,
                format!("{ip} is not free in a subnet of the tunnel"),
                "type another address",
            )),
        }
    }
    for prefix in addresses
        .into_iter()
        .map(IpNet::from)
        .chain(user.get_all_if_valid(&USER_REMOTE_NETWORK))
    {
        if let Some(other) = holders.insert(prefix, user.key()) {
            findings.error(user.block_problem(
                format!("user {other} has {prefix} too"),
                "give each user its own addresses",
            ));
        }
    }
}
