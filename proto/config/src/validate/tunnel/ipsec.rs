//! Validates the credentials, proposals and addresses of IPsec tunnels.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::InvalidValue;
use crate::schema::kind::tunnel::{Transform, parse_proposal};
use crate::schema::remote_access::IKEV2_SERVER;
use crate::schema::tunnel::{
    CA_CERTIFICATE, CERTIFICATE, CERTIFICATE_KEY, IKE_PROPOSAL, IPSEC, IPSEC_PRE_SHARED_KEY,
    LOCAL_ADDRESS, LOCAL_ID, PAIR_LOCAL_NETWORK, PAIR_REMOTE_NETWORK, REMOTE_ADDRESS, REMOTE_ID,
    SUBNET_PAIR, TUNNEL, TUNNEL_UPLINK,
};
use crate::valid::TunnelHost;
use crate::validate::view::Router;

const MAX_SUBNET_PAIRS: usize = 256;

pub(super) fn check_ipsec(router: &Router<'_>, findings: &mut Findings) {
    let mut earlier: Vec<(&Block, &Block)> = Vec::new();
    for tunnel in router.block.blocks(&TUNNEL) {
        let Some(ipsec) = tunnel.block(&IPSEC).or_else(|| tunnel.block(&IKEV2_SERVER)) else {
            continue;
        };
        if ipsec.branch.is_one_of(&[&IPSEC]) {
            check_credentials(ipsec, findings);
            check_subnet_pairs(router, (tunnel, ipsec), findings);
        }
        check_ike_proposals(ipsec, findings);
        check_local_address(router, tunnel, ipsec, findings);
        if let Some((other, _)) = earlier
            .iter()
            .find(|it| have_same_addresses(**it, (tunnel, ipsec)))
        {
            let reason = format!(
                "its packets cannot be told from those of tunnel {}",
                other.key()
            );
            findings.error(if tunnel.block(&IPSEC).is_some() {
    ipsec.leaf_problem(&REMOTE_ADDRESS, reason, "give each of the two its own remote-address, local-address or uplink")
} else {
    ipsec.block_problem(reason, "add the users to that tunnel, or give each of the two its own local-address or uplink")
});
        }
        earlier.push((tunnel, ipsec));
    }
}

fn check_subnet_pairs(
    router: &Router<'_>,
    (tunnel, ipsec): (&Block, &Block),
    findings: &mut Findings,
) {
    let mut seen = BTreeMap::new();
    for (position, pair) in ipsec
        .blocks(&SUBNET_PAIR)
        .enumerate()
        .take(MAX_SUBNET_PAIRS + 1)
    {
        super::check_networks_are_remote(router, pair, &PAIR_REMOTE_NETWORK, findings);
        let [Some(local), Some(remote)] =
            [&PAIR_LOCAL_NETWORK, &PAIR_REMOTE_NETWORK].map(|it| pair.get_if_valid::<IpNet>(it))
        else {
            continue;
        };
        let (reason, next_step) = if position == MAX_SUBNET_PAIRS {
            (
                format!("a tunnel has at most {MAX_SUBNET_PAIRS} subnet pairs"),
                "use shorter prefixes",
            )
        } else if pair.key() == tunnel.key() {
            (
                "it has the name of its tunnel".to_owned(),
                "rename the pair",
            )
        } else if local.addr().is_ipv4() != remote.addr().is_ipv4() {
            (
                "its networks have different IP versions".to_owned(),
                "use one pair for each version",
            )
        } else if let Some(other) = seen.insert((local, remote), pair.key()) {
            (
                format!("subnet-pair {other} has the same networks"),
                "delete one of the two",
            )
        } else {
            continue;
        };
        findings.error(pair.block_problem(reason, next_step));
    }
}

