//! Shell commands that navigate the configuration tree and edit the candidate.

use config::edit::{Edit, End, MoveTarget, Path, PathError, Reach};
use config::schema::Leaf;
use serde_json::json;

use super::draft::Draft;
use super::line::Line;
use super::{LineError, Outcome, Shell, cannot, said};

/// Why `show config generated` and `override-generated` find nothing.
const NOTHING_GENERATED: &str = "no generated configuration at this path: only adjacencies derived from neighborhoods are generated";

impl Shell {
    /// Follows a line that begins with a word of the block that was entered, or that shows a part of a configuration.
    pub(super) async fn follow_path(&mut self, line: &Line) -> Option<Outcome> {
        let (here, words) = (self.context.last().cloned(), &line.words);
        let is_known = |word: &str| {
            here.as_ref()
                .is_some_and(|here| here.branch().words().any(|known| known == word))
        };
        let keywords: Vec<_> = words.iter().map(|it| it.to_ascii_lowercase()).collect();
        let plain: Vec<_> = keywords.iter().map(String::as_str).collect();
        let (from, first, which) = match plain.as_slice() {
            [word, ..] if is_known(word) => return Some(self.enter(self.here(), words, 0).await),
            ["config" | "configure", ..] => {
                return Some(self.enter(Path::default(), words, 1).await);
            }
            [
                "show",
                "config",
                which @ ("running" | "candidate" | "generated"),
                ..,
            ] => (Path::default(), 3, *which),
            ["show"] => (here?, 1, "candidate"),
            ["show", word, ..] if is_known(word) => (self.here(), 1, "candidate"),
            _ => return None,
        };
        Some(
            self.show_part(which, reach(&from, words, first), line)
                .await,
        )
    }

    /// What `found` names in the configuration that is called `which`.
    async fn show_part(
        &mut self,
        which: &str,
        found: Result<Reach, PathError>,
        line: &Line,
    ) -> Outcome {
        let Reach { path, end, used } = found?;
        nothing_behind(&path, &end, &line.words, used)?;
        let tree = match which {
            "running" => Draft::fetch(&self.socket).await?.candidate,
            "generated" => self.draft().await?.candidate.generated(&path),
            _ => self.draft().await?.candidate.hidden(),
        };
        match end {
            _ if which == "generated" && tree.is_empty() => {
                said(format!("# {NOTHING_GENERATED}\n"))
            }
            _ if line.wants_json() => {
                let block = config::json::write_at(&tree, &path).map_err(cannot)?;
                let part = |name: &str| json!({ name: block.get(name) });
                let object = match end {
                    End::Block | End::Key(_) => block.clone(),
                    End::Leaf(leaf) => part(leaf.name),
                    End::List(list, _) => part(list.name),
                };
                said(format!("{object}\n"))
            }
            End::Block | End::Key(_) => said(tree.render_at(&path).map_err(cannot)?),
            End::Leaf(leaf) => said(values(leaf, &tree.values(&path, leaf))),
            End::List(list, _) => {
                let entries = tree
                    .keys(&path, list)
                    .into_iter()
                    .map(|keys| [vec![list.name.to_owned()], keys].concat());
                said(
                    entries
                        .filter_map(|words| tree.render_at(&path.follow(&words).ok()?.path).ok())
                        .collect::<String>(),
                )
            }
        }
    }

