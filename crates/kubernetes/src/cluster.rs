//! Requests to the Kubernetes API.

use std::fmt::Debug;
use std::future::Future;
use std::time::Duration;

use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use k8s_openapi::api::core::v1::{ConfigMap, Event, Node, Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, Error};
use meson_backoff::Backoff;
use meson_broker::manager::SessionError;
use meson_core::ids::TaskId;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use crate::KubernetesPool;
use crate::objects::{FINALIZER, POOL, name, short_digest};
use crate::refusal::{NotCreated, is_temporary, judge};

/// Time limit of one request.
const REQUEST: Duration = Duration::from_secs(20);
/// How long a request is repeated while the API server is overloaded or away.
const TRY_FOR: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
/// Kubernetes puts this ConfigMap into each namespace: <https://kubernetes.io/docs/tasks/tls/managing-tls-in-a-cluster/>
const AUTHORITY: &str = "kube-root-ca.crt";
/// The key of the newest session in the ConfigMap of a pool.
pub(crate) const SESSION: &str = "session";
pub(crate) const UNAUTHORIZED: &str =
    "Kubernetes does not accept the credentials; check the account in the kubeconfig";

/// The verbs that Meson needs in the namespace. `docs/operations/kubernetes.md` has a Role with them.
const RIGHTS: [(&str, &[&str]); 3] = [
    (
        "pods",
        &["create", "get", "list", "watch", "patch", "delete"],
    ),
    ("secrets", &["create", "get", "delete"]),
    (
        "configmaps",
        &["create", "get", "watch", "list", "patch", "delete"],
    ),
];

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) pods: Api<Pod>,
    secrets: Api<Secret>,
    pub(crate) pools: Api<ConfigMap>,
    events: Api<Event>,
    nodes: Api<Node>,
    reviews: Api<SelfSubjectAccessReview>,
    namespace: String,
}

/// Returns the connection that the pool's configuration names.
pub(crate) async fn connect(pool: &KubernetesPool) -> Result<Cluster, SessionError> {
    let refused = SessionError::Refused;
    let options = KubeConfigOptions {
        context: pool.context.clone(),
        ..KubeConfigOptions::default()
    };
    let mut config = match &pool.kubeconfig {
        Some(path) => {
            let file = Kubeconfig::read_from(path).map_err(|error| {
                refused(format!("cannot read the kubeconfig {}: {error}", path.display()))
            })?;
            Config::from_custom_kubeconfig(file, &options)
                .await
                .map_err(|error| refused(format!("cannot use {}: {error}", path.display())))?
        }
        None if pool.context.is_some() => Config::from_kubeconfig(&options)
            .await
            .map_err(|error| refused(format!("cannot use the kubeconfig of this user: {error}")))?,
        None => Config::infer().await.map_err(|_| {
            refused(
                "no Kubernetes cluster is configured: set `kubeconfig` in the pool's configuration, or run this \
                 coordinator in the cluster"
                    .to_owned(),
            )
        })?,
    };
    // kube takes `HTTPS_PROXY` for every address.
    if meson_http::Proxies::from_env().is_exception(&config.cluster_url) {
        config.proxy_url = None;
    }
    let client = Client::try_from(config).map_err(|error| refused(error.to_string()))?;
    Ok(Cluster::new(&client, &pool.namespace))
}

impl Cluster {
    pub(crate) fn new(client: &Client, namespace: &str) -> Self {
        Self {
            pods: Api::namespaced(client.clone(), namespace),
            secrets: Api::namespaced(client.clone(), namespace),
            pools: Api::namespaced(client.clone(), namespace),
            events: Api::namespaced(client.clone(), namespace),
            nodes: Api::all(client.clone()),
            reviews: Api::all(client.clone()),
            namespace: namespace.to_owned(),
        }
    }

