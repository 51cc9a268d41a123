//! Loads `node.toml` and the router configuration, which decide what the machine must provide.

use std::collections::BTreeSet;
use std::path::PathBuf;

use config::valid::{Node, Router};
use config::{Bootstrap, Severity};

use super::report::Check;
use crate::bootstrap::node_toml::read_bootstrap;
use crate::running_copy;

const DEFAULT_NODE_TOML: &str = "/etc/tandem/node.toml";

#[derive(Default)]
pub(super) struct MachineConfig {
    /// The path of `node.toml`, if it could be read.
    pub(super) node_toml_path: Option<PathBuf>,
    pub(super) bootstrap: Option<Bootstrap>,
    pub(super) router: Option<Router>,
    pub(super) node: Option<Node>,
    /// The forwarding devices, from the configuration and the command line.
    pub(super) data_plane_devices: BTreeSet<String>,
}

impl MachineConfig {
    pub(super) fn load(file: Option<PathBuf>, devices: Vec<String>, check: &mut Check<'_>) -> Self {
        let mut site = Self {
            data_plane_devices: devices.into_iter().collect(),
            ..Self::default()
        };
        let Some(file) = file.or_else(|| {
            Some(DEFAULT_NODE_TOML.into()).filter(|it: &PathBuf| it.try_exists().unwrap_or(true))
        }) else {
            check.skip(format!("{DEFAULT_NODE_TOML} does not exist yet"));
            return site;
        };
        let bootstrap = match read_bootstrap(&file) {
            Ok(bootstrap) => bootstrap,
            Err(error) => {
                let fix = "correct the file or its path, and run the command as root";
                check.error(format!("{error:#}"), fix);
                return site;
            }
        };
        for problem in crate::bootstrap::find_identity_problems(&bootstrap) {
            let found = format!("{}: {}", problem.path, problem.reason);
            if problem.severity == Severity::Error {
                check.error(found, problem.suggested_fix);
            } else {
                check.warn(found, problem.suggested_fix);
            }
        }
        if !bootstrap.is_witness() {
            site.load_router(&bootstrap, check);
        }
        check.ok_if_no_finding(format!("{} is valid", file.display()));
        (site.node_toml_path, site.bootstrap) = (Some(file), Some(bootstrap));
        site
    }

    pub(super) fn is_witness(&self) -> bool {
        self.bootstrap.as_ref().is_some_and(Bootstrap::is_witness)
    }

    /// Reads the configuration that the node ran last, or else the initial one.
    fn load_router(&mut self, bootstrap: &Bootstrap, check: &mut Check<'_>) {
        let running = Some(
            bootstrap
                .data_directory
                .join(running_copy::RUNNING_CONFIG_FILE),
        )
        .filter(|it| it.try_exists().unwrap_or(true));
        let Some(file) = running.or_else(|| bootstrap.initial_config_file.clone()) else {
            return check.skip("this node has not received a router configuration yet");
        };
        let path = file.display();
        let valid = match cli::configuration_text(&file).map(|text| config::check(&text)) {
            Ok(Ok(valid)) => valid,
            Ok(Err(_)) => {
                let fix = format!("correct what 'tandem validate {path}' lists");
                return check.error(format!("{path} is not valid"), fix);
            }
            Err(error) => {
                let fix = "check the path, and run the command as root";
                return check.error(format!("cannot read {path}: {error}"), fix);
            }
        };
        let name = bootstrap.local_member().map_or("", |it| it.name.as_str());
        match plan::find_router_and_node(&valid, bootstrap.router.as_str(), name) {
            Ok((router, node)) => {
                let devices = node.device_interfaces.iter().filter(|it| !it.is_tunnel);
                let names = devices.map(|it| it.linux_device_name.clone());
                self.data_plane_devices.extend(names);
                (self.router, self.node) = (Some(router.clone()), Some(node.clone()));
                check.ok_if_no_finding(format!("node {name} of {path}"));
            }
            Err(error) => check.error(
                format!("{path}: {error}"),
                "use the same router and node names as in node.toml",
            ),
        }
    }
}
