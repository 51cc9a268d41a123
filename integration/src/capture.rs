//! Packet capture and decoding with tshark.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use lab::host::Host;
use lab::process::Process;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::packages::find_program;
use crate::wait;

/// A capture file, written by dumpcap and decoded by tshark.
#[derive(Debug)]
pub struct Capture {
    process: Process,
    file: PathBuf,
}

impl Capture {
    /// Starts capturing on `device` with the capture `filter`, and waits until dumpcap is ready.
    pub fn start(host: &Host, device: &str, filter: &str, directory: &Path) -> Result<Self> {
        let file = directory.join(format!("{device}.pcapng"));
        let mut command = Command::new(find_program("dumpcap")?);
        command
            .args(["-i", device, "-n", "-q", "-f", filter, "-w"])
            .arg(&file);
        let process = Process::start(host, "tshark", command, &directory.join("tshark.log"))?;
        let capture = Self { process, file };
        wait::until_true("tshark to listen", || {
            Ok(capture.process.log_tail(3).contains("Capturing on") && capture.file.exists())
        })?;
        Ok(capture)
    }

    /// Waits until each display filter matches a captured frame.
    pub fn wait_for(&self, filters: &[(&str, &str)]) -> Result<()> {
        for (what, filter) in filters {
            wait::until_true(&format!("{what} in the capture"), || {
                Ok(!self.matching_frame_summaries(filter)?.is_empty())
            })?;
        }
        Ok(())
    }

    /// The bytes of the frames that have been written so far.
    pub fn frames(&self) -> Result<Vec<Vec<u8>>> {
        const ENHANCED_PACKET_BLOCK: usize = 6;
        let file = std::fs::read(&self.file)?;
        let word =
            |at: usize| usize::try_from(u32::from_ne_bytes(*file.get(at..)?.first_chunk()?)).ok();
        let blocks = std::iter::successors(Some(0_usize), |at| {
            Some(at + word(at + 4).filter(|it| *it > 0)?)
        });
        let packets = blocks.filter(|at| word(*at) == Some(ENHANCED_PACKET_BLOCK));
        Ok(packets
            .filter_map(|at| Some(file.get(at + 28..at + 28 + word(at + 20)?)?.to_vec()))
            .collect())
    }

    /// Stops the capture and keeps its file for reading.
    pub fn stop(mut self) -> Result<Self> {
        kill(
            Pid::from_raw(i32::try_from(self.process.id())?),
            Signal::SIGINT,
        )?;
        wait::until("tshark's end", || Ok(self.process.try_wait()?))?;
        Ok(self)
    }

    /// tshark's one-line summaries of the frames that match a display filter.
    pub fn matching_frame_summaries(&self, filter: &str) -> Result<String> {
        let output = Command::new(find_program("tshark")?)
            .args(["-n", "-o", "ip.check_checksum:TRUE", "-Y", filter, "-r"])
            .arg(&self.file)
            .stdin(Stdio::null())
            .output()?;
        // A file that is still being written ends in the middle of a frame, which is not an error.
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success() || errors.contains("cut short"),
            "tshark failed: {errors}"
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
