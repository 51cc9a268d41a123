//! Runs a node's reviews in a child process with a memory limit.
//!
//! The child compiles a candidate before the node does, so a candidate that would exhaust the memory ends only the child.
//! Its memory returns to the system, and a review stops when its caller leaves.

use std::convert::Infallible;
use std::io::{self, Read as _, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitCode, Stdio};

use config::{Position, Problem, Severity};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;

use super::{ConfigReview, UNKNOWN_CHANGES, review_config, run_both};

/// The hidden command that runs [`serve`].
pub const COMMAND: &str = "review-candidate";
const MAX_MEMORY_MIB: u64 = 900;

/// The texts that a review compares.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub struct ReviewRequest<'a> {
    pub old: Option<&'a str>,
    pub new: &'a str,
    pub router: &'a str,
}

#[derive(Debug, thiserror::Error)]
pub enum ReviewError {
    #[error("cannot run the review: {0}")]
    Process(#[from] io::Error),
    #[error("cannot encode the review: {0}")]
    Encoding(#[from] postcard::SerializerError<Infallible, Infallible>),
    #[error("cannot decode the review: {0}")]
    Decoding(#[from] postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>),
    #[error(
        "the configuration needs more than {MAX_MEMORY_MIB} MiB of memory, or more than is free: use fewer rules \
         and services"
    )]
    OutOfMemory,
    #[error("the review failed ({0}): {1}")]
    Failed(std::process::ExitStatus, String),
}

#[derive(Deserialize, Serialize)]
struct EncodedProblem {
    is_error: bool,
    at: Option<(u32, u32)>,
    path: String,
    value: Option<String>,
    reason: String,
    suggested_fix: String,
}

impl ReviewRequest<'_> {
    /// Reviews the new text. The result is empty if that is not valid. Dropping the future ends the child.
    pub async fn run(self) -> Result<ConfigReview, ReviewError> {
        match self.run_once().await {
            // The old configuration must not prevent its own replacement.
            Err(ReviewError::OutOfMemory) if self.old.is_some() => {
                let mut review = Self { old: None, ..self }.run_once().await?;
                review.access_changes.push(UNKNOWN_CHANGES.to_owned());
                Ok(review)
            }
            result => result,
        }
    }

    async fn run_once(self) -> Result<ConfigReview, ReviewError> {
        // This path names the running program, also after an upgrade has replaced its file.
        let mut child = tokio::process::Command::new("/proc/self/exe")
            .arg0("tandem")
            .arg(COMMAND)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        if let Some(mut input) = child.stdin.take() {
            input.write_all(&postcard::to_vec(&self)?).await?;
        }
        let output = child.wait_with_output().await?;
        // Rust aborts when an allocation fails, and the kernel kills a process when the machine's memory is used up.
        if matches!(
            output.status.signal(),
            Some(nix::libc::SIGABRT | nix::libc::SIGKILL)
        ) {
            return Err(ReviewError::OutOfMemory);
        }
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(ReviewError::Failed(output.status, message));
        }
        let (access_changes, problems): (_, Vec<EncodedProblem>) =
            postcard::from_bytes(&output.stdout)?;
        Ok(ConfigReview {
            access_changes,
            problems: problems.into_iter().map(Problem::from).collect(),
        })
    }
}

/// Answers one request on standard input.
pub fn serve() -> ExitCode {
    answer().map_or_else(
        |error| {
            eprintln!("{error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn answer() -> Result<(), ReviewError> {
    for (resource, limit) in [
        (Resource::RLIMIT_DATA, MAX_MEMORY_MIB << 20),
        (Resource::RLIMIT_CORE, 0),
    ] {
        let limit = limit.min(getrlimit(resource).map_err(io::Error::from)?.0);
        setrlimit(resource, limit, limit).map_err(io::Error::from)?;
    }
    // The kernel then ends this process, and not the node, if the machine has less memory than the limit.
    let _read_only_in_some_containers = std::fs::write("/proc/self/oom_score_adj", "1000");
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let request: ReviewRequest<'_> = postcard::from_bytes(&input)?;
    let mut review = ConfigReview::default();
    let check_old = || config::check(request.old?).ok();
    if let (old, Ok(new)) = run_both(check_old, || config::check(request.new)) {
        review = review_config(old.as_ref(), &new, Some(request.router));
        // The process exits next, which is quicker than freeing large configurations.
        let _unfreed = std::mem::ManuallyDrop::new((old, new));
    }
    let problems: Vec<_> = review
        .problems
        .into_iter()
        .map(EncodedProblem::from)
        .collect();
    io::stdout().write_all(&postcard::to_vec(&(review.access_changes, problems))?)?;
    Ok(io::stdout().flush()?)
}

impl From<Problem> for EncodedProblem {
    fn from(it: Problem) -> Self {
        Self {
            is_error: it.is_error(),
            at: it.at.map(|at| (at.line, at.column)),
            path: it.path,
            value: it.value,
            reason: it.reason,
            suggested_fix: it.suggested_fix,
        }
    }
}

impl From<EncodedProblem> for Problem {
    fn from(it: EncodedProblem) -> Self {
        Self {
            severity: if it.is_error {
                Severity::Error
            } else {
                Severity::Warning
            },
            at: it.at.map(|(line, column)| Position { line, column }),
            path: it.path,
            value: it.value,
            reason: it.reason,
            suggested_fix: it.suggested_fix,
        }
    }
}
