//! Checks the dependencies between crates against the layers of ARCHITECTURE.md.

#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "helpers of a test may fail it"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Each crate with the workspace crates that it may depend on. Dev-dependencies are not restricted.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    // Shared definitions.
    ("types", &[]),
    ("wire", &["types"]),
    ("config", &["types"]),
    ("proto", &["types"]),
    // State machines.
    ("svr", &["types", "wire", "bfd"]),
    ("session", &["types", "svr"]),
    ("nat", &["types"]),
    ("multicast", &["types", "wire", "session"]),
    ("fib", &["types"]),
    ("routing", &["types", "wire", "fib"]),
    ("neighbor", &["types"]),
    ("bfd", &["types"]),
    ("pppoe", &["types", "wire"]),
    ("ipv6-client", &["types", "wire"]),
    ("vrrp-machine", &["types"]),
    ("raft-state", &["types", "fib"]),
    ("identity", &["types"]),
    ("ha", &["types"]),
    ("metrics", &["types"]),
    ("access", &["types", "config"]),
    ("alarms", &["types", "config"]),
    ("import", &["config"]),
    ("objects", &["types", "config", "access"]),
    ("recovery", &["types"]),
    // Shared by the I/O crates.
    ("runtime", &["types"]),
    ("netlink", &[]),
    // The kernel part of the data plane.
    ("xdp", &["types"]),
    // The devices and the counters of the data plane.
    ("forwarding-io", &["types", "wire", "runtime", "xdp"]),
    ("forwarding-stats", &["types", "wire", "session"]),
    // I/O crates, which never depend on each other.
    (
        "forwarding",
        &[
            "types",
            "wire",
            "session",
            "svr",
            "nat",
            "fib",
            "neighbor",
            "multicast",
            "raft-state",
            "runtime",
            "xdp",
            "forwarding-io",
            "forwarding-stats",
        ],
    ),
    ("vrrp", &["types", "wire", "bfd", "vrrp-machine", "runtime"]),
    (
        "raft",
        &["types", "proto", "fib", "raft-state", "identity", "runtime"],
    ),
    (
        "frr",
        &[
            "netlink",
            "types",
            "wire",
            "config",
            "fib",
            "routing",
            "multicast",
            "runtime",
        ],
    ),
    (
        "tunnel",
        &[
            "netlink", "types", "wire", "config", "runtime", "xdp", "remote",
        ],
    ),
    (
        "dhcp",
        &[
            "netlink", "types", "wire", "config", "session", "alarms", "runtime", "remote",
        ],
    ),
    (
        "ops",
        &["types", "proto", "runtime", "recovery", "identity"],
    ),
    ("https", &["types", "proto", "runtime", "recovery", "ops"]),
    ("remote", &["config", "identity"]),
    ("directory", &["config", "identity", "remote"]),
    ("telemetry", &["types", "runtime"]),
    ("client", &[]),
    ("archive", &["types", "metrics", "alarms", "runtime"]),
    (
        "cli",
        &["types", "proto", "config", "access", "import", "objects"],
    ),
    // The crates of the node.
    (
        "plan",
        &[
            "config",
            "fib",
            "forwarding",
            "frr",
            "ha",
            "multicast",
            "ops",
            "proto",
            "raft",
            "recovery",
            "routing",
            "session",
            "svr",
            "telemetry",
            "types",
            "vrrp",
            "wire",
        ],
    ),
    (
        "review",
        &[
            "config",
            "dhcp",
            "fib",
            "forwarding",
            "nat",
            "plan",
            "proto",
            "routing",
            "session",
            "types",
            "wire",
        ],
    ),
    (
        "context",
        &[
            "alarms",
            "config",
            "forwarding",
            "ha",
            "identity",
            "ops",
            "plan",
            "proto",
            "raft",
            "raft-state",
            "runtime",
            "types",
            "vrrp",
        ],
    ),
    (
        "features",
        &[
            "access",
            "alarms",
            "bfd",
            "config",
            "context",
            "dhcp",
            "directory",
            "identity",
            "remote",
            "fib",
            "forwarding",
            "frr",
            "ha",
            "ipv6-client",
            "multicast",
            "ops",
            "plan",
            "pppoe",
            "proto",
            "raft",
            "raft-state",
            "routing",
            "netlink",
            "runtime",
            "session",
            "svr",
            "telemetry",
            "tunnel",
            "types",
            "vrrp",
            "wire",
        ],
    ),
    (
        "admin",
        &[
            "cli",
            "config",
            "context",
            "forwarding",
            "frr",
            "identity",
            "plan",
            "proto",
            "raft",
            "raft-state",
            "remote",
            "review",
            "runtime",
            "tunnel",
            "types",
            "wire",
        ],
    ),
    // Test and benchmark crates.
    ("history", &[]),
    (
        "sim",
        &["types", "proto", "raft-state", "raft", "runtime", "ha"],
    ),
    // The lab drives the binary from outside, so a change to the router does not rebuild it.
    ("lab", &["types", "wire", "bfd", "runtime"]),
    // So do the benchmarks.
    ("bench", &["lab", "sim", "types", "wire", "runtime"]),
    ("integration", &["types", "lab", "cli"]),
];

