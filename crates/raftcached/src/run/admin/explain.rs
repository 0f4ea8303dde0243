//! `POST /v1/explain`. A POST, so that only operators get a reply, and no URL has a session ID.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use engine::Database;
use replication::Explanation;
use serde::{Deserialize, Serialize};

use super::members::{Body, Refusal, parse};
use super::{Admin, Phase, Role};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Explain {
    /// The key, as the client sends it.
    pub key: KeyBytes,
    /// The Redis database; 0 if it is absent.
    #[serde(default)]
    pub database: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "a key is a string or an array of bytes")]
pub(crate) enum KeyBytes {
    Text(String),
    Bytes(Vec<u8>),
}

impl Explain {
    /// The key of the item, or the reason why there can be none.
    pub(crate) fn stored_key(&self) -> Result<Vec<u8>, String> {
        let database = u8::try_from(self.database).ok().and_then(Database::new);
        let database = database
            .ok_or_else(|| format!("there is no database {}: expected 0 to 15", self.database))?;
        let key = match &self.key {
            KeyBytes::Text(text) => text.as_bytes(),
            KeyBytes::Bytes(bytes) => bytes,
        };
        let (len, len_max) = (key.len(), database.key_len_max());
        if !(1..=len_max).contains(&len) {
            return Err(format!("the key has {len} bytes: expected 1 to {len_max}"));
        }
        Ok(database.join(key))
    }
}

pub(super) async fn explain<R: Role>(
    State(admin): State<Admin<R>>,
    body: Body,
) -> Result<Json<Explanation>, Refusal> {
    let key = parse::<Explain>(body)?.stored_key();
    let key = key.map_err(|why| Refusal(StatusCode::BAD_REQUEST, why))?;
    let unavailable = |why: &str| Refusal(StatusCode::SERVICE_UNAVAILABLE, why.to_owned());
    if admin.phase.now() < Phase::OPEN {
        return Err(unavailable("this process does not serve clients yet"));
    }
    admin.role.explain(key).await.map(Json).map_err(|error| unavailable(error.text()))
}
