//! DNSSEC, with a resolver that is reached by TLS. The site's own DNS clients then get validated answers too.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::host::Host;

use crate::gateway::run_on_host;
use crate::signed_resolver::SignedResolver;
use crate::site::clients::{Client, InvalidReplyError, dns};
use crate::site::layout::INTERNET_HOST;
use crate::site::model::ServiceDependency::{AnyUplink, Dnsmasq, Lan, Resolver};
use crate::site::run::SiteRun;
use crate::site::topology::internet_address;

const HOST_NUMBER: u8 = 41;
/// A domain that stays with the site's usual resolver, so that queries without TLS are still forwarded.
const UNSIGNED_DOMAIN: &str = "unsigned.example";

pub(super) fn start(run: &mut SiteRun<'_>) -> Result<SignedResolver> {
    let topology = &run.cluster.topology;
    let host = topology.add_internet_host("signed", HOST_NUMBER)?;
    let resolver =
        SignedResolver::start(&host, &topology.directory, internet_address(HOST_NUMBER))?;
    run.commit_settings(&format!(
        "{}router pair dns domain {UNSIGNED_DOMAIN} server {INTERNET_HOST}",
        resolver.settings
    ))?;
    let hosts = run.cluster.topology.first_lan()?;
    let (desk, router) = (&hosts.static_host, hosts.lan.address(1));
    let needs = [Lan(hosts.lan), Dnsmasq, AnyUplink, Resolver];
    for (name, client) in [
        ("DNSSEC", validating_client(desk.clone(), router)),
        ("DNS without TLS", dns::udp_client(router, UNSIGNED_DOMAIN)),
    ] {
        run.services.start_client(name, desk, &needs, client)?;
    }
    Ok(resolver)
}

/// Creates a client that must get a validated answer for a new name, and none for a forged one.
fn validating_client(host: Host, server: Ipv4Addr) -> Client {
    let dig =
        move |name: &str| run_on_host(&host, &format!("dig -r +time=2 +tries=1 @{server} {name}"));
    Client::new(Duration::from_secs(2), move || {
        let signed = dig(&dns::unique_uncached_name("example"))?;
        ensure!(signed.contains(" ad; QUERY: 1, ANSWER: 1,"), "{signed}");
        let forged = dig("forged.example")?;
        ensure!(
            forged.contains("ANSWER: 0,"),
            InvalidReplyError(format!("a forged record was accepted: {forged}"))
        );
        ensure!(forged.contains("status: SERVFAIL,"), "{forged}");
        Ok(())
    })
}