/// The binary crate, which may depend on all others.
const BINARY_CRATE: &str = "node";

/// Crates that must perform no I/O.
const IO_FREE_CRATES: &[&str] = &[
    "types",
    "wire",
    "config",
    "svr",
    "session",
    "nat",
    "fib",
    "routing",
    "neighbor",
    "multicast",
    "bfd",
    "pppoe",
    "ipv6-client",
    "vrrp-machine",
    "raft-state",
    "identity",
    "ha",
    "metrics",
    "alarms",
    "access",
    "recovery",
    "history",
];

/// Dependencies that provide I/O, threads or clocks, which pure crates must not have.
const IO_DEPENDENCIES: &[&str] = &[
    "tokio",
    "libc",
    "nix",
    "socket2",
    "pnet_datalink",
    "rtnetlink",
    "tonic",
    "sled",
    "redb",
    "openraft",
    "hyper",
    "mio",
    "futures-timer",
    "runtime",
    "tracing",
    "crossbeam-channel",
    "parking_lot",
];

/// Standard library items for I/O, threads and clocks, which pure crates must not use.
const STD_IO_ITEMS: &[&str] = &[
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "TcpListener",
    "TcpStream",
    "UdpSocket",
    "std::process",
    "std::env",
    "std::thread",
    "thread::sleep",
    "SystemTime",
    "Instant::now",
];

