//! Visits the names of many files in steps, between which the driver serves its peers.

use crate::engine::Engine;
use crate::ops::keys::reader;
use crate::roster::Names;
use chinwag_api::Failure;
use chinwag_base::FileName;
use chinwag_base::limits::QUERY_STEP_VALUES_MAX;
use chinwag_node::Node;
use chinwag_node::files::{self, FileVersion};
use tokio::task::yield_now;

/// Calls `visit` at least once on the driver's task, with `result` and the next names that start with `prefix`.
/// Each name comes once, so its versions are those of one moment.
pub(in crate::ops) async fn names<T: Send + 'static>(
    engine: &Engine,
    prefix: &str,
    mut result: T,
    visit: impl Fn(&mut T, &Node, &Names, &[FileName]) -> Result<(), Failure> + Clone + Send + 'static,
) -> Result<T, Failure> {
    let mut next = Some(String::new());
    while let Some(after) = next {
        let prefix = prefix.to_owned();
        let visit = visit.clone();
        let step = move |node: &Node, names: &Names, _| {
            let (found, next) =
                files::names_after(reader::unchecked(node), &prefix, &after, QUERY_STEP_VALUES_MAX);
            visit(&mut result, node, names, &found).map(|()| (result, next))
        };
        (result, next) = engine.query(step).await??;
        yield_now().await;
    }
    Ok(result)
}

/// The named files, in no particular order, even if some may be missing.
pub(crate) async fn named_files(engine: &Engine) -> Result<Vec<FileVersion>, Failure> {
    let visit = |all: &mut Vec<FileVersion>, node: &Node, _: &Names, found: &[FileName]| {
        all.extend(found.iter().flat_map(|name| files::versions(reader::unchecked(node), name)));
        Ok(())
    };
    names(engine, "", Vec::new(), visit).await
}
