//! The public interface of the last release. Items may be added, and disappear only with a step in the changelog.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use config::schema;
use config::schema::Item;
use integration::release::{missing_golden_lines, read_files_recursively};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use prost_reflect::{DescriptorPool, Kind};
use serde_json::Value;

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[case!(
    released_cli_api_and_config_interface_is_still_present
)];

/// The flags and settings that were removed since the last release.
const REMOVED: [&str; 2] = ["--life", "keep-node-certificate"];

type PublicInterfaceNames = BTreeSet<String>;

/// Checks that every command, API item and name of the release still exists. Also writes the current list to the file
/// `TANDEM_INTERFACE_OUTPUT`, if set.
fn released_cli_api_and_config_interface_is_still_present(_: &Sandbox) -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut items = PublicInterfaceNames::new();
    collect_cli_items("tandem", &mut items)?;
    collect_api_items(&mut items)?;
    collect_config_and_metric_names(&root, &mut items)?;
    if let Some(file) = std::env::var_os("TANDEM_INTERFACE_OUTPUT") {
        std::fs::write(
            file,
            items.iter().flat_map(|it| [it, "\n"]).collect::<String>(),
        )?;
    }
    let mut missing = missing_golden_lines("interface-*.txt", &items)?;
    let changelog = std::fs::read_to_string(root.join("CHANGELOG.md"))?;
    for name in REMOVED {
        ensure!(changelog.contains(name), "the changelog omits {name}");
        missing.retain(|item| !item.split(' ').any(|word| word == name));
    }
    missing.retain(|item| !item.strip_prefix("command ").is_some_and(is_in_lab_binary));
    // The help text does not list hidden aliases, but the parser accepts them.
    missing.retain(|item| {
        item.strip_prefix("command ")
            .is_none_or(|line| help_text(&line.replace("VALUE", "1")).is_err())
    });
    ensure!(missing.is_empty(), "removed or changed: {missing:#?}");
    Ok(())
}

/// Whether `tandem-lab` parses the command `line`. Its own tests check those commands.
fn is_in_lab_binary(line: &str) -> bool {
    line.starts_with("tandem lab bench") || line.starts_with("tandem lab sim")
}

fn help_text(line: &str) -> Result<String> {
    let output = Command::new(TANDEM_BINARY)
        .args(line.split(' ').skip(1))
        .arg("-h")
        .output()?;
    ensure!(output.status.success(), "{line}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

fn collect_cli_items(line: &str, items: &mut PublicInterfaceNames) -> Result<()> {
    items.insert(format!("command {line}"));
    if is_in_lab_binary(line) {
        return Ok(());
    }
    for section in help_text(line)?.split("\n\n") {
        let rows = section
            .lines()
            .skip(1)
            .filter(|row| !row.starts_with("       "));
        for term in rows.filter_map(|row| row.trim().split("  ").next()) {
            if section.starts_with("Commands:") && term != "help" {
                collect_cli_items(&format!("{line} {term}"), items)?;
            } else if section.starts_with("Options:")
                && !term.starts_with("-h,")
                && !term.starts_with("-V,")
            {
                let value = if term.contains('<') { " VALUE" } else { "" };
                let flags = term.split([' ', ',']).filter(|it| it.starts_with('-'));
                items.extend(flags.map(|flag| format!("command {line} {flag}{value}")));
            }
        }
    }
    Ok(())
}

/// Adds the gRPC methods, message fields, REST routes and WebSocket channels to `items`. The field names are also the
/// JSON keys.
fn collect_api_items(items: &mut PublicInterfaceNames) -> Result<()> {
    let pool = DescriptorPool::decode(proto::FILE_DESCRIPTOR_SET)?;
    for service in pool.services() {
        items.extend(service.methods().map(|it| {
            format!(
                "rpc {} {} {}",
                it.full_name(),
                it.input().name(),
                it.output().name()
            )
        }));
    }
    for message in pool.all_messages() {
        for field in message.fields() {
            let kind: Kind = field.kind();
            let list = if field.is_list() { "repeated " } else { "" };
            items.insert(format!(
                "field {} {} {list}{kind:?}",
                field.full_name(),
                field.number()
            ));
        }
    }
    let paths = https::openapi_document()
        .get("paths")
        .and_then(Value::as_object);
    for (path, methods) in paths.context("no paths")? {
        let methods = methods.as_object().into_iter().flatten();
        items.extend(methods.map(|(method, _)| format!("route {method} {path}")));
    }
    items.insert(format!("websocket protocol {}", recovery::PROTOCOL));
    items.extend(recovery::Channel::ALL.map(|it| format!("websocket channel {}", it.as_str())));
    Ok(())
}

fn collect_config_and_metric_names(root: &Path, items: &mut PublicInterfaceNames) -> Result<()> {
    for place in schema::walk() {
        items.insert(format!("setting {}", place.path));
        if let Item::Leaf(leaf) = place.item {
            items.extend(
                leaf.default_value()
                    .map(|it| format!("default {} = {it}", place.path)),
            );
        }
    }
    items.extend(types::stat::Metric::all().map(|it| format!("metric {}", it.id())));
    items.extend(
        types::DropReason::ALL
            .iter()
            .map(|it| format!("drop-reason {it}")),
    );
    items.extend(
        alarms::CATALOG
            .iter()
            .map(|it| format!("alarm {}", it.kind)),
    );
    // The telemetry tests compare this catalogue with what the exporter sends.
    let catalogue = std::fs::read_to_string(root.join("ops/telemetry/catalogue.txt"))?;
    let exported = catalogue
        .lines()
        .filter(|it| !it.starts_with('#'))
        .filter_map(|it| it.split_whitespace().next());
    items.extend(exported.map(|name| format!("otlp {name}")));
    for directory in ["forwarding", "node", "ops/src", "raft/src", "vrrp"] {
        for bytes in read_files_recursively(&root.join(directory))?.values() {
            let text = String::from_utf8_lossy(bytes);
            let events = text
                .split("event = \"")
                .skip(1)
                .filter_map(|rest| rest.split('"').next());
            items.extend(events.map(|name| format!("log-event {name}")));
        }
    }
    Ok(())
}
