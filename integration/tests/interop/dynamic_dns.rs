//! Address hooks that update BIND, and `show uplinks` for each kind of uplink.

pub(crate) mod recipe;
mod rig;

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::pppoe::{PASSWORD, SESSION_DEVICE, USER_NAME};
use lab::sandbox::Sandbox;
use lab::site::LanOrWan;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER_V6;
use lab::topology::pppoe::{provider_options, start_provider};
use nix::fcntl::{Flock, FlockArg};

use crate::dhcp::programs::start_dnsmasq;
use crate::gateway::run_on_host;
use crate::providers::ipv6::{Ipv6Provider, Ipv6ProviderOptions, UplinkAddressing};
use recipe::{
    NAME_SERVER, answer_http_request, overwrite_record, start_named, update_hook, wait_for_record,
};
use rig::{
    hook_from_setup_output, prepare_pair, reconnect, run_setup, wait_for_last_line,
    wait_for_uplink, wait_until_hook_alarm_clears,
};

pub(crate) const CASES: &[Case] = &[
    case!(name_follows_a_dhcp_lease_through_a_server_outage_and_a_takeover),
    case!(name_follows_the_uplink_in_use_and_is_restored_after_two_active_nodes),
    case!(hooks_follow_a_pppoe_address_and_a_delegated_prefix),
    case!(hung_address_hook_delays_no_role_hook_and_ends_with_the_active_role),
];

const STATIC_UPLINK_OPTIONS: &str = "--wan-address 203.0.113.1/24 --gateway 203.0.113.10";

/// A second uplink, and a probe of the first one.
const BACKUP_UPLINK_CONFIG: &str = "\
config authority router pair
    dns server 198.19.0.1
    icmp-probe-profile far probe-address 198.19.0.2
    service-route internet priority 10
    service-route internet reachability-detection probe far icmp-probe-profile far
    service-route backup service-name internet
    service-route backup next-hop a backup interface backup
    node a device-interface wan network-interface backup vlan 7
    node a device-interface wan network-interface backup source-nat true
";

/// A hook with the further `keys` that appends `words` to the sandbox's file `log`.
fn logging_hook(sandbox: &Sandbox, keys: &str, words: &str) -> String {
    let home = sandbox.directory().display();
    format!("[[hook]]\n{keys}\ncommand = ['/bin/sh', '-c', 'echo {words} >>{home}/log']\n")
}

fn name_follows_a_dhcp_lease_through_a_server_outage_and_a_takeover(
    sandbox: &Sandbox,
) -> Result<()> {
    let home = sandbox.directory();
    run_setup(home, "--wan-address dhcp")?;
    let hooks = update_hook(home) + &logging_hook(sandbox, "", "$TANDEM_ROLE");
    let mut pair = prepare_pair(sandbox, "", &hooks)?;
    let lease = |pair: &Pair, address: &str| {
        let options =
            format!("--port=0 --dhcp-range={address},{address} --dhcp-option=6,{NAME_SERVER}");
        start_dnsmasq(&pair.network.server, home, &options)
    };
    let (named, mut provider) = (
        start_named(&pair.network.server, home)?,
        lease(&pair, "203.0.113.50")?,
    );
    let active = pair.start_and_wait()?;
    wait_for_record(&pair, "203.0.113.50")?;
    reconnect(&pair, active.other(), (1, "active node"))?;
    let role_changes = fs::read_to_string(home.join("log"))?;

    drop(named);
    for address in ["203.0.113.51", "203.0.113.52"] {
        drop(provider);
        provider = lease(&pair, address)?;
        reconnect(&pair, active, (0, "renewing"))?;
        let expected = [
            ("/addresses", address),
            ("/state", "up"),
            ("/dhcp/state", "bound"),
            ("/active_node", active.name()),
        ];
        wait_for_uplink(&pair, active.other(), "wan", &expected)?;
        pair.wait_for_alarm(active, "hook-failed")?;
    }
    let _named = start_named(&pair.network.server, home)?;
    wait_for_record(&pair, "203.0.113.52")?;
    wait_until_hook_alarm_clears(&pair, active)?;
    ensure!(
        fs::read_to_string(home.join("log"))? == role_changes,
        "a role hook ran for an address"
    );
    pair.wait_for_show_text(active.other(), "events", "uplink wan has 203.0.113.52/24")?;

    overwrite_record(&pair, home)?;
    pair.power_off(active)?;
    wait_for_record(&pair, "203.0.113.52")
}

