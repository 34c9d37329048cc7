//! Opens sessions with the Mesos master.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use meson_actors::BoxError;
use meson_core::clock::SharedClock;
use meson_mesos::client::StreamError;
use meson_mesos::client::scheduler::{self as api, SchedulerClient, SchedulerOptions};
use meson_mesos::scheduler::{Call, UpdateFramework};
use meson_mesos::types::{Capability, CapabilityType, FrameworkId, FrameworkInfo};
use tokio::time::{Instant, sleep_until};

use super::MesosPool;
use super::session::{self, Calls};
use super::translator::{OfferOptions, Translator};
use crate::host::BrokerContext;
use crate::manager::{ResourceManager, Session, SessionEnd, SessionError};

/// The user of the framework. The master never changes it after the first subscription, so no task runs as this user:
/// the executor's command names the user of the steps, and that may change.
const FRAMEWORK_USER: &str = "nobody";

/// One week: how long the master keeps our tasks while no broker is subscribed. With the default of 0 it would kill them
/// at each disconnect; see
/// <https://github.com/apache/mesos/blob/master/docs/high-availability-framework-guide.md>.
const FAILOVER_TIMEOUT_SECONDS: f64 = 7.0 * 24.0 * 3600.0;

/// After a teardown, the master calls all tasks gone while their executors are still stopping. An agent kills them after
/// its `--executor_shutdown_grace_period`, which is five seconds by default.
const EXECUTORS_END_WITHIN: Duration = Duration::from_secs(6);

/// The scheduler API of a Mesos cluster.
pub(super) struct Mesos {
    pool: String,
    client: SchedulerClient,
    info: FrameworkInfo,
    /// Shared with the current session. It remembers executors from one session to the next.
    translator: Arc<Mutex<Translator>>,
    clock: SharedClock,
    removed_at: Mutex<Option<Instant>>,
}

pub(super) fn connect(pool: &MesosPool) -> Result<SchedulerClient, BoxError> {
    let options = SchedulerOptions {
        encoding: pool.encoding,
        credential: pool.credential.clone(),
        tls: pool.tls.clone(),
        seed: pool.seed,
        ..SchedulerOptions::default()
    };
    Ok(SchedulerClient::new(&pool.masters, options)?)
}

impl Mesos {
    pub(super) fn new(pool: &MesosPool, context: &BrokerContext) -> Result<Self, BoxError> {
        let translator = Translator::with_counters(
            OfferOptions::of(pool),
            context.metrics.offers(&context.pool),
        );
        Ok(Self {
            pool: pool.name.clone(),
            client: connect(pool)?,
            info: framework(pool),
            translator: Arc::new(Mutex::new(translator)),
            clock: context.clock.clone(),
            removed_at: Mutex::default(),
        })
    }

    fn explain(&self, error: &api::SubscribeError) -> SessionError {
        if error.is_removed() {
            return SessionError::Removed(error.to_string());
        }
        if error.is_of_other_principal() {
            return SessionError::Refused(format!(
                "{error} (the pool's framework belongs to another principal, or to none: restore the old \
                 `credential`, or end the framework and all of its tasks with `mesonctl pool reset {}`)",
                self.pool
            ));
        }
        match error {
            api::SubscribeError::Unreachable { .. } => SessionError::Unavailable(error.to_string()),
            api::SubscribeError::Unauthorized { authenticated, .. } => {
                let hint = if *authenticated {
                    "check `principal` and `secret_file` in the pool's `credential`"
                } else {
                    "the pool has no `credential`: add one with `principal` and `secret_file`"
                };
                SessionError::Refused(format!("{error} ({hint})"))
            }
            error => SessionError::Refused(error.to_string()),
        }
    }
}

/// Describes the framework to the master.
fn framework(pool: &MesosPool) -> FrameworkInfo {
    let by_configuration = [
        (pool.gpus, CapabilityType::GpuResources),
        (pool.revocable, CapabilityType::RevocableResources),
        (pool.region_aware, CapabilityType::RegionAware),
    ];
    let always = [
        CapabilityType::PartitionAware,
        CapabilityType::TaskKillingState,
        CapabilityType::MultiRole,
        CapabilityType::ReservationRefinement,
    ];
    let configured = by_configuration.into_iter();
    let configured = configured.filter_map(|(wanted, capability)| wanted.then_some(capability));
    let principal = pool.credential.as_ref();
    let roles = pool.settings.roles().into_iter();
    FrameworkInfo {
        user: FRAMEWORK_USER.to_owned(),
        name: format!("meson-{}", pool.name),
        failover_timeout: Some(FAILOVER_TIMEOUT_SECONDS),
        checkpoint: Some(true),
        roles: roles.map(str::to_owned).collect(),
        principal: principal.map(|credential| credential.principal.clone()),
        webui_url: pool.webui_url.clone(),
        capabilities: always
            .into_iter()
            .chain(configured)
            .map(Capability::from)
            .collect(),
        ..FrameworkInfo::default()
    }
}

