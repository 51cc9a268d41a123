//! End-to-end tests against other programs: routing and VRRP daemons, API clients and Prometheus.
//!
//! `.ci/run packages tools` installs them; `cargo test --workspace --test interop` runs the tests.

mod appliance;
mod delegation;
mod dhcp;
mod doctor;
mod dynamic_dns;
mod everyday;
mod firewall;
mod flows_api;
mod frr;
mod gateway;
mod golden;
mod imports;
mod ipv6_uplink;
mod management;
mod observe;
mod onlookers;
mod peer_fallback;
mod peers;
mod pppoe;
mod protocols;
mod providers;
mod session_records;
mod shaping;
mod signed_resolver;
mod site;
mod site_settings;
mod sites;
mod svr_encryption;
mod svr_key_pairs;
mod svr_paths;
mod svr_peers;
mod tunnels;
mod wrong_date;

use std::process::ExitCode;

use integration::packages;
use lab::harness::{self, Suite};

const TANDEM_BINARY: &str = env!("CARGO_BIN_EXE_tandem");

/// The required Debian packages, each as one of its programs and the package name.
const REQUIRED_PROGRAMS: &[(&str, &str)] = &[
    ("age", "age"),
    ("chronyd", "chrony"),
    ("pebble", "pebble"),
    ("snmptrapd", "snmptrapd"),
    ("avahi-browse", "avahi-utils"),
    ("avahi-daemon", "avahi-daemon"),
    ("bird", "bird2"),
    ("busybox", "busybox"),
    ("conntrack", "conntrack"),
    ("dbus-daemon", "dbus-daemon"),
    ("dhcpcd", "dhcpcd-base"),
    ("dhclient", "isc-dhcp-client"),
    ("dhcpd", "isc-dhcp-server"),
    ("kea-dhcp4", "kea-dhcp4-server"),
    ("kea-dhcp6", "kea-dhcp6-server"),
    ("radvd", "radvd"),
    ("dig", "dnsutils"),
    ("dnsmasq", "dnsmasq-base"),
    ("ethtool", "ethtool"),
    ("ip", "iproute2"),
    ("keepalived", "keepalived"),
    ("named", "bind9"),
    ("nfcapd", "nfdump"),
    ("nft", "nftables"),
    ("tcpdump", "tcpdump"),
    ("tshark", "tshark"),
    ("curl", "curl"),
    ("rdisc6", "ndisc6"),
    ("sipp", "sip-tester"),
    ("snmpd", "snmpd"),
    ("snmpwalk", "snmp"),
    ("openssl", "openssl"),
    ("openvpn", "openvpn"),
    ("freeradius", "freeradius"),
    ("sshd", "openssh-server"),
    ("wg-quick", "wireguard-tools"),
    ("wireguard-go", "wireguard-go"),
    ("zbarimg", "zbar-tools"),
    ("zebra", "frr"),
];

/// All interop test suites by name, ordered so that the longest start first.
const SUITES: &[Suite] = &[
    ("onlookers", onlookers::CASES),
    ("site", site::CASES),
    ("sites", sites::CASES),
    ("appliance", appliance::CASES),
    ("protocols", protocols::CASES),
    ("tunnels", tunnels::uplinks::CASES),
    ("tunnels", tunnels::ipsec::CASES),
    ("tunnels", tunnels::ikev2::CASES),
    ("tunnels", tunnels::openvpn::CASES),
    ("tunnels", tunnels::routing::CASES),
    ("tunnels", tunnels::wireguard::CASES),
    ("office", gateway::office::CASES),
    ("everyday", everyday::CASES),
    ("local_services", gateway::local_services::CASES),
    ("wrong_date", wrong_date::CASES),
    ("observe", observe::CASES),
    ("frr", frr::CASES),
    ("management", management::CASES),
    ("dhcp", dhcp::CASES),
    ("ipv6_uplink", ipv6_uplink::CASES),
    ("delegation", delegation::CASES),
    ("pppoe", pppoe::CASES),
    ("dynamic_dns", dynamic_dns::CASES),
    ("shaping", shaping::CASES),
    ("svr_encryption", svr_encryption::CASES),
    ("svr_key_pairs", svr_key_pairs::CASES),
    ("svr_paths", svr_paths::CASES),
    ("svr_peers", svr_peers::CASES),
    ("peer_fallback", peer_fallback::CASES),
    ("peers", peers::CASES),
    ("cards", gateway::cards::CASES),
    ("differential", gateway::differential::CASES),
    ("firewall", firewall::CASES),
    ("imports", imports::CASES),
    ("fast_path", gateway::fast_path::CASES),
    ("diagnostics", gateway::diagnostics::CASES),
    ("capacity", gateway::capacity::CASES),
    ("multi_wan", gateway::multi_wan::CASES),
    ("unanswered_uplinks", gateway::unanswered_uplinks::CASES),
    ("multicast", gateway::multicast::CASES),
    ("mdns", gateway::mdns::CASES),
    ("site_settings", site_settings::CASES),
    ("nat", gateway::nat::CASES),
    ("sip", gateway::sip::CASES),
    ("session_records", session_records::CASES),
    ("uplinks", gateway::uplinks::CASES),
    ("on_link_gateways", gateway::on_link_gateways::CASES),
    ("trunks", gateway::trunks::CASES),
    ("foreign_vrrp", gateway::foreign_vrrp::CASES),
    ("link_layer", gateway::link_layer::CASES),
    ("flows_api", flows_api::CASES),
    ("golden", golden::CASES),
    ("doctor", doctor::CASES),
];

/// The binary under test: `TANDEM_PROGRAM`, or else this build.
fn program() -> String {
    std::env::var("TANDEM_PROGRAM").unwrap_or_else(|_| TANDEM_BINARY.to_owned())
}

/// The default router, which runs the binary under test.
fn router() -> lab::site::RouterSpec {
    integration::router_running(&program())
}

fn main() -> ExitCode {
    // The chroot of `.ci/frr10` has only the packages that its cases need.
    if std::env::var_os("TANDEM_SKIP_PACKAGE_CHECK").is_none()
        && let Err(missing) = packages::check_installed(REQUIRED_PROGRAMS)
    {
        eprintln!("error: {missing:#}");
        return ExitCode::FAILURE;
    }
    harness::main(SUITES)
}
