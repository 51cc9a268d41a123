//! Completion for Tab and `?`, drawn from the command table, the schema, the candidate and the node.

use std::time::Duration;

use clap::CommandFactory as _;
use config::Candidate;
use config::edit::{Path, PathEnd, ResolvedPath};
use config::schema::{ConditionValueKind, Kind, Leaf};
use proto::ops::{ListObjectsRequest, ShowAlarmsRequest, ShowHaRequest, ShowStatsRequest};
use types::stat::{Metric, MetricFamily};

use super::Shell;
use super::command::ShellCommand;
use super::draft::ConfigDraft;
use super::edit::{MOVE_POSITION_KEYWORDS, path_operand_start};
use super::line::{PIPE_COMMANDS, ShellLine, split_segments};
use super::parse::ParsedLine;
use crate::client::Client;
use crate::failure::Failure;
use crate::show::{ALL_NODES, CliOutput};

/// Timeout for fetching completions from the node. It is short because the user is waiting.
const COMPLETION_FETCH_TIMEOUT: Duration = Duration::from_millis(500);

/// The suffix of the completion placeholder for a value that may be negated with `!`.
const NEGATION_HINT_SUFFIX: &str = "! negates>";

/// A completion candidate and its help text. A candidate in angle brackets is a placeholder for a value to type.
pub(super) type Completion = (String, String);

/// The session state that completion needs.
#[derive(Clone, Debug, Default)]
pub(super) struct CompletionContext {
    socket: std::path::PathBuf,
    current_block: Option<Path>,
    candidate: Option<Candidate>,
}

impl Shell {
    pub(super) fn completion_context(&self) -> CompletionContext {
        let kept = self
            .draft
            .as_ref()
            .filter(|draft| self.is_draft_modified_or_in_edit(draft));
        CompletionContext {
            socket: self.socket.clone(),
            current_block: self.block_stack.last().cloned(),
            candidate: kept.map(|it| it.candidate.clone()),
        }
    }

    /// The words that may complete `text`.
    pub async fn complete(&self, text: &str) -> Vec<String> {
        let offers = self.completion_context().completions(text).await;
        let words = offers.into_iter().map(|(word, _)| word);
        words.filter(|word| !word.starts_with('<')).collect()
    }

    pub(super) async fn help(&self, line: &ShellLine) -> CliOutput {
        let offers = self.completion_context().completions(&line.text).await;
        let width = offers.iter().map(|(word, _)| word.chars().count()).max();
        let width = width.unwrap_or_default();
        let lines = offers
            .iter()
            .map(|(word, help)| format!("  {word:<width$}  {help}").trim_end().to_owned() + "\n");
        CliOutput::from(if offers.is_empty() {
            "  No completions.\n".to_owned()
        } else {
            lines.collect()
        })
    }
}

impl CompletionContext {
    /// The completions for the last word of `text`, or for the next word if `text` ends in whitespace.
    pub(super) async fn completions(&self, text: &str) -> Vec<Completion> {
        let Ok(mut groups) = split_segments(text) else {
            return Vec::new();
        };
        let segment = groups.pop().unwrap_or_default();
        let mut words: Vec<_> = segment.into_iter().map(|(word, _)| word).collect();
        let is_finished = text.ends_with(char::is_whitespace);
        let prefix = words.pop_if(|_| !is_finished).unwrap_or_default();
        let mut offers = match (groups.is_empty(), words.is_empty()) {
            (true, _) => self.next_word_completions(&words).await,
            (false, true) => PIPE_COMMANDS
                .map(|(name, help)| (name.to_owned(), help.to_owned()))
                .into(),
            (false, false) => Vec::new(),
        };
        let is_negatable = |(word, _): &Completion| word.ends_with(NEGATION_HINT_SUFFIX);
        if prefix.starts_with('!') && offers.iter().any(is_negatable) {
            let words = offers.iter_mut().map(|(word, _)| word);
            let values = words.filter(|word| !word.starts_with(['<', '!']));
            values.for_each(|word| word.insert(0, '!'));
        }
        offers.retain(|(word, _)| word.starts_with(&prefix) || word.starts_with('<'));
        offers
    }

