//! Controls a member process and reads its memory and CPU usage.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context as _, ensure};

use super::protocol::{MemberReport, MemberRequest, OfferedLoad};
use lab::host::Host;
use lab::process::resident_bytes;

/// Clock ticks per second in `/proc/<pid>/stat`, the same on every Linux system.
const PROC_STAT_TICKS_PER_SECOND: f64 = 100.0;

/// A running member process, which is killed on drop.
#[derive(Debug)]
pub(super) struct MemberProcess {
    number: u8,
    child: Child,
    requests: ChildStdin,
    replies: BufReader<ChildStdout>,
}

impl MemberProcess {
    pub(super) fn start(
        number: u8,
        host: &Host,
        program: &Path,
        folder: &Path,
    ) -> anyhow::Result<Self> {
        let directory = folder.join(format!("member-{number}"));
        std::fs::create_dir_all(&directory)?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(directory.join("log"))?;
        let mut command = Command::new(program);
        command
            .args(["lab", "member", "--number", &number.to_string()])
            .arg("--directory")
            .arg(&directory)
            .arg("--identity")
            .arg(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log);
        let mut child = host.spawn(command)?;
        let requests = child.stdin.take().context("its input is a pipe")?;
        let replies = child.stdout.take().context("its output is a pipe")?;
        Ok(Self {
            number,
            child,
            requests,
            replies: BufReader::new(replies),
        })
    }

    pub(super) fn status(&mut self) -> anyhow::Result<MemberReport> {
        self.call(MemberRequest::Status)
    }

    pub(super) fn set_load(&mut self, offer: OfferedLoad) -> anyhow::Result<MemberReport> {
        self.call(MemberRequest::Load(offer))
    }

    fn call(&mut self, request: MemberRequest) -> anyhow::Result<MemberReport> {
        writeln!(self.requests, "{}", serde_json::to_string(&request)?)?;
        let mut line = String::new();
        self.replies.read_line(&mut line)?;
        ensure!(!line.is_empty(), "member {} exited", self.number);
        Ok(serde_json::from_str(&line)?)
    }

    /// Kills the process with `SIGKILL`, to imitate a power failure.
    pub(super) fn kill(&mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// The current memory use of the member process, in bytes.
    pub(super) fn memory_bytes(&self) -> anyhow::Result<u64> {
        resident_bytes(self.child.id())
    }

    /// The CPU time that the member process has used, in seconds.
    pub(super) fn cpu_seconds(&self) -> anyhow::Result<f64> {
        let text = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        let (_, fields) = text.rsplit_once(')').context("no name")?;
        let mut fields = fields.split_whitespace().skip(11);
        let mut ticks = || -> anyhow::Result<u32> { Ok(fields.next().context("short")?.parse()?) };
        let (user, system) = (ticks()?, ticks()?);
        Ok(f64::from(user + system) / PROC_STAT_TICKS_PER_SECOND)
    }
}

impl Drop for MemberProcess {
    fn drop(&mut self) {
        // Errors are ignored: the process may have exited already.
        let _ended = self.child.kill();
        let _ended = self.child.wait();
    }
}
