//! The committed configuration together with what the providers of one router have assigned.

use std::sync::Arc;

use config::valid::{Authority, Router, UplinkLeases, Valid};

/// A committed configuration in which one router has its leases, like the operational state of RFC 8342.
#[derive(Debug)]
pub struct Operational {
    committed: Arc<Valid>,
    /// `None` without any lease.
    leased_router: Option<Router>,
}

impl Operational {
    pub fn new(committed: Arc<Valid>, router: &str, leases: &UplinkLeases) -> Self {
        let has_leases = *leases != UplinkLeases::default();
        let router = committed.router(router).filter(|_| has_leases);
        Self {
            leased_router: router.map(|it| it.with_leases(leases)),
            committed,
        }
    }

    pub const fn without_leases(committed: Arc<Valid>) -> Self {
        Self {
            committed,
            leased_router: None,
        }
    }

    /// The configuration as it was validated, without leases.
    pub const fn committed(&self) -> &Arc<Valid> {
        &self.committed
    }

    pub fn authority(&self) -> &Authority {
        self.committed.authority()
    }

    /// Finds a router by name. It includes its leases.
    pub fn router(&self, name: &str) -> Option<&Router> {
        let leased = self.leased_router.as_ref();
        leased
            .filter(|it| it.name.as_str() == name)
            .or_else(|| self.committed.router(name))
    }
}

/// A configuration with or without leases.
pub trait Routers {
    fn router(&self, name: &str) -> Option<&Router>;
}

impl Routers for Valid {
    fn router(&self, name: &str) -> Option<&Router> {
        Self::router(self, name)
    }
}

impl Routers for Operational {
    fn router(&self, name: &str) -> Option<&Router> {
        Self::router(self, name)
    }
}

impl<T: Routers> Routers for Arc<T> {
    fn router(&self, name: &str) -> Option<&Router> {
        T::router(self, name)
    }
}
