//! Tests each inventory with an example object from its project's documentation.

use serde_json::json;

use super::*;

fn inventory(name: &str) -> Box<dyn Inventory> {
    all_inventories().into_iter().find(|candidate| candidate.name() == name).unwrap()
}

fn object(text: &str) -> DynamicObject {
    crds::yaml::from_str(text).unwrap()
}

fn data(pairs: &[(&str, &str)]) -> SecretData {
    pairs.iter().map(|(key, text)| ((*key).to_owned(), ByteString(text.as_bytes().to_vec()))).collect()
}

/// Returns the cluster and user entries of the kubeconfig.
fn kubeconfig_entries(cluster: &ListedCluster) -> (Value, Value) {
    let ConnectionMethod::Kubeconfig(kubeconfig) = &cluster.connection else { unreachable!("{cluster:?}") };
    let kubeconfig: Value = crds::yaml::from_str(kubeconfig).unwrap();
    (kubeconfig["clusters"][0]["cluster"].clone(), kubeconfig["users"][0]["user"].clone())
}

fn label<'a>(cluster: &'a ListedCluster, key: &str) -> &'a str {
    cluster.labels.get(key).map_or("", String::as_str)
}

#[test]
fn kubefed_cluster_uses_token_secret() {
    let east = object(
        "
apiVersion: core.kubefed.io/v1beta1
kind: KubeFedCluster
metadata: {name: east, namespace: kube-federation-system, labels: {env: prod}}
spec: {apiEndpoint: 'https://east:6443', caBundle: Q0E=, secretRef: {name: east-token}}
status: {region: eu-west-1}
",
    );
    let kubefed = inventory("kubefed");
    let secret_ref = CredentialsRef::Secret("kube-federation-system".to_owned(), "east-token".to_owned());
    assert_eq!(kubefed.credentials(&east), secret_ref);
    let cluster = kubefed.cluster(&east, Some(&data(&[("token", "t\n")]))).unwrap();
    let server = json!({"server": "https://east:6443", "certificate-authority-data": "Q0E="});
    assert_eq!(kubeconfig_entries(&cluster), (server, json!({"token": "t"})));
    assert_eq!((label(&cluster, "env"), label(&cluster, REGION_LABEL)), ("prod", "eu-west-1"));
    assert!(kubefed.cluster(&east, None).unwrap_err().contains("no key 'token'"));
}

#[test]
fn karmada_pull_mode_cluster_needs_an_agent() {
    let text = "
apiVersion: cluster.karmada.io/v1alpha1
kind: Cluster
metadata: {name: member1}
spec:
  syncMode: Push
  apiEndpoint: https://member1:6443
  region: eu
  provider: kind
  secretRef: {namespace: karmada-cluster, name: member1}
status: {kubernetesVersion: v1.34.0}
";
    let karmada = inventory("karmada");
    let secret = data(&[("token", "t"), ("caBundle", "CA")]);
    let cluster = karmada.cluster(&object(text), Some(&secret)).unwrap();
    assert_eq!(kubeconfig_entries(&cluster).0["certificate-authority-data"], "Q0E=");
    assert_eq!((label(&cluster, PROVIDER_LABEL), label(&cluster, VERSION_LABEL)), ("kind", "v1.34.0"));
    assert_eq!(
        karmada.cluster(&object(&text.replace("Push", "Pull")), None).unwrap().connection,
        ConnectionMethod::Agent
    );
}

#[test]
fn cluster_api_cluster_needs_its_kubeconfig_secret() {
    let east = object(
        "
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {name: east, namespace: clusters}
spec: {infrastructureRef: {kind: AWSCluster, name: east}, topology: {version: v1.34.1}}
",
    );
    let capi = inventory("cluster-api");
    assert_eq!(capi.credentials(&east), CredentialsRef::Secret("clusters".to_owned(), "east-kubeconfig".to_owned()));
    assert!(capi.cluster(&east, None).is_err());
    let secret = data(&[("value", "{clusters: [{cluster: {server: 'https://east'}}], users: [{user: {token: t}}]}")]);
    let cluster = capi.cluster(&east, Some(&secret)).unwrap();
    assert_eq!(kubeconfig_entries(&cluster).1, json!({"token": "t"}));
    assert_eq!((label(&cluster, PROVIDER_LABEL), label(&cluster, VERSION_LABEL)), ("aws", "v1.34.1"));
}

