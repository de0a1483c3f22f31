//! Obtains a user's credentials from the kubeconfig, from files or from an exec plugin.

use std::convert::Infallible;
use std::io::{IsTerminal as _, stderr, stdin};
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use jiff::Timestamp;
use kube::config::{AuthInfo, AuthProviderConfig, ExecConfig, ExecInteractiveMode};
use secrecy::ExposeSecret as _;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;
use tokio::process::{ChildStderr, Command};

use crate::Error;

/// The interval at which files are read again. The kubelet replaces a token minutes before it expires.
const FILE_LIFETIME: Duration = Duration::from_mins(1);
/// How long a plugin's credentials are used if they have no expiry and the server accepts them.
const PLUGIN_LIFETIME: Duration = Duration::from_hours(24);
/// How long before their expiry a plugin's credentials are renewed, to allow for clock skew.
const EXPIRY_MARGIN: Duration = Duration::from_secs(30);
/// How long error output is read after a plugin has failed. The output is already in the pipe by then.
const ERROR_OUTPUT_WAIT: Duration = Duration::from_millis(100);
/// The amount of error output that is kept, far more than is quoted.
const MAX_ERROR_BYTES: usize = 64 * 1024;
/// The timeout of a plugin without a terminal. Cloud CLIs take a few seconds.
const PLUGIN_TIMEOUT: Duration = Duration::from_mins(1);
/// The timeout of a plugin with a terminal, which may wait for a login in a browser.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(15);
/// The number of words of a plugin's error output that are quoted. Cloud CLIs explain an error in about 30.
const MAX_QUOTED_WORDS: usize = 40;
/// The length from which a run of letters and digits in a plugin's error output is taken for a credential, if it has
/// both. An AWS access key ID has 20.
const MIN_CREDENTIAL_CHARS: usize = 16;
/// The length from which an argument or variable of a plugin is hidden in its error output. Shorter ones are words.
const MIN_HIDDEN_VALUE_CHARS: usize = 6;

/// The credentials of a user.
pub(crate) struct Credentials {
    pub authorization: Option<HeaderValue>,
    /// The certificate chain and the key, in PEM.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
    /// The time after which the credentials must be obtained again.
    pub lifetime: Duration,
}

impl Credentials {
    /// Returns the credentials of a user. As in kubectl, a plugin runs only if the user has no other credentials.
    pub async fn obtain(user: &AuthInfo) -> Result<Self, Error> {
        match (Self::read(user)?, &user.exec) {
            (Self { authorization: None, identity: None, .. }, Some(exec)) => Self::from_plugin(exec).await,
            (credentials, _) => Ok(credentials),
        }
    }

    /// Returns the credentials that are in the kubeconfig or in files.
    pub fn read(user: &AuthInfo) -> Result<Self, Error> {
        let certificate_data = &user.client_certificate_data;
        let certificate_file = &user.client_certificate;
        let chain = read_field("user.client-certificate", certificate_data.as_deref(), certificate_file.as_deref())?;
        let key_data = user.client_key_data.as_ref().map(secrecy::SecretString::expose_secret);
        let identity = match (chain, read_field("user.client-key", key_data, user.client_key.as_deref())?) {
            (Some(_), None) => return Err(Error("user.client-certificate is set without user.client-key".to_owned())),
            (chain, key) => chain.zip(key),
        };
        let inline_token = user.token.as_ref().map(|token| token.expose_secret().to_owned());
        let token = match read_field("user.tokenFile", None, user.token_file.as_deref()) {
            Ok(Some(bytes)) => Some(String::from_utf8_lossy(&bytes).into_owned()),
            Err(error) if inline_token.is_none() => return Err(error),
            _ => inline_token,
        };
        let authorization = match (token, &user.username, &user.auth_provider) {
            (Some(token), ..) => Some(header("Bearer", &token)?),
            (None, Some(name), _) => {
                let password = user.password.as_ref().map_or("", |password| password.expose_secret());
                Some(header("Basic", &STANDARD.encode(format!("{name}:{password}")))?)
            }
            (None, None, Some(provider)) => Some(header("Bearer", provider_token(provider)?)?),
            (None, None, None) => None,
        };
        Ok(Self { authorization, identity, lifetime: FILE_LIFETIME })
    }

    async fn from_plugin(exec: &ExecConfig) -> Result<Self, Error> {
        let command = exec.command.as_deref().ok_or_else(|| Error("user.exec has no command".to_owned()))?;
        let describe = |problem: &str| Error(format!("exec plugin '{command}' {problem}"));
        let output = run_plugin(command, exec).await.map_err(|problem| describe(&problem))?;
        let output: Value = serde_saphyr::from_slice(&output).unwrap_or_default();
        let field = |name: &str| output["status"][name].as_str().filter(|text| !text.is_empty());
        let identity = field("clientCertificateData").map(Vec::from).zip(field("clientKeyData").map(Vec::from));
        let authorization = field("token").map(|token| header("Bearer", token)).transpose()?;
        if identity.is_none() && authorization.is_none() {
            return Err(describe("did not print an ExecCredential with a token or a client certificate"));
        }
        let expiry = field("expirationTimestamp").and_then(|text| text.parse::<Timestamp>().ok());
        let remaining = expiry.map(|at| Duration::try_from(at.duration_since(Timestamp::now())).unwrap_or_default());
        let lifetime = remaining.map_or(PLUGIN_LIFETIME, |remaining| remaining.saturating_sub(EXPIRY_MARGIN));
        Ok(Self { authorization, identity, lifetime: lifetime.min(PLUGIN_LIFETIME) })
    }
}