#[async_trait]
impl ResourceManager for Mesos {
    fn remarks(&self) -> Vec<String> {
        let trouble = self.client.last_error().into_iter();
        trouble
            .map(|why| format!("no master accepts a subscription: {why}"))
            .collect()
    }

    async fn remove(&self, id: &str) -> Result<(), String> {
        *self
            .removed_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        let removed = self.client.teardown(&FrameworkId::new(id)).await;
        removed.map_err(|error| error.to_string())
    }

    async fn open_session(&self, id: Option<String>) -> Result<Session, SessionError> {
        let removed_at = *self
            .removed_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = removed_at {
            sleep_until(at + EXECUTORS_END_WITHIN).await;
        }
        let id = id.map(FrameworkId::new);
        let subscribed = self.client.subscribe(self.info.clone(), id).await;
        let (session, events) = subscribed.map_err(|error| self.explain(&error))?;
        let framework = session.framework_id().clone();
        let events = events.into_stream();
        let calls = MesosCalls {
            info: FrameworkInfo {
                id: Some(framework.clone()),
                ..self.info.clone()
            },
            session,
        };
        Ok(session::start(
            Arc::clone(&self.translator),
            &framework,
            events
                .map(|event| event.map_err(|error| end(&error)))
                .boxed(),
            Arc::new(calls),
            self.clock.clone(),
        ))
    }
}

fn end(error: &StreamError) -> SessionEnd {
    if error.is_fenced() {
        return SessionEnd::Replaced;
    }
    let text = error.to_string();
    if text.contains("has been removed") {
        SessionEnd::Removed(text)
    } else {
        SessionEnd::Lost(text)
    }
}

struct MesosCalls {
    session: api::Session,
    /// The description of the framework, which each UPDATE_FRAMEWORK has to repeat.
    info: FrameworkInfo,
}

#[async_trait]
impl Calls for MesosCalls {
    async fn call(&self, call: Call) -> Result<(), String> {
        let call = match call {
            Call::UpdateFramework(update) => Call::UpdateFramework(UpdateFramework {
                framework_info: FrameworkInfo {
                    offer_filters: update.framework_info.offer_filters,
                    ..self.info.clone()
                },
                ..update
            }),
            call => call,
        };
        let made = self.session.call(call).await;
        made.map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use meson_core::resources::Resources;
    use meson_mesos::encoding::Encoding;
    use meson_mesos::secret::Credential;
    use meson_mesos::types::CommandInfo;

    use super::*;
    use crate::mesos::{ExecutorTemplate, StepUsers};
    use crate::settings::Settings;

    fn pool() -> MesosPool {
        MesosPool {
            name: "default".to_owned(),
            region: String::new(),
            masters: vec!["http://127.0.0.1:5050".to_owned()],
            encoding: Encoding::default(),
            credential: Some(Credential {
                principal: "meson".to_owned(),
                secret: "secret".into(),
            }),
            tls: None,
            webui_url: Some("http://coordinator:7070".to_owned()),
            gpus: false,
            revocable: false,
            region_aware: true,
            settings: Settings::new("*"),
            executor: ExecutorTemplate {
                command: CommandInfo::shell("meson-executor"),
                resources: Resources::ZERO,
            },
            users: StepUsers::default(),
            constrain_offers: true,
            seed: 1,
        }
    }

    fn capabilities(info: &FrameworkInfo) -> Vec<&str> {
        let capabilities = info.capabilities.iter();
        capabilities
            .map(|capability| capability.kind.as_str())
            .collect()
    }

    #[test]
    fn tasks_survive_a_week_without_framework_and_agent_restarts() {
        let info = framework(&pool());
        assert_eq!(info.failover_timeout, Some(604_800.0));
        assert_eq!(info.checkpoint, Some(true));
    }

    #[test]
    fn capabilities_follow_the_configuration() {
        let always = [
            "PARTITION_AWARE",
            "TASK_KILLING_STATE",
            "MULTI_ROLE",
            "RESERVATION_REFINEMENT",
        ];
        let mut pool = pool();
        pool.region_aware = false;
        assert_eq!(capabilities(&framework(&pool)), always);
        (pool.gpus, pool.revocable, pool.region_aware) = (true, true, true);
        assert_eq!(
            capabilities(&framework(&pool))[4..],
            ["GPU_RESOURCES", "REVOCABLE_RESOURCES", "REGION_AWARE"]
        );
    }

    #[test]
    fn framework_subscribes_to_each_role_once() {
        let mut pool = pool();
        pool.settings.role = "meson".to_owned();
        for owner in ["ada", "bob"] {
            let role = "meson/research".to_owned();
            pool.settings.owner_roles.insert(owner.to_owned(), role);
        }
        assert_eq!(framework(&pool).roles, ["meson", "meson/research"]);
    }

    #[test]
    fn framework_has_a_web_page_and_a_principal() {
        let info = framework(&pool());
        assert_eq!(info.webui_url.as_deref(), Some("http://coordinator:7070"));
        assert_eq!(info.principal.as_deref(), Some("meson"));
    }
}
