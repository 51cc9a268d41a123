//! The text and JSON output of commands against a running pair.

use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use integration::Pair;
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use serde_json::Value;

use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[
    case!(every_show_view_has_json_and_text_output),
    case!(both_nodes_report_the_same_sessions_leaders_and_configuration),
    case!(the_shown_configuration_can_be_loaded_again),
    case!(validate_reports_every_problem_with_its_line),
    case!(unreachable_node_gives_exit_code_three),
];

/// Each `show` view, with text that its output must contain while one connection runs through the pair.
const VIEWS_AND_EXPECTED_TEXT: [(&str, &str); 11] = [
    ("ha", "Ready"),
    ("vrrp", "192.0.2."),
    ("interfaces", "lan0"),
    ("sessions", "203.0.113.10"),
    ("cluster", "witness"),
    ("fib", "203.0.113.0/24"),
    ("drops", "standby"),
    ("config", "authority"),
    ("neighbors", "203.0.113.10"),
    ("processors", "SessionProc-00"),
    ("version", env!("CARGO_PKG_VERSION")),
];

fn every_show_view_has_json_and_text_output(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    pair.wait_for_replication(1)?;
    for (view, word) in VIEWS_AND_EXPECTED_TEXT {
        for side in Side::BOTH {
            let output = run_show(&pair, side, &[view, "--json"])?;
            ensure!(output.status.success(), "{view}: {output:?}");
            let text = String::from_utf8(output.stdout)?;
            ensure!(
                text.ends_with('\n') && text.lines().count() == 1,
                "{view}: {text:?}"
            );
            let object: Value = serde_json::from_str(&text)?;
            let node = object.get("node").and_then(Value::as_str);
            ensure!(node == Some(side.name()), "{view}: {object}");
            ensure!(
                object.get("unix_ms").is_some_and(Value::is_u64),
                "{view}: {object}"
            );
        }
        let every = if view == "drops" {
            "--all"
        } else {
            "--rows=all"
        };
        let output = run_show(&pair, active, &[view, every])?;
        ensure!(output.status.success(), "{view}: {output:?}");
        let page = String::from_utf8(output.stdout)?;
        ensure!(
            page.contains(word),
            "{view} does not speak of {word}:\n{page}"
        );
        // For output that can be loaded again, the header and footer go to standard error.
        let around = String::from_utf8(output.stderr)? + &page;
        ensure!(around.contains("Completed in"), "{view}:\n{around}");
    }
    Ok(())
}

fn both_nodes_report_the_same_sessions_leaders_and_configuration(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let (client, _server, seen) = connect_client_to_server(&pair.network, SERVER.into())?;
    pair.wait_for_replication(1)?;
    let port = client.local_addr()?.port().to_string();
    let [original, copy] = [active, active.other()].map(|side| {
        let output = run_show(&pair, side, &["sessions", "--port", &port, "--json"])?;
        let reply: Value = serde_json::from_slice(&output.stdout)?;
        let session = reply
            .pointer("/sessions/0")
            .context("the session is shown")?;
        let words = [
            "/id",
            "/service",
            "/tenant",
            "/protocol",
            "/epoch",
            "/owner",
        ];
        let forward = ["/forward/src_ip", "/forward/src_port", "/forward/nat_port"];
        let value = |pointer: &&str| session.pointer(pointer).cloned().unwrap_or_default();
        let parts: Vec<_> = words.iter().chain(&forward).map(value).collect();
        anyhow::Ok(parts)
    });
    let (original, copy) = (original?, copy?);
    ensure!(original == copy, "{original:?} is {copy:?} on the standby");
    ensure!(
        original.contains(&Value::from(seen.port())),
        "{original:?}, and the server sees {seen}"
    );

    let of = |side: Side, view: &str, pointer: &str| {
        let found = pair.show(side, view)?.pointer(pointer).cloned();
        found.with_context(|| format!("{view} has no {pointer}"))
    };
    for (view, pointer) in [
        ("cluster", "/groups/0/leader"),
        ("cluster", "/groups/1/leader"),
        ("config", "/revision"),
        ("config", "/text"),
        ("ha", "/epoch"),
        ("fib", "/routes"),
    ] {
        let [a, b] = Side::BOTH.map(|side| of(side, view, pointer));
        let (a, b) = (a?, b?);
        ensure!(a == b, "{view}{pointer}: a says {a}, b says {b}");
    }
    Ok(())
}

