//! Loads the CA that signs member certificates, and the settings given to joining members.

use std::path::PathBuf;

use identity::{Certificate, CertificateAuthority, DnsLabel};
use types::Name;

use crate::error::StartError;
use crate::network::grpc::tls::read_credentials;
use crate::plan::{JoinRequestCheck, TimerSettings, TlsFiles};

/// The CA with which a node signs member certificates, and the settings that it gives to joining members.
#[derive(Debug)]
pub(crate) struct CaAndJoinSettings {
    pub(crate) authority: CertificateAuthority,
    pub(crate) router_name: Name,
    pub(crate) heartbeat_key_file: Option<PathBuf>,
    /// Checks that the configuration allows a joining member, before anything is committed.
    pub(crate) check_joining_member: JoinRequestCheck,
    pub(crate) raft_timers: TimerSettings,
}

impl CaAndJoinSettings {
    /// Loads the CA key; `None` if this member is not configured with one.
    pub(crate) fn load(files: &TlsFiles, cluster: &str) -> Result<Option<Self>, StartError> {
        let Some(issuing) = &files.issuer_config else {
            return Ok(None);
        };

        let read = |path: &PathBuf| {
            runtime::files::read(path).map_err(|error| StartError::TlsFile {
                path: error.path,
                source: error.source,
            })
        };
        let unusable = |reason: String| StartError::InvalidCaKey {
            path: issuing.ca_key_file.clone(),
            reason,
        };
        let cluster = DnsLabel::new(cluster).map_err(|error| unusable(error.to_string()))?;
        let certificates = Certificate::all_from_pem(read(&files.ca)?.as_bytes());
        let certificate = certificates
            .ok()
            .and_then(|all| all.into_iter().next())
            .ok_or_else(|| unusable("the CA certificate is missing".to_owned()))?;
        let key = read(&issuing.ca_key_file)?;
        let authority = CertificateAuthority::from_pem(cluster, certificate, &key)
            .map_err(|error| unusable(error.to_string()))?;
        let own = read_credentials(files)?;
        Ok(Some(Self {
            authority: authority.with_restore_count(own.certificate().restore_count()),
            router_name: issuing.router.clone(),
            heartbeat_key_file: issuing.heartbeat_key_file.clone(),
            check_joining_member: issuing.check_joining_member,
            raft_timers: issuing.raft_timers,
        }))
    }
}
