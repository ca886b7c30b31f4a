//! A member of a chinwag overlay inside your program: replicated keys, a list of live members and a DHT,
//! without a server.
//!
//! A [`Node`] is a complete daemon on your tokio runtime. It joins the same overlays as `chinwag daemon`, and
//! follows the same rules as the HTTP API.
//!
//! ```no_run
//! use chinwag::{Node, Wait, WatchItem};
//!
//! # async fn run(invite: String) -> chinwag::Result<()> {
//! // `chinwag invite` or `Node::invite` on an admin makes the invite. Later starts need none.
//! let node = Node::builder("./data").join(invite).start().await?;
//! node.set("greeting", "hello").wait(Wait::All).await?;
//!
//! let mut changes = node.watch("app/*").await?;
//! while let Some(item) = changes.next().await {
//!     if let WatchItem::Change(change) = item? {
//!         println!("{}: {:?}", change.key, change.what);
//!     }
//! }
//! node.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! | to | use |
//! |---|---|
//! | create or join an overlay | [`Node::builder`], [`Node::invite`] |
//! | write | [`Node::set`], [`Node::del`], [`Node::incr`], [`Node::sadd`], [`Node::srem`], [`Node::batch`]; options in [`Write`] |
//! | bring keys back | [`Node::import`], [`Node::restore`], [`Write::with_undo`] |
//! | read | [`Node::get`], [`Node::keys`], [`Node::cells`], [`Node::watch`] |
//! | see the other members | [`Node::members`], [`Node::wait_until_in_sync`], [`Node::member_events`] |
//! | share files; store records on a few members | [`Node::files`]; [`Node::dht`] |
//! | end | [`Node::stop`], [`Node::leave`] |
//!
//! Depend on this crate with `default-features = false`. Its default feature `cli` adds nothing to the
//! library: it builds the program `chinwag`, with its commands and its allocator.
//!
//! Each write is signed and hashed, and that is ten to a hundred times slower in an unoptimised build. Cargo
//! ignores the profiles of a dependency, so add these lines to the `Cargo.toml` of your workspace:
//!
//! ```toml
//! [profile.dev.package]
//! blake3.opt-level = 3
//! curve25519-dalek.opt-level = 3
//! ed25519-dalek.opt-level = 3
//! sha2.opt-level = 3
//! # Its assertions make the database many times slower.
//! redb.debug-assertions = false
//! ```
//!
//! A node logs through the crate `tracing`, in a span `node` with its name. The targets are
//! `chinwag::membership`, `chinwag::gossip`, `chinwag::dht`, `chinwag::net`, `chinwag::store` and
//! `chinwag::daemon`. Install your subscriber before you start a node.
//!
//! Every failure is an [`Error`]; match on its `kind`, an [`ErrorKind`]. If a lower error has caused it, such
//! as an [`io::Error`](std::io::Error), that is its [`source`](std::error::Error::source).
//! The repository's `examples/` has six complete programs.
//!
//! **The Rust API may change before 1.0**, in any release. The book's page *Data and formats* lists what
//! does not. An enum or a struct that a release may extend is `#[non_exhaustive]`, so a `match` on it needs a
//! wildcard arm, and a pattern needs `..`.

pub use chinwag_daemon::library::*;
