//! Writes the WireGuard tunnel and the firewall rules for a first user.

use std::net::Ipv4Addr;

use config::Candidate;
use config::edit::Edit;
use config::valid::{Router, Tunnel};
use ipnet::IpNet;
use proto::ops::{PrepareTunnelUserReply, PrepareTunnelUserRequest};

use super::{Site, parse_prefix, random_key, subnets_of};

const FIRST_LISTEN_PORT: u16 = 51_820;
const RULE_NUMBER_STEP: u32 = 10;
/// The tenant whose networks a new tunnel reaches by default.
const DEFAULT_TENANT: &str = "lan";

impl Site<'_> {
    /// Adds the edits that create the tunnel of `reply`. Fills `networks` with the default if it is empty.
    pub(super) fn add_tunnel_edits(
        &self,
        (candidate, router): (&Candidate, &Router),
        request: &PrepareTunnelUserRequest,
        networks: &mut Vec<IpNet>,
        reply: &mut PrepareTunnelUserReply,
    ) -> Result<(), String> {
        let name = &reply.tunnel;
        if networks.is_empty() {
            let inner = self.inner_interfaces(router);
            let of_tenant = inner.filter(|it| {
                it.tenant
                    .as_ref()
                    .is_some_and(|tenant| tenant.as_str() == DEFAULT_TENANT)
            });
            *networks = IpNet::aggregate(&of_tenant.flat_map(subnets_of).collect());
        }
        if networks.is_empty() {
            return Err(format!(
                "there is no tunnel {name}; to create it, name the networks that its users may reach"
            ));
        }
        let subnet = request
            .subnet
            .as_deref()
            .map_or_else(|| free_subnet(router), parse_prefix);
        let subnet = subnet.ok_or("10.200.0.0/16 is in use; name a subnet for the tunnel")?;
        let address = subnet
            .hosts()
            .find(|it| *it != subnet.network())
            .ok_or("the subnet is too small")?;
        let port = free_port(router);
        let mut settings = vec![
            format!("tenant {name}"),
            format!("address {address} prefix-length {}", subnet.prefix_len()),
            format!("wireguard private-key {}", random_key().to_base64()),
            format!("wireguard listen-port {port}"),
        ];
        settings.extend(
            request
                .public_address
                .iter()
                .map(|it| format!("wireguard public-address {it}")),
        );
        settings.extend(
            router
                .all_interfaces()
                .any(|it| it.dns_forwarder)
                .then(|| "dns-forwarder true".to_owned()),
        );
        reply.edits.push(format!("authority tenant {name}"));
        reply.edits.extend(
            settings
                .iter()
                .map(|it| format!("authority router {} tunnel {name} {it}", router.name)),
        );
        reply.notes.push(format!(
            "The tunnel {name} is new, with the subnet {subnet} and UDP port {port}."
        ));
        if request.networks.is_empty() {
            self.add_rule_edits(candidate, request, networks, reply);
        }
        Ok(())
    }

    fn add_rule_edits(
        &self,
        candidate: &Candidate,
        request: &PrepareTunnelUserRequest,
        networks: &[IpNet],
        reply: &mut PrepareTunnelUserReply,
    ) {
        let name = &reply.tunnel;
        let mut number = last_rule_number(candidate).unwrap_or(0);
        let uplinks = self.uplinks.iter().filter(|_| request.all_traffic);
        let permissions: [(_, Vec<_>); 2] = [
            (
                "destination",
                networks.iter().map(ToString::to_string).collect(),
            ),
            (
                "egress-interface",
                uplinks.map(|it| it.name.clone()).collect(),
            ),
        ];
        for (condition, values) in permissions.into_iter().filter(|it| !it.1.is_empty()) {
            number = (number / RULE_NUMBER_STEP + 1) * RULE_NUMBER_STEP;
            let fixed = [
                "description \"VPN users\"".to_owned(),
                format!("ingress-interface {name}"),
                "action allow".to_owned(),
            ];
            let lines = fixed
                .into_iter()
                .chain(values.iter().map(|it| format!("{condition} {it}")));
            reply
                .edits
                .extend(lines.map(|it| format!("authority firewall rule {number} {it}")));
            reply.notes.push(format!(
                "Firewall rule {number} lets its users reach {}.",
                values.join(", ")
            ));
        }
    }
}

/// The highest number of a firewall rule, which may be disabled.
fn last_rule_number(candidate: &Candidate) -> Option<u32> {
    let firewall = Edit::read("authority firewall").ok()?;
    let keys = candidate.list_entry_keys(firewall.path(), &config::schema::firewall::RULE);
    keys.iter().flatten().filter_map(|it| it.parse().ok()).max()
}

fn free_port(router: &Router) -> u16 {
    let is_free = |port: &u16| {
        router
            .tunnels
            .iter()
            .filter_map(Tunnel::wireguard)
            .all(|it| it.listen_port != *port)
    };
    (FIRST_LISTEN_PORT..u16::MAX)
        .find(is_free)
        .unwrap_or(FIRST_LISTEN_PORT)
}

fn free_subnet(router: &Router) -> Option<IpNet> {
    let remote = router.tunnels.iter().flat_map(Tunnel::routed_networks);
    let remote = remote.chain(router.static_routes.iter().map(|it| it.prefix));
    let used: Vec<_> = router
        .all_interfaces()
        .flat_map(subnets_of)
        .chain(remote)
        .filter(|it| it.prefix_len() > 0)
        .collect();
    let mut subnets = (0..=u8::MAX)
        .filter_map(|third| IpNet::new(Ipv4Addr::new(10, 200, third, 0).into(), 24).ok());
    subnets.find(|subnet| {
        !used
            .iter()
            .any(|it| it.contains(subnet) || subnet.contains(it))
    })
}
