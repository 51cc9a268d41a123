//! Shell commands that navigate the configuration tree and edit the candidate.

use config::edit::{Edit, MoveTarget, Path, PathEnd, PathError, ResolvedPath};
use config::schema::Leaf;
use serde_json::json;

use super::draft::ConfigDraft;
use super::line::ShellLine;
use super::{LineError, LineResult, Shell, command_error, success_message};
use crate::view::verb_of_flat_form;

/// The message for a path at which `show config generated` or `override-generated` finds nothing.
const NO_GENERATED_CONFIG_MSG: &str = "no generated configuration at this path: only adjacencies derived from neighborhoods are generated";

impl Shell {
    /// Executes a line that starts with a configuration path, or that shows part of a configuration. Returns `None` for
    /// other commands.
    pub(super) async fn execute_if_config_path(&mut self, line: &ShellLine) -> Option<LineResult> {
        let (here, words) = (self.block_stack.last().cloned(), &line.words);
        let is_known = |word: &str| {
            here.as_ref()
                .is_some_and(|here| here.branch().keywords().any(|known| known == word))
        };
        let keywords: Vec<_> = words.iter().map(|it| it.to_ascii_lowercase()).collect();
        let plain: Vec<_> = keywords.iter().map(String::as_str).collect();
        let (from, first, which) = match plain.as_slice() {
            // A statement of a routing policy has a block named `set`.
            ["set", word, ..] if !is_known("set") || is_known(word) || *word == "authority" => {
                return Some(self.set(words).await);
            }
            [word, ..] if is_known(word) => {
                return Some(self.enter_or_set(self.current_path(), words, 0).await);
            }
            ["config" | "configure", ..] => {
                return Some(self.enter_or_set(Path::default(), words, 1).await);
            }
            [
                "show",
                "config" | "configuration",
                which @ ("running" | "candidate" | "generated"),
                ..,
            ] => (Path::default(), 3, *which),
            ["show"] | ["show", "flat" | "commands"] => (here?, 1, "candidate"),
            ["show", word, ..] if is_known(word) => (self.current_path(), 1, "candidate"),
            _ => return None,
        };
        Some(self.show_subtree(which, (&from, first), line).await)
    }

    /// Prints a subtree of the configuration `which`: running, candidate or generated.
    async fn show_subtree(
        &mut self,
        which: &str,
        (from, first): (&Path, usize),
        line: &ShellLine,
    ) -> LineResult {
        let mut tree = match which {
            "running" => ConfigDraft::fetch(&self.socket).await?.candidate,
            "generated" => self.draft().await?.candidate.clone(),
            _ => self.draft().await?.candidate.with_secrets_masked(),
        };
        let found = tree.resolve_short_path(from, &line.words, first)?;
        let verb = line
            .words
            .get(found.tokens_used)
            .and_then(|it| verb_of_flat_form(it));
        expect_no_more_words(
            &found,
            &line.words,
            found.tokens_used + usize::from(verb.is_some()),
        )?;
        let ResolvedPath {
            path, final_item, ..
        } = found;
        if which == "generated" {
            tree = tree.generated_adjacency_config(&path);
        }
        let render_at = |path: &Path| match verb {
            Some(verb) => tree.render_flat_at(path, verb),
            None => tree.render_at(path),
        };
        match final_item {
            _ if which == "generated" && tree.is_empty() => {
                success_message(format!("# {NO_GENERATED_CONFIG_MSG}\n"))
            }
            _ if line.wants_json() => {
                let block = config::json::subtree_to_json(&tree, &path).map_err(command_error)?;
                let part = |name: &str| json!({ name: block.get(name) });
                let object = match final_item {
                    PathEnd::Block | PathEnd::Key(_) => block.clone(),
                    PathEnd::Leaf(leaf) => part(leaf.name),
                    PathEnd::List(list, _) => part(list.name),
                };
                success_message(format!("{object}\n"))
            }
            PathEnd::Block | PathEnd::Key(_) => {
                success_message(render_at(&path).map_err(command_error)?)
            }
            PathEnd::Leaf(leaf) => {
                success_message(format_leaf_values(leaf, &tree.values(&path, leaf)))
            }
            PathEnd::List(list, _) => {
                let entries = tree.list_entry_keys(&path, list).into_iter();
                let entries = entries.map(|keys| [vec![list.name.to_owned()], keys].concat());
                let render =
                    |words: Vec<String>| render_at(&path.resolve_words(&words).ok()?.path).ok();
                success_message(entries.filter_map(render).collect::<String>())
            }
        }
    }

