//! The description of a program that macOS shows when it asks for access to the local network (Apple's
//! TN3179).

#[cfg(target_os = "macos")]
pub use embed_plist::embed_info_plist_bytes;

/// The program's property list.
pub const INFO_PLIST: &[u8] = include_bytes!("Info.plist");

/// Embeds chinwag's `Info.plist` on macOS. A program can have only one,
/// so call this beside `main` and never in a library.
#[macro_export]
macro_rules! embed_program_info {
    () => {
        #[cfg(target_os = "macos")]
        $crate::program::embed_info_plist_bytes!($crate::program::INFO_PLIST);
    };
}
