//! Notifications to an SMTP server, a webhook and `snmptrapd`.

use std::fs;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use integration::reply::string_field;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::Value;

use super::servers::{HOST, PASSWORD, Servers, check_no_secret_is_shown};
use super::{commit_system, site, start, wait_for_state};
use crate::dynamic_dns::recipe::NAME_SERVER;
use crate::gateway::run_on_host;

/// Longer than the delay of every alarm that a lost node causes.
const LONGEST_ALARM_DELAY: Duration = Duration::from_secs(36);
const HOSTILE_NAME: &str = "pc\r\nBcc: x@example.org\r\n.\r\n<!channel> \"},{ $(id) Küche";

pub(crate) fn start_trap_receiver(servers: &Servers) -> Result<Process> {
    let users = format!(
        "createUser office SHA-256 {PASSWORD} AES {PASSWORD}\nauthUser log office priv\nauthCommunity log {PASSWORD}\n"
    );
    let line = format!(
        "env MIBS= SNMP_PERSISTENT_DIR=HOME/snmp snmptrapd -f -n -C -c HOME/traps.conf -On -Lo udp:{NAME_SERVER}:162"
    );
    let process = servers.spawn(&line, &[("traps.conf", &users)])?;
    wait::until_true("snmptrapd", || {
        Ok(process.log_tail(20).contains("NET-SNMP version"))
    })?;
    Ok(process)
}

/// The settings below `system` for one receiver of each kind.
pub(crate) fn receiver_settings(servers: &Servers) -> String {
    let mail = [
        &format!("server {HOST}"),
        &format!("ca-certificate {}", servers.authority),
        "user office",
        &format!("password {PASSWORD}"),
        "from router@example.org",
        "to noc@example.org",
    ];
    let mail = mail
        .map(|it| format!("notifications mail noc {it}\n"))
        .concat();
    let webhook = servers.https("notifications webhook chat");
    let traps = format!(
        "notifications snmp-trap nms server {HOST}
        notifications snmp-trap nms user office authentication-password {PASSWORD}
        notifications snmp-trap nms user office privacy-password {PASSWORD}"
    );
    [mail, webhook, traps].concat()
}

/// Starts the receivers, and commits them.
fn add_receivers(pair: &Pair, servers: &Servers) -> Result<[Process; 2]> {
    let processes = [servers.start_receivers()?, start_trap_receiver(servers)?];
    // The load of the test machine is no cause.
    let shelf = ["alarm-shelving shelf load message-regex \"machine's|session process\""];
    pair.commit_settings(Side::A, &shelf)?;
    commit_system(pair, Side::A, &receiver_settings(servers))?;
    Ok(processes)
}

pub(crate) fn traps(servers: &Servers) -> Result<Vec<String>> {
    let log = fs::read_to_string(servers.home.join("snmptrapd.log"))?;
    Ok(log
        .lines()
        .filter(|it| it.contains("OID: .1.3.6.1.4.1.8072.9999.9999.2.0.1"))
        .map(str::to_owned)
        .collect())
}

/// Waits for the message with this `number` at each receiver, and fails if one has more. Returns the webhook's JSON.
fn expect_message(servers: &Servers, number: usize, words: &[&str]) -> Result<Value> {
    let (mail, webhook) = (
        servers.wait_for("mail", number)?,
        servers.wait_for("webhook", number)?,
    );
    let trap = wait::until("a trap", || Ok(traps(servers)?.into_iter().nth(number - 1)))?;
    for text in [mail.to_string(), string_field(&webhook, "text"), trap] {
        ensure!(
            words.iter().all(|it| text.contains(it)) && !text.contains(PASSWORD),
            "{words:?} in {text}"
        );
    }
    expect_count(servers, number)?;
    Ok(serde_json::from_str(&string_field(&webhook, "text"))?)
}

fn expect_count(servers: &Servers, count: usize) -> Result<()> {
    let (mail, webhooks, traps) = (
        servers.received("mail")?,
        servers.received("webhook")?,
        traps(servers)?,
    );
    ensure!(
        [mail.len(), webhooks.len(), traps.len()] == [count; 3],
        "{mail:#?} {webhooks:#?} {traps:#?}"
    );
    Ok(())
}

fn check_hostile_name_stays_text(pair: &Pair, servers: &Servers) -> Result<()> {
    pair.run_cli(
        Side::B,
        &["request", "notifications", "test", "--text", HOSTILE_NAME],
    )?
    .expect_exit(0, &[])?;
    let (json, mail) = (
        expect_message(servers, 1, &["test"])?,
        servers.wait_for("mail", 1)?,
    );
    let line = HOSTILE_NAME.replace(['\r', '\n'], " ");
    ensure!(
        json.pointer("/events/0/message")
            .is_some_and(|it| *it == *line),
        "{json}"
    );
    ensure!(!string_field(&json, "text").contains('<'), "{json}");
    let header = |name: &str| {
        mail.pointer(&format!("/headers/{name}"))
            .and_then(Value::as_str)
    };
    ensure!(
        header("bcc").is_none() && header("subject").is_some_and(|it| it.ends_with("$(id) Küche")),
        "{mail}"
    );
    ensure!(
        header("content-type").is_some_and(|it| it.starts_with("text/plain")),
        "{mail}"
    );
    ensure!(
        integration::reply::array_field(&mail, "to") == ["noc@example.org"]
            && string_field(&mail, "text").contains(&line),
        "{mail}"
    );
    Ok(())
}

