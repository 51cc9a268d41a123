//! Runs the web process, keeps its settings current and accepts its channels.

use std::io;
use std::net::TcpListener;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use runtime::daemon::{DaemonPolicy, Supervisor};
use runtime::watch;
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, timeout};

use super::channel;
use super::context::{ServerContext, ServerStatus};
use super::link::{self, HEARTBEAT_INTERVAL, ProcessSettings};
use super::listeners::ExtraListeners;
use super::tls::selector::CertificateSelector;

/// The process counts as hung after this many heartbeat intervals without a message.
const MAX_MISSED_HEARTBEATS: u32 = 6;
/// The channels that are allowed besides those of the WebSockets. It exceeds the web process's own connection limit.
const REQUEST_CHANNEL_ALLOWANCE: usize = 320;
/// File descriptors that are kept free for the data plane, the store and connections to other members.
const FDS_RESERVED_FOR_OTHER_USES: usize = 512;

const POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_secs(4),
    log_filter: |line| Some(line),
    is_warning: |_| true,
    log_failure: |why, restart_in| tracing::warn!(?restart_in, "{why}"),
};

/// The web process and the node's ends of its channels. Dropping this ends them.
pub(super) struct WebProcess {
    context: Arc<ServerContext>,
    status: watch::Sender<ServerStatus>,
    program: PathBuf,
    supervisor: Supervisor,
    control: Option<UnixStream>,
    /// The settings that the process has.
    sent: Option<ProcessSettings>,
    missed_heartbeats: u32,
    listener: TcpListener,
    extra_listeners: ExtraListeners,
    certificates: CertificateSelector,
    channels: JoinSet<()>,
    descriptor_limit: usize,
}

impl WebProcess {
    pub(super) fn new(
        context: &Arc<ServerContext>,
        status: watch::Sender<ServerStatus>,
        program: PathBuf,
        (listener, certificates): (TcpListener, CertificateSelector),
    ) -> Self {
        Self {
            context: Arc::clone(context),
            status,
            program,
            supervisor: Supervisor::new("the web process".to_owned(), POLICY, context.clock),
            control: None,
            sent: None,
            missed_heartbeats: 0,
            listener,
            extra_listeners: ExtraListeners::default(),
            certificates,
            channels: JoinSet::new(),
            descriptor_limit: runtime::resident::raise_descriptor_limit()
                .saturating_sub(FDS_RESERVED_FOR_OTHER_USES),
        }
    }

    /// Runs until it is cancelled. The open channels outlive that, so that the WebSockets can close in order.
    pub(super) async fn run(&mut self) {
        let mut configured = self.context.settings.clone();
        configured.mark_changed();
        let mut peer_certificates = self.context.certificates.peer_records.subscribe();
        let [mut retry, mut tick] =
            [super::LISTEN_RETRY_INTERVAL, HEARTBEAT_INTERVAL].map(|period| {
                let mut interval = tokio::time::interval(period);
                interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
                interval
            });
        loop {
            let start_at = self.supervisor.next_start_at();
            let message = async {
                match &self.control {
                    Some(control) => link::receive_descriptor(control).await,
                    None => std::future::pending().await,
                }
            };
            // Cancel safe: no branch consumes anything until it completes.
            tokio::select! {
                message = message => {
                    self.handle_message(message);
                    continue;
                }
                Some(_) = self.channels.join_next() => continue,
                () = self.supervisor.wait_for_exit() => drop(self.supervisor.reap_if_exited()),
                () = self.context.clock.wait_until(start_at) => self.start(),
                _ = tick.tick() => self.count_missed_heartbeat(),
                Ok(()) = configured.changed() => {}
                Ok(()) = peer_certificates.changed() => {}
                _ = retry.tick(), if self.extra_listeners.has_bind_failure() => {}
            }
            self.update().await;
        }
    }

    fn start(&mut self) {
        let start = || {
            let (own, of_process) = UnixStream::pair()?;
            let mut command = Command::new(&self.program);
            // With a process group of its own, it outlasts a Ctrl-C until the node has closed the WebSockets.
            command
                .arg0("tandem")
                .arg(link::COMMAND)
                .env_clear()
                .current_dir("/")
                .process_group(0);
            command.stdin(OwnedFd::from(of_process.into_std()?));
            (self.control, self.sent, self.missed_heartbeats) = (Some(own), None, 0);
            Ok(command)
        };
        self.supervisor.start_in_own_namespaces(start);
    }

    fn handle_message(&mut self, message: io::Result<Option<OwnedFd>>) {
        let Ok(channel) = message else {
            self.control = None;
            return;
        };
        self.missed_heartbeats = 0;
        self.set_failure(None);
        let limit = self.context.settings().hub.limits.max_connections + REQUEST_CHANNEL_ALLOWANCE;
        while self.channels.try_join_next().is_some() {}
        if let Some(channel) =
            channel.filter(|_| self.channels.len() < limit.min(self.descriptor_limit))
        {
            self.channels
                .spawn(channel::serve(Arc::clone(&self.context), channel));
        }
    }

    fn count_missed_heartbeat(&mut self) {
        self.missed_heartbeats = self.missed_heartbeats.saturating_add(1);
        if self.missed_heartbeats > MAX_MISSED_HEARTBEATS
            && self.supervisor.state().running.is_some()
        {
            self.supervisor
                .kill_and_schedule_restart("does not respond".to_owned());
        }
    }

    fn set_failure(&self, failure: Option<String>) {
        if self.status.get().process_failure != failure {
            self.status.send_modify(|it| it.process_failure = failure);
        }
    }

    /// Applies the settings to the listeners and the certificates, and passes any change to the process.
    async fn update(&mut self) {
        let settings = self.context.settings();
        self.certificates
            .refresh(Arc::clone(&settings), self.context.clock);
        if self
            .extra_listeners
            .sync_with(&settings.extra_listen_addresses)
        {
            self.sent = None;
        }
        let state = self.supervisor.state();
        if state.running.is_none() {
            self.control = None;
            self.set_failure(
                state
                    .last_failure
                    .as_ref()
                    .map(|(_, why)| format!("the web process {why}")),
            );
        }
        let listeners: Vec<_> = self
            .extra_listeners
            .open()
            .map(|it| it.1)
            .chain([&self.listener])
            .collect();
        let wanted = ProcessSettings {
            listener_count: listeners.len(),
            keys_and_chains: self.certificates.keys_and_chains(),
            named_certificate: settings.certificates.named.clone(),
            trust_pem: Option::as_ref(&self.context.certificates.status.get())
                .map_or_default(super::CertificateStatus::trust_pem),
            allowed_origins: settings.allowed_origins.clone(),
            max_requests_per_second: settings.max_requests_per_second,
            max_websockets: settings.hub.limits.max_connections,
            trusted_prefixes: settings.hub.limits.limit_exempt_prefixes.clone(),
            websocket_endpoints: settings.hub.endpoints.clone(),
            offers_openid: settings.offers_openid,
        };
        let Some(control) = self
            .control
            .as_mut()
            .filter(|_| self.sent.as_ref() != Some(&wanted))
        else {
            return;
        };
        let send = async {
            link::send(control, &wanted).await?;
            for listener in listeners {
                link::send_descriptor(control, Some(listener.as_fd())).await?;
            }
            io::Result::Ok(())
        };
        if matches!(timeout(HEARTBEAT_INTERVAL, send).await, Ok(Ok(()))) {
            self.sent = Some(wanted);
        } else {
            // The process exits when its control socket closes.
            self.control = None;
        }
    }
}
