//! Validates the configuration examples and the links of the Markdown pages.

#![expect(clippy::unwrap_used, reason = "helpers of a test may fail it")]

use std::fs::read_to_string;
use std::path::PathBuf;

use clap::{Args as _, FromArgMatches as _};
use config::secrets::{mask_secrets, replace_masks_with_dummy_secrets};

use crate::architecture::workspace_root;

fn markdown_pages() -> Vec<(PathBuf, String)> {
    let folders = ["", "docs", "docs/design", "docs/operate", "docs/protocol"];
    let files = folders
        .iter()
        .flat_map(|it| workspace_root().join(it).read_dir().unwrap())
        .map(|it| it.unwrap().path());
    files
        .filter(|file| file.extension().is_some_and(|it| it == "md"))
        .map(|file| (file.clone(), read_to_string(file).unwrap()))
        .collect()
}

fn read_example_config(name: &str) -> String {
    read_to_string(workspace_root().join("proto/config/examples").join(name)).unwrap()
}

fn validate(text: &str) -> Result<(), String> {
    let problems = config::check(&replace_masks_with_dummy_secrets(&mask_secrets(text))).err();
    let errors = problems.iter().flatten().filter(|it| it.is_error());
    let errors: Vec<_> = errors.map(ToString::to_string).collect();
    problems.map_or(Ok(()), |_| Err(errors.join("\n")))
}

/// The output of the `tandem setup` command in getting-started.md, with `options` added or replaced.
fn setup_output(options: &str) -> Result<String, String> {
    let uplink = if options.contains("--wan-address pppoe") {
        "--pppoe-user office"
    } else if options.contains("--wan-address dhcp") {
        ""
    } else {
        "--wan-address 203.0.113.1/24 --gateway 203.0.113.254 --dns 198.51.100.53"
    };
    let line = format!(
        "setup --lan lan0 --lan-address 192.0.2.1/24 --dhcp-range 192.0.2.100-192.0.2.199 --wan wan0 {uplink} {options}"
    );
    let command =
        cli::SetupArgs::augment_args(clap::Command::new("setup").args_override_self(true));
    let matches = command.try_get_matches_from(line.split_whitespace());
    let args = matches.and_then(|it| cli::SetupArgs::from_arg_matches(&it));
    args.map_err(|it| it.to_string())?
        .configuration("a-pppoe-password")
        .map_err(|it| it.to_string())
}

/// Checks a `conf` block of a task guide on the base that its first line names, or else on the output of `tandem
/// setup`. `previous` is the whole configuration of the page's last example, and is replaced.
fn check_guide_example(block: &str, previous: &mut String) -> Result<(), String> {
    let first = block
        .lines()
        .next()
        .unwrap_or_default()
        .trim()
        .trim_end_matches('.');
    let base = match first.strip_prefix("# Extends ") {
        None if first == "# A complete configuration" => String::new(),
        None => setup_output("")?,
        Some("the previous example") => previous.clone(),
        Some(base) => match base.strip_prefix("tandem setup") {
            Some(options) => setup_output(options)?,
            None => read_to_string(workspace_root().join("proto/config/examples").join(base))
                .map_err(|it| format!("{base}: {it}"))?,
        },
    };
    *previous = base + block;
    validate(previous)
}

#[test]
fn guide_example_that_does_not_extend_setup_must_name_its_base() {
    let example = "config authority router pair redundancy-group pair bfd multiplier 3\n";
    let check =
        |first: &str| check_guide_example(&format!("{first}\n{example}"), &mut String::new());
    assert_eq!(check("# Extends site.conf."), Ok(()));
    for first in ["", "# Extends missing.conf.", "# A complete configuration."] {
        assert!(check(first).is_err(), "{first}");
    }
}

/// Checks that a `conf` code block is a valid configuration, on its own or appended to one of the example files.
fn check_configuration(block: &str) -> Result<(), String> {
    let bases = [
        String::new(),
        read_example_config("site.conf"),
        read_example_config("pair.conf"),
        read_example_config("dual-router.conf"),
        read_example_config("dual-stack.conf"),
        read_example_config("peers-shared-key.conf"),
    ];
    let errors = bases.map(|base| validate(&(base + block)).err());
    errors
        .into_iter()
        .collect::<Option<Vec<_>>>()
        .map_or(Ok(()), |all| Err(all.join("\nor: ")))
}

/// Checks that a `toml` code block is a valid `node.toml`, on its own or merged into the example file.
fn check_node_toml(block: &str) -> Result<(), String> {
    let keys: toml::Table = block.parse().map_err(|it| format!("{it}"))?;
    let mut file: toml::Table = read_example_config("node.toml").parse().unwrap();
    if keys.contains_key("cluster") {
        file.clear();
    }
    file.extend(keys);
    config::bootstrap::read(&file.to_string())
        .map(drop)
        .map_err(|it| format!("{it:?}"))
}

#[test]
fn configuration_examples_are_valid() {
    let (mut checked, mut errors) = (0, Vec::new());
    for (page, text) in markdown_pages() {
        let is_guide = page.parent().unwrap().ends_with("docs/operate");
        let mut previous = String::new();
        for block in text.split("```").skip(1).step_by(2) {
            let (language, body) = block.split_once('\n').unwrap();
            let result = match language {
                "conf" if is_guide => check_guide_example(body, &mut previous),
                "conf" => check_configuration(body),
                "toml" => check_node_toml(body),
                // The outline of the schema lists its leaves in braces.
                _ if body.contains("{ name }") => continue,
                _ if body.split_whitespace().take(2).eq(["config", "authority"]) => {
                    Err("mark this block as `conf`".into())
                }
                _ => continue,
            };
            checked += 1;
            errors.extend(
                result
                    .err()
                    .map(|it| format!("{}:\n{body}{it}\n", page.display())),
            );
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
    assert!(checked >= 10, "only {checked} examples were found");
    assert!(check_configuration("config authority service x scope public\n").is_err());
}

#[test]
fn markdown_links_lead_to_existing_files_and_headings() {
    let anchor = |heading: &str| -> String {
        let words = heading
            .trim_start_matches('#')
            .trim()
            .to_lowercase()
            .replace(' ', "-");
        words
            .chars()
            .filter(|c| c.is_alphanumeric() || "-_".contains(*c))
            .collect()
    };
    let mut broken = Vec::new();
    for (page, text) in markdown_pages() {
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.clone()
            } else {
                page.with_file_name(file)
            };
            let has_heading = || {
                read_to_string(&target)
                    .unwrap()
                    .lines()
                    .any(|line| line.starts_with('#') && anchor(line) == heading)
            };
            if !(target.exists() && (heading.is_empty() || has_heading())) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}