fn name_follows_the_uplink_in_use_and_is_restored_after_two_active_nodes(
    sandbox: &Sandbox,
) -> Result<()> {
    let home = sandbox.directory();
    run_setup(home, STATIC_UPLINK_OPTIONS)?;
    let pppoe = "node a device-interface wan network-interface backup pppoe";
    let lines = format!(
        "{BACKUP_UPLINK_CONFIG}{pppoe} user-name {USER_NAME}\n{pppoe} password {PASSWORD}\nexit\n"
    );
    let for_backup = logging_hook(
        sandbox,
        "event = 'address'\nuplink = 'backup'\nnetwork = 'host'",
        "$TANDEM_UPLINK $TANDEM_IPV4_ADDRESS",
    );
    let mut pair = prepare_pair(sandbox, &lines, &(update_hook(home) + &for_backup))?;
    let mut options = lab::pppoe::ConcentratorOptions::new(
        Ipv4Addr::new(198, 51, 100, 1),
        Ipv4Addr::new(198, 51, 100, 2),
    );
    options.vlan = 7;
    let (_provider, _named) = (
        start_provider(&pair.network, options)?,
        start_named(&pair.network.server, home)?,
    );
    let change_probe_address = |pair: &Pair, verb| {
        run_on_host(
            &pair.network.server,
            &format!("ip address {verb} 198.19.0.2/32 dev lo"),
        )
    };
    change_probe_address(&pair, "add")?;
    let active = pair.start_and_wait()?;
    wait_for_record(&pair, "203.0.113.1")?;
    wait_for_last_line(&home.join("log"), "backup 198.51.100.2")?;
    reconnect(&pair, active, (1, "has pppoe, ipv6-client or dhcp v4"))?;

    change_probe_address(&pair, "delete")?;
    wait_for_record(&pair, "198.51.100.2")?;
    let expected = [
        ("/kind", "static"),
        ("/state", "down"),
        ("/in_use", "false"),
        ("/last_error", "probe addresses do not answer"),
    ];
    wait_for_uplink(&pair, active.other(), "wan", &expected)?;
    wait_for_uplink(&pair, active.other(), "backup", &[("/in_use", "true")])?;
    change_probe_address(&pair, "add")?;
    wait_for_record(&pair, "203.0.113.1")?;

    let networks = [LanOrWan::Lan, LanOrWan::Wan];
    pair.partition(active.other(), &networks)?;
    pair.wait_until_active(active.other())?;
    overwrite_record(&pair, home)?;
    pair.heal_partition(active.other(), &networks)?;
    wait_for_record(&pair, "203.0.113.1")
}

/// Prepares a dual-stack PPPoE pair with both recipes, and a hook that logs the address and the prefix.
fn prepare_pppoe_pair(sandbox: &Sandbox) -> Result<Pair> {
    let home = sandbox.directory();
    fs::write(home.join("password"), format!("{PASSWORD}\n"))?;
    let uplink = format!(
        "--wan-address pppoe --pppoe-user {USER_NAME} --pppoe-password-file password --wan-vlan 7 --ipv6"
    );
    let output = run_setup(
        home,
        &format!(
            "{uplink} --upload-rate 20mbit --address-hook {}/update-dns",
            home.display()
        ),
    )?;
    ensure!(
        !output.contains(PASSWORD)
            && fs::metadata(home.join("site.conf"))?.permissions().mode() & 0o777 == 0o600
    );
    let by_nsupdate = hook_from_setup_output(&output)?;
    let by_http = by_nsupdate.replace("update-dns", "update-http");
    let logging = logging_hook(
        sandbox,
        "event = 'address'",
        "$TANDEM_IPV4_ADDRESS $TANDEM_IPV6_PREFIX",
    );
    prepare_pair(sandbox, "", &[by_nsupdate, logging, by_http].concat())
}

