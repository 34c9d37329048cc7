//! `mesonctl cluster prepare`: fills the folder of a cluster.
//!
//! ```text
//!   cluster.toml        the settings of all nodes. Only the first call writes it; later ones change its members
//!   certs/              as from `certs init`
//!   files/              the operator's own files that the settings name
//!   machines/HOST.toml  all of that for one machine, without the authority's key
//! ```
//!
//! * [`first`]: writes the first settings. [`hosts`]: reads and changes their members. [`lost`]: deletes regions.
//! * [`folder`]: the files. [`running`]: the user's context, and the members of the running cluster.

mod first;
mod folder;
mod hosts;
mod lost;
mod running;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_core::text::readable_shell_word;
use serde::Serialize;

use self::folder::Folder;
use self::hosts::Settings;
use self::running::Running;
use crate::failure::Failure;
use crate::output::show;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Folder for the files of the cluster. Keep it private.
    #[arg(value_hint = clap::ValueHint::DirPath)]
    dir: PathBuf,
    /// Names or IP addresses of the coordinators. Repeat it for each region. To add a machine, list it with all present ones.
    #[arg(long, value_name = "[REGION=]HOST,HOST")]
    hosts: Vec<String>,
    /// Give the number of a stopped or lost node to another machine. Can be repeated.
    #[arg(long, value_name = "OLD=NEW")]
    replace: Vec<String>,
    /// Give all nodes of a lost cluster new numbers, and print the commands that restore this backup.
    #[arg(long, value_name = "BACKUP")]
    restore: Option<String>,
    /// Give up a lost region for good, and print the commands for the other machines. Can be repeated.
    #[arg(long, value_name = "REGION", conflicts_with_all = ["hosts", "replace", "restore"])]
    without: Vec<String>,
    /// Print what would change, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    first: first::Choices,
}

/// What a call has done, or would do.
#[derive(Default, Serialize)]
struct Outcome {
    cluster: String,
    dry_run: bool,
    steps: Vec<String>,
    notes: Vec<String>,
    /// The machines whose file is new or has changed.
    install: Vec<Machine>,
    /// The backup that they must restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    restore: Option<String>,
    /// The nodes that they must give up.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    lost: BTreeSet<u64>,
}

#[derive(Serialize)]
struct Machine {
    node: u64,
    host: String,
    file: PathBuf,
}

fn refusal(problem: impl std::fmt::Display) -> Failure {
    Failure::input(format!("cannot prepare the cluster: {problem}"))
}

