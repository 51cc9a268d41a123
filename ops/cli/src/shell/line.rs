//! Parses a shell line into words, a help request and output pipes.

use std::path::PathBuf;
use std::time::Duration;

use config::edit::PathError;
use config::invitation::TOKEN_PREFIX;
use regex_lite::RegexBuilder;
use serde_json::json;

use super::LineResult;
use crate::failure::Failure;
use crate::show::CommandResult;

/// The length of the longest name in a configuration. A token of `peer join` is always longer.
const MAX_NAME_CHARS: usize = 63;

/// The pipe commands that may follow `|`, each with its help text.
pub(super) const PIPE_COMMANDS: [(&str, &str); 11] = [
    (
        "grep",
        "Keep lines that match a regular expression; -i ignores case, -v inverts the match",
    ),
    ("match", "Alias of grep"),
    ("except", "Keep lines that do not match"),
    ("count", "Count the lines"),
    ("first", "Keep the first N lines"),
    ("last", "Keep the last N lines"),
    ("json", "One JSON object instead of tables"),
    ("save", "Write the output to a file"),
    ("no-more", "Disable paging"),
    ("repeat", "Repeat every N seconds until Ctrl-C"),
    ("refresh", "Alias of repeat"),
];

/// A shell line, split into words and pipes but not yet matched against the commands.
#[derive(Debug, Default)]
pub(super) struct ShellLine {
    /// The words before the first pipe.
    pub(super) words: Vec<String>,
    /// Whether the line ends in `?`, which requests help and is not part of `words`.
    pub(super) wants_help: bool,
    /// The text of the line, without a trailing `?`.
    pub(super) text: String,
    /// The start column of each word, followed by the column after the end of the line.
    columns: Vec<usize>,
    pipes: Vec<OutputPipe>,
}

#[derive(Debug)]
enum OutputPipe {
    Filter(regex_lite::Regex, bool),
    Count,
    First(usize),
    Last(usize),
    Json,
    Save(PathBuf),
    NoMore,
    Repeat(Duration),
}

/// The words of a line with their columns, grouped into the segments between pipes.
pub(super) type PipelineSegments = Vec<Vec<(String, usize)>>;

/// Splits `text` into words and pipe segments. An error includes its column.
pub(super) fn split_segments(text: &str) -> Result<PipelineSegments, (usize, String)> {
    let wide = |column: u32| usize::try_from(column).unwrap_or(usize::MAX);
    // A token of `peer join` is longer than any word of a configuration, so the lexer sees only its prefix.
    let token = text
        .split(|it: char| !it.is_ascii_alphanumeric())
        .find(|it| it.starts_with(TOKEN_PREFIX) && it.len() > MAX_NAME_CHARS);
    let shortened = token.map(|token| {
        let quoted = format!("\"{token}\"");
        let typed = if text.contains(&quoted) {
            &quoted
        } else {
            token
        };
        text.replacen(typed, &format!("{TOKEN_PREFIX:0$}", typed.len()), 1)
    });
    let words = config::split_tokens(shortened.as_deref().unwrap_or(text)).map_err(|it| {
        let column = it.at.map_or(1, |at| wide(at.column));
        (column, format!("{}; {}", it.reason, it.suggested_fix))
    })?;
    let letters: Vec<_> = text.chars().collect();
    let (mut groups, mut group) = (Vec::new(), Vec::new());
    for (word, column) in words {
        let column = wide(column);
        let word = token
            .filter(|_| word == TOKEN_PREFIX)
            .map_or(word, str::to_owned);
        // A quoted `|` is an ordinary word.
        let is_unquoted = |_: &&str| letters.get(column - 1) == Some(&'|');
        match word.strip_prefix('|').filter(is_unquoted) {
            Some(rest) => {
                groups.push(std::mem::take(&mut group));
                group.extend((!rest.is_empty()).then(|| (rest.to_owned(), column + 1)));
            }
            None => group.push((word, column)),
        }
    }
    groups.push(group);
    Ok(groups)
}

