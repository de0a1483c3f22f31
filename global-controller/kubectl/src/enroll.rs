//! The command `enroll`: a cluster joins the fleet.
//!
//! The hub gets a `MemberCluster`, and makes a token for it that works once and expires after an hour. The cluster gets the
//! agent, and a Secret with the token, the hub's address and the authority that the hub's certificate must be of. Each
//! is done with the user's own rights there.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use crds::{
    ADDRESS_KEY, AGENT_IMAGE_KEY, AUTHORITIES_KEY, ConnectionType, ENROLMENT_AUDIENCE, ENROLMENT_NAMESPACE,
    ENROLMENT_SECRET, HUB_KEY, JOIN_CONFIG_MAP, MEMBER_KEY, MemberCluster, MemberClusterSpec, TOKEN_KEY, short_sha256,
};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceAccount};
use kube::Api;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams, PostParams};
use people::{FIELD_MANAGER, Hub, answer};
use serde_json::{Value, json};

use crate::arguments::{Connection, Newcomer};
use crate::enroll_hosted;
use crate::kubectl::{MISSING, kubectl, printed, run_with_input};

/// The agent as it is installed without any value: generated from its chart.
pub(crate) const AGENT: &str = include_str!("../../../deploy/member/install.yaml");
/// The agent, as kubectl names it.
const DAEMON_SET: &str = "daemonset/cluster-agent";
/// The annotation of the pods that this command brings, with a hash of their token.
const ENROLMENT_ANNOTATION: &str = "rollout.example.com/enrolment";
/// Name of the controller's Service.
const SERVICE: &str = "global-controller";
/// Life of a token: the time to bring what is printed to a cluster.
const TOKEN_SECONDS: i64 = 3_600;
/// The pause between two looks whether the agent was heard.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The code for an agent that was not heard in time.
const NOT_YET: u8 = 3;

pub(crate) async fn run(hub: &Hub, connection: &Connection, newcomer: &Newcomer) -> Result<ExitCode> {
    let Newcomer { name, namespace, member_context, member_kubeconfig, .. } = newcomer;
    let member = Connection {
        kubeconfig: member_kubeconfig.clone().or_else(|| connection.kubeconfig.clone()),
        context: member_context.clone(),
        as_user: None,
        as_groups: Vec::new(),
    };
    await_controller(hub, newcomer).await;
    if newcomer.hosted {
        if member_context.is_none() && member_kubeconfig.is_none() {
            bail!("hosts need a way to the cluster: name it with --member-context or --member-kubeconfig");
        }
        let way = enroll_hosted::prepare(hub, &member, newcomer).await?;
        create_member(hub, newcomer, Some(way)).await?;
        println!("{name}: its kubeconfig is on the hub, for a host to look after it");
        return await_agent(hub, newcomer).await;
    }
    let join = Join::find(hub, newcomer).await?;
    let is_printed = member_context.is_none() && member_kubeconfig.is_none();
    let manager = if is_printed || newcomer.no_agent { None } else { other_manager(&member, namespace).await? };
    create_member(hub, newcomer, None).await?;
    let text = manifests(newcomer, &join, &token(hub, name).await?, !newcomer.no_agent && manager.is_none())?;
    if is_printed {
        print!("{text}");
        eprintln!(
            "MemberCluster {name} is on the hub. Apply the above in the cluster itself within an hour, with kubectl apply \
             --server-side -f -; it holds a token that lets one cluster join, so keep it to yourself."
        );
        return Ok(ExitCode::SUCCESS);
    }
    apply(&member, &text).await?;
    if let Some(manager) = manager {
        // Its pods read where the hub is when they start.
        in_member(&member, &["--namespace", namespace, "rollout", "restart", DAEMON_SET]).await?;
        println!(
            "{name}: the agent is managed by {manager} and stays as it is, with its image; it restarts, and joins {}",
            join.address
        );
    } else if newcomer.no_agent {
        println!("{name}: the agent's Secret is applied, with the address {}", join.address);
    } else {
        println!("{name}: the agent is applied, and joins {}", join.address);
    }
    await_agent(hub, newcomer).await
}

