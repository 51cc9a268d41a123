//! The shell's candidate configuration and its base revision: commit, merge, compare, import and export.

use std::path::Path;

use config::Candidate;
use config::edit::{Conflict, Edit, Side, diff, merge};
use config::schema::Leaf;
use config::secrets::{HIDDEN, restore};
use proto::ops::{
    CommitConfigRequest, CompareConfigRequest, PreviewConfigRequest, ShowConfigCommittedRequest,
};
use serde_json::json;

use super::{Outcome, Shell, cannot, said};
use crate::args::{CommitOptions, ConfigureCommand, RequestOptions, Rows};
use crate::client::Client;
use crate::configure::{
    Committed, configure, invalid, other_warnings, preview_access, request, send, told, with_access,
};
use crate::failure::Failure;
use crate::regular_file::{configuration_in, is_json};
use crate::render::Table;
use crate::validate;

/// What problems call it.
const NAME: &str = "the candidate";

/// The candidate configuration and the revision it is based on.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    base: u64,
    original: Candidate,
    pub(super) candidate: Candidate,
}

impl Draft {
    /// What is agreed on at `socket`, unchanged. A node that cannot run it needs a commit more than any.
    pub(super) async fn fetch(socket: &Path) -> Result<Self, Failure> {
        let client = Client::connect(socket, None).await?;
        let running = client
            .manage(|mut node| async move {
                node.show_config_committed(ShowConfigCommittedRequest {})
                    .await
            })
            .await?;
        let unreadable = |_| {
            Failure::Cannot(
                "the running configuration has settings that this version of the shell does not support"
                    .to_owned(),
            )
        };
        let original = config::parse(&running.text).map_err(unreadable)?;
        Ok(Self {
            base: running.revision,
            candidate: original.clone(),
            original,
        })
    }

    /// The secrets that were typed here, and that others have changed until `revision`: both versions of those read the same
    /// here, and only the node can tell.
    async fn crossed_secrets(
        &self,
        socket: &Path,
        revision: u64,
    ) -> Result<Vec<(config::edit::Path, &'static Leaf)>, Failure> {
        let mut typed: Vec<_> = diff(&self.original, &self.candidate)
            .into_iter()
            .map(|it| it.edit)
            .collect();
        typed.retain(|edit| matches!(edit, Edit::Set(path, leaf, _) if leaf.kind.is_secret() && !self.original.values(path, leaf).is_empty()));
        if !typed.is_empty() {
            let request = CompareConfigRequest {
                old: Some(self.base),
                new: Some(revision),
            };
            let client = Client::connect(socket, None).await?;
            let theirs = client
                .manage(|mut node| async move { node.compare_config(request).await })
                .await?
                .changes;
            typed.retain(|edit| theirs.iter().any(|change| change.line == edit.to_string()));
        }
        Ok(typed
            .iter()
            .filter_map(|edit| Some((edit.path().clone(), edit.leaf()?)))
            .collect())
    }

    /// The edits from the base to the candidate with their access difference, or only the edits back.
    async fn compare(&self, is_reversed: bool, options: &RequestOptions) -> Outcome {
        let changes = if is_reversed {
            diff(&self.candidate, &self.original)
        } else {
            diff(&self.original, &self.candidate)
        };
        let out = if options.json {
            let changes = changes.iter().map(
                |it| json!({ "line": it.edit.to_string(), "disturbs": it.disturbs.to_string() }),
            );
            let object = json!({ "base": self.base, "changes": changes.collect::<Vec<_>>() });
            format!("{object}\n")
        } else {
            changes
                .iter()
                .map(|it| it.edit.to_string() + "\n")
                .collect()
        };
        if is_reversed {
            return said(out);
        }
        let access = if changes.is_empty() {
            Ok(Vec::new())
        } else {
            let request = PreviewConfigRequest {
                base: Some(self.base),
                text: Some(config::render(&self.candidate.hidden())),
                ..PreviewConfigRequest::default()
            };
            Box::pin(preview_access(request, options)).await
        };
        let page = with_access(out.into(), access, options.json)?;
        Ok(Committed { exit: 0, page })
    }

    pub(super) fn is_modified(&self) -> bool {
        self.candidate != self.original
    }
}

impl Shell {
    /// One that has no changes follows what others commit.
    pub(super) async fn draft(&mut self) -> Result<&mut Draft, Failure> {
        let kept = self
            .draft
            .take()
            .filter(|draft| draft.is_modified() || !self.context.is_empty());
        let draft = match kept {
            Some(draft) => draft,
            None => Draft::fetch(&self.socket).await?,
        };
        Ok(self.draft.insert(draft))
    }

