//! `enroll`: adds clusters to the fleet.
//!
//! On the hub, this creates a `MemberCluster` and a single-use token that expires after an hour. In the member cluster,
//! it installs the agent and a Secret with the token, the hub's address and the hub's CA bundle. Both steps use the
//! user's own credentials.

mod agentless;
mod arguments;
mod chart;
pub(super) mod installation;
pub(super) mod preset;
mod takeover;
mod targets;

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use crds::permissions::POD_SECURITY_ENFORCE_LABEL;
use crds::{
    ADDRESS_KEY, AGENT_ARCHITECTURE_KEY, AGENT_IMAGE_KEY, CA_BUNDLE_KEY, ConnectionType, ENROLLMENT_AUDIENCE,
    ENROLLMENT_NAMESPACE, ENROLLMENT_SECRET, HUB_KEY, JOIN_CONFIG_MAP, MEMBER_KEY, MemberCluster, MemberClusterSpec,
    TOKEN_KEY, short_sha256,
};
use futures::{StreamExt as _, stream};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service, ServiceAccount};
use kube::Api;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams, PostParams};
use rollout_client::{FIELD_MANAGER, HubClient, with_timeout};
use serde_json::{Value, json};

pub(crate) use self::arguments::EnrollArguments;
use self::arguments::Preset;
use self::installation::Installation;
use self::preset::Permissions;
use self::takeover::NameHolder;
use self::targets::Target;
use crate::arguments::Connection;
use crate::discovery::controller_namespace;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, kubectl, run_with_input};

/// The agent's `DaemonSet` in kubectl notation.
const DAEMON_SET: &str = "daemonset/cluster-agent";
/// Selects the agent's objects.
const AGENT_SELECTOR: &str = "app.kubernetes.io/name=cluster-agent,app.kubernetes.io/part-of=rollout";
/// Pod annotation that holds a hash of the enrollment token.
const ENROLLMENT_ANNOTATION: &str = "rollout.example.com/enrollment";
/// Name of the controller's Service.
const SERVICE: &str = "global-controller";
/// Token lifetime. Leaves time to apply the printed manifests by hand.
const TOKEN_SECONDS: i64 = 3_600;
/// Interval between polls of the hub.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Exit code when the agent does not connect in time.
const EXIT_TIMEOUT: u8 = 3;
/// Maximum number of clusters in progress. Each runs one kubectl process at a time.
const MAX_CONCURRENCY: usize = 8;
/// Timeout for the checks of one cluster, because no cluster is enrolled until all are checked.
const CHECK_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) async fn run(hub: &HubClient, connection: &Connection, arguments: &EnrollArguments) -> Result<ExitCode> {
    let permissions = Permissions::from_arguments(arguments)?;
    let targets = targets::resolve(connection, arguments).await?;
    let hub_namespace = controller_namespace(connection, arguments.controller_namespace.as_deref()).await?;
    wait_for_controller(hub, &hub_namespace, arguments).await?;
    let join_info =
        if arguments.agentless { None } else { Some(JoinInfo::fetch(hub, &hub_namespace, arguments).await?) };
    let enrollment = &Enrollment { hub, hub_namespace, join_info, permissions, arguments };

    let checks = stream::iter(&targets).map(|target| async move {
        let plan = tokio::time::timeout(CHECK_TIMEOUT, enrollment.plan(target)).await;
        (target, plan.unwrap_or_else(|_| Err(anyhow!("no response from the cluster in {}s", CHECK_TIMEOUT.as_secs()))))
    });
    let plans: Vec<_> = checks.buffer_unordered(MAX_CONCURRENCY).collect().await;
    let ids = plans.iter().filter_map(|(target, plan)| Some((plan.as_ref().ok()?.cluster_id.as_str(), *target)));
    if let Some([first, second]) = targets::find_duplicate(ids) {
        bail!(
            "{} and {} have the same cluster ID; nothing was changed. Remove one context, or enroll clones one at a time",
            first.name,
            second.name
        );
    }
    let changes = stream::iter(plans).map(|(target, plan)| async move {
        match plan {
            Ok(plan) => (target, enrollment.apply(target, plan).await),
            Err(error) => (target, Err(error)),
        }
    });
    let mut results: Vec<_> = changes.buffer_unordered(MAX_CONCURRENCY).collect().await;
    if arguments.name.is_some()
        && let Some((_, result)) = results.pop()
    {
        return result;
    }
    Ok(targets::summarize(&results))
}