impl ShellLine {
    pub(super) fn parse(text: &str) -> Result<Self, (usize, String)> {
        let text = without_prompt(text);
        let text = text.trim_end();
        if let Some(text) = text.strip_suffix('?').filter(|text| !text.contains('#')) {
            return Ok(Self {
                wants_help: true,
                text: text.to_owned(),
                ..Self::default()
            });
        }
        let mut groups = split_segments(text)?.into_iter();
        let (mut words, mut columns): (Vec<_>, Vec<_>) =
            groups.next().into_iter().flatten().unzip();
        // VyOS needs this prefix for other commands in configuration mode.
        if words.len() > 1 && words.first().is_some_and(|it| it == "run") {
            words.remove(0);
            columns.remove(0);
        }
        let end = text.chars().count() + 2;
        let mut pipes = Vec::new();
        for group in groups {
            let (words, columns): (Vec<_>, Vec<_>) = group.into_iter().unzip();
            let column = |index: usize| columns.get(index).copied().unwrap_or(end);
            let locate = |it: PathError| (column(it.token_index), it.reason);
            pipes.push(OutputPipe::parse(&words).map_err(locate)?);
        }
        let verb = words.first();
        let is_show = verb.is_some_and(|it| it.eq_ignore_ascii_case("show"));
        if let [_, .., word, seconds] = words.as_slice()
            && is_show
            && ["watch", "--watch", "repeat"].contains(&word.to_ascii_lowercase().as_str())
            && let Some(pause) = parse_interval(seconds)
        {
            pipes.push(OutputPipe::Repeat(pause));
            words.truncate(words.len() - 2);
        }
        // A quoted `--json` is a value, not the option.
        let is_bare = columns
            .last()
            .is_some_and(|column| text.chars().nth(column - 1) == Some('-'));
        if is_bare && words.len() > 1 && words.pop_if(|word| word == "--json").is_some() {
            pipes.insert(0, OutputPipe::Json);
        }
        if !is_show && pipes.iter().any(|it| matches!(it, OutputPipe::Repeat(_))) {
            let column = columns.first().copied().unwrap_or(1);
            return Err((column, "only show can be repeated".to_owned()));
        }
        columns.push(end);
        Ok(Self {
            words,
            wants_help: false,
            text: text.to_owned(),
            columns,
            pipes,
        })
    }

    /// The 1-based start column of the word at index `word`.
    pub(super) fn column_of_word(&self, word: usize) -> usize {
        let column = self.columns.get(word).or(self.columns.last());
        column.copied().unwrap_or(1)
    }

    pub(super) const fn has_pipes(&self) -> bool {
        !self.pipes.is_empty()
    }

    pub(super) fn wants_json(&self) -> bool {
        self.pipes.iter().any(|it| matches!(it, OutputPipe::Json))
    }

    pub(super) fn uses_pager(&self) -> bool {
        let disables = |it: &OutputPipe| matches!(it, OutputPipe::NoMore | OutputPipe::Repeat(_));
        !self.pipes.iter().any(disables)
    }

    pub(super) fn repeat_interval(&self) -> Option<Duration> {
        self.pipes.iter().find_map(|pipe| {
            if let OutputPipe::Repeat(pause) = pipe {
                Some(*pause)
            } else {
                None
            }
        })
    }

    /// Whether a pipe filters, counts, tails or saves the output, so that tables must not be truncated.
    pub(super) fn needs_all_rows(&self) -> bool {
        use OutputPipe::{Count, Filter, Last, Save};
        let reads_all = |it: &OutputPipe| matches!(it, Filter(..) | Count | Last(_) | Save(_));
        self.pipes.iter().any(reads_all)
    }

