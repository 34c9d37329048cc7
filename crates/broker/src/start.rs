//! Starts the brokers of the configured pools.

use std::sync::Arc;

use meson_actors::{BoxError, ChildSpec, Restart, Supervisor};
use meson_core::units::Duration;

use crate::actor::BrokerActor;
use crate::host::{BrokerContext, BrokerFactory};
use crate::manager::ResourceManager;
use crate::settings::Settings;

/// A configured pool.
#[async_trait::async_trait]
pub trait Pool: Send + Sync + 'static {
    /// Tries the resource manager without starting anything. Returns problems, each with its remedy.
    ///
    /// # Errors
    /// It does not answer. The text has a remedy too.
    async fn problems(&self) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    /// The name that steps use. `default` is for steps that name no pool.
    fn name(&self) -> &str;

    /// Empty: in no particular region.
    fn region(&self) -> &str;

    fn settings(&self) -> &Settings;

    /// Returns the resource manager.
    ///
    /// # Errors
    /// It cannot be used now.
    fn manager(&self, context: &BrokerContext) -> Result<Arc<dyn ResourceManager>, BoxError>;
}

/// Starts the brokers of pools.
#[derive(Clone)]
pub struct Brokers(pub Vec<Arc<dyn Pool>>);

impl Brokers {
    fn pool(&self, name: &str) -> Option<&Arc<dyn Pool>> {
        self.0.iter().find(|pool| pool.name() == name)
    }
}

impl BrokerFactory for Brokers {
    fn pools(&self) -> Vec<String> {
        self.0.iter().map(|pool| pool.name().to_owned()).collect()
    }

    fn region(&self, name: &str) -> Option<String> {
        let region = self.pool(name)?.region();
        (!region.is_empty()).then(|| region.to_owned())
    }

    fn worker_life(&self, name: &str) -> Option<Duration> {
        self.pool(name)?.settings().worker_life
    }

    fn start(&self, supervisor: &Supervisor, context: BrokerContext) -> Result<(), BoxError> {
        let pool = self
            .pool(&context.pool)
            .ok_or_else(|| format!("pool {:?} is not configured here", context.pool))?;
        let manager = pool.manager(&context)?;
        start(supervisor, context, pool.settings().clone(), manager)
    }
}

/// Starts the broker of a pool as a child of `supervisor`, and publishes it.
///
/// # Errors
/// The supervisor takes no more children.
pub fn start(
    supervisor: &Supervisor,
    context: BrokerContext,
    settings: Settings,
    manager: Arc<dyn ResourceManager>,
) -> Result<(), BoxError> {
    let key = format!("broker {}", context.pool);
    let publisher = context.clone();
    let factory = move |_| {
        let (settings, context, manager) =
            (settings.clone(), context.clone(), Arc::clone(&manager));
        async move { Ok(BrokerActor::new(settings, context, manager)) }
    };
    let child = supervisor.start_child(ChildSpec::new(key, factory).restart(Restart::Permanent))?;
    publisher.publish(&child);
    Ok(())
}