/// Returns the content of a field that is either embedded in base64 or the path of a file.
pub(crate) fn read_field(field: &str, data: Option<&str>, path: Option<&str>) -> Result<Option<Vec<u8>>, Error> {
    if let Some(data) = data {
        let decoded = STANDARD.decode(data.split_ascii_whitespace().collect::<String>());
        return decoded.map(Some).map_err(|_| Error(format!("{field}-data is not valid base64")));
    }
    let read = |path| std::fs::read(path).map_err(|error| Error(format!("{field} '{path}' cannot be read: {error}")));
    path.map(read).transpose()
}

fn header(scheme: &str, value: &str) -> Result<HeaderValue, Error> {
    let header = HeaderValue::try_from(format!("{scheme} {}", value.trim()));
    let mut header = header.map_err(|_| Error("the token contains a line break or control character".to_owned()))?;
    header.set_sensitive(true);
    Ok(header)
}

fn provider_token(provider: &AuthProviderConfig) -> Result<&str, Error> {
    match (provider.name.as_str(), provider.config.get("id-token")) {
        ("oidc", Some(token)) => Ok(token),
        ("oidc", None) => Err(Error("user.auth-provider has no id-token; use an exec plugin instead".to_owned())),
        (name, _) => Err(Error(format!("user.auth-provider '{name}' was removed from kubectl; use an exec plugin"))),
    }
}

/// Returns the output of a plugin, or the predicate of a sentence about its failure.
async fn run_plugin(command: &str, exec: &ExecConfig) -> Result<Vec<u8>, String> {
    let is_interactive = exec.interactive_mode != Some(ExecInteractiveMode::Never) && stdin().is_terminal();
    if exec.interactive_mode == Some(ExecInteractiveMode::Always) && !is_interactive {
        return Err("needs a terminal (interactiveMode is Always)".to_owned());
    }
    let spec = json!({"interactive": is_interactive, "cluster": exec.cluster});
    let info = json!({"apiVersion": exec.api_version, "kind": "ExecCredential", "spec": spec});
    let variables = exec.env.iter().flatten();
    let variables = variables.filter_map(|entry| Some((entry.get("name")?, entry.get("value").map_or("", |v| v))));
    let has_user = is_interactive || stderr().is_terminal();
    let child = Command::new(command)
        .args(exec.args.iter().flatten())
        .envs(variables.clone())
        .env("KUBERNETES_EXEC_INFO", info.to_string())
        .stdin(if is_interactive { Stdio::inherit() } else { Stdio::null() })
        .stderr(if has_user { Stdio::inherit() } else { Stdio::piped() })
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn();
    let hint = exec.install_hint.as_ref().map(|hint| format!(". {}", hint.trim())).unwrap_or_default();
    let mut child = child.map_err(|error| format!("cannot be started: {error}{hint}"))?;
    let timeout = if has_user { LOGIN_TIMEOUT } else { PLUGIN_TIMEOUT };
    let pipe = child.stderr.take();
    let mut errors = Vec::new();
    let failure = {
        let mut read_errors = pin!(read_tail(pipe, &mut errors));
        let output = tokio::select! {
            output = tokio::time::timeout(timeout, child.wait_with_output()) => output,
            never = &mut read_errors => match never {},
        };
        let failure = match output {
            Ok(Ok(output)) if output.status.success() => return Ok(output.stdout),
            Ok(Ok(output)) => format!("failed ({})", output.status),
            Ok(Err(error)) => format!("failed: {error}"),
            Err(_) => format!("did not finish within {}s", timeout.as_secs()),
        };
        let _ = tokio::time::timeout(ERROR_OUTPUT_WAIT, read_errors).await;
        failure
    };
    let inputs = variables.map(|(_, value)| value).chain(exec.args.iter().flatten().map(String::as_str));
    Err(format!("{failure} {}", quote_errors(&errors, inputs)).trim_end().to_owned())
}

/// Keeps the end of a plugin's error output in `tail`. Never returns, so that no caller waits for the pipe to close: a
/// background process of the plugin may hold it open.
async fn read_tail(mut pipe: Option<ChildStderr>, tail: &mut Vec<u8>) -> Infallible {
    while let Some(pipe) = &mut pipe
        && pipe.read_buf(tail).await.is_ok_and(|count| count > 0)
    {
        tail.drain(..tail.len().saturating_sub(MAX_ERROR_BYTES));
    }
    std::future::pending().await
}

/// Returns the end of a plugin's error output, without its inputs and without words that look like credentials.
fn quote_errors<'a>(stderr: &[u8], inputs: impl Iterator<Item = &'a str>) -> String {
    let inputs = inputs.flat_map(|input| [input, input.split_once('=').map_or("", |(_, value)| value)]);
    let inputs = inputs.filter(|input| input.len() >= MIN_HIDDEN_VALUE_CHARS);
    let text = inputs.fold(String::from_utf8_lossy(stderr).into_owned(), |text, input| text.replace(input, "***"));
    let is_random = |run: &str| run.len() >= MIN_CREDENTIAL_CHARS && run.contains(|c: char| c.is_ascii_digit());
    let hide = |word| if str::split(word, |c: char| !c.is_ascii_alphanumeric()).any(is_random) { "***" } else { word };
    let words: Vec<&str> = text.split_whitespace().map(hide).collect();
    words[words.len().saturating_sub(MAX_QUOTED_WORDS)..].join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plugin_errors_are_quoted_without_credentials() {
        let stderr = b"+ login --password=sesame\ntoken eyJhbGciOiJSUzI1NiIsImtpZCI6.x expired; run aws sso login";
        let quoted = quote_errors(stderr, ["login", "--password=sesame"].into_iter());
        assert_eq!(quoted, "+ login *** token *** expired; run aws sso login");
    }
}
