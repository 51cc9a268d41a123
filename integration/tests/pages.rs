//! Validates the configuration examples and the links of the Markdown pages.

#![expect(clippy::unwrap_used, reason = "helpers of a test may fail it")]

use std::fs::read_to_string;
use std::path::PathBuf;

use config::secrets::{fill_placeholders, hide};

use crate::architecture::root;

fn pages() -> Vec<(PathBuf, String)> {
    let folders = ["", "docs", "docs/design", "docs/operate", "docs/protocol"];
    let files = folders
        .iter()
        .flat_map(|it| root().join(it).read_dir().unwrap())
        .map(|it| it.unwrap().path());
    files
        .filter(|file| file.extension().is_some_and(|it| it == "md"))
        .map(|file| (file.clone(), read_to_string(file).unwrap()))
        .collect()
}

fn example(name: &str) -> String {
    read_to_string(root().join("proto/config/examples").join(name)).unwrap()
}

/// A `conf` block is a whole configuration or adds to one of the examples.
fn check_configuration(block: &str) -> Result<(), String> {
    let bases = [
        String::new(),
        example("site.conf"),
        example("pair.conf"),
        example("dual-router.conf"),
        example("peers.conf"),
    ];
    let errors =
        bases.map(
            |base| match config::parse(&fill_placeholders(&hide(&(base + block)))) {
                Ok(candidate) => candidate.validate().err().map(|it| format!("{it:?}")),
                Err(error) => Some(format!("{error:?}")),
            },
        );
    errors
        .into_iter()
        .collect::<Option<Vec<_>>>()
        .map_or(Ok(()), |all| Err(all.join("\nor: ")))
}

/// A `toml` block is a whole `node.toml` or replaces keys of the example.
fn check_node_toml(block: &str) -> Result<(), String> {
    let keys: toml::Table = block.parse().map_err(|it| format!("{it}"))?;
    let mut file: toml::Table = example("node.toml").parse().unwrap();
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
    for (page, text) in pages() {
        for block in text.split("```").skip(1).step_by(2) {
            let (language, body) = block.split_once('\n').unwrap();
            let result = match language {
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
fn links_lead_to_files_and_headings() {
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
    for (page, text) in pages() {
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
