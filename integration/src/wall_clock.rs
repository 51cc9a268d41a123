//! Gives a member a wrong date with libfaketime. Its monotonic clock is unchanged.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use lab::cluster::Member;
use lab::topology::Side;
use lab::traffic::unix_nanos;

use crate::reply::u64_field;
use crate::{Pair, wait};

/// The machine's Unix time in seconds.
pub fn now_unix_s() -> i64 {
    (unix_nanos() / 1_000_000_000).cast_signed()
}

/// The path of libfaketime, for `LD_PRELOAD`.
pub fn faketime_library() -> Result<PathBuf> {
    let path = format!(
        "/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1",
        std::env::consts::ARCH
    );
    ensure!(
        fs::exists(&path)?,
        "a package is missing: install it with: sudo apt-get install libfaketime"
    );
    Ok(path.into())
}

impl Pair {
    /// Starts a member under libfaketime, with the wall-clock offset in the file `faketime` of its directory.
    pub fn start_with_fake_clock(&mut self, member: Member) -> Result<()> {
        let options = ["CACHE_DURATION", "DONT_FAKE_MONOTONIC", "DISABLE_SHM"];
        let mut command = self.cli_command(&[]);
        command
            .env("LD_PRELOAD", faketime_library()?)
            .env(
                "FAKETIME_TIMESTAMP_FILE",
                self.member_dir(member).join("faketime"),
            )
            .envs(options.map(|it| (format!("FAKETIME_{it}"), "1")));
        self.start_with_command(member, command)
    }

    /// Starts a member with its wall clock `offset_s` seconds ahead. Kills its process first if one is running.
    pub fn start_with_clock_offset(&mut self, member: Member, offset_s: i64) -> Result<()> {
        self.instance_mut(member).kill_if_started()?;
        self.set_clock_offset(member, offset_s)?;
        self.start_with_fake_clock(member)
    }

    /// Steps the fake clocks of running nodes to `offset_s`, and waits until they report that time.
    pub fn step_clocks(&self, sides: &[Side], offset_s: i64) -> Result<()> {
        for side in sides {
            self.set_clock_offset(Member::Node(*side), offset_s)?;
        }
        sides.iter().try_for_each(|side| {
            wait::until_true("the clock step", || {
                let shown_s = u64_field(&self.show(*side, "ha")?, "unix_ms") / 1_000;
                Ok(shown_s.cast_signed().abs_diff(now_unix_s() + offset_s) < 5)
            })
        })
    }

    /// Sets the error of a member's fake clock. A running member sees it within a second.
    pub fn set_clock_offset(&self, member: Member, offset_s: i64) -> Result<()> {
        let draft = self.member_dir(member).join("faketime.next");
        fs::write(&draft, format!("{offset_s:+}\n"))?;
        Ok(fs::rename(&draft, draft.with_extension(""))?)
    }
}
