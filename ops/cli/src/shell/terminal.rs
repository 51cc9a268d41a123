//! Terminal front end of the shell: line editor, completion, history and pager.

use std::borrow::Cow;
use std::fs;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use crossterm::event::{self, Event, KeyCode, KeyEvent, KeyModifiers};
use crossterm::terminal;
use reedline::{
    ColumnarMenu, Completer, CompletionResult, Emacs, HistoryItem, MenuBuilder as _, Prompt,
    PromptEditMode, PromptHistorySearch, Reedline, ReedlineEvent, ReedlineMenu, Signal, Span,
    Suggestion, default_emacs_keybindings,
};

use super::Shell;
use super::complete::CompletionContext;
use super::line::ShellLine;
use crate::failure::Failure;
use crate::regular_file::create_private_file;
use crate::render::{escape_controls, fit_to_width};
use crate::show::{CliOutput, clear_screen, print_output};

const COMPLETION_MENU: &str = "completions";
const MAX_HISTORY_LINES: usize = 1_000;

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "Ctrl-C and any future editor signals"
)]
pub(super) async fn run_interactive(shell: &mut Shell) -> Result<(), Failure> {
    println!("Tab completes; a trailing ? lists the possible completions.");
    let (mut editor, mut history) = (new_line_editor(), History::load());
    for line in &history.lines {
        let item = HistoryItem::from_command_line(line);
        let _best_effort = editor.history_mut().save(item);
    }
    shell.is_interactive = true;
    while !shell.should_exit {
        editor = editor.with_completer(Box::new(shell.completion_context()));
        let text = match editor.read_line(&PlainPrompt(shell.prompt()))? {
            Signal::Success(text) => text,
            Signal::CtrlD => "exit".to_owned(),
            _ => continue,
        };
        history.add(&text);
        let handles_interrupt = shell.is_live_capture(&ShellLine::parse(&text).unwrap_or_default());
        // Cancel safe: edits do not await midway, and the user is warned that a sent request may still complete.
        tokio::select! {
            shown = execute_and_print(shell, &text) => shown?,
            _ = tokio::signal::ctrl_c(), if !handles_interrupt => {
                let is_show = text.trim_start().starts_with("show");
                eprintln!("{}", if is_show { "" } else { "\nInterrupted. A request that was already sent may still complete." });
            }
        }
    }
    Ok(())
}

async fn execute_and_print(shell: &mut Shell, text: &str) -> Result<(), Failure> {
    let line = ShellLine::parse(text).unwrap_or_default();
    let done = shell.execute(text).await;
    if line.uses_pager() {
        return print_paged(&done.output);
    }
    print_output(&done.output)?;
    let pause = line.repeat_interval();
    match pause.filter(|_| done.exit != super::EXIT_USAGE) {
        Some(pause) => repeat_line(shell, text, pause).await,
        None => Ok(()),
    }
}

/// Executes the shell line `text` after each `pause`, and keeps repeating even if the node does not reply.
pub(super) async fn repeat_line(
    shell: &mut Shell,
    text: &str,
    pause: Duration,
) -> Result<(), Failure> {
    loop {
        tokio::time::sleep(pause).await;
        let page = shell.execute(text).await.output;
        if io::stdout().is_terminal() {
            clear_screen()?;
        }
        print_output(&page)?;
    }
}

fn new_line_editor() -> Reedline {
    let mut keys = default_emacs_keybindings();
    let complete = ReedlineEvent::UntilFound(vec![
        ReedlineEvent::Menu(COMPLETION_MENU.to_owned()),
        ReedlineEvent::MenuNext,
    ]);
    keys.add_binding(KeyModifiers::NONE, KeyCode::Tab, complete);
    let menu = ColumnarMenu::default()
        .with_name(COMPLETION_MENU)
        .with_marker("");
    Reedline::create()
        .with_menu(ReedlineMenu::EngineCompleter(Box::new(menu)))
        .with_edit_mode(Box::new(Emacs::new(keys)))
        .with_quick_completions(true)
        .with_partial_completions(true)
        .with_ansi_colors(std::env::var_os("NO_COLOR").is_none())
}