pub(crate) async fn run(
    options: Options,
    contexts: &Path,
    timeout: Duration,
    json: bool,
) -> Result<(), Failure> {
    let folder = Folder::open(&options.dir, options.dry_run)?;
    let mut listed = hosts::parse(&options.hosts).map_err(refusal)?;
    let (mut settings, is_new) = match folder.settings()? {
        Some(text) => (Settings::parse(&text).map_err(refusal)?, false),
        None => (
            options
                .first
                .settings(&options.dir, &listed)
                .map_err(refusal)?,
            true,
        ),
    };
    let (name, before) = (
        settings.cluster().map_err(refusal)?,
        settings.members().map_err(refusal)?,
    );
    if !is_new {
        options
            .first
            .check_unchanged(&settings, folder.user())
            .map_err(refusal)?;
    }
    settings.replace(&options.replace).map_err(refusal)?;
    let mut context = running::Context::read(contexts, &name, folder.authority().as_deref())?;
    let mut outcome = Outcome {
        cluster: name.clone(),
        dry_run: options.dry_run,
        restore: options.restore.clone(),
        ..Outcome::default()
    };
    let (mut running, mut highest) = (None, folder.highest_node());
    let (mut lost, mut gone) = (lost::Lost::default(), Vec::new());
    if !options.without.is_empty() {
        let (regions, known) = (&options.without, folder.known_members());
        let survivors = before.iter().filter(|it| !regions.contains(&it.region));
        let view = running::view(&folder, survivors, timeout).await?;
        let steps = &mut outcome.steps;
        lost =
            lost::delete(&mut settings, regions, &known, view.as_ref(), steps).map_err(refusal)?;
        outcome.lost.clone_from(&lost.nodes);
    } else if !is_new && folder.secret_file().exists() {
        let moved = settings.members().map_err(refusal)?;
        running = Running::find(&folder, (&before, &moved), timeout, &mut outcome).await?;
    }
    if let Some(retired) = running.as_ref().map(Running::retired) {
        highest = retired.iter().copied().fold(highest, u64::max);
        gone = settings.retire(retired).map_err(refusal)?;
        for member in &gone {
            let (node, host) = (member.id, hosts::host_of(member));
            let step = format!("delete the member {node} at {host}, which has left the cluster");
            outcome.steps.push(step);
        }
    }
    if options.restore.is_some() {
        if is_new {
            return Err(refusal(
                "a restore needs the folder of the old cluster, with its secret",
            ));
        }
        if running.is_some() {
            return Err(refusal(
                "the cluster works; to replace it by a backup, first run `systemctl stop mesond` on each machine",
            ));
        }
        outcome.notes.clear();
        outcome.steps.push(
            "give each node a new number, so each machine must restore the backup".to_owned(),
        );
        settings.renumber(highest).map_err(refusal)?;
    }
    // A rebuilt machine keeps its region.
    for machine in listed.iter_mut().filter(|it| it.region.is_empty()) {
        let mut former = gone.iter().filter(|it| it.region != "local");
        let former = former.find(|it| hosts::host_of(it) == machine.host);
        machine.region.extend(former.map(|it| it.region.as_str()));
    }
    settings.add(&listed, highest).map_err(refusal)?;
    settings.pass_on_witnesses(&gone).map_err(refusal)?;
    let members = settings.members().map_err(refusal)?;
    if folder.ensure_keys(&name, is_new, &mut outcome)? {
        context.update(&folder, &members)?;
    }
    if let Some(running) = running {
        // The cluster may refuse the members, so this comes before the files.
        let groups = settings.groups().map_err(refusal)?;
        running
            .tell((&members, &groups), timeout, &mut outcome)
            .await?;
    }
    let user = options
        .first
        .user
        .as_deref()
        .or(folder.user())
        .unwrap_or(first::USER)
        .to_owned();
    folder.write(&settings, &members, &user, &mut outcome)?;
    // No node can leave the cluster until the witnesses have recovered their shards.
    outcome
        .install
        .sort_by_key(|it| !lost.witnesses.contains(&it.node));
    context.save(contexts, &mut outcome)?;
    show::print(json, &outcome, Outcome::text)
}

impl Outcome {
    fn text(&self) -> String {
        let would = if self.dry_run { "would " } else { "" };
        let mut lines = Vec::from_iter(self.steps.iter().map(|it| format!("{would}{it}")));
        lines.extend(self.notes.iter().map(|it| format!("note: {it}")));
        if self.dry_run {
            lines.push("nothing was changed".to_owned());
        } else if self.install.is_empty() {
            lines.push("the files of all machines are up to date; install those that you have not installed yet".to_owned());
        } else {
            lines.push("\nnext, in this order:".to_owned());
            let restore = self.restore.as_deref().map(readable_shell_word);
            let lost = Vec::from_iter(self.lost.iter().map(u64::to_string)).join(",");
            let option = match restore {
                Some(backup) => format!("--restore {backup} "),
                None if lost.is_empty() => String::new(),
                None => format!("--lost {lost} "),
            };
            let command = |it: &Machine| {
                format!(
                    "  ssh root@{} mesond install {option}- < {}",
                    it.host,
                    readable_shell_word(&it.file.to_string_lossy())
                )
            };
            lines.extend(self.install.iter().map(command));
        }
        lines.join("\n")
    }
}