    /// Checks that Meson may do its work in the namespace.
    pub(crate) async fn check_rights(&self) -> Result<(), SessionError> {
        let new = PostParams::default();
        let mut missing = Vec::new();
        for (resource, verbs) in RIGHTS {
            for verb in verbs {
                let review = SelfSubjectAccessReview {
                    spec: SelfSubjectAccessReviewSpec {
                        resource_attributes: Some(ResourceAttributes {
                            namespace: Some(self.namespace.clone()),
                            resource: Some(resource.to_owned()),
                            verb: Some((*verb).to_owned()),
                            ..ResourceAttributes::default()
                        }),
                        ..SelfSubjectAccessReviewSpec::default()
                    },
                    ..SelfSubjectAccessReview::default()
                };
                let answer = once(self.reviews.create(&new, &review)).await;
                let answer = answer.map_err(session_error)?;
                if !answer.status.is_some_and(|status| status.allowed) {
                    missing.push(format!("{verb} {resource}"));
                }
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(SessionError::Refused(format!(
            "the account of this coordinator may not {} in the namespace {}; create the Role from \
             docs/operations/kubernetes.md",
            missing.join(", "),
            self.namespace
        )))
    }

    /// Returns a name that is made from the cluster's certificate authority. `None`: the namespace does not show it.
    pub(crate) async fn name(&self) -> Result<Option<String>, SessionError> {
        let data = self.config_map(AUTHORITY).await?.and_then(|it| it.data);
        let certificate = data.as_ref().and_then(|it| it.get("ca.crt"));
        Ok(certificate.map(|it| format!("ca-{}", short_digest(it))))
    }

    pub(crate) async fn config_map(&self, name: &str) -> Result<Option<ConfigMap>, SessionError> {
        once(self.pools.get_opt(name)).await.map_err(session_error)
    }

    /// Makes `session` the newest session of a pool, and returns the pool's ConfigMap. Creates the pool if `is_new`.
    pub(crate) async fn open(
        &self,
        id: &str,
        session: &str,
        is_new: bool,
    ) -> Result<OwnerReference, SessionError> {
        let data = json!({ "data": { SESSION: session } });
        let map = if is_new {
            let map = ConfigMap {
                metadata: ObjectMeta {
                    name: Some(id.to_owned()),
                    labels: Some([(POOL.to_owned(), id.to_owned())].into()),
                    ..ObjectMeta::default()
                },
                data: Some([(SESSION.to_owned(), session.to_owned())].into()),
                ..ConfigMap::default()
            };
            once(self.pools.create(&PostParams::default(), &map)).await
        } else {
            let patch = Patch::Merge(&data);
            once(self.pools.patch(id, &PatchParams::default(), &patch)).await
        };
        let map = match map {
            Err(Error::Api(status)) if status.is_not_found() && !is_new => {
                return Err(SessionError::Removed(format!(
                    "the ConfigMap {id} was deleted from the namespace {}",
                    self.namespace
                )));
            }
            Err(Error::Api(status)) if status.is_not_found() => {
                return Err(SessionError::Refused(format!(
                    "the namespace {} does not exist; create it with `kubectl create namespace {0}`",
                    self.namespace
                )));
            }
            other => other.map_err(session_error)?,
        };
        Ok(OwnerReference {
            api_version: "v1".to_owned(),
            kind: "ConfigMap".to_owned(),
            name: id.to_owned(),
            uid: map.metadata.uid.unwrap_or_default(),
            // `kubectl drain` refuses Pods without a controller.
            controller: Some(true),
            block_owner_deletion: None,
        })
    }

    pub(crate) async fn nodes(&self) -> Result<Vec<Node>, String> {
        let nodes = once(self.nodes.list(&ListParams::default())).await;
        nodes
            .map(|nodes| nodes.items)
            .map_err(|error| message(&error))
    }

    /// Returns the events of a Pod. The right to list them is optional: without it, there are none.
    pub(crate) async fn events(&self, task: &TaskId) -> Result<Vec<Event>, String> {
        let own = ListParams::default().fields(&format!("involvedObject.name={}", name(task)));
        match patiently(|| self.events.list(&own)).await {
            Ok(events) => Ok(events.items),
            Err(Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(Vec::new()),
            Err(error) => Err(message(&error)),
        }
    }

    /// Creates Secret and Pod. Both may exist already: the names are unique.
    pub(crate) async fn create(&self, secret: &Secret, pod: &Pod) -> Result<Pod, NotCreated> {
        let new = PostParams::default();
        let name = secret.metadata.name.as_deref().unwrap_or_default();
        match patiently(|| self.secrets.create(&new, secret)).await {
            Ok(_) => {
                if let Err(missing) = self.check_secrets(pod).await {
                    self.delete_secret(name).await;
                    return Err(missing);
                }
            }
            Err(Error::Api(status)) if status.is_already_exists() => {
                let known = patiently(|| self.secrets.get_opt(name)).await;
                let known = known.map_err(not_created)?;
                if known.is_none_or(|secret| secret.data.is_none()) {
                    return Err(NotCreated::Forbidden);
                }
            }
            Err(error) => return Err(not_created(error)),
        }
        match patiently(|| self.pods.create(&new, pod)).await {
            Ok(pod) => Ok(pod),
            Err(Error::Api(status)) if status.is_already_exists() => {
                patiently(|| self.pods.get(name)).await.map_err(not_created)
            }
            Err(error) => {
                let reason = not_created(error);
                if matches!(reason, NotCreated::Invalid(_)) {
                    self.delete_secret(name).await;
                }
                Err(reason)
            }
        }
    }

    /// Refuses a Pod if the API server confirms that one of its Secrets is missing.
    async fn check_secrets(&self, pod: &Pod) -> Result<(), NotCreated> {
        for name in crate::secrets::needed(pod) {
            if let Ok(None) = once(self.secrets.get_opt(name)).await {
                return Err(NotCreated::Invalid(format!(
                    "the namespace {} has no Secret {name}, which `pod_template` names",
                    self.namespace
                )));
            }
        }
        Ok(())
    }

    /// Asks whether a Pod would be accepted.
    pub(crate) async fn try_pod(&self, pod: &Pod) -> Result<(), NotCreated> {
        self.check_secrets(pod).await?;
        let trial = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let created = once(self.pods.create(&trial, pod)).await;
        created.map(drop).map_err(not_created)
    }

    /// Returns whether the attempt can never start any more. Otherwise its Pod exists.
    pub(crate) async fn forbid(&self, task: &TaskId, empty: &Secret) -> Result<bool, String> {
        let (name, new) = (name(task), PostParams::default());
        loop {
            let created = patiently(|| self.secrets.create(&new, empty)).await;
            match created {
                Ok(_) => return Ok(true),
                Err(Error::Api(status)) if status.is_already_exists() => {}
                Err(error) => return Err(message(&error)),
            }
            let known = patiently(|| self.secrets.get_opt(&name)).await;
            match known.map_err(|error| message(&error))? {
                Some(secret) if secret.data.is_none() => return Ok(true),
                Some(_) if self.read(task).await?.is_some() => return Ok(false),
                // An earlier session ended between the creation of the Secret and the Pod.
                Some(_) => self.delete_secret(&name).await,
                None => {}
            }
        }
    }

    /// Reads a Pod from the API server's store, not from its cache.
    pub(crate) async fn read(&self, task: &TaskId) -> Result<Option<Pod>, String> {
        let name = name(task);
        let pod = patiently(|| self.pods.get_opt(&name)).await;
        pod.map_err(|error| message(&error))
    }

    /// Lets Kubernetes end a Pod. It gets SIGTERM first.
    pub(crate) async fn delete(&self, task: &TaskId) -> Result<(), String> {
        let (name, delete) = (name(task), DeleteParams::default());
        ignore_missing(patiently(|| self.pods.delete_opt(&name, &delete)).await)
    }

    /// Removes an ended Pod and its Secret.
    pub(crate) async fn remove(&self, task: &TaskId) -> Result<(), String> {
        let name = name(task);
        self.release(&name).await?;
        let now = DeleteParams::default().grace_period(0);
        ignore_missing(patiently(|| self.pods.delete_opt(&name, &now)).await)?;
        self.delete_secret(&name).await;
        Ok(())
    }

    /// Removes the finalizer of a Pod.
    async fn release(&self, name: &str) -> Result<(), String> {
        let patch = json!({ "metadata": { "$deleteFromPrimitiveList/finalizers": [FINALIZER] } });
        let patch = Patch::Strategic(&patch);
        let params = PatchParams::default();
        ignore_missing(patiently(|| self.pods.patch(name, &params, &patch)).await)
    }

    /// Its owner is the ConfigMap of the pool, so an error only delays the deletion.
    async fn delete_secret(&self, name: &str) {
        let params = DeleteParams::default();
        let deleted = patiently(|| self.secrets.delete_opt(name, &params)).await;
        if let Err(error) = ignore_missing(deleted) {
            tracing::warn!(name, error, "cannot delete the Secret of an attempt");
        }
    }

    /// Removes a pool with all its Pods.
    pub(crate) async fn uninstall(&self, id: &str) -> Result<(), String> {
        let own = ListParams::default().labels(&format!("{POOL}={id}"));
        let delete = DeleteParams::background();
        let deleted = patiently(|| self.pools.delete_opt(id, &delete)).await;
        ignore_missing(deleted)?;
        let pods = patiently(|| self.pods.list(&own)).await;
        for pod in pods.map_err(|error| message(&error))? {
            let name = pod.metadata.name.unwrap_or_default();
            ignore_missing(patiently(|| self.pods.delete_opt(&name, &delete)).await)?;
            self.release(&name).await?;
        }
        Ok(())
    }
}

/// Sends a request with a time limit.
async fn once<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(REQUEST, request).await.unwrap_or_else(|_| {
        Err(Error::Service(
            format!("no response within {} s", REQUEST.as_secs()).into(),
        ))
    })
}

/// Repeats a request while the API server is overloaded, is away, or asks for it.
async fn patiently<T, F: Future<Output = Result<T, Error>>>(
    mut request: impl FnMut() -> F,
) -> Result<T, Error> {
    let end = Instant::now() + TRY_FOR;
    let mut backoff = Backoff::new(PAUSE, LONGEST_PAUSE);
    loop {
        let error = match once(request()).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let asked = match &error {
            Error::Api(status) if !is_temporary(status) => return Err(error),
            Error::Api(status) => status
                .details
                .as_ref()
                .map_or(0, |it| it.retry_after_seconds),
            _ => 0,
        };
        let wait = backoff.next_delay().max(Duration::from_secs(asked.into()));
        if Instant::now() + wait > end {
            return Err(error);
        }
        tracing::debug!(error = message(&error), "repeating a request to Kubernetes");
        sleep(wait.mul_f64(0.75 + rand::random::<f64>() / 2.0)).await;
    }
}

fn ignore_missing<T: Debug>(result: Result<T, Error>) -> Result<(), String> {
    match result {
        Err(Error::Api(status)) if status.is_not_found() => Ok(()),
        other => other.map(drop).map_err(|error| message(&error)),
    }
}

fn not_created(error: Error) -> NotCreated {
    match &error {
        Error::Api(status) => judge(status, message(&error)),
        _ => NotCreated::Unavailable(message(&error)),
    }
}

fn session_error(error: Error) -> SessionError {
    match &error {
        Error::Api(status) if status.code == 401 => SessionError::Refused(UNAUTHORIZED.to_owned()),
        Error::Api(status) if !is_temporary(status) => SessionError::Refused(message(&error)),
        _ => SessionError::Unavailable(message(&error)),
    }
}

/// Returns the message of Kubernetes, or the innermost cause.
pub(crate) fn message(error: &Error) -> String {
    if let Error::Api(status) = error {
        return match status.message.trim() {
            "" => format!(
                "the server answers with status {} and no reason; check its address in the kubeconfig",
                status.code
            ),
            message => message.to_owned(),
        };
    }
    let mut cause: &dyn std::error::Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::{Arc, Mutex};

    use http::{Request, Response};
    use kube::client::Body;
    use serde_json::Value;

    use super::*;

    /// An API server that answers from a list, and notes the requests.
    fn server(answers: &[(u16, Value)]) -> (Cluster, Arc<Mutex<Vec<String>>>) {
        let answers = Mutex::new(VecDeque::from(answers.to_vec()));
        let requests: Arc<Mutex<Vec<String>>> = Arc::default();
        let seen = Arc::clone(&requests);
        let service = tower::service_fn(move |request: Request<Body>| {
            let kind = request.uri().path().split('/').nth(5).unwrap_or_default();
            let line = format!("{} {kind}", request.method());
            seen.lock().unwrap().push(line);
            let next = answers.lock().unwrap().pop_front();
            let (status, body) = next.expect("one request too many");
            let body = Body::from(body.to_string().into_bytes());
            std::future::ready(Ok::<_, !>(
                Response::builder().status(status).body(body).unwrap(),
            ))
        });
        (Cluster::new(&Client::new(service, "ml"), "ml"), requests)
    }

    fn refused(code: u16, reason: &str, message: &str) -> (u16, Value) {
        let details = json!({"retryAfterSeconds": 2});
        let status = json!({
            "kind": "Status", "apiVersion": "v1", "status": "Failure", "metadata": {},
            "code": code, "reason": reason, "message": message, "details": details,
        });
        (code, status)
    }

    fn secret(data: bool) -> (u16, Value) {
        let data = data.then(|| json!({"task": "e30="}));
        (200, json!({"metadata": {"name": "r-1.a.1"}, "data": data}))
    }

    fn pod() -> (u16, Value) {
        (
            200,
            json!({"metadata": {"name": "r-1.a.1"}, "spec": {"containers": []}}),
        )
    }

    async fn create(answers: &[(u16, Value)]) -> (Result<(), NotCreated>, String) {
        let (cluster, requests) = server(answers);
        let named = |(_, object): (u16, Value)| object;
        let secret: Secret = serde_json::from_value(named(secret(true))).unwrap();
        let pod: Pod = serde_json::from_value(named(pod())).unwrap();
        let created = cluster.create(&secret, &pod).await;
        let requests = requests.lock().unwrap().join(", ");
        (created.map(drop), requests)
    }

    #[tokio::test(start_paused = true)]
    async fn busy_server_is_asked_again() {
        let (created, requests) = create(&[
            refused(429, "TooManyRequests", "too many requests"),
            secret(true),
            refused(409, "Conflict", "the quota has changed"),
            refused(500, "InternalError", "etcdserver: leader changed"),
            pod(),
        ])
        .await;
        assert_eq!(created, Ok(()));
        assert_eq!(
            requests,
            "POST secrets, POST secrets, POST pods, POST pods, POST pods"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn existing_pod_is_adopted_unless_its_launch_was_forbidden() {
        let exists = || refused(409, "AlreadyExists", "it exists");
        let (created, requests) = create(&[exists(), secret(true), exists(), pod()]).await;
        assert_eq!(created, Ok(()));
        assert_eq!(requests, "POST secrets, GET secrets, POST pods, GET pods");
        let (created, _) = create(&[exists(), secret(false)]).await;
        assert_eq!(created, Err(NotCreated::Forbidden));
    }

    #[test]
    fn refusal_without_a_reason_has_its_status() {
        let status = serde_json::from_value(refused(404, "", "").1).unwrap();
        assert!(message(&Error::Api(status)).contains("status 404"));
    }

    #[tokio::test(start_paused = true)]
    async fn exhausted_quota_is_no_fault_of_the_step() {
        let message = "exceeded quota: team, requested: pods=1";
        let quota = refused(403, "Forbidden", message);
        let (created, _) = create(&[secret(true), quota]).await;
        assert_eq!(created, Err(NotCreated::Quota(message.to_owned())));
        // The Secret of an invalid Pod is removed.
        let invalid = refused(422, "Invalid", "spec.containers: required");
        let (created, requests) = create(&[secret(true), invalid, secret(true)]).await;
        assert!(matches!(created, Err(NotCreated::Invalid(_))));
        assert_eq!(requests, "POST secrets, POST pods, DELETE secrets");
    }
}
