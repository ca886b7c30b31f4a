//! The routes of a lab's page: those of `chinwag web`, and `/lab` for the buttons that inject faults.

use super::{Daemons, ErrorResponse, Reply, proxy};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use chinwag_api::{Content, Failure, Kind, Schema, json};
use chinwag_base::key::printable;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The lab that the page controls.
pub(crate) trait LabControl: Daemons {
    fn state(&self) -> impl Future<Output = Result<LabState, Failure>> + Send;
    /// Asks each member for the keys that [`LabAction::Write`] changes.
    fn values(&self) -> impl Future<Output = Result<LabValues, Failure>> + Send;
    /// Performs an action, and returns once it has taken effect.
    fn perform(&self, action: LabAction) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// The action of a button on the lab's page, or of a command. Each string is a member's name.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LabAction {
    /// Partitions these members from the rest of the lab.
    Cut(Vec<String>),
    Heal,
    Write(String),
    Pause(String),
    Resume(String),
    Kill(String),
    Start(String),
}

/// The state of a lab's processes and partition: the reply to `GET /lab`, and to each `POST` below `/lab`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LabState {
    /// The daemon that the page shows unless a request names another one.
    pub(crate) seen_by: String,
    /// The members on one side of the simulated partition; empty without a partition.
    pub(crate) cut: Vec<String>,
    /// The latest cuts and heals, oldest first, from which the page draws an earlier moment.
    #[serde(default)]
    pub(crate) cuts: Vec<LabCutChange>,
    pub(crate) members: Vec<LabProcess>,
}

/// A change of the simulated partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LabCutChange {
    pub(crate) at_unix_ms: u64,
    /// The members on one side; empty for a heal.
    pub(crate) side: Vec<String>,
}

/// The actual state of a lab daemon's process, regardless of what the other members' failure detectors
/// report.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LabProcess {
    pub(crate) name: String,
    pub(crate) data: PathBuf,
    pub(crate) runs: bool,
    pub(crate) paused: bool,
}

impl Schema for LabState {
    const SCHEMA: &'static str = "chinwag.lab_state/1";
}

/// The reply to `GET /lab/values`. A member that doesn't answer is left out.
#[derive(Debug, Serialize)]
pub(crate) struct LabValues {
    pub(crate) members: Vec<MemberValues>,
}

/// One member's own copy of the lab's two keys; `None` for a key that the member doesn't have.
#[derive(Debug, Serialize)]
pub(crate) struct MemberValues {
    pub(crate) name: String,
    pub(crate) greeting: Option<Content>,
    pub(crate) visits: Option<Content>,
}

impl Schema for LabValues {
    const SCHEMA: &'static str = "chinwag.lab_values/1";
}

/// The body of `POST /lab/cut`.
#[derive(Debug, Deserialize)]
struct CutRequest {
    side: Vec<String>,
}

type LabResult = Result<Reply<LabState>, ErrorResponse>;

/// Builds the routes of a lab's page: the proxy to the daemons' API, and the routes below `/lab`.
pub(crate) fn lab_routes<L: LabControl>(lab: L) -> Router {
    let own = Router::new()
        .route("/lab", get(state::<L>))
        .route("/lab/values", get(values::<L>))
        .route("/lab/cut", post(cut::<L>))
        .route("/lab/heal", post(heal::<L>))
        .route("/lab/{action}/{name}", post(perform_member_action::<L>))
        .with_state(lab.clone());
    proxy(lab).merge(own)
}

async fn state<L: LabControl>(State(lab): State<L>) -> LabResult {
    Ok(Reply(lab.state().await?))
}

async fn values<L: LabControl>(State(lab): State<L>) -> Result<Reply<LabValues>, ErrorResponse> {
    Ok(Reply(lab.values().await?))
}

async fn cut<L: LabControl>(State(lab): State<L>, body: Bytes) -> LabResult {
    let request: CutRequest = json::parse(&body)?;
    perform(lab, LabAction::Cut(request.side)).await
}

async fn heal<L: LabControl>(State(lab): State<L>) -> LabResult {
    perform(lab, LabAction::Heal).await
}

async fn perform_member_action<L: LabControl>(
    State(lab): State<L>,
    Path((action, name)): Path<(String, String)>,
) -> LabResult {
    let action = match action.as_str() {
        "write" => LabAction::Write(name),
        "pause" => LabAction::Pause(name),
        "resume" => LabAction::Resume(name),
        "kill" => LabAction::Kill(name),
        "start" => LabAction::Start(name),
        other => {
            return Err(Failure::new(Kind::NotFound, format!("a lab cannot {}", printable(other))).into());
        }
    };
    perform(lab, action).await
}

async fn perform<L: LabControl>(lab: L, action: LabAction) -> LabResult {
    lab.perform(action).await?;
    state(State(lab)).await
}
