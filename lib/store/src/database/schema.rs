//! The tables of the two databases. `state.rs` and `dht.rs` describe their rows.

use redb::TableDefinition;

// The tables of `store.redb`.
pub(crate) const ROWS: TableDefinition<u64, &[u8]> = TableDefinition::new("rows");
pub(crate) const CELLS: TableDefinition<(&str, u32), &[u8]> = TableDefinition::new("cells");
pub(crate) const CHECKPOINT: TableDefinition<(&str, u32), &[u8]> = TableDefinition::new("checkpoint");
pub(crate) const INVITES: TableDefinition<&[u8], &[u8]> = TableDefinition::new("invites");
pub(crate) const ACKNOWLEDGED: TableDefinition<u64, &[u8]> = TableDefinition::new("acknowledged");

// The tables of `records.redb`.
pub(crate) const INDEX: TableDefinition<&[u8], &[u8]> = TableDefinition::new("index");
pub(crate) const LOST: TableDefinition<&[u8], &[u8]> = TableDefinition::new("lost");