    /// Enters the block or sets the value that `words[first..]` name, relative to `from`.
    pub(super) async fn enter_or_set(
        &mut self,
        from: Path,
        words: &[String],
        first: usize,
    ) -> LineResult {
        let found = from.resolve_words_from(words, first)?;
        if matches!(found.final_item, PathEnd::Block | PathEnd::List(..)) {
            expect_block(&found, words)?;
        }
        let (path, used) = (found.path, found.tokens_used);
        let value = |what: &str| match words.get(used..).unwrap_or_default() {
            [value] => Ok(value.clone()),
            [] => Err(error_at(used, format!("missing value: {what}"))),
            _ => Err(error_at(
                used + 1,
                "expected one value; quote a value that contains spaces",
            )),
        };
        match found.final_item {
            PathEnd::Leaf(leaf) => {
                let value = match words.get(used..) {
                    Some([number, unit])
                        if let Some(value) = leaf.convert_to_own_unit(number, unit) =>
                    {
                        value
                    }
                    _ => value(&leaf.kind.describe())?,
                };
                // A hidden secret pasted from `show config` keeps the existing value.
                if !(leaf.kind.is_secret() && value == config::secrets::SECRET_MASK) {
                    PathError::check_leaf_value(leaf, &value, used)?;
                } else if !self.draft().await?.candidate.values(&path, leaf).is_empty() {
                    return success_message("");
                }
                self.apply(&Edit::Set(path, leaf, value)).await
            }
            PathEnd::Key(index) => {
                let step = path.steps().last();
                let own =
                    step.and_then(|step| step.branch.keys.get(index).zip(step.keys.get(index)));
                if let Some((leaf, own)) = own
                    && leaf.standard_spelling(&value(own)?) != *own
                {
                    let reason =
                        format!("this entry is {own}: clone it and delete it to rename it");
                    return Err(error_at(used, reason).into());
                }
                self.apply(&Edit::Create(path)).await
            }
            PathEnd::Block | PathEnd::List(..) => {
                self.apply(&Edit::Create(path.clone())).await?;
                self.block_stack.push(path.without_key_suffixes());
                success_message("")
            }
        }
    }

    /// Applies all settings of a `set` line, or none.
    pub(super) async fn set(&mut self, words: &[String]) -> LineResult {
        let (from, first) = path_operand_start(self.current_path(), words);
        if let [_, word, rest @ ..] = words
            && word.eq_ignore_ascii_case("password")
            && from.branch().item(word).is_none()
        {
            return match rest {
                [user] => self.set_password(user.clone()).await,
                _ => Err(error_at(
                    2,
                    "expected only a user name; the shell asks for the password",
                )
                .into()),
            };
        }
        if words.len() <= first {
            return Err(error_at(
                first,
                "expected a path and its settings; 'set ?' lists them",
            )
            .into());
        }
        let candidate = &mut self.draft().await?.candidate;
        let line = candidate.parse_set_line(&from, words, first)?;
        if let PathEnd::Leaf(leaf) = line.end.final_item {
            return Err(error_at(
                words.len(),
                format!("missing value: {}", leaf.kind.describe()),
            )
            .into());
        }
        expect_block(&line.end, words)?;
        for edit in &line.edits {
            candidate.apply(edit).map_err(command_error)?;
        }
        success_message("")
    }

    pub(super) async fn delete(&mut self, words: &[String]) -> LineResult {
        let found = self.resolve_path_operand(words).await?;
        let (path, used) = (&found.path, found.tokens_used);
        if let PathEnd::Leaf(leaf) = found.final_item {
            expect_no_more_words(&found, words, used + 1)?;
            let value = words.get(used).cloned();
            return self.apply(&Edit::Unset(found.path, leaf, value)).await;
        }
        expect_block(&found, words)?;
        if used == 1 {
            return Err(PathError::unknown_keyword(words, used, path.branch().keywords()).into());
        }
        self.apply(&Edit::Delete(path.clone())).await?;
        // Leave any entered block that was deleted.
        self.block_stack.retain(|entered| !entered.is_within(path));
        success_message("")
    }

