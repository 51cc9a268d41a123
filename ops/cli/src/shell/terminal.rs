//! Terminal front end of the shell: line editor, completion, history and pager.

use std::borrow::Cow;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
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
use super::line::Line;
use crate::failure::Failure;
use crate::render::{fit, printable};
use crate::show::{Page, clear_screen, print};

const MENU: &str = "completions";
/// Lines that are remembered from one session to the next.
const HISTORY: usize = 1_000;

/// Talks with a person until that one leaves.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "Ctrl-C, and signals that the editor may have one day"
)]
pub(super) async fn converse(shell: &mut Shell) -> Result<(), Failure> {
    println!("Tab completes; a trailing ? lists the possible completions.");
    let (mut editor, mut history) = (editor(), History::load());
    for line in &history.lines {
        let _or_forgotten = editor
            .history_mut()
            .save(HistoryItem::from_command_line(line));
    }
    while !shell.is_over {
        editor = editor.with_completer(Box::new(shell.advisor()));
        let text = match editor.read_line(&Plain(shell.prompt()))? {
            Signal::Success(text) => text,
            Signal::CtrlD => "exit".to_owned(),
            _ => continue,
        };
        history.add(&text);
        // Cancel safe: an edit is made without waiting, and of an order it is said.
        tokio::select! {
            shown = answer(shell, &text) => shown?,
            _ = tokio::signal::ctrl_c() => {
                let is_look = text.trim_start().starts_with("show");
                eprintln!("{}", if is_look { "" } else { "\nInterrupted. A request that was already sent may still complete." });
            }
        }
    }
    Ok(())
}

async fn answer(shell: &mut Shell, text: &str) -> Result<(), Failure> {
    let (line, done) = (
        Line::read(text).unwrap_or_default(),
        shell.execute(text).await,
    );
    if line.pages() {
        return page(&done.page);
    }
    print(&done.page)?;
    match line.repeats().filter(|_| done.exit != super::EXIT_USAGE) {
        Some(pause) => repeat(shell, text, pause).await,
        None => Ok(()),
    }
}

/// Follows `text` again and again, also while the node does not answer.
pub(super) async fn repeat(shell: &mut Shell, text: &str, pause: Duration) -> Result<(), Failure> {
    loop {
        tokio::time::sleep(pause).await;
        let page = shell.execute(text).await.page;
        if io::stdout().is_terminal() {
            clear_screen()?;
        }
        print(&page)?;
    }
}

fn editor() -> Reedline {
    let mut keys = default_emacs_keybindings();
    let complete = ReedlineEvent::UntilFound(vec![
        ReedlineEvent::Menu(MENU.to_owned()),
        ReedlineEvent::MenuNext,
    ]);
    keys.add_binding(KeyModifiers::NONE, KeyCode::Tab, complete);
    let menu = ColumnarMenu::default().with_name(MENU).with_marker("");
    Reedline::create()
        .with_menu(ReedlineMenu::EngineCompleter(Box::new(menu)))
        .with_edit_mode(Box::new(Emacs::new(keys)))
        .with_quick_completions(true)
        .with_partial_completions(true)
        .with_ansi_colors(std::env::var_os("NO_COLOR").is_none())
}

/// Prints as much as the screen has room for, and more for each key.
fn page(page: &Page) -> Result<(), Failure> {
    let (columns, rows) = terminal::size()
        .ok()
        .filter(|(columns, rows)| *columns > 0 && *rows > 1)
        .unwrap_or((80, 24));
    let screen = usize::from(rows) - 1;
    let (mut room, mut out) = (screen, io::stdout());
    for line in fit(&printable(&page.out), columns.into()).lines() {
        let height = line.chars().count().div_ceil(columns.into()).max(1);
        if height > room {
            write!(out, "-- More: Space, Enter, or q --")?;
            out.flush()?;
            let key = Raw::begin().and_then(|_raw| key())?;
            write!(out, "\r\x1b[K")?;
            if matches!(key.code, KeyCode::Char('q' | 'c') | KeyCode::Esc) {
                break;
            }
            room = if key.code == KeyCode::Enter {
                height
            } else {
                screen
            };
        }
        writeln!(out, "{line}")?;
        room = room.saturating_sub(height);
    }
    print(&Page {
        out: String::new(),
        err: page.err.clone(),
    })
}

/// While it lives, keys come one by one and are not shown.
pub(crate) struct Raw(());

impl Raw {
    pub(crate) fn begin() -> io::Result<Self> {
        terminal::enable_raw_mode().map(Self)
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        let _gone = terminal::disable_raw_mode();
    }
}

/// Waits for a key.
pub(super) fn key() -> io::Result<KeyEvent> {
    loop {
        if let Event::Key(key) = event::read()? {
            return Ok(key);
        }
    }
}

impl Completer for CompletionContext {
    fn complete(&mut self, line: &str, position: usize) -> CompletionResult {
        let text = line.get(..position).unwrap_or(line);
        // The editor calls in the middle of the runtime's own thread, which cannot wait twice.
        let ask = || {
            Some(
                tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build()
                    .ok()?
                    .block_on(self.offers(text)),
            )
        };
        let offers = std::thread::scope(|scope| scope.spawn(ask).join())
            .ok()
            .flatten()
            .unwrap_or_default();
        let start = text
            .trim_end_matches(|letter: char| !letter.is_whitespace() && letter != '|')
            .len();
        let suggestion = |(word, help): (String, String)| Suggestion {
            value: config::quote(&word),
            description: Some(help),
            span: Span::new(start, text.len()),
            append_whitespace: true,
            ..Suggestion::default()
        };
        let words = offers
            .into_iter()
            .filter(|(word, _)| !word.starts_with('<'));
        CompletionResult::fresh(words.map(suggestion).collect::<Vec<_>>())
    }
}

struct Plain(String);

impl Prompt for Plain {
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

/// The lines of earlier sessions, without any that may have a secret in it.
struct History {
    file: Option<PathBuf>,
    lines: Vec<String>,
}

impl History {
    fn load() -> Self {
        let file = std::env::home_dir().map(|home| home.join(".tandem_history"));
        let text = file
            .as_ref()
            .and_then(|file| std::fs::read_to_string(file).ok())
            .unwrap_or_default();
        Self {
            file,
            lines: text.lines().map(str::to_owned).collect(),
        }
    }

    fn add(&mut self, line: &str) {
        if line.trim().is_empty() || config::secrets::may_be_in(line) {
            return;
        }
        self.lines.push(line.to_owned());
        self.lines.drain(..self.lines.len().saturating_sub(HISTORY));
        let open = |file| {
            std::fs::File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(file)
                .ok()
        };
        if let Some(mut file) = self.file.as_ref().and_then(open) {
            let _or_forgotten = writeln!(file, "{}", self.lines.join("\n"));
        }
    }
}
