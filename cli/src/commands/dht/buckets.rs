use crate::context::Context;
use crate::exit::Abort;
use crate::render::text::Align;
use chinwag_api::{DhtBucket, Exit};
use chinwag_base::key::printable;

/// Show this member's Kademlia routing table
///
/// Bucket N has up to twenty live members whose XOR distance from this member is between 2^N and 2^(N+1).
/// About half of all members belong to bucket 255, and a quarter to 254. A lookup starts with them.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht buckets")]
pub(super) struct BucketsArgs {}

const COLUMNS: [(&str, Align); 4] = [
    ("BUCKET", Align::Right),
    ("PEERS", Align::Right),
    ("CONNECTED", Align::Right),
    ("MEMBERS", Align::Left),
];

impl BucketsArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let reply = context.client()?.dht_buckets().await?;
        if context.out.json(&reply)? {
            return Ok(Exit::Yes);
        }
        if reply.buckets.is_empty() {
            context.out.note("The buckets are empty: no other member that can own records is online.")?;
        } else {
            let rows: Vec<Vec<String>> = reply.buckets.iter().map(row).collect();
            context.out.table(&COLUMNS, &rows, |_| None)?;
        }
        Ok(Exit::Yes)
    }
}

fn row(bucket: &DhtBucket) -> Vec<String> {
    let names: Vec<String> =
        bucket.members.iter().map(|member| printable(&member.name).into_owned()).collect();
    let connected = bucket.members.iter().filter(|member| member.connected).count();
    vec![bucket.index.to_string(), names.len().to_string(), connected.to_string(), names.join(", ")]
}
