//! The command line of the agent.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use meson_mesos::client::Tls;
use meson_mesos::types::DomainInfo;

use super::{AgentOptions, ParseError, parse_attributes, parse_resources};

/// Run an agent: starts executors on this machine for a minimesos master.
#[derive(Debug, Clone, clap::Args)]
pub struct AgentArgs {
    /// Address of the master, such as http://127.0.0.1:5050; several separated by commas; or
    /// zk://host1:2181,host2:2181/mesos
    #[arg(long, value_name = "URL")]
    pub master: String,
    /// CA certificate of a master that uses TLS, in PEM
    #[arg(long, value_name = "FILE")]
    pub master_ca: Option<PathBuf>,
    /// Address to listen on for executors
    #[arg(long, default_value = "127.0.0.1")]
    pub ip: IpAddr,
    /// Port to listen on for executors; 0 selects a free one and keeps it
    #[arg(long, default_value_t = 0)]
    pub port: u16,
    /// Folder for sandboxes and the agent's state
    #[arg(long, value_name = "DIR")]
    pub work_dir: PathBuf,
    /// Host name that schedulers get [default: the address]
    #[arg(long)]
    pub hostname: Option<String>,
    /// Resources to offer, such as 'cpus:4;mem:2048;ports:[31000-31099]' [default: those of the
    /// machine]
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    pub resources: String,
    /// Attributes of the agent, such as 'region:us-east;disk:ssd'
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    pub attributes: String,
    /// Region and zone, such as 'us-east/a'
    #[arg(long, value_name = "REGION/ZONE")]
    pub domain: Option<String>,
    /// Run executors as the user of their framework [default: if the agent is root]
    #[arg(long, value_name = "BOOL")]
    pub switch_user: Option<bool>,
    /// 'posix/mem' kills containers that use more memory than requested [default: no limit]
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    pub isolation: String,
    /// Seconds until a started executor must subscribe
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub executor_registration_timeout: Duration,
    /// Seconds until an executor must subscribe again after a restart of the agent
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = seconds)]
    pub executor_reregistration_timeout: Duration,
    /// Seconds until an executor must end after SHUTDOWN, unless it sets its own limit
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds)]
    pub executor_shutdown_grace_period: Duration,
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "not a number".to_owned())?;
    Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())
}

/// Invalid arguments.
#[derive(Debug, thiserror::Error)]
pub enum ArgsError {
    #[error(transparent)]
    Parse(#[from] ParseError),
    #[error("cannot read the CA certificate {path}: {source}")]
    Authority {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("cannot parse domain '{0}': write it as region/zone")]
    Domain(String),
    #[error(
        "unknown isolation '{0}'; use 'posix/mem', which measures memory without control groups"
    )]
    Isolation(String),
}

impl AgentArgs {
    /// Converts the arguments to options.
    pub fn into_options(self) -> Result<AgentOptions, ArgsError> {
        let domain = self
            .domain
            .map(|text| match text.split_once('/') {
                Some((region, zone)) if !region.is_empty() && !zone.is_empty() => {
                    Ok(DomainInfo::new(region, zone))
                }
                _ => Err(ArgsError::Domain(text)),
            })
            .transpose()?;
        let mut options = AgentOptions::new(self.master, self.work_dir);
        if let Some(path) = self.master_ca {
            let pem = std::fs::read(&path);
            let pem = pem.map_err(|source| ArgsError::Authority { path, source })?;
            options.tls = Some(Tls {
                authority: Some(pem),
                identity: None,
            });
        }
        options.ip = self.ip;
        options.port = self.port;
        options.hostname = self.hostname;
        options.resources = parse_resources(&self.resources)?;
        options.attributes = parse_attributes(&self.attributes)?;
        options.domain = domain;
        options.switch_user = self.switch_user;
        for isolation in self.isolation.split(',').filter(|text| !text.is_empty()) {
            match isolation {
                "posix/mem" => options.limit_memory = true,
                unknown => return Err(ArgsError::Isolation(unknown.to_owned())),
            }
        }
        options.timeouts.executor_registration = self.executor_registration_timeout;
        options.timeouts.executor_reregistration = self.executor_reregistration_timeout;
        options.timeouts.executor_shutdown_grace = self.executor_shutdown_grace_period;
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Program {
        #[command(flatten)]
        agent: AgentArgs,
    }

    fn options(more: &[&str]) -> Result<AgentOptions, ArgsError> {
        let base = ["agent", "--master", "http://m:5050", "--work-dir", "/w"];
        let arguments = base.iter().chain(more);
        Program::try_parse_from(arguments)
            .unwrap()
            .agent
            .into_options()
    }

    #[test]
    fn arguments_are_converted_to_options() {
        let options = options(&[
            "--resources",
            "cpus:2;mem:512",
            "--attributes",
            "disk:ssd",
            "--domain",
            "eu/a",
            "--isolation",
            "posix/mem",
            "--executor-registration-timeout",
            "0.5",
        ])
        .unwrap();
        assert_eq!(options.resources.len(), 2);
        assert_eq!(options.attributes.len(), 1);
        assert!(options.limit_memory);
        assert_eq!(options.domain, Some(DomainInfo::new("eu", "a")));
        assert_eq!(
            options.timeouts.executor_registration,
            Duration::from_millis(500)
        );
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (wrong, word) in [
            (["--resources", "cpus"], "resource"),
            (["--attributes", "x"], "attribute"),
            (["--domain", "eu"], "region/zone"),
            (["--isolation", "cgroups/mem"], "posix/mem"),
        ] {
            let error = options(&wrong).unwrap_err().to_string();
            assert!(error.contains(word), "{error}");
        }
    }
}
