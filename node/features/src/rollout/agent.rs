//! Passes a step to `tandem-rollout.service`, because a member's own unit may neither install packages nor reboot.
//!
//! The member writes `rollout.request` in its data directory. The service writes `rollout.result` and then deletes the
//! request; `ops/packaging/rollout` has both formats. A request names no package and no command.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use context::NodeContext;
use context::peer::PeerCall;
use context::peer::server::PeerHandlers;
use runtime::files::{self, ReadAccess};
use serde::{Deserialize, Serialize};
use types::NodeId;

/// Without a request, the call only shows that the member answers it.
const STEP: PeerCall<Option<Request>, Result<Progress, String>> = PeerCall::new(29);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum Action {
    Upgrade,
    Rollback,
    Reboot,
}

impl Action {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Upgrade => "upgrade",
            Self::Rollback => "rollback",
            Self::Reboot => "reboot",
        }
    }
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub(super) struct Request {
    pub(super) id: u64,
    pub(super) action: Action,
    /// Whether an upgrade keeps the package that is already saved for a rollback.
    pub(super) keeps_saved_package: bool,
}

#[derive(Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum Progress {
    /// The service has not taken the request yet.
    Requested,
    Running(String),
    Done(String),
    /// The member already has the newest package.
    Unchanged(String),
    Failed(String),
}

/// Answers the steps for the member that has `data_directory`.
pub fn serve(handlers: &mut PeerHandlers, data_directory: &Path) {
    handlers.serve(
        STEP,
        &data_directory.to_owned(),
        |directory, request| async move { Some(answer(directory, request).await) },
    );
}

/// Starts `request` on `member` unless it has been started before, and returns its progress.
pub(super) async fn ask(
    node: &NodeContext,
    member: NodeId,
    request: Option<Request>,
) -> Result<Progress> {
    let reply = if member == node.identity.id {
        answer(node.bootstrap.data_directory.clone(), request).await
    } else {
        node.peer
            .call_member(member, STEP, request, CALL_TIMEOUT)
            .await?
    };
    reply.map_err(|it| anyhow!(it))
}

async fn answer(directory: PathBuf, request: Option<Request>) -> Result<Progress, String> {
    let Some(request) = request else {
        return Ok(Progress::Requested);
    };
    let work = tokio::task::spawn_blocking(move || submit(&directory, request));
    let result = tokio::time::timeout(CALL_TIMEOUT, work).await;
    let result = result
        .context("the disk does not answer")
        .and_then(|it| it?);
    result.map_err(|it| format!("{it:#}"))
}

fn submit(directory: &Path, request: Request) -> Result<Progress> {
    let saving = if request.keeps_saved_package {
        "keep"
    } else {
        "save"
    };
    let (file, line) = (
        directory.join("rollout.request"),
        format!("{} {} {saving}\n", request.id, request.action.as_str()),
    );
    // In this order, a request that the service takes meanwhile is seen in one of the files.
    let is_requested = files::read(&file).is_ok_and(|it| it == line);
    let result = files::read(&directory.join("rollout.result")).unwrap_or_default();
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    if let Some(progress) = read_result(&result, request, boot_id.trim()) {
        return Ok(progress);
    }
    if !is_requested {
        files::replace(&file, &line, ReadAccess::Owner)?;
    }
    Ok(Progress::Requested)
}

/// The progress that the service has recorded, if it is about `request`.
fn read_result(line: &str, request: Request, boot_id: &str) -> Option<Progress> {
    let mut fields = line.trim_end().splitn(4, ' ');
    let (id, state, written_in) = (fields.next()?, fields.next()?, fields.next()?);
    let text = fields.next().unwrap_or_default().to_owned();
    (id == request.id.to_string()).then(|| match state {
        "running" if written_in == boot_id => Progress::Running(text),
        "running" if request.action == Action::Reboot => Progress::Done("has rebooted".to_owned()),
        "running" => Progress::Failed(format!("the machine has rebooted during this step: {text}")),
        "done" => Progress::Done(text),
        "unchanged" => Progress::Unchanged(text),
        _ => Progress::Failed(text),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_counts_only_for_its_request_and_a_reboot_ends_a_running_one() {
        let read = |line, action| {
            read_result(
                line,
                Request {
                    id: 7,
                    action,
                    keeps_saved_package: false,
                },
                "now",
            )
        };
        assert_eq!(
            read("7 running now installing 1.0\n", Action::Upgrade),
            Some(Progress::Running("installing 1.0".to_owned()))
        );
        assert!(matches!(
            read("7 running then installing", Action::Upgrade),
            Some(Progress::Failed(_))
        ));
        assert!(matches!(
            read("7 running then rebooting", Action::Reboot),
            Some(Progress::Done(_))
        ));
        assert!(matches!(
            read("7 other now", Action::Reboot),
            Some(Progress::Failed(_))
        ));
        for line in ["", "7", "7 done", "77 done now 1.0"] {
            assert_eq!(read(line, Action::Upgrade), None);
        }
    }
}
