//! The API requests of `chinwag top`: four small requests per second, and one more for an open detail screen.

use chinwag_api::{
    Cells, CellsQuery, Client, Explanation, Failure, History, LatestWrite, Members, Reach, Status,
};
use std::time::Duration;

/// The timeout after which the daemon is shown as unresponsive.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of latest writes to fetch, which is enough for a tall terminal.
const WRITES_MAX: u32 = 60;
/// The most keys that the keys screen lists; `chinwag keys` shows all.
const KEYS_MAX: u32 = 500;

/// The replies that the overview needs.
#[derive(Debug, Clone)]
pub(crate) struct Replies {
    pub(crate) status: Status,
    pub(crate) members: Members,
    pub(crate) history: History,
    pub(crate) writes: Vec<LatestWrite>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DetailRequest {
    /// The evidence about the member with this id.
    Evidence(String),
    /// The first keys with their values.
    Keys,
    /// The connectivity matrix. The request makes every member ping its peers, so it is not refreshed.
    Reach,
}

/// The answer to a [`DetailRequest`].
#[derive(Debug, Clone)]
pub(crate) enum Detail {
    Evidence(Box<Explanation>),
    Keys(Cells),
    Reach(Reach),
}

/// Fetches the overview's data, with the members' health history since the cursor `after`.
pub(crate) async fn replies(client: &Client, after: Option<(u64, u64)>) -> Result<Replies, Failure> {
    let client = client.clone().with_timeout(REPLY_TIMEOUT);
    let (status, members, history, writes) = tokio::try_join!(
        client.status(),
        client.all_members(),
        client.history(after),
        client.writes(WRITES_MAX)
    )?;
    Ok(Replies { status, members, history, writes: writes.writes })
}

/// Fetches the data of a detail screen.
pub(crate) async fn detail(client: &Client, request: &DetailRequest) -> Result<Detail, Failure> {
    Ok(match request {
        DetailRequest::Evidence(id) => Detail::Evidence(Box::new(client.explain(id).await?)),
        DetailRequest::Keys => {
            let query = CellsQuery { siblings: true, limit: Some(KEYS_MAX), ..CellsQuery::default() };
            Detail::Keys(client.cells(&query).await?)
        }
        DetailRequest::Reach => Detail::Reach(client.reach().await?),
    })
}