    /// Enters the block, or sets the value, that `words` name from their `first` on.
    pub(super) async fn enter(&mut self, from: Path, words: &[String], first: usize) -> Outcome {
        let Reach { path, end, used } = reach(&from, words, first)?;
        let value = |what: &str| match words.get(used..).unwrap_or_default() {
            [value] => Ok(value.clone()),
            [] => Err(PathError {
                word: used,
                reason: format!("missing value: {what}"),
            }),
            _ => Err(PathError {
                word: used + 1,
                reason: "expected one value; quote a value that contains spaces".to_owned(),
            }),
        };
        match end {
            End::Leaf(leaf) => {
                let value = match words.get(used..) {
                    Some([number, unit]) if let Some(value) = leaf.quantity(number, unit) => value,
                    _ => value(&leaf.kind.describe())?,
                };
                // A line of 'show config' that is pasted keeps the secret that is there.
                if !(leaf.kind.is_secret() && value == config::secrets::HIDDEN) {
                    PathError::check(leaf, &value, used)?;
                } else if !self.draft().await?.candidate.values(&path, leaf).is_empty() {
                    return said("");
                }
                self.apply(&Edit::Set(path, leaf, value)).await
            }
            End::Key(index) => {
                let own = path
                    .steps()
                    .last()
                    .and_then(|step| step.branch.keys.get(index).zip(step.keys.get(index)));
                if let Some((leaf, own)) = own
                    && leaf.standard(&value(own)?) != *own
                {
                    let reason =
                        format!("this entry is {own}: clone it and delete it to rename it");
                    return Err(PathError { word: used, reason }.into());
                }
                self.apply(&Edit::Create(path)).await
            }
            End::Block | End::List(..) => {
                whole(&path, &end, words, used)?;
                self.apply(&Edit::Create(path.clone())).await?;
                self.context.push(path.without_values());
                said("")
            }
        }
    }

    pub(super) async fn delete(&mut self, words: &[String]) -> Outcome {
        let Reach { path, end, used } = self.operand(words)?;
        if let End::Leaf(leaf) = end {
            nothing_behind(&path, &end, words, used + 1)?;
            return self
                .apply(&Edit::Unset(path, leaf, words.get(used).cloned()))
                .await;
        }
        whole(&path, &end, words, used)?;
        if used == 1 {
            return Err(PathError::unknown(words, used, path.branch().words()).into());
        }
        self.apply(&Edit::Delete(path.clone())).await?;
        // Nobody stays in a block that has gone.
        self.context.retain(|entered| !entered.is_within(&path));
        said("")
    }

    pub(super) async fn copy(&mut self, words: &[String]) -> Outcome {
        // The new keys may be any words, also such as the entry has in it: the path is what leaves room for them.
        let mut found = self.operand(words)?;
        for keys in 1..=2 {
            let shorter = self.operand(
                words
                    .get(..words.len().saturating_sub(keys))
                    .unwrap_or_default(),
            );
            if let Some(reach) = shorter.ok().filter(|it| {
                it.path.branch().keys.len() == keys
                    && it.used + keys == words.len()
                    && matches!(it.end, End::Block)
            }) {
                found = reach;
            }
        }
        let keys = keys_at(&found, words, found.used)?;
        let candidate = &mut self.draft().await?.candidate;
        candidate.copy(&found.path, keys).map_err(cannot)?;
        let has_secrets = candidate
            .render_at(&found.path)
            .is_ok_and(|it| it.contains(config::secrets::HIDDEN));
        said(if has_secrets {
            "Secrets were not copied: set new ones.\n"
        } else {
            ""
        })
    }

    pub(super) async fn shift(&mut self, words: &[String]) -> Outcome {
        let found = self.operand(words)?;
        let (used, is_last) = (found.used, found.used + 1 == words.len());
        let whither = match words.get(used).map(|it| it.to_ascii_lowercase()).as_deref() {
            Some("first") if is_last => MoveTarget::First,
            Some("last") if is_last => MoveTarget::Last,
            Some("before") => MoveTarget::Before(keys_at(&found, words, used + 1)?),
            Some("after") => MoveTarget::After(keys_at(&found, words, used + 1)?),
            _ => return Err(PathError::unknown(words, used, WHITHER).into()),
        };
        entry(&found)?;
        self.apply(&Edit::Move(found.path, whither)).await
    }

    pub(super) async fn override_generated(&mut self, words: &[String]) -> Outcome {
        let Reach { path, end, used } = self.operand(words)?;
        whole(&path, &end, words, used)?;
        let typed = self.draft().await?.candidate.override_generated(&path);
        if typed.is_empty() {
            return Err(cannot(NOTHING_GENERATED));
        }
        let lines: String = typed
            .iter()
            .flat_map(|it| ["  ".to_owned(), it.to_string(), "\n".to_owned()])
            .collect();
        said(format!(
            "Copied to the candidate. These entries override their neighborhoods until you delete them:\n{lines}"
        ))
    }