    pub(super) async fn clone_entry(&mut self, words: &[String]) -> LineResult {
        // A new key may equal a keyword of the entry, so prefer the path that leaves exactly the new keys at the end of
        // the line.
        let mut found = self.resolve_path_operand(words).await;
        for keys in 1..=2 {
            let before_keys = words.get(..words.len().saturating_sub(keys));
            let shorter = self
                .resolve_path_operand(before_keys.unwrap_or_default())
                .await;
            if let Some(resolved) = shorter.ok().filter(|it| {
                it.path.branch().keys.len() == keys
                    && it.tokens_used + keys == words.len()
                    && matches!(it.final_item, PathEnd::Block)
            }) {
                found = Ok(resolved);
            }
        }
        let found = found?;
        let keys = parse_keys_of_other_list_entry(&found, words, found.tokens_used)?;
        let candidate = &mut self.draft().await?.candidate;
        candidate
            .copy_entry(&found.path, keys)
            .map_err(command_error)?;
        let has_secrets = candidate
            .render_at(&found.path)
            .is_ok_and(|it| it.contains(&format!(" {}", config::secrets::SECRET_MASK)));
        success_message(if has_secrets {
            "Secrets were not copied: set new ones.\n"
        } else {
            ""
        })
    }

    pub(super) async fn move_entry(&mut self, words: &[String]) -> LineResult {
        let found = self.resolve_path_operand(words).await?;
        let (used, is_last) = (found.tokens_used, found.tokens_used + 1 == words.len());
        let target = match words.get(used).map(|it| it.to_ascii_lowercase()).as_deref() {
            Some("first") if is_last => MoveTarget::First,
            Some("last") if is_last => MoveTarget::Last,
            Some("before") => {
                MoveTarget::Before(parse_keys_of_other_list_entry(&found, words, used + 1)?)
            }
            Some("after") => {
                MoveTarget::After(parse_keys_of_other_list_entry(&found, words, used + 1)?)
            }
            Some("to") => MoveTarget::To(parse_keys_of_other_list_entry(&found, words, used + 1)?),
            _ => {
                return Err(PathError::unknown_keyword(words, used, MOVE_POSITION_KEYWORDS).into());
            }
        };
        expect_list_entry(&found)?;
        let candidate = &mut self.draft().await?.candidate;
        let loses_secrets = matches!(target, MoveTarget::To(_))
            && candidate
                .render_flat_at(&found.path, "set")
                .is_ok_and(|it| it.contains(&format!(" {}", config::secrets::SECRET_MASK)));
        candidate
            .apply(&Edit::Move(found.path, target))
            .map_err(command_error)?;
        success_message(if loses_secrets {
            "Committed secrets were not moved: set new ones.\n"
        } else {
            ""
        })
    }

    pub(super) async fn copy_generated_to_candidate(&mut self, words: &[String]) -> LineResult {
        let found = self.resolve_path_operand(words).await?;
        expect_block(&found, words)?;
        let candidate = &mut self.draft().await?.candidate;
        let typed = candidate.make_adjacencies_explicit(&found.path);
        if typed.is_empty() {
            return Err(command_error(NO_GENERATED_CONFIG_MSG));
        }
        let lines = typed.iter().map(|it| format!("  {it}\n"));
        let lines = lines.collect::<Vec<_>>().concat();
        success_message(format!(
            "Copied to the candidate. These entries override their neighborhoods until you delete them:\n{lines}"
        ))
    }

    pub(super) fn go_to_parent(&mut self) -> LineResult {
        if let Some(here) = self.block_stack.pop()
            && let Some(depth) = here.steps().len().checked_sub(1)
        {
            self.block_stack
                .retain(|entered| entered.steps().len() < depth);
            self.block_stack.push(here.prefix(depth));
        }
        success_message("")
    }

