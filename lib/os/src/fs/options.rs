use super::imp;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

/// Whether opening a file creates it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CreateMode {
    Never,
    IfMissing,
    /// An existing file is an error.
    New,
}

/// Like [`OpenOptions`], but a file that these options create is private.
#[derive(Debug)]
pub struct PrivateOptions {
    options: OpenOptions,
    create: bool,
    create_new: bool,
}

impl PrivateOptions {
    pub(super) fn new() -> Self {
        PrivateOptions { options: OpenOptions::new(), create: false, create_new: false }
    }

    pub fn read(&mut self, read: bool) -> &mut Self {
        self.options.read(read);
        self
    }

    pub fn write(&mut self, write: bool) -> &mut Self {
        self.options.write(write);
        self
    }

    pub fn append(&mut self, append: bool) -> &mut Self {
        self.options.append(append);
        self
    }

    pub fn truncate(&mut self, truncate: bool) -> &mut Self {
        self.options.truncate(truncate);
        self
    }

    pub fn create(&mut self, create: bool) -> &mut Self {
        self.create = create;
        self
    }

    pub fn create_new(&mut self, create_new: bool) -> &mut Self {
        self.create_new = create_new;
        self
    }

    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let creation = match (self.create_new, self.create) {
            (true, _) => CreateMode::New,
            (false, true) => CreateMode::IfMissing,
            (false, false) => CreateMode::Never,
        };
        imp::open_private(path.as_ref(), self.options.clone(), creation)
    }
}