/// What all clusters of one command share.
struct Enrollment<'a> {
    hub: &'a HubClient,
    hub_namespace: String,
    /// `None` for agentless clusters.
    join_info: Option<JoinInfo>,
    /// `None` if agents keep their permissions.
    permissions: Option<Permissions>,
    arguments: &'a EnrollArguments,
}

/// What the checks found out about one cluster.
struct Plan {
    installation: Installation,
    /// The agent's objects. Empty if the agent is installed separately.
    objects: Vec<Value>,
    /// Empty if unknown.
    cluster_id: String,
    holder: NameHolder,
    /// The other tool that manages the agent.
    manager: Option<String>,
}

impl Enrollment<'_> {
    /// Checks that the cluster can be enrolled. Changes nothing.
    async fn plan(&self, Target { name, access }: &Target) -> Result<Plan> {
        let mut installation = Installation::plan(name, access.as_ref(), &self.hub_namespace, self.arguments).await?;
        if let Some(permissions) = &self.permissions {
            installation.set_permissions(permissions);
        }
        let Some(access) = access else {
            let objects = if self.arguments.no_agent { Vec::new() } else { installation.render().await? };
            return Ok(Plan {
                installation,
                objects,
                cluster_id: String::new(),
                holder: NameHolder::Unknown,
                manager: None,
            });
        };
        let namespace = &installation.namespace;
        let cluster_id = takeover::read_cluster_id(access).await?;
        let holder = takeover::check_name(self.hub, access, name, namespace, &cluster_id).await?;
        let manager = if self.arguments.no_agent { None } else { external_manager(access, namespace).await? };
        match &manager {
            Some(manager) if self.arguments.agentless => bail!(
                "cluster {name} has an agent managed by {manager}, whose RBAC rules would be overwritten; uninstall it first"
            ),
            Some(manager) if self.permissions.is_some() => bail!(
                "the agent is managed by {manager}; omit --permissions, and set permissions.preset in the member chart"
            ),
            _ => {}
        }
        let installs_agent = !self.arguments.no_agent && manager.is_none();
        let objects = if installs_agent { installation.render().await? } else { Vec::new() };
        Ok(Plan { installation, objects, cluster_id, holder, manager })
    }

    async fn apply(&self, Target { name, access }: &Target, plan: Plan) -> Result<ExitCode> {
        let Self { hub, arguments, .. } = *self;
        if let (Some(access), None) = (access, &plan.manager) {
            create_preset_namespaces(access, &plan.installation).await?;
        }
        match (access, &self.join_info) {
            (Some(access), Some(join_info)) => self.install_agent(name, access, &plan, join_info).await?,
            (Some(access), None) => {
                let namespace = &plan.installation.namespace;
                let connection = agentless::prepare(hub, access, name, plan.holder, namespace, plan.objects).await?;
                create_or_update_member(hub, name, &arguments.labels, Some(connection)).await?;
                println!("{name}: kubeconfig stored on the hub for a remote agent");
            }
            (None, Some(join_info)) => {
                self.print_manifests(name, &plan, join_info).await?;
                return Ok(ExitCode::SUCCESS);
            }
            (None, None) => {
                bail!("--agentless requires access to the cluster: specify --member-context or --member-kubeconfig")
            }
        }
        wait_for_agent(hub, name, arguments, &plan.installation.namespace).await
    }

    /// Creates the member and its token on the hub, and returns the manifests for the cluster.
    async fn register(&self, name: &str, plan: &Plan, join_info: &JoinInfo) -> Result<String> {
        let member_uid = create_or_update_member(self.hub, name, &self.arguments.labels, None).await?;
        let token = create_token(self.hub, name, &member_uid).await?;
        render_manifests(name, &plan.installation.namespace, plan.objects.clone(), join_info, &token)
    }

    async fn print_manifests(&self, name: &str, plan: &Plan, join_info: &JoinInfo) -> Result<()> {
        let existing = with_timeout(Api::<MemberCluster>::all(self.hub.client()).get_opt(name)).await?;
        let has_agent = existing.and_then(|member| member.status?.agent_version).is_some() && !self.arguments.no_agent;
        check_printable(name, has_agent, self.permissions.is_some())?;
        print!("{}", self.register(name, plan, join_info).await?);
        eprintln!(
            "membercluster/{name} is ready to enroll. Within 1h, apply the manifests above in that cluster with \
            kubectl apply --server-side -f -\nWarning: the manifests contain a single-use enrollment token. Keep them secret."
        );
        if !self.arguments.namespaces.is_empty() {
            eprintln!(
                "Warning: the manifests set no Pod Security level, because the namespaces may exist. To keep their pods from \
                taking over a node, run in that cluster: kubectl label namespace {} {POD_SECURITY_ENFORCE_LABEL}=baseline",
                self.arguments.namespaces.join(" ")
            );
        }
        if has_agent {
            eprintln!(
                "Warning: the manifests set the permissions of an existing agent to {}. To keep its permissions, add \
                --no-agent. To narrow them, first run in that cluster: kubectl delete rolebindings,clusterrolebindings \
                --all-namespaces --selector={AGENT_SELECTOR}",
                plan.installation.describe_permissions()?
            );
        }
        Ok(())
    }

    async fn install_agent(&self, name: &str, access: &Connection, plan: &Plan, join_info: &JoinInfo) -> Result<()> {
        let namespace = &plan.installation.namespace;
        let address = &join_info.address;
        let manifests = self.register(name, plan, join_info).await?;
        if self.arguments.permissions == Some(Preset::Images) {
            warn_of_manifest_rollouts(name, access).await;
        }
        // Old grants go first, because the new admission policies no longer restrict them.
        if self.permissions.is_some() {
            revoke_other_grants(access, &plan.objects).await?;
        }
        apply_manifests(access, &manifests).await?;
        // The agent only reads its name and the hub address at startup.
        let restart = ["--namespace", namespace, "rollout", "restart", DAEMON_SET];
        if let Some(manager) = &plan.manager {
            run_in_member(access, &restart).await?;
            println!(
                "{name}: agent is managed by {manager}, so its spec and image are unchanged; restarting it to connect to {address}"
            );
        } else if self.arguments.no_agent {
            println!("{name}: enrollment Secret applied with hub address {address}");
            if let Some(old) = takeover::find_owner(access, namespace).await?.filter(|old| old != name) {
                match run_in_member(access, &restart).await {
                    Ok(_) => println!("{name}: restarting the agent, which was enrolled as {old}"),
                    Err(error) => eprintln!("Warning: if the agent of {old} is still running, restart it: {error:#}"),
                }
            }
        } else {
            println!("{name}: permissions: {}", plan.installation.describe_permissions()?);
            println!("{name}: agent applied; connecting to {address}");
        }
        Ok(())
    }
}