    async fn next_word_completions(&self, words: &[String]) -> Vec<Completion> {
        let top = Path::default();
        let here = self.current_block.clone().unwrap_or_default();
        let is_known = |word: &str| {
            self.current_block.is_some() && here.branch().keywords().any(|known| known == word)
        };
        let plain: Vec<_> = words.iter().map(String::as_str).collect();
        let (operand_from, operand_first) = path_operand_start(here.clone(), words);
        let path = match plain.as_slice() {
            [word, ..] if is_known(word) => Some((&here, 0)),
            ["set", ..] => {
                return self
                    .set_completions(&operand_from, words, operand_first)
                    .await;
            }
            ["add" | "edit" | "remove" | "list", rest @ ..] => {
                let names = if let [kind] = rest {
                    fetch_or_default(self.object_names(kind)).await
                } else {
                    Vec::new()
                };
                return super::objects::completions(words, &names);
            }
            ["config" | "configure", ..] => Some((&top, 1)),
            ["delete" | "clone" | "move" | "override-generated", ..] => {
                Some((&operand_from, operand_first))
            }
            ["show", "config", "running" | "candidate" | "generated", ..] => Some((&top, 3)),
            ["show", word, ..] if is_known(word) => Some((&here, 1)),
            _ => None,
        };
        if let Some((from, first)) = path {
            let found = self
                .candidate_config()
                .await
                .resolve_short_path(from, words, first)
                .ok();
            let Some(found) = found.filter(|it| it.tokens_used == words.len()) else {
                return Vec::new();
            };
            let moves = plain.first() == Some(&"move")
                && matches!(found.final_item, PathEnd::Block)
                && !found.path.branch().keys.is_empty();
            let positions = MOVE_POSITION_KEYWORDS.into_iter().filter(|_| moves);
            let mut offers = with_help(positions, "New position.");
            offers.extend(self.config_completions(&found).await);
            return offers;
        }
        let mut offers = match plain.as_slice() {
            [] | ["show"] if self.current_block.is_some() => child_completions(&here),
            ["show", "config"] => with_help(
                ["running", "candidate", "generated"],
                "Configuration to show, optionally followed by a path.",
            ),
            _ => Vec::new(),
        };
        offers.extend(self.command_completions(words).await);
        offers
    }

    async fn set_completions(
        &self,
        from: &Path,
        words: &[String],
        first: usize,
    ) -> Vec<Completion> {
        let Ok(line) = self
            .candidate_config()
            .await
            .parse_set_line(from, words, first)
        else {
            return Vec::new();
        };
        let mut offers = self.config_completions(&line.end).await;
        if matches!(line.end.final_item, PathEnd::Block) {
            let below = line.end.path.short_path_keywords().into_iter();
            offers.extend(below.map(|it| (it.name.to_owned(), it.help.to_owned())));
        }
        if words.len() == 1 && from.branch().item("password").is_none() {
            offers.extend(with_help(
                ["password"],
                "Prompt for a user's password, and store its hash.",
            ));
        }
        offers
    }

    async fn command_completions(&self, words: &[String]) -> Vec<Completion> {
        let table = ShellCommand::command();
        let parsed = ParsedLine::parse(&table, words);
        let is_show = |first: &String| "show".starts_with(first.as_str());
        let is_stats = words.first().is_some_and(is_show) && parsed.command.get_name() == "stats";
        let live = match parsed.option_awaiting_value.and_then(clap::Arg::get_long) {
            Some("node") => with_help(fetch_or_default(self.node_names()).await, "A node."),
            Some("id") => fetch_or_default(self.alarm_completions()).await,
            Some(list @ ("service" | "tenant")) => self.list_entry_name_completions(list).await,
            Some("group") => self.list_entry_name_completions("redundancy-group").await,
            None if parsed.command.get_name() == "acknowledge" => {
                fetch_or_default(self.alarm_completions()).await
            }
            None if is_stats => {
                let (offers, is_whole) = self.stats_completions(&parsed.positional_values).await;
                if !is_whole {
                    return offers;
                }
                offers
            }
            Some(_) | None => Vec::new(),
        };
        live.into_iter().chain(parsed.completions()).collect()
    }

