//! Uploads an encrypted backup after each commit, and makes one for download.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use alarms::AlarmKind;
use anyhow::{Context as _, Result, ensure};
use config::valid::{HttpsDestination, SftpDestination};
use context::inputs::WatchedInputs;
use context::shared_state::{Shared, SharedState};
use context::{Alarm, Feature, Setup};
use futures::FutureExt as _;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{BackupReply, DownloadBackupRequest, RemoteServersReply, ShowBackupRequest};
use remote::http::Request;

use crate::jobs::{self, Job, JobSource, Records, Success, digest};
use crate::outbound::Outbound;

#[derive(Clone)]
pub struct Backups {
    network: Outbound,
    node_toml: Arc<Path>,
    records: SharedState<Self>,
}

impl Shared for Backups {
    type Value = Records;

    const CALL_NUMBER: u8 = 25;
    const FILE: &'static str = "backups.json";
    const ACTOR_NAME: &'static str = "backup replication";
    const METRIC_LABEL: &'static str = "backups";
}

impl Feature for Backups {
    fn alarms(&self) -> Vec<Alarm> {
        self.failure_alarms()
    }
}

impl Backups {
    pub(crate) fn start(setup: &mut Setup<'_>, network: Outbound, node_toml: PathBuf) -> Self {
        let inputs = WatchedInputs::default().with(setup.node.cluster.control.watch_members());
        let feature = Self {
            network,
            node_toml: node_toml.into(),
            records: SharedState::start(setup),
        };
        jobs::start(setup, &feature, inputs);
        feature
    }

    /// The name and the text of an encrypted backup. The name depends only on the commit, so a repeated upload replaces
    /// its file.
    async fn encrypted_file(&self) -> Result<(String, String)> {
        let (node, node_toml) = (&self.network.node, Arc::clone(&self.node_toml));
        let (running, bootstrap) = (node.running_config.get(), Arc::clone(&node.bootstrap));
        let recipients = &running.valid.authority().user_access.backup_recipients;
        ensure!(
            !recipients.is_empty(),
            "there is no key to encrypt backups with; run age-keygen, and set its public key as 'access-management backup-recipient'"
        );
        let commit = &running.commit_record;
        let date = humantime::format_rfc3339_seconds(
            SystemTime::UNIX_EPOCH + Duration::from_millis(commit.at_unix_ms),
        );
        let date = date.to_string().replace(['-', ':'], "");
        let name = format!(
            "{}-{date}-r{}.backup.age",
            bootstrap.cluster_name, commit.revision.0
        );
        let configuration = commit.text.clone();
        let collect = move || context::backup::collect(&bootstrap, &node_toml, configuration);
        let text = tokio::task::spawn_blocking(collect).await??;
        Ok((name, remote::program::age_encrypt(recipients, &text).await?))
    }

    /// The private and the public key of the SFTP client.
    async fn sftp_key(&self) -> Result<(String, String)> {
        let file = self
            .network
            .node
            .bootstrap
            .member_authentication
            .authority_key_file();
        let file = file.context("SFTP needs the authority-key of node.toml; use HTTPS instead")?;
        identity::sftp_client_key(&tokio::fs::read_to_string(file).await?)
            .context("cannot read the CA key")
    }

    async fn upload_by_sftp(self, server: SftpDestination) -> Result<Success> {
        let ((name, text), (key, _)) = (self.encrypted_file().await?, self.sftp_key().await?);
        remote::sftp::upload(&self.network, &server, &key, (&name, &text)).await?;
        Ok(uploaded(name))
    }

    async fn upload_by_https(self, server: HttpsDestination) -> Result<Success> {
        let (name, text) = self.encrypted_file().await?;
        let (directory, query) = server
            .url
            .split_at(server.url.find('?').unwrap_or(server.url.len()));
        let request = Request::put(format!("{}/{name}{query}", directory.trim_end_matches('/')));
        remote::http::submit(
            &self.network,
            &server.authorities,
            (request, &server.headers),
            text,
        )
        .await?;
        Ok(uploaded(name))
    }
}

const fn uploaded(name: String) -> Success {
    Success {
        detail: name,
        repeat_unix_ms: None,
    }
}

impl JobSource for Backups {
    const RUNNER_NAME: &'static str = "backups";
    const ALARM: AlarmKind = AlarmKind::BackupFailed;
    const TIME_LIMIT: Duration = Duration::from_mins(1);

    fn jobs(&self) -> BTreeMap<String, Job> {
        let node = &self.network.node;
        let running = node.running_config.get();
        let router = running.valid.router(&node.identity.router);
        let Some(backups) = router.and_then(|it| it.backups.as_ref()) else {
            return BTreeMap::new();
        };
        let commit = &running.commit_record;
        let goal = digest((
            commit.revision,
            commit.at_unix_ms,
            node.cluster.control.member_list().0,
        ));
        let job = |settings, run| Job {
            goal: Some(goal.clone()),
            settings,
            run,
        };
        let sftp = backups.sftp.iter().map(|it| {
            let run = self.clone().upload_by_sftp(it.clone()).boxed();
            (format!("sftp {}", it.name), job(digest(it), run))
        });
        let https = backups.https.iter().map(|it| {
            let run = self.clone().upload_by_https(it.clone()).boxed();
            (format!("https {}", it.name), job(digest(it), run))
        });
        sftp.chain(https).collect()
    }

    fn records(&self) -> &SharedState<Self> {
        &self.records
    }
}

impl Handler<ShowBackupRequest> for Backups {
    async fn handle(
        &self,
        _: ShowBackupRequest,
        _: &CallContext,
    ) -> Result<RemoteServersReply, ApiError> {
        let (servers, mut notes) = (self.rows(), Vec::new());
        if servers.is_empty() {
            notes.push("There is no destination under 'system backup'.".to_owned());
        }
        if let Ok((_, key)) = self.sftp_key().await {
            notes.push(format!(
                "The line for authorized_keys on an SFTP server: restrict {key}"
            ));
        }
        Ok(RemoteServersReply {
            servers,
            notes,
            ..RemoteServersReply::default()
        })
    }
}

impl Handler<DownloadBackupRequest> for Backups {
    async fn handle(
        &self,
        _: DownloadBackupRequest,
        _: &CallContext,
    ) -> Result<BackupReply, ApiError> {
        let file = self.encrypted_file().await;
        let (file_name, text) = file.map_err(|it| ApiError::refused(remote::describe(&it)))?;
        Ok(BackupReply {
            file_name,
            text,
            ..BackupReply::default()
        })
    }
}