    pub(super) async fn commit(&mut self, how: CommitOptions) -> Outcome {
        let draft = self.draft().await?;
        if !draft.is_modified() && !how.dry_run {
            return said(
                "There is nothing to commit. Use 'confirm' to keep an unconfirmed commit.\n",
            );
        }
        let text = config::render(&draft.candidate);
        let checked = draft.candidate.with_placeholders().validate();
        let problems = checked
            .as_ref()
            .map_or_else(Vec::as_slice, config::Valid::warnings);
        // Lines of a text that nobody has seen say nothing.
        let placeless = problems.iter().map(|it| config::Problem {
            at: None,
            ..it.clone()
        });
        let problems = config::Problems::from(placeless.collect::<Vec<_>>());
        if checked.is_err() {
            return Ok(invalid(Path::new(NAME), &problems, how.options.json)?);
        }
        let reply = send(
            CommitConfigRequest {
                text,
                base: Some(draft.base),
                ..request(&how)
            },
            &how,
        )
        .await?;
        let mut done = told(
            &reply,
            NAME,
            &how,
            "Your changes are kept: run 'update' to merge them",
        )?;
        if reply.outcome == "committed" {
            let candidate = draft.candidate.hidden();
            *draft = Draft {
                base: reply.revision,
                original: candidate.clone(),
                candidate,
            };
        }
        if problems.warnings() > 0 {
            done.page.err += &validate::people(Path::new(NAME), true, &problems);
        }
        done.page.err += &other_warnings(&reply, problems.listed());
        Ok(done)
    }

    pub(super) async fn update(&mut self, winner: Option<&str>) -> Outcome {
        let (socket, running) = (self.socket.clone(), Draft::fetch(&self.socket).await?);
        let draft = self.draft().await?;
        let secrets = draft.crossed_secrets(&socket, running.base).await?;
        let side = if winner == Some("mine") {
            Side::Ours
        } else {
            Side::Theirs
        };
        let mut merged = merge(&draft.original, &draft.candidate, &running.original, side);
        for (path, leaf) in secrets {
            let [base, ours, theirs] =
                [HIDDEN, "(a new secret)", "(a new secret)"].map(str::to_owned);
            merged.conflicts.push(Conflict {
                path: format!("{path} {}", leaf.name),
                base,
                ours,
                theirs,
            });
            if side == Side::Theirs {
                merged
                    .candidate
                    .apply(&Edit::Set(path, leaf, HIDDEN.to_owned()))
                    .map_err(cannot)?;
            }
        }
        if winner.is_none() && !merged.conflicts.is_empty() {
            let rows = merged
                .conflicts
                .into_iter()
                .map(|it| [it.path, it.base, it.ours, it.theirs]);
            let table =
                Table::with_rows(["Path", "Base", "Yours", "Running"], rows).render(Rows::All);
            return Err(cannot(format!(
                "conflicting changes: run 'update mine' or 'update theirs'\n{}",
                table.trim_end()
            )));
        }
        *draft = Draft {
            candidate: merged.candidate,
            ..running
        };
        let changes = diff(&draft.original, &draft.candidate).len();
        said(format!(
            "The candidate is based on revision {} now. Uncommitted changes: {changes}; 'compare' shows them.\n",
            draft.base
        ))
    }

    pub(super) async fn compare(&mut self, words: &[String], options: RequestOptions) -> Outcome {
        let words: Vec<_> = words.iter().map(|it| it.to_ascii_lowercase()).collect();
        let words: Vec<_> = words
            .iter()
            .map(String::as_str)
            .skip_while(|word| *word == "config")
            .collect();
        let revision = |word: &str| {
            word.parse().map_err(|_| {
                cannot("compare running with candidate, or two revisions of 'show config history'")
            })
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
        Ok(configure(&ConfigureCommand::Compare {
            old: Some(old),
            new,
            options,
        })
        .await?)
    }

    pub(super) async fn export(&mut self, which: &str, file: &Path) -> Outcome {
        let tree = if which == "running" {
            Draft::fetch(&self.socket).await?.candidate
        } else {
            self.draft().await?.candidate.hidden()
        };
        let text = if is_json(file) {
            format!("{:#}\n", config::json::write(&tree))
        } else {
            config::render(&tree)
        };
        std::fs::write(file, text)
            .map_err(|error| cannot(format!("cannot write {}: {error}", file.display())))?;
        said(format!(
            "The {which} configuration was written to {}, without secrets.\n",
            file.display()
        ))
    }

    pub(super) async fn import(&mut self, file: &Path) -> Outcome {
        // It may be an export of this candidate, which has secrets that the cluster lacks.
        let typed = config::render(&self.draft().await?.candidate);
        let tree = config::parse(&restore(&configuration_in(file)?, &typed));
        let tree = tree.map_err(|problems| {
            cannot(validate::people(file, false, &problems.into()).trim_end())
        })?;
        self.context.clear();
        let draft = self.draft().await?;
        draft.candidate = tree;
        let changes = diff(&draft.original, &draft.candidate).len();
        said(format!(
            "The candidate was loaded from {}. Changes since revision {}: {changes}.\n",
            file.display(),
            draft.base
        ))
    }
}