    async fn list_entry_name_completions(&self, list: &str) -> Vec<Completion> {
        let names = self.candidate_config().await.entry_names(list);
        with_help(names, "In the configuration.")
    }

    /// Completions for `show stats`: path segments, label names or label values. The flag is true if `words` are
    /// already a complete selection.
    async fn stats_completions(&self, words: &[String]) -> (Vec<Completion>, bool) {
        let typed: String = words.iter().flat_map(|word| [word, "/"]).collect();
        let next = |metric: Metric| {
            let info = &metric.info;
            let id = format!("{}/{}", metric.family.info().path, info.name);
            let rest = id.strip_prefix(&typed)?;
            Some(match rest.split_once('/') {
                Some((word, _)) => (word.to_owned(), String::new()),
                None => (rest.to_owned(), format!("{} ({})", info.help, info.unit)),
            })
        };
        let mut offers: Vec<_> = Metric::all().filter_map(next).collect();
        offers.sort();
        offers.dedup();
        let is_typed = |it: &MetricFamily| typed.starts_with(&format!("{}/", it.info().path));
        let Some(family) = MetricFamily::ALL.into_iter().find(is_typed) else {
            return (offers, false);
        };
        let (path, labels) = (family.info().path.split('/'), family.info().label_names);
        let last = words.iter().skip(path.clone().count()).next_back();
        let is_last = |label: &&str| last.is_some_and(|last| last == label);
        if let Some(index) = labels.iter().position(is_last) {
            let request = ShowStatsRequest {
                words: path.map(str::to_owned).collect(),
            };
            let call = async { self.client().await?.call(request).await };
            let stats = fetch_or_default(call).await.stats.into_iter();
            let values: std::collections::BTreeSet<_> = stats
                .filter_map(|it| it.labels.get(index).cloned())
                .collect();
            return (with_help(values, "Current value."), false);
        }
        let help = "Only the series with this value.";
        offers.extend(with_help(labels.iter().copied(), help));
        (offers, true)
    }

    async fn config_completions(&self, found: &ResolvedPath) -> Vec<Completion> {
        match &found.final_item {
            PathEnd::Block => child_completions(&found.path),
            PathEnd::Key(index) => {
                let step = found.path.steps().last();
                let key = step.and_then(|step| step.keys.get(*index));
                with_help(key.cloned(), "This entry.")
            }
            PathEnd::Leaf(leaf) => {
                let tree = self.candidate_config().await;
                let values = tree.values(&found.path, leaf).into_iter();
                let typed = values.filter(|_| !leaf.kind.is_secret());
                add_leaf_values(with_help(typed, "In the candidate."), leaf, &tree)
            }
            PathEnd::List(list, typed) => {
                let tree = self.candidate_config().await;
                let entries = tree.list_entry_keys(&found.path, list).into_iter();
                let entries = entries.filter(|keys| keys.starts_with(typed));
                let next = entries.filter_map(|keys| keys.get(typed.len()).cloned());
                let existing = with_help(next, "In the candidate.");
                let key = list.keys.get(typed.len());
                key.map_or_else(Vec::new, |key| add_leaf_values(existing, key, &tree))
            }
        }
    }

    async fn candidate_config(&self) -> Candidate {
        match &self.candidate {
            Some(candidate) => candidate.clone(),
            None => {
                fetch_or_default(async { Ok(ConfigDraft::fetch(&self.socket).await?.candidate) })
                    .await
            }
        }
    }

