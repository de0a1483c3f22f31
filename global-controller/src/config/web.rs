//! The `web` section of the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use crds::{WebMethod, is_dns_label};
use serde::Deserialize;

use super::Problems;
use super::server::{
    BasicSection, Headers, OAuth2Section, SecretSection, Server, ServerFields, TlsSection, check_range,
};

/// Maximum number of servers, each of which has its own connections and response buffers.
const MAX_SOURCES: usize = 32;

/// A server that web checks may call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebSourceConfig {
    /// The address below which all requests stay, and the credentials.
    pub server: Server,
    /// The methods that checks may use. Never empty.
    pub methods: Vec<WebMethod>,
    /// The maximum number of concurrent requests, 1 to 64.
    pub max_concurrent: usize,
    /// The member namespaces whose rollouts may use the server. Empty allows all.
    pub namespaces: BTreeSet<String>,
}

/// The raw `web` section.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Section {
    sources: Vec<SourceSection>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct SourceSection {
    name: String,
    address: String,
    tls: Option<TlsSection>,
    bearer_token_file: Option<PathBuf>,
    basic_auth: Option<BasicSection>,
    secret_ref: Option<SecretSection>,
    oauth2: Option<OAuth2Section>,
    #[serde(default)]
    headers: Headers,
    methods: Option<Vec<WebMethod>>,
    max_concurrent: Option<usize>,
    #[serde(default)]
    namespaces: BTreeSet<String>,
}

/// Validates the section and returns its servers by name.
pub(super) fn validate(Section { sources }: Section, problems: &mut Problems) -> BTreeMap<String, WebSourceConfig> {
    problems.require(sources.len() <= MAX_SOURCES, "web.sources", || {
        format!("{} servers: at most {MAX_SOURCES} are allowed", sources.len())
    });
    let mut by_name = BTreeMap::new();
    for (index, source) in sources.into_iter().enumerate() {
        let SourceSection {
            name,
            address,
            tls,
            bearer_token_file,
            basic_auth,
            secret_ref,
            oauth2,
            headers,
            methods,
            max_concurrent,
            namespaces,
        } = source;
        let path = format!("web.sources[{index}]");
        for (field, label) in namespaces.iter().map(|namespace| ("namespaces", namespace)).chain([("name", &name)]) {
            problems
                .require(is_dns_label(label), &format!("{path}.{field}"), || format!("'{label}' must be a DNS label"));
        }
        problems.require(!by_name.contains_key(&name), &format!("{path}.name"), || format!("'{name}' is used twice"));
        let methods = methods.unwrap_or_else(|| vec![WebMethod::Get]);
        let max_concurrent = max_concurrent.unwrap_or(8);
        problems.require(!methods.is_empty(), &format!("{path}.methods"), || "must list GET, POST or both".to_owned());
        check_range(max_concurrent as u64, 1, 64, &format!("{path}.maxConcurrent"), problems);
        let fields = ServerFields { address, tls, bearer_token_file, basic_auth, secret_ref, oauth2, headers };
        let server = fields.validate(&path, problems);
        by_name.insert(name, WebSourceConfig { server, methods, max_concurrent, namespaces });
    }
    by_name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_problems_are_reported_with_field_paths() {
        let text = "sources:
- {name: a, address: 'https://a/api'}
- {name: a, address: 'https://a?key=1', methods: [], maxConcurrent: 0, namespaces: [Shop]}";
        let mut problems = Problems::default();
        validate(crds::yaml::from_str(text).unwrap(), &mut problems);
        let fields: Vec<_> = problems.0.iter().map(|problem| problem.field.replace("web.sources[1].", "")).collect();
        assert_eq!(fields, ["namespaces", "name", "methods", "maxConcurrent", "address"]);
    }
}
