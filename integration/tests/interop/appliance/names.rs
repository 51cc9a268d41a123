//! Dynamic DNS with BIND, and with a stand-in for a provider of Dyn's API.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::reply::string_field;
use integration::wait;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use nix::sys::signal::Signal;

use super::servers::{HOST, PASSWORD, Servers, check_no_secret_is_shown};
use super::{commit_system, site, start, wait_for_state};
use crate::dynamic_dns::recipe::{NAME_SERVER, wait_for_record};

/// The names that the provider and BIND keep.
pub(crate) const NAMES: [&str; 2] = ["branch.example.org", "office.example.net"];

/// The settings below `system` that update [`NAMES`].
pub(crate) fn name_settings(servers: &Servers) -> Result<String> {
    let [branch, office] = NAMES;
    let provider = [
        &format!("url https://{HOST}"),
        &format!("ca-certificate {}", servers.authority),
        "user office",
        &format!("password {PASSWORD}"),
    ];
    let provider = provider
        .map(|it| format!("dynamic-dns {branch} dyndns2 {it}\n"))
        .concat();
    Ok(provider + &servers.nsupdate(&format!("dynamic-dns {office}"))?)
}

pub(super) fn names_follow_the_address_by_both_protocols(sandbox: &Sandbox) -> Result<()> {
    let (pair, servers) = start(sandbox, site())?;
    let _receivers = servers.start_receivers()?;
    commit_system(&pair, Side::A, &name_settings(&servers)?)?;
    wait_for_record(&pair, "203.0.113.1")?;
    let update = servers.wait_for("dyndns2", 1)?;
    ensure!(
        string_field(&update, "name") == "branch.example.org"
            && string_field(&update, "text") == "203.0.113.1",
        "{update}"
    );
    wait_for_state(&pair, Side::B, "dynamic-dns", (2, "ok"))?;

    // The takeover repeats no update, so the second one has the new address.
    pair.run_cli(Side::A, &["request", "ha", "switchover"])?
        .expect_exit(0, &[])?;
    wait::check_repeatedly_for(Duration::from_secs(2), || {
        ensure!(servers.received("dyndns2")?.len() == 1);
        Ok(())
    })?;
    let wan =
        "config authority router pair node a device-interface wan network-interface wan address";
    let lines = format!("delete {wan} 203.0.113.1\n{wan} 203.0.113.7/24 gateway 203.0.113.10");
    pair.commit_lines(Side::B, &lines)?;
    wait_for_record(&pair, "203.0.113.7")?;
    ensure!(string_field(&servers.wait_for("dyndns2", 2)?, "text") == "203.0.113.7");

    let wrong = format!(
        "dynamic-dns branch.example.org dyndns2 password {PASSWORD}x\ndynamic-dns office.example.net nsupdate secret d3Jvbmc="
    );
    commit_system(&pair, Side::B, &wrong)?;
    pair.wait_for_alarm(Side::A, "dynamic-dns-failed")?;
    pair.run_cli(Side::A, &["show", "dynamic-dns"])?
        .expect_exit(0, &["badauth", "NOTAUTH"])?;
    ensure!(
        servers.received("badauth")?.len() == 1,
        "the API forbids a retry"
    );
    check_no_secret_is_shown(&pair, Side::B)
}

pub(super) fn an_update_outlasts_a_hung_provider_and_its_node(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, servers) = start(
        sandbox,
        site().settings(&format!(
            "router pair dns record {HOST} address {NAME_SERVER}"
        )),
    )?;
    let _receivers = servers.start_receivers()?;
    servers.set_hanging(true)?;
    servers.named.suspend()?;
    commit_system(&pair, Side::A, &name_settings(&servers)?)?;
    wait_for_state(&pair, Side::B, "dynamic-dns", (2, "failed"))?;
    servers.wait_for("held dyndns2", 2)?;
    pair.power_off(Side::A)?;
    servers.set_hanging(false)?;
    servers.named.signal(Signal::SIGCONT)?;
    wait_for_state(&pair, Side::B, "dynamic-dns", (2, "ok"))?;
    wait_for_record(&pair, "203.0.113.1")?;
    servers.wait_for("dyndns2", 1).map(drop)
}
