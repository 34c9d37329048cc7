//! Creates the brokers of the configured pools.

#[cfg(feature = "kubernetes")]
mod kubernetes;

use std::collections::BTreeMap;
use std::sync::Arc;

use meson_artifacts::Stores;
use meson_broker::{Brokers, ExecutorTemplate, MesosPool, Settings, StepUsers, slurm};
use meson_core::matching;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::{self, Duration};
use meson_mesos::types::{CommandInfo, Uri};
use meson_protocol::shell;
use meson_slurm::Slurm;

use crate::config::{
    AnyPool, Config, ConfigError, CredentialFile, MasterTls, MemoryMode, OwnerEntry, Packing, Pool,
    Problem, SlurmPool, container_variables, terms,
};
use crate::system;

/// Returns all pools. Checks that this machine has everything that they need.
#[cfg_attr(not(feature = "kubernetes"), expect(unused_variables))]
pub(crate) async fn brokers(config: &Config, stores: &Stores) -> Result<Brokers, ConfigError> {
    let mut pools: Vec<Arc<dyn meson_broker::Pool>> = Vec::new();
    for pool in &config.pools {
        let is_served = config.is_served(pool, &config.node.region);
        match pool {
            AnyPool::Mesos(pool) => pools.push(Arc::new(mesos_pool(pool, config)?)),
            AnyPool::Slurm(pool) => {
                if is_served {
                    pool.check_slurm_conf()
                        .map_err(|it| unusable(&pool.name, it))?;
                    let checked = Slurm::new(pool.commands()).check().await;
                    checked.map_err(|error| ConfigError::Pool {
                        pool: pool.name.clone(),
                        reason: format!(
                            "{error}; a coordinator needs Slurm's commands and its slurm.conf"
                        ),
                    })?;
                }
                pools.push(Arc::new(slurm_pool(pool, config)?));
            }
            #[cfg(feature = "kubernetes")]
            AnyPool::Kubernetes(pool) => pools.push(Arc::new(kubernetes::pool(pool, stores)?)),
        }
    }
    Ok(Brokers(pools))
}

fn unusable(pool: &str, (key, problem): Problem) -> ConfigError {
    ConfigError::Pool {
        pool: pool.to_owned(),
        reason: format!("{key}: {problem}"),
    }
}

/// Returns the URL of this coordinator, which the Mesos web interface links to.
fn own_url(config: &Config) -> Option<String> {
    let listen = &config.http.listen;
    let own = (!listen.ends_with(":0")).then(|| format!("{}://{listen}", config.http.scheme()));
    config.http.advertise.first().cloned().or(own)
}

