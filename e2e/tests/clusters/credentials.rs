//! Puts a marker into each input of `render` and of the charts that can carry a credential, and searches every output for it
//! (rule 98).

use std::path::Path;

use crds::credentials::{SECRET_NAMES, SECRET_SUFFIXES};
use e2e::playground::charts;
use e2e::repository;
use futures::StreamExt as _;

use crate::common::{assert_contains_all, assets};
use crate::render::{config_map, serve_chart, shell_with_files};

const MARK: &str = "s3cretMARK";
const RENDER: &str = "kubectl-clusterrollout render web -n shop -l env";

#[tokio::test]
async fn rule_98_render_writes_and_prints_no_credential() {
    let settings = config_map("settings")
        + "data: {text: '{{ .Values.db.password | b64enc }} {{ .Values.url }}{{ if .Values.broken }}{{ fail .Values.db.password }}{{ end }}'}";
    let files = [
        ("chart/templates/settings.yaml", settings.as_str()),
        ("chart/values.yaml", "db: {password: ''}"),
        ("repo/values.yaml", "replicas: 2"),
        ("secret.yaml", &format!("db: {{password: {MARK}}}")),
        ("mark", MARK),
    ];
    let (dir, shell) = shell_with_files(&files).await;
    let shell = serve_chart(&shell, dir.path(), Path::new("chart")).await.with_env("MARK", MARK);
    let flux = "--helm-release --chart web --repo http://$HOST";
    let in_object = "db.password ends up in ConfigMap";
    let cases = [
        // The rollout is written without the credential.
        ("--chart web --repo http://ci:$MARK@$HOST -- --username ci --password $MARK", "kind: ConfigMap"),
        ("--chart \"http://ci:$MARK@$HOST/web-1.0.0.tgz?x=$MARK\"", "?x=REDACTED"),
        ("--chart chart --variant \"a::http://$MARK@$HOST/values.yaml?ref=v1&x=$MARK\"", "?ref=v1&x=REDACTED"),
        ("--chart chart --source-url https://ci:$MARK@example.com/a --commit https://$MARK@b", "https://example.com/a"),
        ("--chart chart --set unused.token=$MARK -- -f \"http://$HOST/values.yaml?$MARK\"", "--set unused.token"),
        // The command is refused.
        ("--chart chart --set db.password=$MARK", in_object),
        ("--chart chart -- -fsecret.yaml", in_object),
        ("--chart chart -- --set-file db.password=mark", in_object),
        ("--chart chart --set url=db://app:$MARK@db", "url ends up in ConfigMap"),
        (&format!("{flux} -f secret.yaml"), "db.password looks like a credential"),
        (&format!("{flux} -- --set-string unused.apiKey=$MARK"), "valuesFrom"),
        // A tool or the argument parser quotes the input.
        ("--chart chart -f secret.yaml --set broken=true", "REDACTED"),
        ("--chart chart --set db.password=a,$MARK", "REDACTED"),
        ("--chart chart --push oci://ci:$MARK@$HOST/web", "oci://HOST/REPOSITORY"),
        ("--chart chart --variant prod:https://ci:$MARK@$HOST/a", "NAME:SELECTOR:URL"),
        ("--chart \"ftp://ci:$MARK@$HOST/web.tgz?x=$MARK\"", "error"),
    ];
    let runs = cases.iter().map(async |(flags, expected)| {
        let output = shell.run(&format!("{RENDER} {flags} || true")).await;
        assert!(!output.contains(MARK) && output.contains(expected), "{flags}: {output}");
    });
    futures::stream::iter(runs).buffer_unordered(4).count().await;

    // A URL that has lost its query must be passed again. A value that the user declares public is accepted.
    let values = "-f \"http://$HOST/values.yaml?x=$MARK\"";
    let update = "kubectl-clusterrollout render --update rollout.yaml";
    let script = format!(
        "{RENDER} --chart chart {values} --output-file rollout.yaml; if {update}; then exit 1; fi
        {update} -f \"http://$HOST/values.yaml?x=$MARK.2\" --set db.password=none --public-values db.password
        cat rollout.yaml"
    );
    let output = shell.run(&script).await;
    assert_contains_all(&output, &["Pass the whole URL again", "bm9uZQ=="]);
    assert!(!output.contains(MARK), "{output}");
}

#[tokio::test]
async fn rule_98_charts_refuse_credentials_and_do_not_quote_them() {
    // `@` is replaced with each form of a credential in an address.
    let hub = [
        "prometheus.url=@",
        "prometheus.externalUrl=@",
        "prometheus.sources[0].name=a,prometheus.sources[0].address=@",
        "web.sources[0].name=a,web.sources[0].address=@",
        "alerts.alertmanagers[0].address=@",
        "alerts.externalUrl=@",
        "notifications.externalUrl=@",
        "gates.allowedPrometheusOrigins[0]=@",
        "store.etcd.endpoints[0]=@",
        "registries[0].url=@",
        "agents.address=@",
        "traces.endpoint=@",
    ];
    let member = [
        "hub.urls[0]=@",
        "hub.proxy=@",
        "traces.endpoint=@",
        "prometheus.url=@",
        "prometheus.oauth2.clientId=a,prometheus.oauth2.clientSecretKey=b,prometheus.oauth2.tokenUrl=@",
    ];
    let mut cases = Vec::new();
    for (chart, values) in [("rollout-hub", &hub[..]), ("rollout-member", &member[..])] {
        for address in [format!("https://me:{MARK}@a:1"), format!("https://a?dedup=true&authKey={MARK}")] {
            cases.extend(values.iter().map(|value| (chart, value.replace('@', &address))));
        }
    }
    let source = "prometheus.sources[0].name=a,prometheus.sources[0].address=";
    cases.extend([
        ("rollout-hub", format!("{source}me:{MARK}@a")),
        ("rollout-hub", format!("{source}a,prometheus.sources[0].headers.X-Api-Key={MARK}")),
        ("rollout-member", format!("prometheus.url=a,prometheus.headers.Authorization={MARK}")),
        ("rollout-member", format!("prometheus.oauth2.endpointParams.client_secret={MARK}")),
    ]);
    let assets = assets().await;
    let runs = cases.iter().map(async |(chart, values)| {
        let error = charts::template(&assets, chart, &["--set", values]).await.unwrap_err().to_string();
        assert!(error.contains("must not contain credentials") && !error.contains(MARK), "{values}: {error}");
    });
    futures::stream::iter(runs).buffer_unordered(4).count().await;

    let public =
        format!("{source}a?dedup=true,prometheus.sources[0].headers.X-Scope-OrgID=shop,monitoring.enabled=true");
    let objects = charts::render(&assets, "rollout-hub", &["--set", &public]).await.unwrap();
    let monitor = objects.iter().find(|object| object["kind"] == "ServiceMonitor").unwrap();
    let endpoint = &monitor["spec"]["endpoints"][0];
    assert_eq!([&endpoint["scheme"], &endpoint["tlsConfig"]["serverName"]], ["https", mtls::REPLICA_DNS_NAME]);
    assert_eq!(endpoint["tlsConfig"]["ca"]["configMap"]["name"], crds::JOIN_CONFIG_MAP);

    let template =
        std::fs::read_to_string(repository().join("deploy/charts/rollout-hub/templates/_common.tpl")).unwrap();
    assert_contains_all(&template, &[&SECRET_NAMES.join("|"), &SECRET_SUFFIXES.join("|")]);
}