fn the_shown_configuration_can_be_loaded_again(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let shown = run_show(&pair, active, &["config"])?.stdout;
    let file = pair.directory().join("shown.conf");
    std::fs::write(&file, &shown)?;
    let output = Command::new(TANDEM_BINARY)
        .arg("validate")
        .arg(&file)
        .output()?;
    ensure!(output.status.success(), "{output:?}");

    // A new cluster starts with it and shows the same again.
    for member in Member::ALL {
        pair.kill(member)?;
        std::fs::remove_dir_all(pair.member_dir(member).join("data"))?;
        if let Member::Node(_) = member {
            std::fs::copy(&file, pair.member_dir(member).join("site.conf"))?;
        }
    }
    let active = pair.start_and_wait()?;
    let again = run_show(&pair, active, &["config"])?.stdout;
    ensure!(again == shown, "{}", String::from_utf8_lossy(&again));
    Ok(())
}

fn validate_reports_every_problem_with_its_line(sandbox: &Sandbox) -> Result<()> {
    let pair = Pair::build(sandbox, router())?;
    let file = pair.member_dir(Member::Node(Side::A)).join("site.conf");
    let text = std::fs::read_to_string(&file)?;
    let wrong = text.replacen("vrid  10", "vrid  256", 1).replacen(
        "prefix-length  24",
        "prefix-length  33",
        1,
    );
    std::fs::write(&file, wrong)?;
    let output = Command::new(TANDEM_BINARY)
        .args(["validate", "--json"])
        .arg(&file)
        .output()?;
    ensure!(output.status.code() == Some(1), "{output:?}");
    let text = String::from_utf8(output.stdout)?;
    let last = text.lines().next_back().context("there is a line")?;
    let report: Value = serde_json::from_str(last)?;
    let problems = report.get("problems").and_then(Value::as_array);
    let problems = problems.context("there are problems")?;
    for value in ["256", "33"] {
        let is_match = |problem: &Value| {
            problem.get("value").and_then(Value::as_str) == Some(value)
                && problem.get("line").is_some_and(Value::is_u64)
        };
        ensure!(
            problems.iter().any(is_match),
            "nothing about {value}: {report}"
        );
    }
    Ok(())
}

fn unreachable_node_gives_exit_code_three(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let nowhere = sandbox.directory().join("nobody.sock");
    let output = Command::new(TANDEM_BINARY)
        .args(["show", "ha", "--socket"])
        .arg(&nowhere)
        .output()?;
    let stderr = String::from_utf8(output.stderr)?;
    ensure!(output.status.code() == Some(3), "{:?}", output.status);
    ensure!(stderr.contains("nobody.sock"), "{stderr}");

    // The killed node's socket file still exists.
    pair.kill(Member::Node(active))?;
    for view in ["ha", "sessions"] {
        let output = run_show(&pair, active, &[view, "--json"])?;
        ensure!(output.status.code() == Some(3), "{output:?}");
        // The error appears as JSON on standard output and as text on standard error.
        let object: Value = serde_json::from_slice(&output.stdout)?;
        let exit = object.pointer("/error/exit").and_then(Value::as_u64);
        ensure!(exit == Some(3) && !output.stderr.is_empty(), "{output:?}");
    }
    let usage = Command::new(TANDEM_BINARY)
        .args(["show", "everything"])
        .output()?;
    ensure!(usage.status.code() == Some(2), "{usage:?}");
    Ok(())
}

fn run_show(pair: &Pair, side: Side, args: &[&str]) -> Result<Output> {
    let mut command = Command::new(TANDEM_BINARY);
    command.arg("show").args(args);
    command.arg("--socket").arg(pair.api_socket(side));
    Ok(command.output()?)
}
