//! Errors from loading and attaching the programs.

use std::io;

use aya::EbpfError;
use aya::maps::MapError;
use aya::programs::ProgramError;

/// Why the fast path is unavailable, entirely or on one device. No message contains a verifier log.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The kernel refused to load a BPF map or the BTF type information.
    #[error("cannot load the BPF programs (they need Linux 6.1, CAP_BPF and CAP_PERFMON): {0}")]
    Refused(String),
    /// The verifier rejected a program.
    #[error("the kernel rejected a BPF program (it needs Linux 6.1, CAP_BPF and CAP_PERFMON)")]
    Rejected {
        /// The verifier's log.
        log: String,
    },
    /// A device or socket refused a program.
    #[error("cannot attach the BPF program: {0}")]
    Attach(String),
    /// A map operation failed.
    #[error("cannot access a BPF map")]
    Map(#[source] Box<MapError>),
    /// A flow table could not be created.
    #[error("cannot create a BPF map for flows")]
    FlowTable(#[source] io::Error),
    /// A ring buffer for the reports of TCP segments could not be created.
    #[error("cannot create a BPF ring buffer")]
    ReportRing(#[source] io::Error),
    /// `BPF_PROG_TEST_RUN` failed.
    #[error("test run of the XDP program failed")]
    TestRun(#[source] io::Error),
    /// An `AF_XDP` socket could not be opened or bound.
    #[error("cannot set up an AF_XDP socket")]
    XskSetup(#[source] io::Error),
    /// The veth pair that segments frames for PPPoE could not be created.
    #[error("cannot create the veth pair that segments frames for PPPoE")]
    Segmenter(#[source] io::Error),
    /// `mmap` of a map failed.
    #[error("cannot map the fast path's shared memory")]
    Mmap(#[source] io::Error),
    /// A fixed-size table is full; holds its capacity and the name of its entries.
    #[error("the fast path supports at most {0} {1}")]
    TableFull(u16, &'static str),
    /// The embedded BPF object lacks the named program or map.
    #[error("the fast path's object has no {0}")]
    MissingFromObject(&'static str),
}

/// The first line of the innermost cause. Aya's outer messages can include a verifier log.
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |it| it.source());
    let text = causes.last().unwrap_or(error).to_string();
    text.lines().next().unwrap_or_default().to_owned()
}

impl From<EbpfError> for LoadError {
    fn from(error: EbpfError) -> Self {
        Self::Refused(root_cause(&error))
    }
}

impl From<ProgramError> for LoadError {
    fn from(error: ProgramError) -> Self {
        if let ProgramError::LoadError { verifier_log, .. } = &error {
            let log = verifier_log.to_string();
            return Self::Rejected { log };
        }
        Self::Attach(root_cause(&error))
    }
}

impl From<MapError> for LoadError {
    fn from(error: MapError) -> Self {
        Self::Map(Box::new(error))
    }
}