#[test]
fn cluster_profile_without_kubeconfig_needs_an_agent() {
    let profile = object(
        "
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ClusterProfile
metadata: {name: east, namespace: fleet}
spec: {displayName: Prod East, clusterManager: {name: some-manager}}
status: {version: {kubernetes: 1.34.0}, properties: [{name: region, value: eu}]}
",
    );
    let profiles = inventory("cluster-profile");
    let cluster = profiles.cluster(&profile, None).unwrap();
    assert_eq!((cluster.name.as_str(), &cluster.connection), ("prod-east", &ConnectionMethod::NoCredentials));
    assert_eq!((label(&cluster, REGION_LABEL), label(&cluster, PROVIDER_LABEL)), ("eu", "some-manager"));
    let secret = data(&[("config", "{clusters: [{cluster: {server: 'https://east'}}]}")]);
    assert_eq!(kubeconfig_entries(&profiles.cluster(&profile, Some(&secret)).unwrap()).0["server"], "https://east");
}

#[test]
fn managed_cluster_uses_managed_service_account_token() {
    let text = "
apiVersion: cluster.open-cluster-management.io/v1
kind: ManagedCluster
metadata: {name: cluster1, labels: {vendor: OpenShift}}
spec: {hubAcceptsClient: true, managedClusterClientConfigs: [{url: 'https://cluster1:6443', caBundle: Q0E=}]}
status:
  version: {kubernetes: v1.33.1}
  clusterClaims: [{name: platform.open-cluster-management.io, value: AWS}]
";
    let ocm = inventory("open-cluster-management");
    let cluster1 = object(text);
    assert_eq!(ocm.credentials(&cluster1), CredentialsRef::Secret("cluster1".to_owned(), "cluster-agent".to_owned()));
    let cluster = ocm.cluster(&cluster1, Some(&data(&[("token", "t"), ("ca.crt", "other")]))).unwrap();
    assert_eq!(kubeconfig_entries(&cluster).0["certificate-authority-data"], "Q0E=");
    assert_eq!((label(&cluster, PROVIDER_LABEL), label(&cluster, "vendor")), ("AWS", "OpenShift"));
    assert_eq!(ocm.cluster(&cluster1, None).unwrap().connection, ConnectionMethod::NoCredentials);
    assert!(ocm.cluster(&object(&text.replace("true", "false")), None).is_err());
}

#[test]
fn argo_cd_secret_embeds_credentials_and_exec_is_not_copied() {
    let secret = |config: &Value| {
        let encoded = |text: &str| super::base64(text.as_bytes());
        let mut object = object("{metadata: {name: cluster-east, namespace: argocd, labels: {env: prod}}}");
        object.data = json!({"data": {
            "name": encoded("east"), "server": encoded("https://east"), "config": encoded(&config.to_string()),
        }});
        object
    };
    let argo = inventory("argo-cd");
    let tls = json!({"caData": "Q0E=", "certData": "Yw==", "keyData": "aw==", "insecure": false});
    let cluster = argo.cluster(&secret(&json!({"tlsClientConfig": tls})), None).unwrap();
    let user = json!({"client-certificate-data": "Yw==", "client-key-data": "aw=="});
    assert_eq!((cluster.name.as_str(), kubeconfig_entries(&cluster).1), ("east", user));
    for plugin in ["awsAuthConfig", "execProviderConfig"] {
        let cluster = argo.cluster(&secret(&json!({plugin: {}, "bearerToken": "t", "tlsClientConfig": tls})), None);
        assert_eq!(cluster.unwrap().connection, ConnectionMethod::NoCredentials, "{plugin}");
    }
    assert!(argo.cluster(&secret(&json!({})), None).unwrap_err().contains("no credentials"));
    let expensive = json!({"bearerToken": "t", "unused": vec![json!({"": 0}); 20_000]});
    assert!(argo.cluster(&secret(&expensive), None).unwrap_err().contains("memory"));
}
