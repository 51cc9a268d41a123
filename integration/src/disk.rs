//! A small separate file system, which a test can fill or make read-only.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

/// A mounted test file system, unmounted on drop.
#[derive(Debug)]
pub struct TestFileSystem {
    /// The mount point.
    pub path: PathBuf,
}

impl TestFileSystem {
    /// Mounts an empty 40 MiB tmpfs at `path`, creating the directory if needed.
    pub fn mount(path: &Path) -> Result<Self> {
        std::fs::create_dir_all(path)?;
        let kind = Some("tmpfs");
        mount(kind, path, kind, MsFlags::empty(), Some("size=40m"))?;
        Ok(Self {
            path: path.to_owned(),
        })
    }

    /// Covers the directory `path` with a read-only view of itself, until the result is dropped.
    ///
    /// Unlike a remount, this works while files are open for writing. Those stay writable.
    pub fn bind_mount_read_only(path: &Path) -> Result<Self> {
        let none = None::<&str>;
        mount(Some(path), path, none, MsFlags::MS_BIND, none)?;
        let view = Self {
            path: path.to_owned(),
        };
        // A user namespace may not clear restrictions that the mount inherited.
        let restrictions =
            MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(
            none,
            path,
            none,
            MsFlags::MS_REMOUNT | MsFlags::MS_BIND | restrictions,
            none,
        )?;
        Ok(view)
    }

    /// Fills the file system with a ballast file until no space is left.
    pub fn fill(&self) -> Result<()> {
        let mut file = std::fs::File::create(self.path.join("ballast"))?;
        let block = vec![1; 65_536];
        while file.write_all(&block).is_ok() {}
        Ok(())
    }

    /// Removes the ballast file, which frees the space again.
    pub fn remove_filler_file(&self) -> Result<()> {
        Ok(std::fs::remove_file(self.path.join("ballast"))?)
    }
}

impl Drop for TestFileSystem {
    fn drop(&mut self) {
        // If this fails, the mount ends with the sandbox.
        let _unmounted = umount2(&self.path, MntFlags::MNT_DETACH);
    }
}