/// Waits for the first start of a controller that was just installed: it defines members, and says how they join. What
/// is still missing then, or refused, is told by the step that needs it.
async fn await_controller(hub: &Hub, Newcomer { name, namespace, seconds, hosted, .. }: &Newcomer) {
    let maps: Api<ConfigMap> = Api::namespaced(hub.client(), namespace);
    let members: Api<MemberCluster> = Api::all(hub.client());
    let first = ListParams::default().limit(1);
    for second in 0..*seconds {
        let listed = answer(async { Ok(members.list_metadata(&first).await) }).await;
        let lacks_kind = matches!(listed, Ok(Err(kube::Error::Api(status))) if status.code == 404);
        if !lacks_kind && (*hosted || !matches!(answer(maps.get_opt(JOIN_CONFIG_MAP)).await, Ok(None))) {
            return;
        }
        if second == 0 {
            eprintln!(
                "{name}: waiting up to {seconds} s for a controller to start in namespace {namespace} of the hub"
            );
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The hub's side of what the agent must know.
struct Join {
    /// The replicas' authorities, PEM.
    authorities: String,
    /// URLs of the controllers, separated by commas.
    address: String,
    /// The agent's image.
    image: String,
}

impl Join {
    async fn find(hub: &Hub, newcomer: &Newcomer) -> Result<Self> {
        let Newcomer { hub_url, image, namespace, .. } = newcomer;
        let maps: Api<ConfigMap> = Api::namespaced(hub.client(), namespace);
        let map = answer(maps.get_opt(JOIN_CONFIG_MAP)).await?;
        let data = map.and_then(|map| map.data).with_context(|| {
            format!(
                "the hub has no ConfigMap {namespace}/{JOIN_CONFIG_MAP}, which a running controller makes: look at its pods \
                 there. A controller with certificates from elsewhere makes none: see deploy/README.md"
            )
        })?;
        let told = |key: &str| data.get(key).filter(|text| !text.is_empty()).cloned();
        let address = match hub_url.clone().or_else(|| told(ADDRESS_KEY)) {
            Some(address) => address,
            None => load_balancer(hub, newcomer).await?,
        };
        let image = image.clone().or_else(|| told(AGENT_IMAGE_KEY));
        Ok(Self {
            authorities: told(AUTHORITIES_KEY).context("the hub doesn't say of which authority its certificate is")?,
            address,
            image: image.context("the hub doesn't say which image the agent has: name it with --image")?,
        })
    }
}

/// The address that the controller's Service has got for clusters outside. A load balancer that was just asked for takes
/// a moment.
async fn load_balancer(hub: &Hub, Newcomer { namespace, seconds, .. }: &Newcomer) -> Result<String> {
    let services: Api<Service> = Api::namespaced(hub.client(), namespace);
    let mut port = 7443;
    for _ in 0..=*seconds {
        let service = answer(services.get_opt(SERVICE)).await?.unwrap_or_default();
        let spec = service.spec.unwrap_or_default();
        port = spec.ports.iter().flatten().next().map_or(port, |first| first.port);
        let ingress = service.status.and_then(|status| status.load_balancer?.ingress?.into_iter().next());
        if let Some(host) = ingress.and_then(|ingress| ingress.hostname.or(ingress.ip)) {
            // An IPv6 address stands in brackets.
            let host = if host.contains(':') { format!("[{host}]") } else { host };
            return Ok(format!("https://{host}:{port}"));
        }
        if spec.type_.as_deref() != Some("LoadBalancer") {
            break;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    bail!(
        "nobody knows where clusters reach the hub: Service {namespace}/{SERVICE} has no load balancer. Say it with \
         --hub-url, or for all with agents.address in the hub's chart. Within the hub itself it is \
         https://{SERVICE}.{namespace}.svc:{port}"
    )
}

/// Makes sure that the hub has the member, with these labels, and this connection if it is another one than an agent's.
async fn create_member(hub: &Hub, newcomer: &Newcomer, connection: Option<crds::Connection>) -> Result<()> {
    let members: Api<MemberCluster> = Api::all(hub.client());
    let spec = MemberClusterSpec { connection: connection.clone().unwrap_or_default(), cordoned: false };
    let mut member = MemberCluster::new(&newcomer.name, spec);
    member.metadata.labels = Some(newcomer.labels.iter().cloned().collect());
    let (name, known) = (&newcomer.name, answer(members.get_opt(&newcomer.name)).await?);
    let is_hosted =
        known.as_ref().is_some_and(|known| known.spec.connection.connection_type == ConnectionType::Kubeconfig);
    if is_hosted && connection.is_none() {
        bail!(
            "hosts look after {name}: add --hosted to give them a new kubeconfig. For an agent in their place first run \
             kubectl patch mc {name} --type=json --patch='[{{\"op\": \"remove\", \"path\": \"/spec/connection\"}}]'"
        );
    }
    if known.is_none() {
        let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
        answer(members.create(&parameters, &member)).await?;
    } else if !newcomer.labels.is_empty() || connection.is_some() {
        let mut patch = json!({"metadata": {"labels": member.metadata.labels}});
        if let Some(connection) = connection {
            patch["spec"] = json!({"connection": connection});
            // The endpoint of its former agent is cleared.
            patch["spec"]["connection"]["endpoint"] = Value::Null;
        }
        let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        answer(members.patch(&newcomer.name, &parameters, &Patch::Merge(patch))).await?;
    }
    Ok(())
}

/// A token of a new account; those of an earlier attempt become invalid with their account.
async fn token(hub: &Hub, name: &str) -> Result<String> {
    let accounts: Api<ServiceAccount> = Api::namespaced(hub.client(), ENROLMENT_NAMESPACE);
    let rights = || {
        format!(
            "to enrol clusters you need create and delete of serviceaccounts, and create of serviceaccounts/token, in namespace {ENROLMENT_NAMESPACE}"
        )
    };
    if answer(accounts.get_opt(name)).await.with_context(rights)?.is_some() {
        answer(accounts.delete(name, &DeleteParams::default())).await.with_context(rights)?;
    }
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    let account =
        ServiceAccount { metadata, automount_service_account_token: Some(false), ..ServiceAccount::default() };
    answer(accounts.create(&PostParams::default(), &account)).await.with_context(rights)?;
    let spec = TokenRequestSpec {
        audiences: Some(vec![ENROLMENT_AUDIENCE.to_owned()]),
        expiration_seconds: Some(TOKEN_SECONDS),
        ..TokenRequestSpec::default()
    };
    let request = TokenRequest { spec: Some(spec), ..TokenRequest::default() };
    let answered = answer(accounts.create_token_request(name, &PostParams::default(), &request)).await;
    answered.with_context(rights)?.status.and_then(|status| status.token).context("the hub answered without a token")
}

/// All that the cluster needs, as YAML.
fn manifests(newcomer: &Newcomer, join: &Join, token: &str, with_agent: bool) -> Result<String> {
    let Newcomer { name, namespace, .. } = newcomer;
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": ENROLMENT_SECRET, "namespace": namespace},
        "stringData": {
            MEMBER_KEY: name, HUB_KEY: join.address, AUTHORITIES_KEY: join.authorities, TOKEN_KEY: token,
        },
    });
    let mut objects = if with_agent { agent(namespace, &join.image, token)? } else { Vec::new() };
    objects.push(secret);
    let mut text = String::new();
    for object in objects {
        write!(text, "---\n{}", crds::yaml::to_string(&object)?)?;
    }
    Ok(text)
}

/// The agent's objects with this image. Its pods read where the hub is when they start, so they are replaced at each
/// enrolment.
fn agent(namespace: &str, image: &str, token: &str) -> Result<Vec<Value>> {
    let text = AGENT.replace("rollout-system", namespace);
    let mut objects: Vec<Value> = crds::yaml::documents(&text).context("the agent's manifests can't be read")?;
    let daemon_set = objects.iter_mut().find(|object| object["kind"] == "DaemonSet");
    let template = &mut daemon_set.context("the agent's manifests have no DaemonSet")?["spec"]["template"];
    template["spec"]["containers"][0]["image"] = json!(image);
    template["metadata"]["annotations"][ENROLMENT_ANNOTATION] = json!(short_sha256(token));
    Ok(objects)
}

pub(crate) async fn apply(member: &Connection, text: &str) -> Result<()> {
    let mut command = kubectl(member);
    command.args(["apply", "--server-side", "--force-conflicts", "--filename=-"]);
    command.arg(format!("--field-manager={FIELD_MANAGER}"));
    let output = run_with_input(command, text.as_bytes()).await?;
    printed(&output).map(drop).map_err(|words| anyhow!("the cluster refuses the agent: {words}"))
}

/// The manager of the cluster's agent, if that is somebody else, such as Helm. Its options and rights may be narrower than
/// those of [`AGENT`], so they are not overwritten.
pub(crate) async fn other_manager(member: &Connection, namespace: &str) -> Result<Option<String>> {
    let get =
        ["--namespace", namespace, "get", DAEMON_SET, "--ignore-not-found", "--show-managed-fields", "--output=json"];
    let text = in_member(member, &get).await?;
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    Ok(manager_of(&serde_json::from_slice(&text).context("kubectl prints an agent that can't be read")?))
}

fn manager_of(daemon_set: &Value) -> Option<String> {
    let metadata = &daemon_set["metadata"];
    // The manifests that this command prints are applied by kubectl.
    let is_enrolled = daemon_set["spec"]["template"]["metadata"]["annotations"].get(ENROLMENT_ANNOTATION).is_some();
    let ours: &[&str] =
        if is_enrolled { &[FIELD_MANAGER, "kubectl", "kubectl-client-side-apply"] } else { &[FIELD_MANAGER] };
    let entries = metadata["managedFields"].as_array().into_iter().flatten();
    let of_pods = entries.filter(|entry| entry.pointer("/fieldsV1/f:spec/f:template/f:spec").is_some());
    let other = of_pods.filter_map(|entry| entry["manager"].as_str()).find(|manager| !ours.contains(manager));
    metadata["labels"]["app.kubernetes.io/managed-by"].as_str().or(other).map(crate::output::on_a_line)
}

/// Runs kubectl in the cluster, and answers what it prints.
async fn in_member(member: &Connection, arguments: &[&str]) -> Result<Vec<u8>> {
    let output = kubectl(member).args(arguments).output().await.context(MISSING)?;
    printed(&output).map(<[u8]>::to_vec).map_err(|words| anyhow!("the cluster can't be asked about its agent: {words}"))
}

/// Waits until the hub hears the agent.
async fn await_agent(hub: &Hub, newcomer: &Newcomer) -> Result<ExitCode> {
    let Newcomer { name, seconds, namespace, hosted, .. } = newcomer;
    let mut said = None;
    let members: Api<MemberCluster> = Api::all(hub.client());
    let accounts: Api<ServiceAccount> = Api::namespaced(hub.client(), ENROLMENT_NAMESPACE);
    for _ in 0..*seconds {
        let member = answer(members.get_opt(name)).await?;
        let Some(member) = member else { bail!("somebody has deleted MemberCluster {name}") };
        let conditions = member.status.map(|status| status.conditions).unwrap_or_default();
        let is_heard = conditions.iter().any(|one| one.type_ == "Reachable" && one.status == "True");
        // The controller deletes the account when its token is used. Until then it hears an earlier certificate, which
        // may be a stolen one.
        if is_heard && (*hosted || answer(accounts.get_opt(name)).await?.is_none()) {
            println!("{name}: the hub hears {}", if *hosted { "its host" } else { "the agent" });
            return Ok(ExitCode::SUCCESS);
        }
        said = conditions.into_iter().find(|one| one.type_ == "Connected").map(|one| one.message);
        tokio::time::sleep(LOOK_EVERY).await;
    }
    if *seconds == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    if *hosted {
        let why = said.unwrap_or_else(|| {
            "no host looks after it: does hosts.replicas of the hub's chart say how many there are?".to_owned()
        });
        eprintln!("{name}: no host was heard about it within {seconds} s: {}", crate::output::on_a_line(&why));
        return Ok(ExitCode::from(NOT_YET));
    }
    eprintln!(
        "{name}: the hub has not heard the agent with its new certificate within {seconds} s. In the cluster, kubectl -n {namespace} get pods and \
         kubectl -n {namespace} logs daemonset/cluster-agent say why"
    );
    Ok(ExitCode::from(NOT_YET))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_ours_until_somebody_else_sets_a_field_of_its_pods() {
        let with = |manager: &str, part: &str| {
            let entry = |manager: &str, part: &str| json!({"manager": manager, "fieldsV1": {"f:spec": {"f:template": {part: {}}}}});
            manager_of(&json!({"metadata": {"managedFields": [entry(FIELD_MANAGER, "f:spec"), entry(manager, part)]}}))
        };
        assert_eq!(with("kubectl-rollout", "f:metadata"), None);
        assert_eq!(with("kustomize-controller", "f:spec").as_deref(), Some("kustomize-controller"));
    }

    #[test]
    fn the_agent_gets_the_hubs_image_and_new_pods_for_each_token() {
        let of = |token: &str| {
            let objects = agent("elsewhere", "registry/agent:1", token).unwrap();
            objects.into_iter().find(|object| object["kind"] == "DaemonSet").unwrap()
        };
        let first = of("a");
        assert_eq!(first["metadata"]["namespace"], "elsewhere");
        assert_eq!(first["spec"]["template"]["spec"]["containers"][0]["image"], "registry/agent:1");
        assert_ne!(first["spec"]["template"]["metadata"], of("b")["spec"]["template"]["metadata"]);
    }
}
