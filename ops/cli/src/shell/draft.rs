//! The shell's candidate configuration and its base revision: commit, merge, compare, import and export.

use std::collections::HashSet;
use std::path::Path;

use config::Candidate;
use config::edit::{MergeSide, diff, merge};
use config::secrets::unmask_secrets;
use proto::ops::{CompareConfigRequest, PreviewConfigRequest, ShowConfigCommittedRequest};
use serde_json::json;

use super::{LineResult, Shell, command_error, success_message};
use crate::args::{CommitOptions, ConfigureCommand, RequestOptions, RowLimit};
use crate::client::Client;
use crate::configure::{
    append_access_changes, commit_output, commit_request_from_options, configure,
    format_unseen_commit_warnings, preview_access_changes, send_commit, validation_failure_output,
};
use crate::failure::Failure;
use crate::regular_file::{is_json, read_configuration};
use crate::render::Table;
use crate::validate;

/// The name of the candidate in validation and commit messages.
const CANDIDATE_LABEL_IN_MESSAGES: &str = "the candidate";

/// The candidate configuration and the revision it is based on.
#[derive(Clone, Debug)]
pub(super) struct ConfigDraft {
    pub(super) base: u64,
    original: Candidate,
    pub(super) candidate: Candidate,
    /// Whether a commit of this draft has had an unknown outcome.
    may_be_committed: bool,
}

impl ConfigDraft {
    /// Fetches the committed configuration as an unmodified draft. It is used instead of the running one, so that a
    /// node that cannot apply the committed revision still accepts a fix.
    pub(super) async fn fetch(socket: &Path) -> Result<Self, Failure> {
        let client = Client::connect(socket, None).await?;
        let running = client.call(ShowConfigCommittedRequest {}).await?;
        let unreadable = |_| {
            Failure::command(
                "the running configuration has settings that this version of the shell does not support",
            )
        };
        let original = config::parse(&running.text).map_err(unreadable)?;
        Ok(Self {
            base: running.revision,
            candidate: original.clone(),
            original,
            may_be_committed: false,
        })
    }

    /// The edit lines of the commits up to `revision`, if this draft changes a secret. The node is queried, because
    /// fetched configurations hide the values of secrets.
    async fn committed_edits(
        &self,
        socket: &Path,
        revision: u64,
    ) -> Result<HashSet<String>, Failure> {
        let changes = diff(&self.original, &self.candidate);
        if !changes
            .iter()
            .filter_map(|it| it.edit.leaf())
            .any(|it| it.kind.is_secret() || it.kind.is_url())
        {
            return Ok(HashSet::new());
        }
        let request = CompareConfigRequest {
            old: Some(self.base),
            new: Some(revision),
        };
        let client = Client::connect(socket, None).await?;
        let changes = client.call(request).await?.changes;
        Ok(changes.into_iter().map(|it| it.line).collect())
    }

    /// Lists the edits from the base revision to the candidate, and the resulting changes in network access. With
    /// `is_reversed`, lists only the reverse edits.
    async fn compare(&self, is_reversed: bool, options: &RequestOptions) -> LineResult {
        let changes = if is_reversed {
            diff(&self.candidate, &self.original)
        } else {
            diff(&self.original, &self.candidate)
        };
        let out = if options.json {
            let changes = changes.iter().map(
                |it| json!({ "line": it.edit.to_string(), "disturbs": it.impact.to_string() }),
            );
            let object = json!({ "base": self.base, "changes": changes.collect::<Vec<_>>() });
            format!("{object}\n")
        } else {
            let edits = changes.iter().map(|it| &it.edit);
            edits.map(|it| it.to_string() + "\n").collect()
        };
        if is_reversed {
            return success_message(out);
        }
        let access = if changes.is_empty() {
            Ok(Vec::new())
        } else {
            let request = PreviewConfigRequest {
                base: Some(self.base),
                text: Some(config::render(&self.candidate.with_secrets_masked())),
                ..PreviewConfigRequest::default()
            };
            Box::pin(preview_access_changes(request, options)).await
        };
        Ok(append_access_changes(out.into(), access, options.json)?.into())
    }

    pub(super) fn is_modified(&self) -> bool {
        !self.candidate.is_identical_to(&self.original)
    }
}

impl Shell {
    /// Whether `draft` is modified or being edited, so that it must not be fetched again with other users' commits.
    pub(super) fn is_draft_modified_or_in_edit(&self, draft: &ConfigDraft) -> bool {
        draft.is_modified() || !self.block_stack.is_empty()
    }

    pub(super) async fn draft(&mut self) -> Result<&mut ConfigDraft, Failure> {
        let kept = self
            .draft
            .take()
            .filter(|draft| self.is_draft_modified_or_in_edit(draft));
        let draft = match kept {
            Some(draft) => draft,
            None => ConfigDraft::fetch(&self.socket).await?,
        };
        Ok(self.draft.insert(draft))
    }

