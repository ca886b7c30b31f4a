//! Small file systems that a test can fill or damage. Mounting them needs root.

use crate::process;
use crate::settings::{can_run, skip};
use std::path::{Path, PathBuf};

/// A small separate file system, which is unmounted on drop.
#[derive(Debug)]
pub struct Tmpfs(PathBuf);

impl Tmpfs {
    pub fn mount(at: &Path, size: &str) -> Option<Self> {
        std::fs::create_dir(at).unwrap();
        let options = format!("size={size},mode=0700");
        let mounted =
            process::command("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(at).output();
        let why = match mounted {
            Ok(output) if output.status.success() => return Some(Tmpfs(at.to_owned())),
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => error.to_string(),
        };
        skip(&format!("no tmpfs can be mounted: {why}"));
        None
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // Unmount lazily, because a daemon of a failed test may still have files open on the disk.
        let _ = process::command("umount").arg("-l").arg(&self.0).status();
    }
}

/// A data directory on btrfs, which is unmounted on drop.
#[derive(Debug)]
pub struct Btrfs(PathBuf);

impl Btrfs {
    pub fn mount(at: PathBuf) -> Option<Self> {
        let dir = at.display();
        let script = format!(
            "mkdir {dir}; truncate -s 32M {dir}.image; mkfs.btrfs -q --mixed -d single -m single {dir}.image
            mount -o loop {dir}.image {dir}; chmod 700 {dir}"
        );
        can_run(&script).then(|| Btrfs(at))
    }

    /// Takes all room with the file `filler`. Each sync returns some room that btrfs had reserved.
    pub fn fill(&self) {
        let script = "for _ in 1 2 3; do dd if=/dev/zero bs=4k >>filler 2>/dev/null; sync -f .; done";
        assert!(process::command("sh").args(["-c", script]).current_dir(&self.0).status().unwrap().success());
    }

    pub fn make_room(&self) {
        let script = "rm filler; sync -f .";
        assert!(
            process::command("sh").args(["-ec", script]).current_dir(&self.0).status().unwrap().success()
        );
    }

    /// Changes each copy of `text` beneath the file system.
    pub fn damage(&self, text: &str) {
        let dir = self.0.display();
        // Unmounting would not always empty the cache, because each mount namespace that another test has
        // created meanwhile keeps the file system mounted.
        let script = format!(
            "sync -f {dir}
            for at in $(LC_ALL=C grep -abo {text} {dir}.image | cut -d: -f1); do
                printf X | dd of={dir}.image bs=1 seek=$at conv=notrunc status=none
            done
            find {dir} -type f -exec dd if={{}} iflag=nocache count=0 status=none ';'"
        );
        assert!(process::command("sh").args(["-ec", &script]).status().unwrap().success());
    }
}

impl Drop for Btrfs {
    fn drop(&mut self) {
        let _ = process::command("umount").arg("-l").arg(&self.0).status();
    }
}