fn hooks_follow_a_pppoe_address_and_a_delegated_prefix(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, home) = (prepare_pppoe_pair(sandbox)?, sandbox.directory());
    let mut options = provider_options();
    (options.vlan, options.resolver) = (7, Some(NAME_SERVER));
    let (provider, _named) = (
        start_provider(&pair.network, options)?,
        start_named(&pair.network.server, home)?,
    );
    let mut options = Ipv6ProviderOptions::new("2001:db8:100::/56".parse()?);
    options.addressing = UplinkAddressing::LinkLocalOnly;
    let mut ipv6 = Ipv6Provider::start(&pair.network.server, SESSION_DEVICE, home, options)?;
    let active = pair.start_and_wait()?;
    wait_for_last_line(&home.join("log"), "203.0.113.1 2001:db8:100::/56")?;

    provider.set_client_address(Ipv4Addr::new(198, 51, 100, 2))?;
    ipv6.change_prefix(&pair.network.server, "2001:db8:200::/56".parse()?)?;
    reconnect(&pair, active, (0, "new PPPoE session"))?;
    wait_for_last_line(&home.join("log"), "198.51.100.2 2001:db8:200::/56")?;
    let session_id = provider.session().context("no session")?.id.to_string();
    let expected = [
        ("/state", "up"),
        ("/pppoe/session_id", &session_id),
        ("/pppoe/concentrator_mac", &provider.mac().to_string()),
        ("/delegated_prefix", "2001:db8:200::/56"),
        ("/ipv6/duid", &ipv6.wait_for_delegation()?.duid),
        ("/shaping/0/bits_per_second", "20000000"),
    ];
    let uplink = wait_for_uplink(&pair, active.other(), "wan", &expected)?;
    let lifetime_s = uplink
        .pointer("/ipv6/valid_lifetime_s")
        .and_then(serde_json::Value::as_u64);
    ensure!(matches!(lifetime_s, Some(3_400..=3_600)), "{uplink}");
    let address = uplink
        .pointer("/addresses/1")
        .and_then(|it| it.as_str()?.strip_suffix("/128"));
    wait_for_record(&pair, address.context("no IPv6 address")?)?;
    wait_for_record(&pair, "198.51.100.2")?;

    // The HTTP service has only an IPv6 address, and has refused connections so far.
    let service = pair
        .network
        .server
        .run(|| TcpListener::bind((SERVER_V6, 80)))??;
    for body in ["911", "good"] {
        let request = answer_http_request(&service, body)?;
        ensure!(
            request.contains("myip=198.51.100.2 ") && request.contains("Basic YTpi"),
            "{request}"
        );
    }
    wait_until_hook_alarm_clears(&pair, active)?;
    check_metrics_and_doctor(&pair, active.other(), home)
}

/// Checks that a working dual-stack PPPoE uplink has every metric, and that the doctor finds a missing script.
fn check_metrics_and_doctor(pair: &Pair, side: Side, home: &Path) -> Result<()> {
    let stats = pair.show_nonempty_array(side, "stats uplink", "stats")?;
    let values = stats.iter().filter_map(|it| it.get("value")?.as_f64());
    ensure!(values.filter(|it| *it >= 1.0).count() == 4, "{stats:?}");
    fs::remove_file(home.join("update-http"))?;
    let node = Member::Node(side);
    let mut doctor = Command::new(crate::TANDEM_BINARY);
    doctor
        .args(["doctor", "--config"])
        .arg(pair.member_dir(node).join("node.toml"))
        .stdout(Stdio::piped());
    let report = String::from_utf8(pair.host(node).spawn(doctor)?.wait_with_output()?.stdout)?;
    ensure!(
        report.contains("update-http is not an executable") && !report.contains("update-dns"),
        "{report}"
    );
    Ok(())
}

fn hung_address_hook_delays_no_role_hook_and_ends_with_the_active_role(
    sandbox: &Sandbox,
) -> Result<()> {
    let home = sandbox.directory();
    run_setup(home, STATIC_UPLINK_OPTIONS)?;
    // The hook's child leaves the process group, and holds a lock for as long as it lives.
    let hung = format!(
        "[[hook]]\nevent = 'address'\ntimeout-ms = 300000\ncommand = ['/bin/sh', '-c', 'setsid flock {}/lock-$TANDEM_NODE sleep 200 & wait']\n",
        home.display()
    );
    let hooks = hung + &logging_hook(sandbox, "role = 'standby'", "$TANDEM_NODE");
    let mut pair = prepare_pair(sandbox, "", &hooks)?;
    let first = pair.start_and_wait()?;
    let is_running = |side: Side| {
        let file = fs::File::open(home.join(format!("lock-{}", side.name())));
        file.is_ok_and(|it| Flock::lock(it, FlockArg::LockExclusiveNonblock).is_err())
    };
    wait::until_true("the hook to start", || Ok(is_running(first)))?;
    ensure!(!is_running(first.other()), "the standby runs the hook");
    fs::write(home.join("log"), "")?;
    pair.run_cli(first, &["request", "ha", "switchover", "--force"])?
        .expect_success("")?;
    wait_for_last_line(&home.join("log"), first.name())?;
    wait::until_true("the hook to move", || {
        Ok(is_running(first.other()) && !is_running(first))
    })
}