    pub(super) async fn commit(&mut self, how: CommitOptions) -> LineResult {
        let draft = self.draft().await?;
        if !draft.is_modified() && !how.dry_run {
            return success_message(
                "There is nothing to commit. Use 'confirm' to keep an unconfirmed commit.\n",
            );
        }
        let text = config::render(&draft.candidate);
        let checked = draft.candidate.with_dummy_secrets().validate();
        let problems = checked
            .as_ref()
            .map_or_else(Vec::as_slice, config::Valid::warnings);
        // Drop the source positions: they refer to rendered text that the user has not seen.
        let without_positions = problems.iter().map(|it| config::Problem {
            at: None,
            ..it.clone()
        });
        let problems = config::Problems::from(without_positions.collect::<Vec<_>>());
        let name = Path::new(CANDIDATE_LABEL_IN_MESSAGES);
        if checked.is_err() {
            let json = how.options.json;
            return Ok(validation_failure_output(name, &problems, json)?);
        }
        let mut request = commit_request_from_options(&how);
        (request.text, request.base) = (text, Some(draft.base));
        request.is_repeat = draft.may_be_committed;
        let reply = send_commit(request, &how).await;
        draft.may_be_committed |= matches!(reply, Err(Failure::OutcomeUnknown { .. }));
        let reply = reply?;
        let stale_hint = "Your changes are kept: run 'update' to merge them";
        let mut done = commit_output(&reply, CANDIDATE_LABEL_IN_MESSAGES, &how, stale_hint)?;
        if matches!(reply.outcome.as_str(), "committed" | "unchanged") {
            let candidate = draft.candidate.with_secrets_masked();
            *draft = ConfigDraft {
                base: reply.revision,
                original: candidate.clone(),
                candidate,
                may_be_committed: false,
            };
        }
        if reply.outcome == "committed" && how.confirmed.is_some() {
            self.timed_revision = Some(reply.revision);
        }
        if problems.warning_count() > 0 {
            done.output.err += &validate::text_report(name, true, &problems);
        }
        done.output.err += &format_unseen_commit_warnings(&reply, problems.listed());
        Ok(done)
    }

    pub(super) async fn rebase_draft(&mut self, winner: Option<&str>) -> LineResult {
        let (socket, running) = (self.socket.clone(), ConfigDraft::fetch(&self.socket).await?);
        let draft = self.draft().await?;
        let committed = draft.committed_edits(&socket, running.base).await?;
        let side = if winner == Some("mine") {
            MergeSide::Ours
        } else {
            MergeSide::Theirs
        };
        let mut merged = merge(&draft.original, &draft.candidate, &running.original, side);
        merged.add_secret_conflicts(&draft.original, &draft.candidate, side, |it| {
            committed.contains(it)
        });
        if winner.is_none() && !merged.conflicts.is_empty() {
            let conflicts = merged.conflicts.into_iter();
            let rows = conflicts.map(|it| [it.path, it.base, it.ours, it.theirs]);
            let table =
                Table::with_rows(["Path", "Base", "Yours", "Running"], rows).render(RowLimit::All);
            return Err(command_error(format!(
                "conflicting changes: run 'update mine' or 'update theirs' to take one side in all of them. Changes at \
                 different places of the policy conflict if together they could allow more than either\n{}",
                table.trim_end()
            )));
        }
        *draft = ConfigDraft {
            candidate: merged.candidate,
            ..running
        };
        let changes = diff(&draft.original, &draft.candidate).len();
        success_message(format!(
            "The candidate is based on revision {} now. Uncommitted changes: {changes}; 'compare' shows them.\n",
            draft.base
        ))
    }

    pub(super) async fn compare(
        &mut self,
        words: &[String],
        options: RequestOptions,
    ) -> LineResult {
        let words: Vec<_> = words.iter().map(|it| it.to_ascii_lowercase()).collect();
        let words = words.iter().map(String::as_str);
        let words: Vec<_> = words.skip_while(|word| *word == "config").collect();
        let revision = |word: &str| {
            let usage = "compare running with candidate, or two revisions of 'show config history'";
            word.parse().map_err(|_| command_error(usage))
        };
        let (old, new) = match words.as_slice() {
            [] | ["running", "candidate"] | ["candidate", "running"] => {
                let is_reversed = words.first() == Some(&"candidate");
                return self.draft().await?.compare(is_reversed, &options).await;
            }
            [old] | [old, "running"] => (revision(old)?, None),
            [old, new] => (revision(old)?, Some(revision(new)?)),
            _ => (revision("")?, None),
        };
        let old = Some(old);
        Ok(configure(&ConfigureCommand::Compare { old, new, options }).await?)
    }

    pub(super) async fn export(&mut self, which: &str, file: &Path) -> LineResult {
        let tree = if which == "running" {
            ConfigDraft::fetch(&self.socket).await?.candidate
        } else {
            self.draft().await?.candidate.with_secrets_masked()
        };
        let text = if is_json(file) {
            format!("{:#}\n", config::json::config_to_json(&tree))
        } else {
            config::render(&tree)
        };
        std::fs::write(file, text).map_err(|error| Failure::unwritable(file, &error))?;
        success_message(format!(
            "The {which} configuration was written to {}, without secrets.\n",
            file.display()
        ))
    }

    pub(super) async fn import(&mut self, file: &Path) -> LineResult {
        // The file may be an export of this candidate, so restore the secrets that are not committed yet.
        let typed = config::render(&self.draft().await?.candidate);
        let tree = config::parse(&unmask_secrets(&read_configuration(file)?, &typed));
        let mut tree = tree.map_err(|problems| {
            command_error(validate::text_report(file, false, &problems.into()).trim_end())
        })?;
        self.block_stack.clear();
        let draft = self.draft().await?;
        if is_json(file) {
            tree.adopt_comments(&draft.candidate);
        }
        draft.candidate = tree;
        let changes = diff(&draft.original, &draft.candidate).len();
        success_message(format!(
            "The candidate was loaded from {}. Changes since revision {}: {changes}.\n",
            file.display(),
            draft.base
        ))
    }
}
