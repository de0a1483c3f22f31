//! Sealed files of the journal between replicas: whether one holds a file, and the file itself.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use futures::StreamExt;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;

use super::admission::{self, Refusal};
use super::hello::{bounded, describe};
use super::snapshots::{MAX_SNAPSHOT_BYTES, chunks_of};
use crate::handle::ReplicaState;
use crate::journal::{FileIndex, check, path_of};
use crate::roster::Peer;

/// An answer of some bytes from a process nearby.
const DEADLINE: Duration = Duration::from_secs(2);
/// A file of some MiB; the next turn tries again.
const FILE_DEADLINE: Duration = Duration::from_mins(1);
const MAX_QUESTION_BYTES: usize = 1024;
/// A hundred bytes for each of a hundred thousand files.
const MAX_HELD_BYTES: usize = 16 * 1024 * 1024;

/// A file by its name, and the digest of its records.
#[derive(Debug, Serialize, Deserialize)]
struct FileRequest {
    name: String,
    digest: String,
}

fn check_loaded(shared: &ReplicaState) -> Result<(), Refusal> {
    let unknown = || Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "this replica still looks at what it holds");
    if shared.journal.is_loaded() { Ok(()) } else { Err(unknown()) }
}

/// Answers [`held_by`].
pub(super) async fn answer(
    State(shared): State<Arc<ReplicaState>>,
    request: Request,
) -> Result<Json<BTreeMap<String, String>>, Refusal> {
    let (parts, _) = request.into_parts();
    if shared.identity().formation.is_none() {
        // One that lost its folder holds nothing, and must be able to say so: it is about to be removed.
        admission::replica(&shared, &parts)?;
        return Ok(Json(BTreeMap::new()));
    }
    admission::member(&shared, &parts)?;
    check_loaded(&shared)?;
    Ok(Json(shared.journal.sound()))
}

/// Answers [`fetch`].
pub(super) async fn send(State(shared): State<Arc<ReplicaState>>, request: Request) -> Result<Body, Refusal> {
    let (parts, body) = request.into_parts();
    admission::member(&shared, &parts)?;
    check_loaded(&shared)?;
    let bytes = to_bytes(body, MAX_QUESTION_BYTES).await.map_err(Refusal::unfit)?;
    let FileRequest { name, digest } = serde_json::from_slice(&bytes).map_err(Refusal::unfit)?;
    // Only names of files that are held become paths.
    if shared.journal.sound().get(&name) != Some(&digest) {
        return Err(Refusal::new(StatusCode::NOT_FOUND, format!("'{name}' is not held here")));
    }
    let file = tokio::fs::File::open(path_of(&shared.layout.journal(), &name)).await;
    let file = file.map_err(|error| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
    Ok(Body::from_stream(chunks_of(file)))
}

/// The reason why a member didn't answer.
pub(crate) enum Silence {
    /// No connection could be made.
    Gone,
    /// The replica may answer later.
    Busy(String),
}

impl Silence {
    fn describe(self) -> String {
        match self {
            Self::Gone => "it can't be reached".to_owned(),
            Self::Busy(reason) => reason,
        }
    }
}

/// The digests of the files that another member holds, by name.
pub(crate) async fn held_by(shared: &ReplicaState, member: &Peer) -> Result<BTreeMap<String, String>, Silence> {
    let answer = ask(shared, member, "held", &(), DEADLINE).await?;
    let busy = |reason: String| Silence::Busy(reason);
    let bytes = bounded(answer, MAX_HELD_BYTES).await.map_err(|error| busy(describe(&error)))?;
    serde_json::from_slice(&bytes.unwrap_or_default()).map_err(|error| busy(error.to_string()))
}

/// Gets a file from another member, whichever has it, under a temporary name; or says why none sent it.
pub(crate) async fn fetch(shared: &ReplicaState, name: &str, digest: &str) -> Result<(PathBuf, FileIndex), String> {
    let own = shared.number();
    let members = shared.roster.borrow().members.clone();
    let wanted = FileRequest { name: name.to_owned(), digest: digest.to_owned() };
    let mut reasons = Vec::new();
    for member in members.iter().filter(|member| member.number != own) {
        let taken = match ask(shared, member, "file", &wanted, FILE_DEADLINE).await {
            Ok(answer) => take(shared, answer, name, digest).await,
            Err(silence) => Err(silence.describe()),
        };
        match taken {
            Ok(taken) => return Ok(taken),
            Err(reason) => reasons.push(format!("{}: {reason}", member.id)),
        }
    }
    Err(if reasons.is_empty() { "there is no other replica to ask".to_owned() } else { reasons.join("; ") })
}

async fn ask(
    shared: &ReplicaState,
    member: &Peer,
    what: &str,
    question: &impl Serialize,
    deadline: Duration,
) -> Result<reqwest::Response, Silence> {
    let client = shared.config.config.client.as_ref().ok_or(Silence::Gone)?;
    let url = format!("{}/raft/journal/{what}", member.url.trim_end_matches('/'));
    let request = admission::introduce(shared, client.post(url)).timeout(deadline).json(question);
    let silence = |error: reqwest::Error| {
        let is_gone = error.is_connect() && !error.is_timeout();
        if is_gone { Silence::Gone } else { Silence::Busy(describe(&error)) }
    };
    let answer = request.send().await.map_err(silence)?;
    let status = answer.status();
    if status.is_success() { Ok(answer) } else { Err(Silence::Busy(format!("it answered {status}"))) }
}

async fn take(
    shared: &ReplicaState,
    answer: reqwest::Response,
    name: &str,
    digest: &str,
) -> Result<(PathBuf, FileIndex), String> {
    let temporary = path_of(&shared.layout.journal(), name).with_extension(format!("{}.tmp", crate::unique::number()));
    let taken = async {
        let mut file = tokio::fs::File::create(&temporary).await.map_err(|error| describe(&error))?;
        let (mut stream, mut length) = (answer.bytes_stream(), 0_u64);
        while let Some(chunk) = stream.next().await {
            let chunk = chunk.map_err(|error| describe(&error))?;
            length += chunk.len() as u64;
            if length > MAX_SNAPSHOT_BYTES {
                return Err(format!("the file is longer than {MAX_SNAPSHOT_BYTES} bytes"));
            }
            file.write_all(&chunk).await.map_err(|error| describe(&error))?;
        }
        file.sync_all().await.map_err(|error| describe(&error))?;
        let (from, digest) = (temporary.clone(), digest.to_owned());
        let checked = tokio::task::spawn_blocking(move || {
            let places = check(&from).map_err(|error| describe(&error))?;
            if places.digest != digest {
                return Err("it sent another file".to_owned());
            }
            Ok((from, places))
        });
        checked.await.map_err(|error| describe(&error))?
    };
    let taken = taken.await;
    if taken.is_err() {
        let _ = tokio::fs::remove_file(&temporary).await;
    }
    taken
}