    pub(super) fn up(&mut self) -> Outcome {
        if let Some((here, depth)) = self
            .context
            .pop()
            .and_then(|here| Some((here.clone(), here.steps().len().checked_sub(1)?)))
        {
            self.context.retain(|entered| entered.steps().len() < depth);
            self.context.push(here.up_to(depth));
        }
        said("")
    }

    pub(super) async fn apply(&mut self, edit: &Edit) -> Outcome {
        self.draft().await?.candidate.apply(edit).map_err(cannot)?;
        said("")
    }

    /// What the words behind a command name: from the top if they begin with `config`.
    pub(super) fn operand(&self, words: &[String]) -> Result<Reach, PathError> {
        match words.get(1).map(|it| it.to_ascii_lowercase()).as_deref() {
            Some("config") => reach(&Path::default(), words, 2),
            _ => reach(&self.here(), words, 1),
        }
    }
}

/// Where an entry can be moved.
pub(super) const WHITHER: [&str; 4] = ["first", "last", "before", "after"];

/// [`Path::follow`] from the `first` of `words` on, with indices into all of them.
pub(super) fn reach(from: &Path, words: &[String], first: usize) -> Result<Reach, PathError> {
    match from.follow(words.get(first..).unwrap_or_default()) {
        Ok(reach) => Ok(Reach {
            used: reach.used + first,
            ..reach
        }),
        Err(misread) => Err(PathError {
            word: misread.word + first,
            ..misread
        }),
    }
}

fn nothing_behind(path: &Path, end: &End, words: &[String], used: usize) -> Result<(), PathError> {
    if used >= words.len() {
        return Ok(());
    }
    let known: Vec<_> = path
        .branch()
        .words()
        .filter(|_| matches!(end, End::Block))
        .collect();
    Err(PathError::unknown(words, used, known))
}

/// The words name a block, and no more.
fn whole(path: &Path, end: &End, words: &[String], used: usize) -> Result<(), PathError> {
    match end {
        End::Block => nothing_behind(path, end, words, used),
        End::List(list, keys) => {
            let key = list.keys.get(keys.len()).map_or("key", |key| key.name);
            Err(PathError {
                word: used,
                reason: format!("the {key} of the {} is missing", list.name),
            })
        }
        End::Leaf(_) | End::Key(_) => Err(PathError {
            word: used - 1,
            reason: "expected a list entry, not a setting inside it".to_owned(),
        }),
    }
}

fn entry(found: &Reach) -> Result<(), PathError> {
    whole(&found.path, &found.end, &[], found.used)?;
    if found.path.branch().keys.is_empty() {
        return Err(PathError {
            word: found.used,
            reason: "expected a list entry, such as: service web".to_owned(),
        });
    }
    Ok(())
}

/// The keys of another entry of the list that `found` is in: all words from the `first` on.
fn keys_at(found: &Reach, words: &[String], first: usize) -> Result<Vec<String>, LineError> {
    entry(found)?;
    let (leaves, keys) = (
        found.path.branch().keys,
        words.get(first..).unwrap_or_default(),
    );
    if leaves.len() != keys.len() {
        let names: Vec<_> = leaves.iter().map(|leaf| leaf.name).collect();
        return Err(PathError {
            word: first,
            reason: format!("expected the {} of the other entry", names.join(" and ")),
        }
        .into());
    }
    for ((leaf, key), index) in leaves.iter().zip(keys).zip(first..) {
        PathError::check(leaf, key, index)?;
    }
    Ok(leaves
        .iter()
        .zip(keys)
        .map(|(leaf, key)| leaf.standard(key).into_owned())
        .collect())
}

fn values(leaf: &Leaf, typed: &[String]) -> String {
    match (typed, leaf.default_value()) {
        ([], Some(default)) => format!("{}  {default}  # by default\n", leaf.name),
        ([], None) => format!("# {} is not set\n", leaf.name),
        (typed, _) => typed
            .iter()
            .flat_map(|value| {
                [
                    leaf.name.to_owned(),
                    "  ".into(),
                    config::quote(value),
                    "\n".into(),
                ]
            })
            .collect(),
    }
}
