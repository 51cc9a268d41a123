//! Reads IKEv2 servers for remote users: the mobile phase 1 entry, and OPNsense's connections with an address pool.

use ipnet::IpNet;

use super::interfaces::prefix_of;
use super::ipsec::{copy_connection_proposals, copy_phase_proposals};
use super::{Reader, first_host};
use crate::site::interface::{Interface, secret};
use crate::source::Node;
use crate::statement::{Statement, placeholder};

impl Reader<'_> {
    pub(super) fn server_of_phases(&mut self, ike: &Node, children: &[&Node]) -> Option<Interface> {
        let client = self.root.get("ipsec client")?;
        let mut server = Statement::block("ikev2-server", &[]);
        let issuer = self.copy_server_certificate(ike.text("certref"), &mut server);
        let logins = (
            ike.value("caref").unwrap_or(issuer),
            ike.value("authservers")
                .unwrap_or_else(|| client.text("user_source")),
        );
        self.read_ike_logins(ike.text("authentication_method"), logins, &mut server)?;
        copy_phase_proposals(ike, children, &mut server);
        client.copy_lists(
            &mut server,
            &[
                (
                    "dns_server1|dns_server2|dns_server3|dns_server4",
                    "client-dns-server",
                ),
                ("dns_domain|dns_split", "client-dns-domain"),
            ],
        );
        if client.flag("group_source") && client.text("group_source") != "none" {
            self.site.notes.require_decision(
                &client.origin,
                "users may connect regardless of their groups",
            );
        }
        let routes = children.iter().map(|it| self.selector(it, "localid"));
        let routes = routes.collect::<Option<Vec<_>>>()?;
        let pools = [
            ("pool_address", "pool_netbits"),
            ("pool_address_v6", "pool_netbits_v6"),
        ];
        let pools = pools
            .into_iter()
            .filter_map(|(address, length)| prefix_of(client, address, length));
        Some(server_tunnel(
            ike,
            server,
            ike.value("myid_data"),
            pools.collect(),
            &routes,
        ))
    }

    pub(super) fn server_of_connection(
        &mut self,
        ike: &Node,
        [local, remote]: [&Node; 2],
        children: &[&Node],
    ) -> Option<Interface> {
        let mut server = Statement::block("ikev2-server", &[]);
        let issuer = self.copy_server_certificate(local.value("certs")?, &mut server);
        let logins = (
            remote.value("cacerts").unwrap_or(issuer),
            self.root
                .text("OPNsense IPsec charon plugins eap-radius servers"),
        );
        self.read_ike_logins(remote.text("auth"), logins, &mut server)?;
        if let Some(name) = remote
            .value("eap_id")
            .or(remote.value("id"))
            .filter(|it| *it != "%any")
        {
            server.take("admit-unlisted-users");
            server.take_if("user", |it| it.first_arg() != name);
            server.get_or_add_block("user", &[name]);
        }
        self.site.notes.drop_restrictions(
            remote.blocks("groups|certs|pubkeys"),
            "users may connect regardless of this setting",
        );
        copy_connection_proposals(ike, children, &mut server);
        let mut pools = self.enabled_entries("OPNsense Swanctl Pools Pool");
        pools.retain(|it| ike.list("pools").contains(&it.text("uuid")));
        for pool in &pools {
            pool.copy_lists(&mut server, &[("dns", "client-dns-server")]);
        }
        let routes = children.iter().flat_map(|it| it.list("local_ts"));
        let routes = routes
            .map(crate::site::parse_prefix)
            .collect::<Option<Vec<_>>>()?;
        let pools = pools.iter().filter_map(|it| it.parse("addrs")).collect();
        Some(server_tunnel(
            ike,
            server,
            local.value("id"),
            pools,
            &routes,
        ))
    }

    /// Reads how users prove who they are. `None` for a method that Tandem lacks.
    fn read_ike_logins(
        &mut self,
        method: &str,
        (authorities, sources): (&str, &str),
        server: &mut Statement,
    ) -> Option<()> {
        match method {
            "eap-radius" => {
                for source in sources.split(',').filter(|it| *it != "Local Database") {
                    self.copy_radius_server(source, server);
                }
            }
            "eap-tls" | "cert" | "rsasig" | "pubkey" => {
                server.set("admit-unlisted-users", "true");
                for authority in authorities.split(',') {
                    self.copy_authorities(authority, "ca-certificate", server);
                    for list in self.revocation_lists_of(authority) {
                        self.copy_revocation_list(list, server);
                    }
                }
            }
            "eap-mschapv2" => {
                let keys = [
                    "ipsec mobilekey",
                    "OPNsense IPsec preSharedKeys preSharedKey",
                ];
                let keys = keys.into_iter().flat_map(|it| self.root.blocks(it));
                for key in keys.filter(|it| it.text("type|keyType") == "EAP") {
                    let user = server.add_block("user", &[key.text("ident")]);
                    user.set(
                        "password",
                        &secret(key.text("pre-shared-key|Key"), "the user's password"),
                    );
                    if key.text("pool_netbits") == "32" {
                        key.copy(user, &[("pool_address", "address")]);
                    }
                }
            }
            _ => return None,
        }
        Some(())
    }
}

fn server_tunnel(
    ike: &Node,
    mut server: Statement,
    identity: Option<&str>,
    pools: Vec<IpNet>,
    routes: &[IpNet],
) -> Interface {
    let unknown = || placeholder("the name or address in the server's certificate");
    server.set(
        "public-address",
        &identity.map_or_else(unknown, str::to_owned),
    );
    if routes.iter().any(|it| it.prefix_len() > 0) {
        for route in routes {
            server.add_leaf("client-route", &route.trunc().to_string());
        }
    }
    let mut tunnel = Interface::new(ike, "mobile");
    tunnel
        .addresses
        .extend(pools.into_iter().filter_map(first_host));
    tunnel.settings.body.push(server);
    tunnel
}
