//! Turns a candidate into a [`Valid`]: adds derived settings, checks each value, checks values against each
//! other, and builds the typed tree.
//!
//! The checks only report, so all errors appear at once. The tree is built only if there are none.

mod access;
mod address;
mod build;
mod device;
mod dhcp;
mod expand;
mod firewall;
mod generated;
mod global_id;
mod group;
mod host_interface;
mod host_service;
mod monitoring;
mod multicast;
mod nat;
mod node;
mod pair;
mod peer;
mod port_forward;
mod protocols;
mod references;
mod revert;
mod router_advertisement;
mod service;
mod service_path;
mod service_route;
mod session_records;
mod static_route;
mod telemetry;
mod tenant;
mod tracking;
mod view;
mod vrrp;
mod wellformed;

use types::ClusterVersion;

use crate::candidate::{Block, Candidate};
use crate::findings::Findings;
use crate::problem::{Problem, Problems};
use crate::schema::authority::AUTHORITY;
use crate::valid::Valid;

/// Parses and validates configuration text, and reports all errors at once.
///
/// Syntax errors are reported together with individually invalid values. Constraints between values are checked only if
/// the text parses, because a misspelling would otherwise cause many follow-on errors.
pub fn check(text: &str) -> Result<Valid, Vec<Problem>> {
    let (valid, problems) = examine(text);
    valid.ok_or_else(|| problems.into_listed())
}

/// Like `check`, but returns the configuration (if there is no error) together with all problems and their counts.
pub fn examine(text: &str) -> (Option<Valid>, Problems) {
    let (candidate, mut findings) = crate::grammar::read(text);
    if !findings.has_error() {
        return candidate.examine(Findings::default());
    }
    wellformed::check(&candidate.config, &mut |problem| {
        // An item that seems to be missing may be on a line that failed to parse.
        if problem.value.is_some() && problem.at.is_some() {
            findings.error(problem);
        }
    });
    (None, findings.finish())
}

/// Reads a committed configuration. Violated rules are only warnings, because the text passed the rules of the
/// build that committed it. Fails only if the text cannot be parsed or a value cannot be represented.
pub fn load(text: &str) -> Result<Valid, Vec<Problem>> {
    let (valid, problems) = crate::parse(text)?.examine(Findings::lenient());
    valid.ok_or_else(|| problems.into_listed())
}

impl Candidate {
    /// Validates the candidate. On failure, returns all errors and warnings in file order.
    pub fn validate(&self) -> Result<Valid, Vec<Problem>> {
        let (valid, problems) = self.examine(Findings::default());
        valid.ok_or_else(|| problems.into_listed())
    }

    /// The newest cluster version that a rule requires, and the setting that causes it.
    pub(crate) fn required_by_rules(&self) -> Option<(String, ClusterVersion)> {
        let mut findings = Findings::default();
        let config = expand::expanded(&self.config, &mut findings);
        let authority = config.block(&AUTHORITY)?;
        check_rules(authority, &view::routers(authority), &mut findings);
        findings.into_requirement()
    }

    fn examine(&self, mut findings: Findings) -> (Option<Valid>, Problems) {
        let config = expand::expanded(&self.config, &mut findings);
        wellformed::check(&config, &mut |problem| findings.error(problem));
        let Some(authority) = config.block(&AUTHORITY) else {
            findings.error(self.config.block_problem(
                "it holds no authority",
                "begin with config, and authority below it",
            ));
            return (None, findings.finish());
        };
        let routers = view::routers(authority);
        check_rules(authority, &routers, &mut findings);
        let refused = findings.has_error();
        let problems = findings.finish();
        if refused {
            return (None, problems);
        }
        match build::valid(authority, &routers, problems.listed().to_vec()) {
            Ok(valid) => (Some(valid), problems),
            Err(problem) => (None, Problems::from(vec![problem])),
        }
    }
}

/// Checks the constraints between values.
fn check_rules(authority: &Block, routers: &[view::Router<'_>], findings: &mut Findings) {
    tenant::check(authority, routers, findings);
    session_records::check(authority, findings);
    service::check(authority, findings);
    firewall::check(authority, routers, findings);
    multicast::check(authority, routers, findings);
    peer::check_securities(authority, findings);
    access::check(authority, findings);
    monitoring::check_authority(authority, findings);
    for router in routers {
        monitoring::check_router(authority, router.block, findings);
        peer::check(authority, routers, router, findings);
        telemetry::check(router.block, findings);
        node::check(router, findings);
        device::check(router, findings);
        global_id::check(router, findings);
        address::check(router, findings);
        dhcp::check(router, findings);
        pair::check(router, findings);
        host_interface::check(router, findings);
        host_service::check(authority, router, findings);
        router_advertisement::check(router, findings);
        vrrp::check(router, findings);
        group::check(router, findings);
        service_route::check(authority, router, findings);
        service_path::check(authority, router, findings);
        let prefixes = nat::check(authority, router, findings);
        port_forward::check(authority, router, &prefixes, findings);
        static_route::check(router, findings);
        protocols::check(router, findings);
    }
    device::check_macs(routers, findings);
}
