//! Writes a message in the form of each kind of receiver, and sends it.

use std::collections::BTreeMap;
use std::time::Duration;

use alarms::Notice;
use anyhow::{Result, anyhow};
use config::valid::{MailReceiver, Notifications, TrapReceiver, Webhook};
use context::NodeContext;
use remote::http::Request;
use remote::mail::Mail;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use types::Instant;
use types::alarm::Severity;

use crate::outbound::Outbound;

const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_NOTICES: usize = 20;
const MAX_SUBJECT_BYTES: usize = 160;

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(super) struct Message {
    /// It is the same in each attempt, so a receiver can recognize a repeated message.
    pub(super) id: String,
    unix_ms: u64,
    router: String,
    node: String,
    /// The most important first.
    notices: Vec<Notice>,
}

impl Message {
    pub(super) fn new(node: &NodeContext, mut notices: Vec<Notice>) -> Self {
        if notices.len() > MAX_NOTICES {
            let text = format!(
                "{} more changes; see 'tandem show alarms'",
                notices.drain(MAX_NOTICES..).count()
            );
            notices.push(Notice::new("alarm", Severity::Info, &text));
        }
        Self {
            id: format!("{:032x}", rand::random::<u128>()),
            unix_ms: node.clock.unix_millis(),
            router: node.identity.router.clone(),
            node: node.identity.node.clone(),
            notices,
        }
    }

    fn severity(&self) -> &'static str {
        let highest = self.notices.iter().map(|it| it.severity).max();
        highest.unwrap_or(Severity::Info).as_str()
    }

    fn event(&self) -> &str {
        self.notices.first().map_or("", |it| &it.event)
    }

    fn subject(&self) -> String {
        let first = self.notices.first().map_or("", |it| &it.message);
        let mut subject = format!("[{}] {}: {first}", self.router, self.event());
        subject.truncate(subject.floor_char_boundary(MAX_SUBJECT_BYTES));
        match self.notices.len() {
            0 | 1 => subject,
            count => format!("{subject} (and {} more)", count - 1),
        }
    }

    fn text(&self) -> String {
        let date = humantime::format_rfc3339_seconds(
            std::time::UNIX_EPOCH + Duration::from_millis(self.unix_ms),
        );
        let lines = self.notices.iter().map(|it| {
            let kind = it.alarm.as_ref().map_or_default(|kind| format!(" {kind}"));
            format!(
                "{}{kind} ({}): {}\n",
                it.event,
                it.severity.as_str(),
                it.message
            )
        });
        format!(
            "Router {}, node {}, {date}\n\n{}",
            self.router,
            self.node,
            lines.collect::<String>()
        )
    }

    fn json(&self) -> Value {
        let event = |it: &Notice| json!({ "event": it.event, "alarm": it.alarm, "severity": it.severity.as_str(), "message": it.message });
        json!({
            "id": self.id,
            "unix_ms": self.unix_ms,
            "router": self.router,
            "node": self.node,
            "severity": self.severity(),
            "subject": self.subject(),
            // Chat services display this field, and take angle brackets for links and mentions.
            "text": self.text().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"),
            "events": self.notices.iter().map(event).collect::<Value>(),
        })
    }
}

#[derive(Clone, PartialEq)]
pub(super) enum Receiver {
    Mail(MailReceiver),
    Webhook(Webhook),
    Trap(TrapReceiver),
}

impl Receiver {
    /// The configured receivers, by their kind and name.
    pub(super) fn all(settings: Notifications) -> BTreeMap<String, Self> {
        let mail = settings
            .mail
            .into_iter()
            .map(|it| (format!("mail {}", it.name), Self::Mail(it)));
        let webhooks = settings
            .webhooks
            .into_iter()
            .map(|it| (format!("webhook {}", it.name), Self::Webhook(it)));
        let traps = settings
            .traps
            .into_iter()
            .map(|it| (format!("snmp-trap {}", it.name), Self::Trap(it)));
        mail.chain(webhooks).chain(traps).collect()
    }

    pub(super) async fn deliver(
        &self,
        network: &Outbound,
        message: &Message,
    ) -> Result<(), String> {
        let result =
            tokio::time::timeout(DELIVERY_TIMEOUT, Box::pin(self.send(network, message))).await;
        let result =
            result.unwrap_or_else(|_| Err(anyhow!("no answer within {DELIVERY_TIMEOUT:?}")));
        result.map_err(|it| remote::describe(&it))
    }

    async fn send(&self, network: &Outbound, message: &Message) -> Result<()> {
        match self {
            Self::Mail(settings) => {
                let mail = Mail {
                    id: &message.id,
                    unix_ms: message.unix_ms,
                    subject: &message.subject(),
                    text: &message.text(),
                };
                remote::mail::send(network, settings, &mail).await
            }
            Self::Webhook(settings) => {
                let request =
                    Request::post(&settings.url).header("content-type", "application/json");
                let body = message.json().to_string();
                remote::http::submit(
                    network,
                    &settings.authorities,
                    (request, &settings.headers),
                    body,
                )
                .await
            }
            Self::Trap(settings) => {
                let lines: Vec<_> = message
                    .notices
                    .iter()
                    .map(|it| it.message.as_str())
                    .collect();
                let (text, uptime) = (lines.join("; "), network.node.clock.now() - Instant::START);
                let fields = [
                    &message.router,
                    &message.node,
                    message.event(),
                    message.severity(),
                    &text,
                    &message.id,
                ];
                remote::trap::send(network, settings, uptime, &fields).await
            }
        }
    }
}