/// Fails if printed manifests would reset the permissions of an agent, and the user has not chosen new ones.
fn check_printable(name: &str, has_agent: bool, has_chosen_permissions: bool) -> Result<()> {
    ensure!(
        !has_agent || has_chosen_permissions,
        "nothing was changed: {name} has an agent, whose permissions these manifests would reset. Choose them with \
         --permissions. To keep them, add --member-context, or print only a new token with --no-agent"
    );
    Ok(())
}

/// Names the rollouts in a cluster that apply manifests or fields.
async fn warn_of_manifest_rollouts(name: &str, member_access: &Connection) {
    let resource = format!("rolloutassignments.{}", crds::GROUP);
    let get = ["get", &resource, "--output=jsonpath={.items[?(@.spec.manifests)].spec.rollout.name}"];
    // A new cluster does not serve the resource yet.
    let output = run_in_member(member_access, &get).await.unwrap_or_default();
    let rollouts = crate::output::sanitize_line(String::from_utf8_lossy(&output).trim());
    if !rollouts.is_empty() {
        eprintln!(
            "Warning: {name}: these rollouts may need more than the preset images, also to roll back: {rollouts}\n\
            To grant it, run: kubectl get csro {rollouts} -o yaml | kubectl clusterrollout permissions -f - --apply --contexts {}",
            member_access.context.as_deref().unwrap_or("CONTEXT")
        );
    }
}

/// Creates the preset's missing namespaces with the Pod Security level `baseline`. The label is not among the applied
/// manifests, which would set it on existing namespaces too.
async fn create_preset_namespaces(member_access: &Connection, installation: &Installation) -> Result<()> {
    for name in Permissions::from_values(&installation.values)?.namespaces {
        let get = ["get", "namespace", &name, "--ignore-not-found", "--output=name"];
        if !run_in_member(member_access, &get).await?.is_empty() {
            continue;
        }
        let metadata = json!({"name": name, "labels": {POD_SECURITY_ENFORCE_LABEL: "baseline"}});
        let manifest = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}).to_string();
        let mut command = kubectl(member_access);
        command.args(["create", "--filename=-"]);
        let output = run_with_input(command, manifest.as_bytes()).await?;
        check_output(&output).map_err(|stderr| anyhow!("failed to create namespace {name}: {stderr}"))?;
    }
    Ok(())
}

