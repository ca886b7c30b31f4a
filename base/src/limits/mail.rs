//! Limits of mail: the sealed letters that wait for a member on a relay server or in a folder.

use super::{BLOB_BYTES_MAX, BULK_FRAME_BYTES_MAX, BULK_QUEUE_BYTES_MAX};

/// Members of an overlay that has mail. Each member forwards all writes to each absent one, so the uploads grow with
/// the square of this number.
pub const MAIL_MEMBERS_MAX: usize = 8;
/// Size of a letter. It fits a bulk frame together with its address.
pub const LETTER_BYTES_MAX: usize = BULK_FRAME_BYTES_MAX - 1_024;
/// Size of the writes in one parcel, unless it has a single larger bundle. Checking their signatures takes some
/// twenty milliseconds.
pub const PARCEL_BYTES_MAX: usize = 256 * 1024;
/// Size of the parcels that wait for one member on one carrier. Further writes follow when it has read those.
pub const MAILBOX_PARCEL_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Notes and parcels in one mailbox: enough for that size in parcels that are half full, and their replaced ones.
pub const MAILBOX_KEY_LETTERS_MAX: usize = 1_024;
/// Chunks of files in one mailbox, which are up to 2 GiB. Further ones follow in the next instalment.
pub const MAILBOX_CHUNKS_MAX: usize = 4_096;
/// Mailboxes in one listing: those from and to each other member, and as many again of former members.
pub const LISTED_MAILBOXES_MAX: usize = 4 * MAIL_MEMBERS_MAX;
/// Letters in one listing. At up to 25 bytes each they fit a bulk frame.
pub const LISTED_LETTERS_MAX: usize = 40_000;
/// Mailboxes on one carrier. An admin can make up any number of members.
pub const CARRIER_MAILBOXES_MAX: usize = 1_024;
/// Open requests of one member to one carrier. Their chunks fit the bulk queue, and leave room for other frames.
pub const MAIL_REQUESTS_MAX: usize = BULK_QUEUE_BYTES_MAX / BLOB_BYTES_MAX * 3 / 4;
/// Requests that wait for the disk of a relay server. Each may have a letter in memory.
pub const RELAY_MAIL_REQUESTS_MAX: usize = 4 * MAIL_REQUESTS_MAX;
/// Size of all letters on a relay server without `--mail-max`, unless half of its free disk is less.
pub const RELAY_MAIL_BYTES_DEFAULT: u64 = 8 * 1024 * 1024 * 1024;
/// Days after which a relay server deletes a letter. A sender that still runs then posts it again.
pub const LETTER_DAYS_MAX: u64 = 90;