fn mesos_pool(pool: &Pool, config: &Config) -> Result<MesosPool, ConfigError> {
    let webui_url = own_url(config);
    let wrong = |problem: Problem| unusable(&pool.name, problem);
    let executor = &pool.executor;
    let memory = executor.memory.map(MemoryMode::name);
    let variables = memory
        .map(|name| ("MESON_EXECUTOR_MEMORY", name.to_owned()))
        .into_iter()
        .chain(container_variables(
            &pool.mounts,
            pool.gang_network.as_deref(),
        ))
        // `Pool::check` has validated them.
        .chain(executor.cache_variables().unwrap_or_default())
        .chain(pool.spark.variables())
        .chain(config.shells.clone().map(|it| (shell::VARIABLE, it)));
    let own = pool.environment.clone().into_iter();
    let variables = own.chain(variables.map(|(name, value)| (name.to_owned(), value)));
    let user = pool.step_user().map_err(wrong)?;
    if user == "root" {
        tracing::warn!(
            pool = pool.name,
            "steps of this pool run as root and control their agents"
        );
    }
    let command = CommandInfo {
        user: Some(user),
        shell: Some(false),
        value: Some(executor.command.clone()),
        arguments: vec![executor.command.clone()],
        uris: executor
            .uri
            .iter()
            .map(|uri| Uri {
                value: uri.clone(),
                executable: Some(true),
                cache: Some(true),
                ..Uri::default()
            })
            .collect(),
        environment: Some(variables.collect()),
    };
    let resources = Resources {
        // `Pool::check` has validated the number.
        cpus: MilliCpus((executor.cpus * 1000.0).round() as u64),
        mem: units::Bytes::from_mib(executor.mem),
        ..Resources::ZERO
    };
    let life = pool.worker_life_s.into();
    let mut settings = settings(&pool.role, pool.keep_gpus, pool.packing, &pool.owners, life);
    if let Some((cpus, mib)) = config.machine {
        settings.machine_cpus = Some(MilliCpus(cpus as u64 * 1000));
        settings.machine_mem = units::Bytes::from_mib(mib);
    }
    settings.owner_roles.clone_from(&pool.owner_roles);
    settings.vacate_before = pool.vacate_before_s.map(Duration::from_secs);
    settings.pacing = pool.pacing.settings();
    settings.breaker = pool.circuit_breaker.policy();
    let credential = pool.credential.as_ref().map(CredentialFile::read);
    let tls = pool.tls.as_ref().map(MasterTls::read);
    Ok(MesosPool {
        name: pool.name.clone(),
        region: pool.region.clone(),
        masters: pool.masters.0.clone(),
        encoding: pool.encoding.into(),
        credential: credential.transpose().map_err(wrong)?,
        tls: tls.transpose().map_err(wrong)?,
        webui_url,
        gpus: pool.gpus,
        revocable: pool.revocable,
        region_aware: pool.region_aware,
        settings,
        executor: ExecutorTemplate { command, resources },
        users: StepUsers {
            owners: pool.users.clone(),
            containers: pool.container_user.clone(),
        },
        constrain_offers: pool.constrain_offers,
        seed: system::seed(),
    })
}

fn slurm_pool(pool: &SlurmPool, config: &Config) -> Result<slurm::SlurmPool, ConfigError> {
    let wrong = |problem: Problem| unusable(&pool.name, problem);
    // The last attempt of a worker has the rest of the job's time.
    let tenth = pool
        .time_limit_minutes
        .map_or(u64::MAX, |it| it.saturating_mul(6));
    let life = tenth.min(pool.worker_life_s.into());
    let mut settings = settings("*", pool.keep_gpus, pool.packing, &pool.owners, life);
    settings.manager_places = true;
    let users = pool.job_users().map_err(wrong)?;
    let mut executor_variables = pool.executor.cache_variables().map_err(wrong)?;
    executor_variables.extend(pool.spark.variables());
    executor_variables.extend(config.shells.clone().map(|it| (shell::VARIABLE, it)));
    Ok(slurm::SlurmPool {
        name: pool.name.clone(),
        region: pool.region.clone(),
        partition: pool.partition.clone(),
        account: pool.account.clone(),
        qos: pool.qos.clone(),
        reservation: pool.reservation.clone(),
        time_limit_minutes: pool.time_limit_minutes,
        step_options: pool.step_options.clone(),
        users,
        spool: pool.spool.clone(),
        scratch: pool.scratch.clone(),
        commands: pool.commands(),
        poll: pool.poll(),
        executor: pool.executor.command.display().to_string(),
        executor_variables,
        executor_mib: pool.executor.mem,
        settings,
        seed: system::seed(),
    })
}

/// Returns the settings that every kind of pool has.
fn settings(
    role: &str,
    keep_gpus: bool,
    packing: Packing,
    owners: &BTreeMap<String, OwnerEntry>,
    worker_life_s: u64,
) -> Settings {
    let mut settings = Settings::new(role);
    settings.policy.keep_gpus = keep_gpus;
    settings.policy.packing = match packing {
        Packing::Pack => matching::Packing::Pack,
        Packing::Spread => matching::Packing::Spread,
    };
    // The check of the configuration has validated them.
    settings.owners = terms(owners).unwrap_or_default();
    settings.worker_life = (worker_life_s > 0).then(|| Duration::from_secs(worker_life_s));
    settings.seed = system::seed();
    settings
}