fn check_credentials(ipsec: &Block, findings: &mut Findings) {
    let certificate_leaves = [&CERTIFICATE, &CERTIFICATE_KEY, &CA_CERTIFICATE];
    let has_certificates = certificate_leaves.iter().any(|it| ipsec.has(it));
    if has_certificates == ipsec.has(&IPSEC_PRE_SHARED_KEY) {
        findings.error(ipsec.block_problem(
            "it needs exactly one kind of authentication",
            "set either pre-shared-key, or certificate, private-key and ca-certificate",
        ));
    } else if has_certificates {
        for leaf in certificate_leaves.into_iter().filter(|it| !ipsec.has(it)) {
            findings.error(ipsec.missing_leaf_problem(leaf));
        }
    }
    if !ipsec.has(&REMOTE_ADDRESS) && !ipsec.has(&REMOTE_ID) {
        findings.error(ipsec.block_problem(
            "nothing identifies the peer",
            "set remote-address, or remote-id if its address changes",
        ));
    }
    for leaf in [&LOCAL_ID, &REMOTE_ID] {
        if ipsec
            .value_texts(leaf)
            .any(|it| it.is_empty() || !it.is_ascii())
        {
            findings.error(ipsec.leaf_problem(
                leaf,
                "it is empty or not ASCII",
                "type an identity such as vpn.example.com",
            ));
        }
    }
}

fn check_ike_proposals(ipsec: &Block, findings: &mut Findings) {
    for word in ipsec.leaf_values(&IKE_PROPOSAL) {
        let Ok(all) = parse_proposal(&word.text) else {
            continue;
        };
        let fault = if !all.contains(&Transform::KeyExchange) {
            InvalidValue::new(
                "IKE needs a key exchange group",
                "add one, such as -ecp256 or -modp2048",
            )
        } else if !all.contains(&Transform::Integrity)
            && !all.contains(&Transform::PseudorandomFunction)
        {
            InvalidValue::new(
                "IKE needs a pseudorandom function",
                "add one, such as -prfsha256",
            )
        } else if all.contains(&Transform::SequenceNumbers) {
            InvalidValue::new(
                "IKE has no extended sequence numbers",
                "move that word to esp-proposal",
            )
        } else {
            continue;
        };
        findings.error(ipsec.invalid_value_problem(&IKE_PROPOSAL, word, fault));
    }
}

fn check_local_address(
    router: &Router<'_>,
    tunnel: &Block,
    ipsec: &Block,
    findings: &mut Findings,
) {
    let Some(local) = ipsec.get_if_valid::<IpAddr>(&LOCAL_ADDRESS) else {
        return;
    };
    let is_uplink = |name| {
        !tunnel.has(&TUNNEL_UPLINK) || tunnel.value_texts(&TUNNEL_UPLINK).any(|it| it == name)
    };
    let uplinks = router
        .interfaces()
        .filter(|it| !it.is_tunnel && is_uplink(it.name));
    if !uplinks
        .flat_map(|it| &it.addresses)
        .any(|it| it.ip == Some(local))
    {
        findings.error(ipsec.leaf_problem(
            &LOCAL_ADDRESS,
            "it is not a configured address of the tunnel's uplinks",
            "leave it out; behind a NAT, put the public address into local-id",
        ));
    } else if ipsec
        .get_if_valid(&REMOTE_ADDRESS)
        .is_some_and(|it: IpAddr| it.is_ipv4() != local.is_ipv4())
    {
        findings.error(ipsec.leaf_problem(
            &LOCAL_ADDRESS,
            "remote-address has another IP version",
            "use one version for both",
        ));
    }
}

/// Whether one packet could belong to both tunnels, each given with its `ipsec` block.
fn have_same_addresses(a: (&Block, &Block), b: (&Block, &Block)) -> bool {
    let remote = |ipsec: &Block| ipsec.find::<TunnelHost>(&REMOTE_ADDRESS).ok();
    let local = |ipsec: &Block| ipsec.get_if_valid::<IpAddr>(&LOCAL_ADDRESS);
    let shares_uplink = !a.0.has(&TUNNEL_UPLINK)
        || !b.0.has(&TUNNEL_UPLINK)
        || a.0
            .value_texts(&TUNNEL_UPLINK)
            .any(|name| b.0.value_texts(&TUNNEL_UPLINK).any(|it| it == name));
    shares_uplink
        && remote(a.1).zip(remote(b.1)).is_some_and(|(a, b)| a == b)
        && local(a.1).zip(local(b.1)).is_none_or(|(a, b)| a == b)
}
