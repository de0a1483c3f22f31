//! `store discard`: deletes unreadable records from a running store, on either backend.

use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::{ConfigArguments, Connection, output};

/// Timeout of one request, which reads and writes the store once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Arguments of `store discard`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    config: ConfigArguments,
    /// A key, or the start of several. Readable records are never deleted.
    #[arg(long, value_name = "KEY")]
    prefix: String,
}

pub(super) async fn run(Arguments { config, prefix }: Arguments) -> Result<()> {
    let connection = Connection::new(&config.read()?).await?;
    let mut keys = discard_batch(&connection, &prefix).await?;
    ensure!(
        !keys.is_empty(),
        "no unreadable record under '{prefix}' can be discarded. If one puts a rollout on hold, resume that rollout instead"
    );
    while !keys.is_empty() {
        for key in keys {
            output::write_stdout(format!("discarded {key}\n").as_bytes())?;
        }
        keys = discard_batch(&connection, &prefix).await?;
    }
    Ok(())
}

/// Returns the keys that the first available replica has deleted.
async fn discard_batch(connection: &Connection, prefix: &str) -> Result<Vec<String>> {
    let mut reasons = Vec::new();
    for url in &connection.urls {
        match post(&connection.client, url, prefix).await {
            Ok(keys) => return Ok(keys),
            Err(error) => reasons.push(format!("{url}: {error:#}")),
        }
    }
    bail!("no replica accepted the request: {}", reasons.join("; "))
}

async fn post(client: &reqwest::Client, url: &str, prefix: &str) -> Result<Vec<String>> {
    let response = client.post(format!("{url}/v1/discard")).json(prefix).timeout(REQUEST_TIMEOUT).send().await?;
    let status = response.status();
    ensure!(status.is_success(), "{status}: {}", response.text().await?);
    Ok(response.json().await?)
}
