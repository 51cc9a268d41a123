//! Orders and renews the certificate for the router's names.

mod challenges;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alarms::AlarmKind;
use anyhow::{Context as _, Result};
use config::valid;
use context::inputs::WatchedInputs;
use context::shared_state::{Shared, SharedState, Versioned};
use context::{Alarm, Feature, Setup};
use identity::Certificate;
use proto::ops::RemoteServer;
use remote::Network;
use runtime::watch;

use self::challenges::ChallengeServer;
use crate::jobs::{self, Job, JobSource, Records, Success, digest};
use crate::outbound::Outbound;

const JOB: &str = "acme";
// The names of what the job keeps.
const ACCOUNT: &str = "account";
const ACCOUNT_SETTINGS: &str = "account-settings";
const KEY_AND_CHAIN: &str = "key-and-chain";
const NAMES: &str = "names";

#[derive(Clone)]
pub struct Acme {
    network: Outbound,
    records: SharedState<Self>,
}

impl Shared for Acme {
    type Value = Records;

    const CALL_NUMBER: u8 = 26;
    const FILE: &'static str = "acme.json";
    const ACTOR_NAME: &'static str = "ACME replication";
    const METRIC_LABEL: &'static str = "acme";
}

impl Feature for Acme {
    fn alarms(&self) -> Vec<Alarm> {
        self.failure_alarms()
    }
}

impl Acme {
    pub(crate) fn start(setup: &mut Setup<'_>, network: Outbound) -> Self {
        let records = SharedState::start(setup);
        let feature = Self { network, records };
        jobs::start(setup, &feature, WatchedInputs::default());
        feature
    }

    pub fn watch(&self) -> watch::Receiver<Versioned<Records>> {
        self.records.watch()
    }

    /// The names of the last certificate, and its key and chain in PEM.
    pub fn certificate(&self) -> Option<(Vec<String>, String)> {
        let names = self.kept(NAMES)?.split(' ').map(str::to_owned).collect();
        Some((names, self.kept(KEY_AND_CHAIN)?))
    }

    /// The state of the order, if one is configured.
    pub fn status(&self) -> Option<RemoteServer> {
        self.rows().pop()
    }

    fn kept(&self, name: &str) -> Option<String> {
        self.records.get().value.get(JOB)?.kept.get(name).cloned()
    }

    fn keep(&self, values: [(&str, String); 2]) {
        let values = values.map(|(name, value)| (name.to_owned(), value));
        self.records
            .update(|all| all.entry(JOB.to_owned()).or_default().kept.extend(values));
    }

    async fn order(self, settings: valid::Acme) -> Result<Success> {
        let network: Arc<dyn Network> = Arc::new(self.network.clone());
        let account_settings = digest((&settings.url, &settings.contact));
        if self.kept(ACCOUNT_SETTINGS).as_ref() != Some(&account_settings) {
            let account = remote::acme::create_account(&network, &settings).await?;
            self.keep([(ACCOUNT, account), (ACCOUNT_SETTINGS, account_settings)]);
        }
        let (account, clock) = (
            self.kept(ACCOUNT).unwrap_or_default(),
            self.network.node.clock,
        );
        let server = ChallengeServer::default();
        let serve = |token: &str, response| server.add(token, response);
        // Cancel safe: the end of either ends the attempt.
        let pem = tokio::select! {
            issued = remote::acme::order(&network, &settings, (&account, clock.unix_millis() / 1_000), serve) => issued,
            Err(error) = server.run(&self.network.link) => Err(error.context("cannot listen on port 80")),
        };
        if pem
            .as_ref()
            .is_err_and(anyhow::Error::is::<remote::acme::AccountRefused>)
        {
            self.keep([(ACCOUNT, String::new()), (ACCOUNT_SETTINGS, String::new())]);
        }
        let pem = pem?;
        ops::web::acceptor_for(pem.as_bytes(), None)
            .map_err(|it| anyhow::anyhow!("the certificate is unusable: {it}"))?;
        let validity = Certificate::all_from_pem(pem.as_bytes())?
            .first()
            .context("there is no certificate")?
            .validity();
        self.keep([(KEY_AND_CHAIN, pem), (NAMES, settings.host_names.join(" "))]);
        // Counting from now keeps a wrong clock from ordering again and again.
        let lifetime_s = validity
            .not_after_unix_s
            .saturating_sub(validity.not_before_unix_s);
        let until = std::time::UNIX_EPOCH + Duration::from_secs(validity.not_after_unix_s);
        Ok(Success {
            detail: format!(
                "{} until {}",
                settings.host_names.join(", "),
                humantime::format_rfc3339_seconds(until)
            ),
            repeat_unix_ms: Some(clock.unix_millis() + lifetime_s * 2_000 / 3),
        })
    }
}

impl JobSource for Acme {
    const RUNNER_NAME: &'static str = "ACME";
    const ALARM: AlarmKind = AlarmKind::AcmeFailed;
    const TIME_LIMIT: Duration = Duration::from_mins(4);

    fn jobs(&self) -> BTreeMap<String, Job> {
        let node = &self.network.node;
        let valid = node.valid_config();
        let settings = valid
            .router(&node.identity.router)
            .and_then(|it| it.api.acme.as_ref());
        let job = settings.map(|it| Job {
            goal: Some(digest((&it.url, &it.host_names))),
            settings: digest((it, it.nsupdate.as_ref().map(|it| &it.secret.0))),
            run: Box::pin(self.clone().order(it.clone())),
        });
        job.map(|it| (JOB.to_owned(), it)).into_iter().collect()
    }

    fn records(&self) -> &SharedState<Self> {
        &self.records
    }
}