    /// Applies the line's pipes to the output in `done`.
    pub(super) fn apply_pipes(&self, mut done: CommandResult) -> LineResult {
        // The shell's own messages are plain text, so wrap them in a JSON object.
        if self.wants_json() && !done.output.out.starts_with('{') {
            done.output.out = format!("{}\n", json!({ "text": done.output.out.trim_end() }));
        }
        for pipe in &self.pipes {
            let text = &done.output.out;
            let lines = || text.split_inclusive('\n');
            done.output.out = match pipe {
                OutputPipe::Filter(pattern, wanted) => lines()
                    .filter(|line| pattern.is_match(line.trim_end()) == *wanted)
                    .collect(),
                OutputPipe::Count => format!("Count: {} lines\n", lines().count()),
                OutputPipe::First(count) => lines().take(*count).collect(),
                OutputPipe::Last(count) => lines()
                    .skip(lines().count().saturating_sub(*count))
                    .collect(),
                OutputPipe::Save(file) => {
                    std::fs::write(file, text)
                        .map_err(|error| Failure::unwritable(file, &error))?;
                    format!("Wrote {} lines to {}\n", lines().count(), file.display())
                }
                OutputPipe::Json | OutputPipe::NoMore | OutputPipe::Repeat(_) => continue,
            };
        }
        Ok(done)
    }
}

/// Replaces a pasted prompt such as `*admin@a.pair (tenant[name=lan])#` with spaces, which keeps the columns.
fn without_prompt(text: &str) -> String {
    let is_prompt = |start: &str| match start.trim_start().split_once(' ') {
        Some((user, block)) => user.contains('@') && block.starts_with('(') && block.ends_with(')'),
        None => start.contains('@'),
    };
    match text.split_once('#') {
        Some((start, rest)) if is_prompt(start) => " ".repeat(start.chars().count() + 1) + rest,
        Some(_) | None => text.to_owned(),
    }
}

fn parse_interval(seconds: &str) -> Option<Duration> {
    let seconds = seconds.parse().ok().filter(|it| (1..=86_400).contains(it));
    seconds.map(Duration::from_secs)
}

impl OutputPipe {
    fn parse(words: &[String]) -> Result<Self, PathError> {
        let wrong = |reason: &str| PathError {
            token_index: words.len().saturating_sub(1).max(1),
            reason: reason.to_owned(),
        };
        let not_a_count = |_| wrong("expected a number of lines");
        let lines = |count: &str| count.parse::<usize>().map_err(not_a_count);
        let name = words.first().map(|it| it.to_ascii_lowercase());
        let plain = name.iter().chain(words.iter().skip(1));
        let plain: Vec<_> = plain.map(String::as_str).collect();
        let known = PIPE_COMMANDS.map(|(name, _)| name);
        match plain.as_slice() {
            [name @ ("grep" | "match" | "except"), flags @ .., pattern]
                if flags.iter().all(|it| ["-i", "-v"].contains(it)) =>
            {
                let pattern = RegexBuilder::new(pattern)
                    .case_insensitive(flags.contains(&"-i"))
                    .build();
                let pattern = pattern
                    .map_err(|error| wrong(&format!("invalid regular expression: {error}")))?;
                let wanted = (*name == "except") == flags.contains(&"-v");
                Ok(Self::Filter(pattern, wanted))
            }
            ["count"] => Ok(Self::Count),
            ["json"] => Ok(Self::Json),
            ["no-more"] => Ok(Self::NoMore),
            ["first", count] => lines(count).map(Self::First),
            ["last", count] => lines(count).map(Self::Last),
            ["save", file] => Ok(Self::Save(file.into())),
            ["repeat" | "refresh", seconds] => parse_interval(seconds)
                .map(Self::Repeat)
                .ok_or_else(|| wrong("expected 1 to 86400 seconds")),
            [name @ ("count" | "json" | "no-more"), ..] => {
                Err(wrong(&format!("{name} takes no arguments")))
            }
            [name, ..] if known.contains(name) => Err(wrong(&format!(
                "{name} takes one argument; quote it if it contains spaces"
            ))),
            _ => Err(PathError::unknown_keyword(words, 0, known)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_token_is_one_word_of_any_length() {
        let token = format!("{TOKEN_PREFIX}1{}", "a".repeat(2_000));
        for typed in [token.clone(), format!("\"{token}\"")] {
            let line = ShellLine::parse(&format!("peer join {typed} dry-run | json")).unwrap();
            assert_eq!(line.words, ["peer", "join", &token, "dry-run"]);
            assert!(line.wants_json());
        }
    }
}