#[test]
fn crates_depend_only_on_lower_layers() {
    let mut wrong = Vec::new();
    for (name, dependencies) in dependencies_by_package() {
        let ours: BTreeSet<_> = dependencies
            .iter()
            .filter(|name| is_workspace_crate(name))
            .cloned()
            .collect();
        if name == BINARY_CRATE {
            continue;
        }
        let Some((_, allowed)) = ALLOWED_DEPENDENCIES
            .iter()
            .find(|(known, _)| *known == name)
        else {
            wrong.push(format!(
                "{name} has no layer: add it to ALLOWED_DEPENDENCIES"
            ));
            continue;
        };
        for dependency in ours.iter().filter(|name| !allowed.contains(&name.as_str())) {
            wrong.push(format!("{name} must not depend on {dependency}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn pure_crates_use_no_io_threads_or_clocks() {
    let (manifests, folders, root) = (
        dependencies_by_package(),
        package_directories(),
        workspace_root(),
    );
    let mut wrong = Vec::new();
    for name in IO_FREE_CRATES {
        for dependency in &manifests[*name] {
            let is_io_dependency = |known: &&str| {
                let family = format!("{known}-");
                dependency == *known || dependency.starts_with(&family)
            };
            if IO_DEPENDENCIES.iter().any(is_io_dependency) {
                wrong.push(format!(
                    "{name} is pure and must not depend on {dependency}"
                ));
            }
        }
        visit_rust_files(&folders[*name].join("src"), &mut |path| {
            let relative = path.strip_prefix(&root).expect("below the root");
            for (number, word) in std_io_uses(path) {
                let relative = relative.display();
                wrong.push(format!("{name} is pure: {word} in {relative}:{number}"));
            }
        });
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The lines of a file, before its tests, that use an item of [`STD_IO_ITEMS`].
fn std_io_uses(path: &Path) -> Vec<(usize, &'static str)> {
    if path.file_name().is_some_and(|name| name == "tests.rs")
        || path.components().any(|part| part.as_os_str() == "tests")
    {
        return Vec::new();
    }
    let text = std::fs::read_to_string(path).expect("a source file is readable");
    let product = text.split("#[cfg(test)]").next().unwrap_or_default();
    let lines = product.lines().enumerate();
    let found = lines.filter_map(|(number, line)| {
        let code = line.split("//").next().unwrap_or_default();
        let word = STD_IO_ITEMS.iter().find(|word| code.contains(*word))?;
        Some((number + 1, *word))
    });
    found.collect()
}

#[test]
fn unsafe_code_appears_only_in_allowed_files() {
    const UNSAFE_FILES: &[&str] = &[
        "forwarding/io/src/port/packet_socket.rs",
        "forwarding/io/src/device/ethtool.rs",
        "forwarding/io/src/device/lookup.rs",
        "forwarding/xdp/src/layout.rs",
        "ops/https/src/confine.rs",
        "proto/runtime/src/resident.rs",
        "proto/runtime/src/scheduling.rs",
        "forwarding/xdp/src/receiver.rs",
        "forwarding/xdp/src/syscall.rs",
        "forwarding/xdp/tests/tap/mod.rs",
        "node/features/src/session_records/send_buffer.rs",
        "vrrp/src/socket.rs",
        "integration/lab/src/sys.rs",
    ];
    let root = workspace_root();
    let mut wrong = Vec::new();
    visit_rust_files(&root, &mut |path| {
        let text = std::fs::read_to_string(path).expect("a source file is readable");
        let relative = path
            .strip_prefix(&root)
            .expect("below the root")
            .to_string_lossy()
            .into_owned();
        let has_unsafe = text.lines().any(|line| {
            let code = line.split("//").next().unwrap_or_default();
            [
                "unsafe {",
                "unsafe fn",
                "unsafe impl",
                "unsafe extern",
                "unsafe trait",
            ]
            .iter()
            .any(|word| code.contains(word))
        });
        if has_unsafe && !UNSAFE_FILES.contains(&relative.as_str()) {
            wrong.push(relative);
        }
    });
    wrong.retain(|path| path != "integration/tests/architecture.rs");
    assert!(
        wrong.is_empty(),
        "unsafe code outside the allowed files: {}",
        wrong.join(", ")
    );
}

/// Checks that every test file is declared as a module or target. With `autotests = false`, cargo silently skips the
/// others.
#[test]
fn every_test_file_is_built() {
    let read = |path: PathBuf| std::fs::read_to_string(path).unwrap_or_default();
    let tests = package_directories()
        .into_values()
        .map(|directory| directory.join("tests"));
    let suites =
        ["e2e", "interop"].map(|name| workspace_root().join("integration/tests").join(name));
    for directory in tests.chain(suites).filter(|it| it.join("main.rs").exists()) {
        let (main, manifest) = (
            read(directory.join("main.rs")),
            read(directory.join("../Cargo.toml")),
        );
        for entry in directory.read_dir().unwrap() {
            let file = entry.unwrap().file_name().into_string().unwrap();
            if let Some(name) = file.strip_suffix(".rs").filter(|name| *name != "main") {
                assert!(
                    main.contains(&format!("mod {name};"))
                        || manifest.contains(&format!("name = \"{name}\"")),
                    "declare {file} in {}/main.rs",
                    directory.display()
                );
            }
        }
    }
}

fn is_workspace_crate(name: &str) -> bool {
    name == BINARY_CRATE || ALLOWED_DEPENDENCIES.iter().any(|(known, _)| *known == name)
}

pub(crate) fn workspace_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("integration/ has a parent")
        .to_owned()
}

/// The directory of each workspace package, by name.
fn package_directories() -> BTreeMap<String, PathBuf> {
    let root = workspace_root();
    let workspace = read_toml(&root.join("Cargo.toml"));
    let members = workspace["workspace"]["members"]
        .as_array()
        .expect("members is a list");
    let directory = |member: &toml::Value| {
        let directory = root.join(member.as_str().expect("a member is a path"));
        let manifest = read_toml(&directory.join("Cargo.toml"));
        let name = manifest["package"]["name"].as_str();
        (name.expect("a package has a name").to_owned(), directory)
    };
    members.iter().map(directory).collect()
}

/// The dependencies of each workspace package, on all platforms and with renames resolved.
fn dependencies_by_package() -> BTreeMap<String, Vec<String>> {
    let folders = package_directories().into_iter();
    let read = folders.map(|(name, directory)| {
        let manifest = read_toml(&directory.join("Cargo.toml"));
        let platforms = manifest.get("target").and_then(toml::Value::as_table);
        let platforms = platforms.into_iter().flat_map(toml::Table::values);
        let tables = platforms
            .filter_map(toml::Value::as_table)
            .chain([&manifest]);
        (name, tables.flat_map(dependency_names).collect())
    });
    read.collect()
}

/// The package names under `dependencies` and `build-dependencies` in a manifest table.
fn dependency_names(table: &toml::Table) -> Vec<String> {
    let kinds = ["dependencies", "build-dependencies"].iter();
    let lists = kinds.filter_map(|kind| table.get(*kind)?.as_table());
    let package = |(name, value): (&String, &toml::Value)| {
        let renamed = value.get("package").and_then(toml::Value::as_str);
        renamed.unwrap_or(name).to_owned()
    };
    lists.flatten().map(package).collect()
}

fn read_toml(path: &Path) -> toml::Table {
    let text = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    text.parse()
        .unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

pub(crate) fn visit_rust_files(directory: &Path, see: &mut impl FnMut(&Path)) {
    for entry in std::fs::read_dir(directory).expect("a folder of the workspace is readable") {
        let path = entry.expect("a directory entry is readable").path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if path.is_dir() && !name.starts_with('.') && name != "target" {
            visit_rust_files(&path, see);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            see(&path);
        }
    }
}