/// Prints `page` one screen at a time, and waits for a key between screens.
fn print_paged(page: &CliOutput) -> Result<(), Failure> {
    let size = terminal::size().ok().filter(|it| it.0 > 0 && it.1 > 1);
    let (columns, rows) = size.unwrap_or((80, 24));
    let screen = usize::from(rows) - 1;
    let (mut rows_left, mut out) = (screen, io::stdout());
    for line in fit_to_width(&escape_controls(&page.out), columns.into()).lines() {
        let height = line.chars().count().div_ceil(columns.into()).max(1);
        if height > rows_left {
            write!(out, "-- More: Space, Enter, or q --")?;
            out.flush()?;
            let key = RawModeGuard::enable().and_then(|_raw| read_key())?;
            write!(out, "\r\x1b[K")?;
            if matches!(key.code, KeyCode::Char('q' | 'c') | KeyCode::Esc) {
                break;
            }
            let is_one_line = key.code == KeyCode::Enter;
            rows_left = if is_one_line { height } else { screen };
        }
        writeln!(out, "{line}")?;
        rows_left = rows_left.saturating_sub(height);
    }
    print_output(&CliOutput::stderr(page.err.clone()))
}

/// Guard that keeps the terminal in raw mode (unbuffered input, no echo) until it is dropped.
pub(crate) struct RawModeGuard(());

impl RawModeGuard {
    pub(crate) fn enable() -> io::Result<Self> {
        terminal::enable_raw_mode().map(Self)
    }
}

impl Drop for RawModeGuard {
    fn drop(&mut self) {
        let _gone = terminal::disable_raw_mode();
    }
}

pub(super) fn read_key() -> io::Result<KeyEvent> {
    loop {
        if let Event::Key(key) = event::read()? {
            return Ok(key);
        }
    }
}

impl Completer for CompletionContext {
    fn complete(&mut self, line: &str, position: usize) -> CompletionResult {
        let text = line.get(..position).unwrap_or(line);
        // The editor calls this on the runtime's thread, where `block_on` cannot be nested, so use a new thread and
        // runtime.
        let fetch = || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build().ok()?;
            Some(runtime.block_on(self.completions(text)))
        };
        let offers = std::thread::scope(|scope| scope.spawn(fetch).join());
        let offers = offers.ok().flatten().unwrap_or_default();
        let before_word = text.trim_end_matches(|c: char| !c.is_whitespace() && c != '|');
        let suggestion = |(word, help): (String, String)| Suggestion {
            value: config::quote(&word),
            description: Some(help),
            span: Span::new(before_word.len(), text.len()),
            append_whitespace: true,
            ..Suggestion::default()
        };
        let words = offers.into_iter().filter(|(it, _)| !it.starts_with('<'));
        CompletionResult::fresh(words.map(suggestion).collect::<Vec<_>>())
    }
}

struct PlainPrompt(String);

impl Prompt for PlainPrompt {
    fn render_prompt_left(&self) -> Cow<'_, str> {
        self.0.as_str().into()
    }

    fn render_prompt_right(&self) -> Cow<'_, str> {
        "".into()
    }

    fn render_prompt_indicator(&self, _: PromptEditMode) -> Cow<'_, str> {
        "".into()
    }

    fn render_prompt_multiline_indicator(&self) -> Cow<'_, str> {
        "".into()
    }

    fn render_prompt_history_search_indicator(&self, search: PromptHistorySearch) -> Cow<'_, str> {
        format!("(search: {}) ", search.term).into()
    }
}

/// The persistent command history. Lines that may contain a secret are not stored.
struct History {
    file: Option<PathBuf>,
    lines: Vec<String>,
}

impl History {
    fn load() -> Self {
        let file = std::env::home_dir().map(|home| home.join(".tandem_history"));
        let text = file.as_ref().and_then(|it| fs::read_to_string(it).ok());
        let text = text.unwrap_or_default();
        let lines = text.lines().map(str::to_owned).collect();
        Self { file, lines }
    }

    fn add(&mut self, line: &str) {
        if line.trim().is_empty() || config::secrets::may_contain_secret(line) {
            return;
        }
        self.lines.push(line.to_owned());
        self.lines
            .drain(..self.lines.len().saturating_sub(MAX_HISTORY_LINES));
        let open = |file: &PathBuf| create_private_file(file).ok();
        if let Some(mut file) = self.file.as_ref().and_then(open) {
            let _best_effort = writeln!(file, "{}", self.lines.join("\n"));
        }
    }
}