    pub(super) async fn apply(&mut self, edit: &Edit) -> LineResult {
        let draft = self.draft().await?;
        draft.candidate.apply(edit).map_err(command_error)?;
        success_message("")
    }

    /// Resolves the path after a command word, which may omit blocks.
    async fn resolve_path_operand(&mut self, words: &[String]) -> Result<ResolvedPath, LineError> {
        let (from, first) = path_operand_start(self.current_path(), words);
        Ok(self
            .draft()
            .await?
            .candidate
            .resolve_short_path(&from, words, first)?)
    }
}

/// The position keywords of the `move` command.
pub(super) const MOVE_POSITION_KEYWORDS: [&str; 5] = ["first", "last", "before", "after", "to"];

/// The block and the index at which the path after a command word starts: the root for `config` and `authority`, or else `here`.
pub(super) fn path_operand_start(here: Path, words: &[String]) -> (Path, usize) {
    match words.get(1).map(|it| it.to_ascii_lowercase()).as_deref() {
        Some("config") => (Path::default(), 2),
        Some("authority") => (Path::default(), 1),
        _ => (here, 1),
    }
}

fn error_at(token_index: usize, reason: impl Into<String>) -> PathError {
    let reason = reason.into();
    PathError {
        token_index,
        reason,
    }
}

fn expect_no_more_words(
    found: &ResolvedPath,
    words: &[String],
    used: usize,
) -> Result<(), PathError> {
    if used >= words.len() {
        return Ok(());
    }
    let is_block = matches!(found.final_item, PathEnd::Block);
    let keywords = found.path.branch().keywords();
    let known: Vec<_> = keywords.filter(|_| is_block).collect();
    Err(PathError::unknown_keyword(words, used, known))
}

/// Fails unless `words` name exactly one block, with all its keys and no trailing words.
fn expect_block(found: &ResolvedPath, words: &[String]) -> Result<(), PathError> {
    let used = found.tokens_used;
    match &found.final_item {
        PathEnd::Block => expect_no_more_words(found, words, used),
        PathEnd::List(list, keys) => {
            let key = list.keys.get(keys.len()).map_or("key", |key| key.name);
            let reason = format!("the {key} of the {} is missing", list.name);
            Err(error_at(used, reason))
        }
        PathEnd::Leaf(_) | PathEnd::Key(_) => Err(error_at(
            used - 1,
            "expected a list entry, not a setting inside it",
        )),
    }
}

fn expect_list_entry(found: &ResolvedPath) -> Result<(), PathError> {
    expect_block(found, &[])?;
    if found.path.branch().keys.is_empty() {
        let reason = "expected a list entry, such as: service web";
        return Err(error_at(found.tokens_used, reason));
    }
    Ok(())
}

/// Parses `words[first..]` as the keys of another entry in the same list as `found`.
fn parse_keys_of_other_list_entry(
    found: &ResolvedPath,
    words: &[String],
    first: usize,
) -> Result<Vec<String>, LineError> {
    expect_list_entry(found)?;
    let leaves = found.path.branch().keys;
    let keys = words.get(first..).unwrap_or_default();
    if leaves.len() != keys.len() {
        let names: Vec<_> = leaves.iter().map(|leaf| leaf.name).collect();
        let reason = format!("expected the {} of the other entry", names.join(" and "));
        return Err(error_at(first, reason).into());
    }
    let mut spelled = Vec::new();
    for ((leaf, key), index) in leaves.iter().zip(keys).zip(first..) {
        PathError::check_leaf_value(leaf, key, index)?;
        spelled.push(leaf.standard_spelling(key).into_owned());
    }
    Ok(spelled)
}

fn format_leaf_values(leaf: &Leaf, typed: &[String]) -> String {
    match (typed, leaf.default_value()) {
        ([], Some(default)) => format!("{}  {default}  # by default\n", leaf.name),
        ([], None) => format!("# {} is not set\n", leaf.name),
        (values, _) => {
            let line = |value: &String| format!("{}  {}\n", leaf.name, config::quote(value));
            values.iter().map(line).collect()
        }
    }
}
