//! The top-level modules of the large crates import each other in one direction only.

#![expect(clippy::unwrap_used, reason = "helpers of a test may fail it")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::architecture::{visit_rust_files, workspace_root};

type ImportGraph = BTreeMap<String, BTreeSet<String>>;

#[test]
fn subsystems_have_no_import_cycle() {
    for directory in [
        "forwarding/src",
        "node/src",
        "node/features/src",
        "ops/src",
        "raft/src",
    ] {
        let imports = read_import_graph(&workspace_root().join(directory));
        assert!(imports.values().flatten().count() > 5, "{imports:?}");
        for name in imports.values().flatten() {
            // A re-export or a `use crate::{…}` list would hide the subsystem.
            assert!(
                imports.contains_key(name),
                "{directory}: write `crate::SUBSYSTEM::…` instead of `crate::{name}`"
            );
        }
        assert_eq!(
            modules_in_cycles(imports),
            ImportGraph::new(),
            "{directory}"
        );
    }
}

#[test]
fn cycle_detection_finds_a_three_module_import_cycle() {
    let edges = [("a", "b"), ("b", "c"), ("c", "a"), ("d", "e")];
    let imports = edges.map(|(from, to)| (from.into(), [to.into()].into()));
    assert!(modules_in_cycles(imports.into()).keys().eq(["a", "b", "c"]));
}

/// Reduces the import graph to the modules that are on a cycle or import one.
fn modules_in_cycles(mut imports: ImportGraph) -> ImportGraph {
    loop {
        let left: BTreeSet<_> = imports.keys().cloned().collect();
        imports.retain(|_, imported| !imported.is_disjoint(&left));
        if imports.len() == left.len() {
            return imports;
        }
    }
}

fn read_import_graph(source: &Path) -> ImportGraph {
    let mut imports = ImportGraph::new();
    visit_rust_files(source, &mut |file| {
        let path = file.strip_prefix(source).unwrap().with_extension("");
        let modules: Vec<_> = path.iter().filter(|it| *it != "mod").collect();
        let subsystem = modules.first().unwrap().to_str().unwrap();
        if ["lib", "main"].contains(&subsystem) {
            return;
        }
        let imported = imports.entry(subsystem.into()).or_default();
        let mut to_root = "super::".repeat(modules.len());
        for line in std::fs::read_to_string(file).unwrap().lines() {
            if line.ends_with("mod tests {") {
                to_root.push_str("super::");
            }
            let code = line
                .split("//")
                .next()
                .unwrap()
                .replace(&to_root, "crate::");
            let names = code.split("crate::").skip(1).filter_map(|rest| {
                rest.split(|c: char| !c.is_alphanumeric() && c != '_')
                    .next()
            });
            imported.extend(names.filter(|name| *name != subsystem).map(str::to_owned));
        }
    });
    imports
}