pub(super) fn a_killed_active_node_gives_one_message_and_its_return_one_more(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, servers) = start(sandbox, site())?;
    let _receivers = add_receivers(&pair, &servers)?;
    check_hostile_name_stays_text(&pair, &servers)?;

    let killed_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis();
    pair.power_off(Side::A)?;
    expect_message(
        &servers,
        2,
        &["node b is now active", "node a does not answer"],
    )?;
    let arrived_ms = servers
        .wait_for("mail", 2)?
        .get("unix_ms")
        .and_then(Value::as_u64)
        .map(u128::from);
    println!(
        "the mail arrived {:?} ms after the power cut",
        arrived_ms.map(|it| it - killed_ms)
    );
    wait::check_repeatedly_for(LONGEST_ALARM_DELAY, || expect_count(&servers, 2))?;

    pair.power_on(Side::A)?;
    pair.wait_until_protected()?;
    expect_message(&servers, 3, &["node a is back"])?;
    wait::check_repeatedly_for(Duration::from_secs(15), || expect_count(&servers, 3))?;
    check_no_secret_is_shown(&pair, Side::B)
}

pub(super) fn messages_outlast_a_dead_uplink_a_hung_receiver_and_their_sender(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, servers) = start(sandbox, site())?;
    let _receivers = add_receivers(&pair, &servers)?;
    run_on_host(&servers.host, "nft add table inet cut")?;
    run_on_host(
        &servers.host,
        "nft add chain inet cut in { type filter hook input priority 0 ; policy drop ; }",
    )?;
    pair.run_cli(Side::A, &["request", "ha", "switchover", "--force"])?
        .expect_exit(0, &[])?;
    wait_for_state(&pair, Side::A, "notifications", (3, "failed"))?;
    expect_count(&servers, 0)?;

    servers.set_hanging(true)?;
    run_on_host(&servers.host, "nft delete table inet cut")?;
    servers.wait_for("held mail", 1)?;
    servers.wait_for("held webhook", 1)?;
    wait::until("the trap", || Ok(traps(&servers)?.pop()))?;
    commit_system(&pair, Side::B, "snmp contact noc")?;
    servers.set_hanging(false)?;
    pair.kill(Member::Node(Side::B))?;

    wait::until_true("the message about the second failover", || {
        Ok(servers
            .received("mail")?
            .iter()
            .any(|it| it.to_string().contains("node b does not answer")))
    })?;
    wait_for_state(&pair, Side::A, "notifications", (3, "ok"))?;
    for kind in ["mail", "webhook"] {
        let all = servers.received(kind)?;
        let switchovers = all
            .iter()
            .filter(|it| it.to_string().contains("node b is now active"));
        ensure!(switchovers.eq(all.first()), "{all:#?}");
    }
    Ok(())
}

pub(super) fn a_failing_receiver_is_reported_to_the_others_and_signs_of_life_arrive(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, servers) = start(sandbox, site())?;
    let _receivers = add_receivers(&pair, &servers)?;
    let others = format!(
        "notifications mail noc tls smtps
        notifications snmp-trap plain server {NAME_SERVER}
        notifications snmp-trap plain v2c-community {PASSWORD}
        notifications snmp-trap plain inform false"
    );
    commit_system(&pair, Side::A, &others)?;
    pair.run_cli(Side::A, &["request", "notifications", "test"])?
        .expect_exit(0, &["mail noc"])?;
    wait::until_true("both traps", || Ok(traps(&servers)?.len() == 2))?;

    commit_system(
        &pair,
        Side::A,
        &format!("notifications mail noc password {PASSWORD}x\nnotifications sign-of-life 10s"),
    )?;
    let test = pair.run_cli(Side::A, &["request", "notifications", "test", "noc"])?;
    test.expect_exit(1, &["refuses the login"])?;
    let has_webhook = |text: &str| {
        Ok(servers
            .received("webhook")?
            .iter()
            .any(|it| it.to_string().contains(text)))
    };
    wait::until_true("a sign of life", || has_webhook("sign-of-life"))?;
    wait::until_true(
        "a third one",
        || Ok(servers.received("webhook")?.len() >= 4),
    )?;
    wait::until_true("the alarm", || has_webhook("notification-failed"))?;
    check_no_secret_is_shown(&pair, Side::A)?;

    pair.commit_lines(
        Side::A,
        "delete config authority router pair system notifications",
    )?;
    wait::until_true("the alarm to clear", || {
        Ok(!Value::from(integration::reply::array_field(
            &pair.show(Side::B, "alarms")?,
            "alarms",
        ))
        .to_string()
        .contains("notification-failed"))
    })
}
