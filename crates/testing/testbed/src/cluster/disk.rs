//! An ext4 file system on a loop device, which can lose power and fill up.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate, fstatvfs, major};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

use crate::error::{Context, Error, Result};
use crate::system::{checked, job, remove_file};

const EXT4_IOC_SHUTDOWN: libc::Ioctl = 0x8004_587d_u32 as libc::Ioctl;

/// Neither data nor the journal are written any more.
const NO_LOG_FLUSH: u32 = 2;

const LOOP_DEVICE_MAJOR: u32 = 7;

/// Its image is a file beside the mount point.
pub struct Disk {
    pub mount_point: PathBuf,
}

impl Disk {
    pub fn image(&self) -> PathBuf {
        self.mount_point.with_extension("img")
    }

    /// The root directory, if a loop device is mounted there.
    fn root(&self) -> Option<File> {
        let root = File::open(&self.mount_point).ok()?;
        let (device, parent) = (root.metadata().ok()?.dev(), self.mount_point.parent()?.metadata().ok()?.dev());
        (device != parent && major(device) == LOOP_DEVICE_MAJOR).then_some(root)
    }

    fn mounted_root(&self) -> Result<File> {
        self.root().ok_or_else(|| Error::Failed(format!("{} is not mounted", self.mount_point.display())))
    }

    /// Creates the image if it does not exist.
    pub fn mount(&self, mib: u64) -> Result<()> {
        const NEEDS: &str = "disks need root, mkfs.ext4 (e2fsprogs) and loop devices";
        if self.root().is_some() {
            return Ok(());
        }
        if !self.image().exists() {
            let blank = self.mount_point.with_extension("new");
            File::create(&blank)?.set_len(mib << 20)?;
            // No blocks are reserved for root, because the nodes run as root.
            job::run(job::command("mkfs.ext4 -q -m 0").arg(&blank)).or_unsupported(NEEDS)?;
            std::fs::rename(blank, self.image())?;
        }
        std::fs::create_dir_all(&self.mount_point)?;
        job::run(Command::new("mount").args(["-o", "loop"]).arg(self.image()).arg(&self.mount_point))
            .or_unsupported(NEEDS)?;
        Ok(())
    }

    pub fn unmount(&self) -> Result<()> {
        if self.root().is_some() {
            unmount(&self.mount_point, UnmountFlags::empty())
                .context(format_args!("cannot unmount {}", self.mount_point.display()))?;
        }
        Ok(())
    }

    /// Discards everything that has not been synced. The disk must be unmounted afterwards.
    pub fn cut_power(&self) -> Result<()> {
        // The call would shut down whichever file system holds the directory.
        let (root, how) = (self.mounted_root()?, NO_LOG_FLUSH);
        // SAFETY: the request reads one `u32`.
        let code = unsafe { libc::ioctl(root.as_raw_fd(), EXT4_IOC_SHUTDOWN, &raw const how) };
        checked(code).map(drop).or_unsupported("cannot shut down ext4")
    }

    /// Fills the disk, so that only `mib_left` stays free.
    pub fn fill(&self, mib_left: u64) -> Result<()> {
        self.mounted_root()?;
        self.free()?;
        let ballast = File::create(self.mount_point.join("ballast"))?;
        let space = fstatvfs(&ballast)?;
        let length = (space.f_bavail * space.f_frsize).saturating_sub(mib_left << 20).max(1);
        match fallocate(&ballast, FallocateFlags::empty(), 0, length) {
            // The node has written meanwhile. All that was left has been taken.
            Err(Errno::NOSPC) => Ok(()),
            outcome => outcome.context("cannot fill the disk"),
        }
    }

    /// Undoes [`Disk::fill`].
    pub fn free(&self) -> Result<()> {
        Ok(remove_file(&self.mount_point.join("ballast"))?)
    }
}