/// Deletes the roles and bindings that earlier permissions added, and that are not among the `desired` objects.
async fn revoke_other_grants(member_access: &Connection, desired: &[Value]) -> Result<()> {
    let kinds = "clusterrolebindings,rolebindings,clusterroles,roles";
    let get = ["get", kinds, "--all-namespaces", "--selector", AGENT_SELECTOR, "--output=json"];
    let list: Value = serde_json::from_slice(&run_in_member(member_access, &get).await?)?;
    let identify = |object: &Value| {
        [&object["kind"], &object["metadata"]["name"], &object["metadata"]["namespace"]]
            .map(|field| field.as_str().unwrap_or_default().to_owned())
    };
    let desired: Vec<_> = desired.iter().map(identify).collect();
    let live = list["items"].as_array().into_iter().flatten().map(identify);
    for [kind, name, namespace] in live.filter(|object| !desired.contains(object)) {
        if chart::GRANT_NAMES.contains(&name.as_str()) {
            let delete = ["delete", &kind, &name, "--namespace", &namespace, "--ignore-not-found"];
            run_in_member(member_access, &delete).await?;
        }
    }
    Ok(())
}

/// Waits for a newly installed controller to create the CRDs and the join `ConfigMap`.
///
/// Fails if no controller is ready by then. Other errors are reported by the step that needs the missing object.
async fn wait_for_controller(
    hub: &HubClient,
    namespace: &str,
    EnrollArguments { wait_seconds, agentless, .. }: &EnrollArguments,
) -> Result<()> {
    let config_maps: Api<ConfigMap> = Api::namespaced(hub.client(), namespace);
    let members: Api<MemberCluster> = Api::all(hub.client());
    let list_one = ListParams::default().limit(1);
    for elapsed_seconds in 0..=*wait_seconds {
        let list_result = with_timeout(async { Ok(members.list_metadata(&list_one).await) }).await;
        let crd_missing = matches!(list_result, Ok(Err(kube::Error::Api(status))) if status.code == 404);
        if !crd_missing && (*agentless || !matches!(with_timeout(config_maps.get_opt(JOIN_CONFIG_MAP)).await, Ok(None)))
        {
            return Ok(());
        }
        if elapsed_seconds == 0 {
            eprintln!(
                "waiting up to {wait_seconds}s for the controller to start in hub namespace {namespace}. If the current context is not the hub, select it with --context"
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let pods: Api<Pod> = Api::namespaced(hub.client(), namespace);
    let selector = format!("app.kubernetes.io/name={SERVICE}");
    let cause = match with_timeout(pods.list(&ListParams::default().labels(&selector))).await {
        Ok(pods) => match pods.iter().map(describe_unready).collect::<Option<Vec<_>>>() {
            None => return Ok(()),
            Some(causes) => causes.into_iter().next().unwrap_or_else(|| "it has no pods".to_owned()),
        },
        Err(error) => format!("its pods cannot be listed ({error})"),
    };
    bail!(
        "the controller in hub namespace {namespace} is not ready after {wait_seconds}s: {cause}. For details, run: kubectl describe -n {namespace} statefulset,pod -l {selector}"
    )
}

/// Returns why a pod is not ready, or `None` if it is.
fn describe_unready(pod: &Pod) -> Option<String> {
    let status = pod.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    if conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True") {
        return None;
    }
    let mut details = Vec::from_iter(status.phase);
    details.extend(
        conditions
            .into_iter()
            .filter(|condition| condition.type_ == "PodScheduled")
            .filter_map(|condition| condition.message),
    );
    for container in status.container_statuses.into_iter().flatten() {
        for state in container.state.into_iter().chain(container.last_state) {
            details.extend(state.waiting.into_iter().flat_map(|waiting| [waiting.reason, waiting.message]).flatten());
            details.extend(state.terminated.map(|exit| format!("exit code {}", exit.exit_code)));
        }
    }
    Some(format!("pod {} is {}", pod.metadata.name.as_deref().unwrap_or_default(), details.join(": ")))
}

/// The hub settings that an agent needs to join.
struct JoinInfo {
    /// The CA bundle of the controller replicas, in PEM.
    ca_bundle: String,
    /// Comma-separated controller URLs.
    address: String,
    /// The agent's image.
    image: String,
    /// The CPU architecture of the image, if it is known to have only one.
    architecture: Option<String>,
}

impl JoinInfo {
    async fn fetch(hub: &HubClient, namespace: &str, arguments: &EnrollArguments) -> Result<Self> {
        let EnrollArguments { hub_url, image, wait_seconds, .. } = arguments;
        let config_maps: Api<ConfigMap> = Api::namespaced(hub.client(), namespace);
        let map = with_timeout(config_maps.get_opt(JOIN_CONFIG_MAP)).await?;
        let data = map.and_then(|map| map.data).with_context(|| {
            format!(
                "ConfigMap {namespace}/{JOIN_CONFIG_MAP} not found on the hub. Check that the controller pods are running. A \
                controller with externally issued certificates does not create it; see docs/getting-started/installation.md"
            )
        })?;
        let published_value = |key: &str| data.get(key).filter(|text| !text.is_empty()).cloned();
        let address = match hub_url.clone().or_else(|| published_value(ADDRESS_KEY)) {
            Some(address) => address,
            None => load_balancer_url(hub, namespace, *wait_seconds).await?,
        };
        let architecture = if image.is_some() { None } else { published_value(AGENT_ARCHITECTURE_KEY) };
        let image = image.clone().or_else(|| published_value(AGENT_IMAGE_KEY));
        Ok(Self {
            ca_bundle: published_value(CA_BUNDLE_KEY).with_context(|| {
                format!(
                    "ConfigMap {namespace}/{JOIN_CONFIG_MAP} on the hub has no CA bundle in key {CA_BUNDLE_KEY}. The \
                    controller writes this key. Check that its pods are running, and check their logs for errors"
                )
            })?,
            address,
            image: image.context("the hub does not publish an agent image; specify one with --image")?,
            architecture,
        })
    }
}

/// Returns the external address of the controller's Service, waiting for a new load balancer to be provisioned.
async fn load_balancer_url(hub: &HubClient, namespace: &str, wait_seconds: u64) -> Result<String> {
    let services: Api<Service> = Api::namespaced(hub.client(), namespace);
    let mut port = 7443;
    for _ in 0..=wait_seconds {
        let service = with_timeout(services.get_opt(SERVICE)).await?.unwrap_or_default();
        let spec = service.spec.unwrap_or_default();
        port = spec.ports.iter().flatten().next().map_or(port, |first| first.port);
        let ingress = service.status.and_then(|status| status.load_balancer?.ingress?.into_iter().next());
        if let Some(host) = ingress.and_then(|ingress| ingress.hostname.or(ingress.ip)) {
            // IPv6 addresses need brackets in a URL.
            let host = if host.contains(':') { format!("[{host}]") } else { host };
            return Ok(format!("https://{host}:{port}"));
        }
        if spec.type_.as_deref() != Some("LoadBalancer") {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!(
        "unable to determine the hub address: Service {namespace}/{SERVICE} has no load balancer. Specify --hub-url, or set \
        agents.address in the hub chart. From within the hub cluster, the address is \
        https://{SERVICE}.{namespace}.svc:{port}"
    )
}

/// Creates or updates the `MemberCluster` with the given labels. `connection` is set only for agentless members.
/// Returns the UID of the `MemberCluster`.
async fn create_or_update_member(
    hub: &HubClient,
    name: &str,
    labels: &[(String, String)],
    connection: Option<crds::Connection>,
) -> Result<String> {
    let members: Api<MemberCluster> = Api::all(hub.client());
    let spec = MemberClusterSpec { connection: connection.clone().unwrap_or_default(), cordoned: false };
    let mut member = MemberCluster::new(name, spec);
    member.metadata.labels = Some(labels.iter().cloned().collect());
    let existing = with_timeout(members.get_opt(name)).await?;
    let is_agentless = existing
        .as_ref()
        .is_some_and(|existing| existing.spec.connection.connection_type == ConnectionType::Kubeconfig);
    if is_agentless && connection.is_none() {
        bail!(
            "cluster {name} is agentless; add --agentless to replace its kubeconfig. To switch to an agent, first run: \
            kubectl patch membercluster {name} --type=json --patch='[{{\"op\": \"remove\", \"path\": \"/spec/connection\"}}]'"
        );
    }
    let Some(existing) = existing else {
        let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
        return Ok(with_timeout(members.create(&parameters, &member)).await?.metadata.uid.unwrap_or_default());
    };
    if !labels.is_empty() || connection.is_some() {
        let mut patch = json!({"metadata": {"labels": member.metadata.labels}});
        if let Some(connection) = connection {
            patch["spec"] = json!({"connection": connection});
            // Clear the endpoint of the member's former agent.
            patch["spec"]["connection"]["endpoint"] = Value::Null;
        }
        let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        with_timeout(members.patch(name, &parameters, &Patch::Merge(&patch))).await?;
        crate::output::warn_of_revert(&existing, &patch);
    }
    Ok(existing.metadata.uid.unwrap_or_default())
}

/// Recreates the enrollment `ServiceAccount` and returns a token for it. This revokes the tokens of earlier attempts.
async fn create_token(hub: &HubClient, name: &str, member_uid: &str) -> Result<String> {
    let accounts: Api<ServiceAccount> = Api::namespaced(hub.client(), ENROLLMENT_NAMESPACE);
    let required_permissions = || {
        format!(
            "enrolling a cluster requires get, create and delete on serviceaccounts, and create on serviceaccounts/token, in namespace {ENROLLMENT_NAMESPACE}"
        )
    };
    if with_timeout(accounts.get_opt(name)).await.with_context(required_permissions)?.is_some() {
        with_timeout(accounts.delete(name, &DeleteParams::default())).await.with_context(required_permissions)?;
    }
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    let account =
        ServiceAccount { metadata, automount_service_account_token: Some(false), ..ServiceAccount::default() };
    with_timeout(accounts.create(&PostParams::default(), &account)).await.with_context(required_permissions)?;
    let spec = TokenRequestSpec {
        audiences: Some(vec![ENROLLMENT_AUDIENCE.to_owned(), crds::member_audience(member_uid)]),
        expiration_seconds: Some(TOKEN_SECONDS),
        ..TokenRequestSpec::default()
    };
    let request = TokenRequest { spec: Some(spec), ..TokenRequest::default() };
    let response = with_timeout(accounts.create_token_request(name, &PostParams::default(), &request)).await;
    response
        .with_context(required_permissions)?
        .status
        .and_then(|status| status.token)
        .context("the hub returned no token")
}

/// Returns the agent's `objects` and the enrollment Secret as YAML.
fn render_manifests(
    name: &str,
    namespace: &str,
    mut objects: Vec<Value>,
    join_info: &JoinInfo,
    token: &str,
) -> Result<String> {
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": ENROLLMENT_SECRET, "namespace": namespace},
        "stringData": {
            MEMBER_KEY: name, HUB_KEY: join_info.address, CA_BUNDLE_KEY: join_info.ca_bundle, TOKEN_KEY: token,
        },
    });
    let daemon_set = objects.iter().position(|object| object["kind"] == "DaemonSet");
    if let Some(index) = daemon_set {
        configure_pods(&mut objects[index], join_info, token);
    }
    // A pod that starts before the Secret is updated would find the new token only at its next periodic check.
    objects.insert(daemon_set.unwrap_or_default(), secret);
    let mut text = String::new();
    for object in objects {
        write!(text, "---\n{}", crds::yaml::to_string(&object)?)?;
    }
    Ok(text)
}

/// Sets the agent image that the hub publishes. The pod template is annotated with a hash of the token, so that each
/// enrollment restarts the pods. They only read the hub address at startup.
fn configure_pods(daemon_set: &mut Value, join_info: &JoinInfo, token: &str) {
    let template = &mut daemon_set["spec"]["template"];
    template["spec"]["containers"][0]["image"] = json!(join_info.image);
    if let Some(architecture) = &join_info.architecture {
        template["spec"]["nodeSelector"]["kubernetes.io/arch"] = json!(architecture);
    }
    template["metadata"]["annotations"][ENROLLMENT_ANNOTATION] = json!(short_sha256(token));
}

pub(crate) async fn apply_manifests(member_access: &Connection, manifests: &str) -> Result<()> {
    let mut command = kubectl(member_access);
    command.args(["apply", "--server-side", "--force-conflicts", "--filename=-"]);
    command.arg(format!("--field-manager={FIELD_MANAGER}"));
    let output = run_with_input(command, manifests.as_bytes()).await?;
    check_output(&output).map(drop).map_err(|stderr| anyhow!("failed to apply the agent manifests: {stderr}"))
}

/// Applies the permissions in the installation's values to a cluster that `enroll` set up. Returns a note for the user.
pub(super) async fn grant_permissions(member_access: &Connection, installation: &Installation) -> Result<&'static str> {
    let namespace = installation.namespace.as_str();
    if let Some(manager) = external_manager(member_access, namespace).await? {
        bail!("the agent is managed by {manager}; omit --apply, and pass the output to the member chart");
    }
    if !installation.values["workloads"]["namespaces"][0].is_null() {
        bail!("--apply cannot set workloads.namespaces; omit it, and pass the output to helm install --take-ownership");
    }
    let objects = installation.render().await?;
    create_preset_namespaces(member_access, installation).await?;
    let mut manifests = String::new();
    let mut container = Value::Null;
    for object in objects {
        let kind = &object["kind"];
        let name = &object["metadata"]["name"];
        if kind == "ValidatingAdmissionPolicy"
            || kind == "ValidatingAdmissionPolicyBinding"
            || kind == "ClusterRole"
            || chart::is_grant(&object)
            || (kind == "Namespace" && name != namespace)
        {
            write!(manifests, "---\n{}", crds::yaml::to_string(&object)?)?;
        } else if let Some(rendered) = object.pointer("/spec/template/spec/containers/0") {
            container = json!({"name": rendered["name"], "args": rendered["args"]});
        }
    }
    apply_manifests(member_access, &manifests).await?;
    let get = ["--namespace", namespace, "get", DAEMON_SET, "--ignore-not-found", "--output=name"];
    if run_in_member(member_access, &get).await?.is_empty() {
        return Ok("the cluster is agentless, so also pass the output of --agentless to the hub chart");
    }
    let patch = json!({"spec": {"template": {"spec": {"containers": [container]}}}}).to_string();
    let patch = ["--namespace", namespace, "patch", DAEMON_SET, "--field-manager", FIELD_MANAGER, "--patch", &patch];
    run_in_member(member_access, &patch).await?;
    Ok("the agent restarts if they changed")
}

/// Returns the manager of an existing agent if it is another tool, such as Helm.
///
/// Such an agent may have narrower options and permissions than the default one, so it must not be overwritten.
pub(crate) async fn external_manager(member_access: &Connection, namespace: &str) -> Result<Option<String>> {
    let get_arguments =
        ["--namespace", namespace, "get", DAEMON_SET, "--ignore-not-found", "--show-managed-fields", "--output=json"];
    let text = run_in_member(member_access, &get_arguments).await?;
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    Ok(find_external_manager(&serde_json::from_slice(&text).context("failed to parse the agent DaemonSet")?))
}

fn find_external_manager(daemon_set: &Value) -> Option<String> {
    let metadata = &daemon_set["metadata"];
    // If `enroll` rendered the agent, kubectl is not an external manager, because users apply the printed manifests
    // with it.
    let is_enrolled = daemon_set["spec"]["template"]["metadata"]["annotations"].get(ENROLLMENT_ANNOTATION).is_some();
    let own_managers: &[&str] =
        if is_enrolled { &[FIELD_MANAGER, "kubectl", "kubectl-client-side-apply"] } else { &[FIELD_MANAGER] };
    let entries = metadata["managedFields"].as_array().into_iter().flatten();
    let pod_entries = entries.filter(|entry| entry.pointer("/fieldsV1/f:spec/f:template/f:spec").is_some());
    let other_manager =
        pod_entries.filter_map(|entry| entry["manager"].as_str()).find(|manager| !own_managers.contains(manager));
    metadata["labels"]["app.kubernetes.io/managed-by"].as_str().or(other_manager).map(crate::output::sanitize_line)
}

/// Runs kubectl against the member cluster and returns its stdout.
async fn run_in_member(member_access: &Connection, arguments: &[&str]) -> Result<Vec<u8>> {
    let output = kubectl(member_access).args(arguments).output().await.context(KUBECTL_NOT_FOUND)?;
    check_output(&output)
        .map(<[u8]>::to_vec)
        .map_err(|stderr| anyhow!("failed to access the agent in the member cluster: {stderr}"))
}

/// Waits until the agent is connected to the hub.
async fn wait_for_agent(hub: &HubClient, name: &str, arguments: &EnrollArguments, namespace: &str) -> Result<ExitCode> {
    let EnrollArguments { wait_seconds, agentless, .. } = arguments;
    let mut last_message = None;
    let mut last_mismatch = None;
    let members: Api<MemberCluster> = Api::all(hub.client());
    let accounts: Api<ServiceAccount> = Api::namespaced(hub.client(), ENROLLMENT_NAMESPACE);
    for _ in 0..*wait_seconds {
        let member = with_timeout(members.get_opt(name)).await?;
        let Some(member) = member else { bail!("MemberCluster {name} was deleted") };
        let conditions = member.status.map(|status| status.conditions).unwrap_or_default();
        // The condition may describe an earlier agent until the new one has used its token.
        let is_enrolled = *agentless || with_timeout(accounts.get_opt(name)).await?.is_none();
        let mismatch = conditions.iter().find(|found| found.type_ == crds::BOUND_CONDITION && found.status == "False");
        let mismatch = mismatch.map(|found| crate::output::sanitize_line(&found.message));
        if is_enrolled
            && let Some(message) = mismatch
            && last_mismatch.as_ref() != Some(&message)
        {
            eprintln!("{name}: {message}");
            last_mismatch = Some(message);
        }
        let is_reachable =
            conditions.iter().any(|condition| condition.type_ == "Reachable" && condition.status == "True");
        // The controller deletes the `ServiceAccount` when its token is used. While the account exists, a connected
        // agent is still using an earlier certificate, which may have been stolen.
        if is_reachable && is_enrolled {
            println!("{name}: {} connected", if *agentless { "remote agent" } else { "agent" });
            return Ok(ExitCode::SUCCESS);
        }
        last_message = conditions
            .into_iter()
            .filter(|condition| {
                condition.type_ == crds::BLOCKED_CONDITION || (*agentless && condition.type_ == "Connected")
            })
            .min_by(|a, b| a.type_.cmp(&b.type_))
            .map(|condition| condition.message);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if *wait_seconds == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    if *agentless {
        let reason = last_message.unwrap_or_else(|| {
            "no remote agent has claimed the cluster; check remoteAgents.replicas in the hub chart".to_owned()
        });
        eprintln!(
            "{name}: timed out after {wait_seconds}s waiting for a remote agent to connect: {}",
            crate::output::sanitize_line(&reason)
        );
        return Ok(ExitCode::from(EXIT_TIMEOUT));
    }
    if let Some(reason) = last_message {
        eprintln!("{name}: the agent is blocked: {}", crate::output::sanitize_line(&reason));
    }
    eprintln!(
        "{name}: timed out after {wait_seconds}s waiting for the agent to connect with its new certificate. In the member cluster, \
        check kubectl -n {namespace} get pods and kubectl -n {namespace} logs daemonset/cluster-agent"
    );
    Ok(ExitCode::from(EXIT_TIMEOUT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_applied_before_the_pods_that_read_it() {
        let join_info =
            JoinInfo { ca_bundle: "ca".into(), address: "hub".into(), image: "agent".into(), architecture: None };
        let text = render_manifests("a", "agents", chart::default_objects("agents"), &join_info, "token").unwrap();
        let objects: Vec<Value> = crds::yaml::documents(&text).unwrap();
        let position = |kind: &str| objects.iter().position(|object| object["kind"] == kind).unwrap();
        assert!(position("Namespace") < position("Secret") && position("Secret") < position("DaemonSet"));
    }

    #[test]
    fn unready_controller_is_explained() {
        let scheduled = json!({"type": "PodScheduled", "status": "False", "message": "unbound claim"});
        let pod = json!({"metadata": {"name": "c-0"}, "status": {"phase": "Pending", "conditions": [scheduled]}});
        assert_eq!(
            describe_unready(&serde_json::from_value(pod).unwrap()).unwrap(),
            "pod c-0 is Pending: unbound claim"
        );
    }

    #[test]
    fn agent_is_externally_managed_once_another_manager_sets_a_pod_field() {
        let manager_with = |manager: &str, part: &str| {
            let entry = |manager: &str, part: &str| json!({"manager": manager, "fieldsV1": {"f:spec": {"f:template": {part: {}}}}});
            find_external_manager(
                &json!({"metadata": {"managedFields": [entry(FIELD_MANAGER, "f:spec"), entry(manager, part)]}}),
            )
        };
        assert_eq!(manager_with("kubectl-rollout", "f:metadata"), None);
        assert_eq!(manager_with("kustomize-controller", "f:spec").as_deref(), Some("kustomize-controller"));
    }

    #[test]
    fn agent_uses_the_hub_image_and_restarts_for_each_token() {
        let join_info = JoinInfo {
            ca_bundle: String::new(),
            address: String::new(),
            image: "registry/agent:1".to_owned(),
            architecture: Some("arm64".to_owned()),
        };
        let daemon_set_for = |token: &str| {
            let text = render_manifests("a", "elsewhere", chart::default_objects("elsewhere"), &join_info, token);
            let objects: Vec<Value> = crds::yaml::documents(&text.unwrap()).unwrap();
            objects.into_iter().find(|object| object["kind"] == "DaemonSet").unwrap()
        };
        let first = daemon_set_for("a");
        assert_eq!(first["metadata"]["namespace"], "elsewhere");
        assert_eq!(first["spec"]["template"]["spec"]["containers"][0]["image"], "registry/agent:1");
        assert_eq!(first["spec"]["template"]["spec"]["nodeSelector"]["kubernetes.io/arch"], "arm64");
        assert_ne!(first["spec"]["template"]["metadata"], daemon_set_for("b")["spec"]["template"]["metadata"]);
    }

    #[test]
    fn printed_manifests_reset_no_permissions_unasked() {
        assert!(check_printable("a", true, false).unwrap_err().to_string().contains("--permissions"));
        check_printable("a", true, true).unwrap();
        check_printable("a", false, false).unwrap();
    }
}
