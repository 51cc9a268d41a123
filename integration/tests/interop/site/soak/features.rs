//! The features that no site layout has. Those with a client that can run all the time are services of the run, and the others
//! are checked after each takeover.

use anyhow::Result;
use lab::topology::Side;

use super::appliance::Appliance;
use super::dnssec;
use super::remote_users::RemoteUsers;
use super::routing_and_export::RoutingAndExport;
use crate::signed_resolver::SignedResolver;
use crate::site::run::SiteRun;
use crate::site::timeline::log_event;

pub(super) struct FurtherFeatures {
    routing_and_export: RoutingAndExport,
    appliance: Appliance,
    remote_users: RemoteUsers,
    _resolver: SignedResolver,
}

impl FurtherFeatures {
    pub(super) fn start(run: &mut SiteRun<'_>) -> Result<Self> {
        let features = Self {
            _resolver: dnssec::start(run)?,
            appliance: Appliance::start(run)?,
            remote_users: RemoteUsers::start(run)?,
            routing_and_export: RoutingAndExport::start(run)?,
        };
        features.appliance.add_clients(run)?;
        run.await_working_services()?;
        log_event("ALL FEATURES work");
        Ok(features)
    }

    /// Checks that `active` has reported its takeover and does the jobs of a commit. Call it once after each takeover, when all
    /// services work again.
    pub(super) fn check_takeover_by(&mut self, run: &mut SiteRun<'_>, active: Side) -> Result<()> {
        self.remote_users.accept_new_logins();
        self.appliance.check_jobs_of_a_commit(run)?;
        self.appliance.await_notice_of_takeover(run, active)?;
        self.check_steady_state(run)
    }

    /// Checks that each feature works now, and that no user had to log in again since the last takeover.
    pub(super) fn check_steady_state(&self, run: &mut SiteRun<'_>) -> Result<()> {
        self.routing_and_export.await_working(run)?;
        Appliance::await_synchronized_clocks(run)?;
        self.remote_users.expect_no_new_login()
    }
}
