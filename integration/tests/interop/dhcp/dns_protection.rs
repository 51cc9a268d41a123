//! Block lists, private addresses in public answers, DNSSEC and DNS over TLS.

use anyhow::Result;
use integration::Pair;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::pair_witness::{LAN_GATEWAY, SERVER};

use super::dns::wait_for_empty_answer;
use super::prepare_pair;
use super::programs::{start_dnsmasq, wait_for_dns_answer};
use super::server::STATIC_UPLINK_CONFIG;
use crate::signed_resolver::SignedResolver;
use crate::site::web_server::WebServer;

const PUBLIC: &str = "203.0.113.80";

pub(super) fn block_lists_and_rebinding_protection_survive_a_failover(
    sandbox: &Sandbox,
) -> Result<()> {
    let lines = "LAN dns-forwarder true
router pair dns server 203.0.113.10
router pair dns domain corp.example server 203.0.113.10
router pair dns block-list ads url http://203.0.113.10:8000/hosts
router pair dns block-list ads exception good.ads.example
WAN dns-forwarder true
router pair dns block-list elsewhere domain games.example
router pair dns block-list elsewhere interface wan
";
    let mut pair = prepare_pair(sandbox, &[STATIC_UPLINK_CONFIG, lines].concat(), "")?;
    let list = WebServer::start(&pair.network.server, 8_000, |_| {
        "\u{feff}# hosts\r\n0.0.0.0 Ads.Example\r\n".to_owned()
    })?;
    let zones = format!("--address=/#/{PUBLIC} --address=/evil.example/corp.example/10.1.2.3");
    let _resolver = start_dnsmasq(&pair.network.server, pair.directory(), &zones)?;
    let active = pair.start_and_wait()?;
    let check = |pair: &Pair| -> Result<()> {
        let client = &pair.network.client;
        for query in ["ads.example", "+tcp x.ADS.example"] {
            wait_for_empty_answer(client, query, "NXDOMAIN")?;
        }
        for query in ["evil.example", "+tcp evil.example"] {
            wait_for_dns_answer(client, LAN_GATEWAY, query, "")?;
        }
        for query in [
            "good.ads.example",
            "+tcp games.example",
            "games.example",
            "bads.example",
        ] {
            wait_for_dns_answer(client, LAN_GATEWAY, query, PUBLIC)?;
        }
        wait_for_dns_answer(client, LAN_GATEWAY, "dc.corp.example", "10.1.2.3")
    };
    check(&pair)?;
    pair.wait_for_show_text(active, "firewall", r#""fetched":1"#)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    drop(list);
    pair.fail_active(Fault::PowerCut)?;
    check(&pair)?;
    pair.commit_settings(pair.active, &["router pair dns rebind-protection false"])?;
    wait_for_dns_answer(
        &pair.network.client,
        LAN_GATEWAY,
        "evil.example",
        "10.1.2.3",
    )
}

pub(super) fn answers_by_tls_are_validated_except_for_the_time_server(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare_pair(sandbox, STATIC_UPLINK_CONFIG, "")?;
    let resolver = SignedResolver::start(&pair.network.server, pair.directory(), SERVER)?;
    let active = pair.start_and_wait()?;
    let server = format!("router pair dns tls-server {SERVER}");
    let settings = format!(
        "{}router pair system time server clock.example\n\
         router pair node a device-interface lan network-interface lan dns-forwarder true\n\
         router pair node b device-interface lan network-interface lan dns-forwarder true",
        resolver.settings
    );
    pair.commit_settings(active, &settings.lines().collect::<Vec<_>>())?;
    for fault in [None, Some(Fault::Switchover)] {
        fault.map(|it| pair.fail_active(it)).transpose()?;
        for query in ["www.example", "+tcp www.example", "clock.example"] {
            wait_for_dns_answer(&pair.network.client, LAN_GATEWAY, query, PUBLIC)?;
        }
        wait_for_empty_answer(&pair.network.client, "forged.example", "SERVFAIL")?;
    }
    pair.commit_settings(
        pair.active,
        &[&format!("{server} host-name another.example")],
    )?;
    pair.wait_for_show_text(pair.active, "ha", "TLS with 203.0.113.10")
}