    async fn object_names(&self, kind: &str) -> Result<Vec<String>, Failure> {
        let request = ListObjectsRequest {
            kind: kind.to_owned(),
            limit: Some(1_000),
            text: self.candidate.as_ref().map(config::render),
            ..ListObjectsRequest::default()
        };
        Ok(self
            .client()
            .await?
            .call(request)
            .await?
            .objects
            .into_iter()
            .map(|it| it.name)
            .collect())
    }

    async fn node_names(&self) -> Result<Vec<String>, Failure> {
        let ha = self.client().await?.call(ShowHaRequest {}).await?;
        let mut nodes = vec![ha.node];
        nodes.extend(ha.peer.map(|peer| peer.name));
        nodes.push(ALL_NODES.to_owned());
        Ok(nodes)
    }

    async fn alarm_completions(&self) -> Result<Vec<Completion>, Failure> {
        let client = self.client().await?;
        let alarms = client.call(ShowAlarmsRequest::default()).await?.alarms;
        Ok(alarms.into_iter().map(|it| (it.id, it.message)).collect())
    }

    async fn client(&self) -> Result<Client<'_>, Failure> {
        Client::connect(&self.socket, None).await
    }
}

/// Awaits a call to the node for at most `COMPLETION_FETCH_TIMEOUT`. Returns the default value on an error or timeout.
async fn fetch_or_default<T: Default>(call: impl Future<Output = Result<T, Failure>>) -> T {
    let reply = tokio::time::timeout(COMPLETION_FETCH_TIMEOUT, call).await;
    reply.ok().and_then(Result::ok).unwrap_or_default()
}

fn with_help(words: impl IntoIterator<Item = impl Into<String>>, help: &str) -> Vec<Completion> {
    let words = words.into_iter();
    words.map(|word| (word.into(), help.to_owned())).collect()
}

fn child_completions(path: &Path) -> Vec<Completion> {
    let items = path.branch().items.iter();
    let completions = items.map(|it| (it.name().to_owned(), it.help().to_owned()));
    completions.collect()
}

/// The keywords and configured names that are valid values of a firewall condition or set member.
fn firewall_condition_values(kind: ConditionValueKind, tree: &Candidate) -> Vec<String> {
    let list = kind.referenced_config_list();
    let mut all = list.map_or_default(|it| tree.entry_names(it));
    all.extend(kind.keywords().into_iter().map(str::to_owned));
    if kind == ConditionValueKind::Addresses {
        let interfaces = tree.entry_names("network-interface");
        all.extend(interfaces.iter().map(|it| format!("subnet:{it}")));
    }
    all
}

/// Extends `completions` with the enumerable values of `leaf`, and with a placeholder that describes its type.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the values of all other kinds cannot be listed"
)]
fn add_leaf_values(mut offers: Vec<Completion>, leaf: &Leaf, tree: &Candidate) -> Vec<Completion> {
    let values = match leaf.kind {
        Kind::Flag => with_help(["true", "false"], ""),
        Kind::Choice(words) => with_help(words(), ""),
        Kind::NumberOr { words, .. } => with_help(words.iter().copied(), ""),
        Kind::Only(word) => with_help([word], ""),
        Kind::Reference(list) => with_help(tree.entry_names(list), ""),
        Kind::Condition(kind) | Kind::Member(kind) => {
            with_help(firewall_condition_values(kind, tree), "")
        }
        Kind::Metric => Metric::all()
            .map(|it| (it.id(), it.info.help.to_owned()))
            .collect(),
        _ => Vec::new(),
    };
    for offer in values {
        if offers.iter().all(|(word, _)| *word != offer.0) {
            offers.push(offer);
        }
    }
    let default = leaf.default_value().map(|it| format!(" Default: {it}."));
    let default = default.unwrap_or_default();
    let values = format!("{} {}", leaf.kind.describe(), leaf.unit);
    offers.push((
        format!("<{}>", values.trim_end()),
        format!("{}{default} Impact: {}.", leaf.help, leaf.change_impact),
    ));
    offers
}
