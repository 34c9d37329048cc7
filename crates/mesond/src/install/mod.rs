//! `mesond install`: makes a coordinator of this machine.
//!
//! ```text
//!   guards ──► user ──► folders ──► keys ──► `mesond check` of the new file ──► file and unit ──► start ──► wait
//! ```
//!
//! * [`guards`]: refuse the file of another machine or cluster. [`layout`]: the paths in a configuration.
//! * [`host`]: changes this machine, or prints what it would change. [`folders`]: the data folder and the shared ones.
//! * [`emergency`]: restores a backup, or recovers shards. [`lost`]: takes lost nodes out of the cluster.
//! * [`service`]: the systemd unit, and the running node. [`submitters`]: those of the users of Slurm pools.

mod emergency;
mod folders;
mod guards;
mod host;
mod layout;
mod lost;
mod service;
mod submitters;

use std::io::Read;
use std::path::{Component, Path, PathBuf};

use anyhow::Context;
use meson_protocol::machine_file::{CONFIGURATION, FORMAT, KEYS, MachineFile};

pub(crate) use self::guards::installed_number;
use self::host::Host;
use self::layout::Layout;
use self::submitters::Submitters;
use crate::config::ConfigError;

const FOLDER: &str = "/etc/meson";
/// The file with the number of the node, for the unit.
const NODE_FILE: &str = "node";
/// The new configuration, while it is checked.
const NEXT: &str = "cluster.next.toml";
const MAX_BYTES: u64 = 8 << 20;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The file for this machine, or `-` for standard input.
    file: PathBuf,
    /// Print the steps, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Install and check everything, but do not call systemd.
    #[arg(long)]
    no_start: bool,
    /// Accept a host name that does not lead to an address of this machine, as behind a NAT.
    #[arg(long)]
    trust_host: bool,
    /// Accept a store that is not that of the cluster. If it replaces one, the earlier logs and files cannot be read any more.
    #[arg(long)]
    new_store: bool,
    /// Replace the data of this machine by a backup: `newest`, its name in the stores, or its folder.
    #[arg(long, value_name = "BACKUP")]
    restore: Option<String>,
    /// Continue without these nodes, which are lost with a majority or a region. They can never return.
    #[arg(long, value_delimiter = ',', value_name = "NUMBER,NUMBER…", conflicts_with_all = ["restore", "no_start"])]
    lost: Vec<u64>,
}

fn refusal(problem: impl std::fmt::Display) -> anyhow::Error {
    ConfigError::Argument(format!("cannot install the coordinator: {problem}")).into()
}

fn installed(name: impl AsRef<Path>) -> PathBuf {
    Path::new(FOLDER).join(name)
}

fn read(path: &Path) -> anyhow::Result<MachineFile> {
    let mut text = String::new();
    let source = if path == "-" {
        "/dev/stdin".as_ref()
    } else {
        path
    };
    let read = match path == "-" {
        true => std::io::stdin().take(MAX_BYTES).read_to_string(&mut text),
        false => {
            std::fs::File::open(path).and_then(|it| it.take(MAX_BYTES).read_to_string(&mut text))
        }
    };
    let wrong = |problem: &str| {
        let source = source.display();
        refusal(format!(
            "{source}: {problem}; use the file that `mesonctl cluster prepare` has written for this machine"
        ))
    };
    read.map_err(|error| wrong(&error.to_string()))?;
    // The whole error would quote a line, which may have a key.
    let file: MachineFile = toml::from_str(&text).map_err(|error| wrong(error.message()))?;
    let is_below = |name: &String| {
        Path::new(name)
            .components()
            .all(|it| matches!(it, Component::Normal(_)))
    };
    if file.format > FORMAT {
        return Err(refusal(
            "the file is from a later release; install that release on this machine",
        ));
    }
    if !file.files.contains_key(CONFIGURATION)
        || !file.files.keys().all(is_below)
        || !meson_core::ids::is_name(&file.user.replace('.', "_"))
    {
        return Err(wrong("it is incomplete or damaged"));
    }
    Ok(file)
}

pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let file = read(&options.file)?;
    let layout = Layout::of(&file.files[CONFIGURATION], file.node);
    let layout = layout.map_err(|error| {
        refusal(format!(
            "{error}; correct it, and repeat `mesonctl cluster prepare`"
        ))
    })?;
    guards::check(&file, &layout, &options)?;
    let mut host = Host::new(options.dry_run, &file.user)?;
    let submitters = Submitters::new(&host, &layout, &file.user)?;
    folders::create(
        &host,
        &layout,
        !installed(CONFIGURATION).exists(),
        options.new_store,
    )
    .await?;
    let program = host.program(&submitters.users)?;
    if !options.no_start && service::runs_another_program(&program) {
        host.note_new_program(&program);
    }

    let paths = (&*program, &*layout.data);
    let tried = try_files(&mut host, &file, paths, &submitters, &options).await;
    if !options.dry_run {
        let _ = std::fs::remove_file(installed(NEXT));
    }
    if tried.is_err() {
        host.undo_files();
        return tried;
    }
    host.write(&installed(CONFIGURATION), &file.files[CONFIGURATION], true)?;
    host.write(
        &installed(NODE_FILE),
        &format!("MESON_NODE={}\n", file.node),
        false,
    )?;
    host.write(
        service::UNIT_FILE.as_ref(),
        &service::unit(&program, &file.user, &layout, &submitters.units()),
        false,
    )?;
    submitters.write_unit(&mut host, &program)?;
    match (options.dry_run, options.no_start) {
        (true, _) => println!("would run `mesond check`, and start the node; nothing was changed"),
        (_, true) => println!(
            "node {} is installed; start it with `systemctl enable --now mesond`",
            file.node
        ),
        _ => service::start(file.node, host.has_changed_files()).await?,
    }
    Ok(())
}

/// Writes the files that the configuration names, and checks it before it replaces the present one.
async fn try_files(
    host: &mut Host,
    file: &MachineFile,
    (program, data): (&Path, &Path),
    submitters: &Submitters<'_>,
    options: &Options,
) -> anyhow::Result<()> {
    for (name, text) in file.files.iter().filter(|(name, _)| *name != CONFIGURATION) {
        let path = installed(name);
        match std::fs::read_to_string(&path) {
            Ok(present) if name.starts_with(KEYS) && present != *text => {
                println!(
                    "keep {}, which differs from the file; see docs/operations/certificates.md",
                    path.display()
                );
            }
            _ => host.write(&path, text, true)?,
        }
    }
    let (next, text) = (installed(NEXT), &file.files[CONFIGURATION]);
    if !options.dry_run {
        host.put(&next, text, true)?;
    }
    let number = file.node;
    let node = emergency::Node {
        host,
        program,
        number,
        data,
    };
    if let Some(backup) = &options.restore {
        node.restore(&next, backup)?;
    } else if !options.lost.is_empty() {
        Box::pin(lost::give_up(&node, &options.lost, &next)).await?;
    }
    if options.dry_run {
        return Ok(());
    }
    // A stop of the node has also stopped its submitters.
    let running = submitters.start_for_check(program)?;
    let mut check = host.command(program);
    check
        .args(["check", "--node", &file.node.to_string(), "--config"])
        .arg(&next);
    let present = std::fs::read_to_string(installed(CONFIGURATION)).ok();
    let keeps_places = present.as_ref().is_none_or(|it| has_no_new_place(it, text));
    let checked = check
        .args((!options.new_store).then_some("--same-stores"))
        .args(keeps_places.then_some("--same-places"))
        .status();
    drop(running);
    if !checked.context("cannot run `mesond check`")?.success() {
        return Err(refusal(
            "its check has failed, so no setting was changed; mend the problems above, and repeat this command",
        ));
    }
    let is_new = present.as_ref() != Some(text);
    if !options.no_start && (is_new || host.has_changed_files()) {
        service::check_restart(file.node).await?;
    }
    Ok(())
}

/// Returns whether each pool and each store of the `next` configuration is the same in the `present` one.
fn has_no_new_place(present: &str, next: &str) -> bool {
    let places = |text: &str| {
        let mut all = text.parse::<toml::Table>().unwrap_or_default();
        let pools = all
            .remove("pool")
            .and_then(|it| it.try_into::<Vec<toml::Value>>().ok());
        let stores = all
            .remove("store")
            .and_then(|it| it.try_into::<toml::Table>().ok());
        let stores = stores.into_iter().flatten();
        let (regional, default): (toml::Table, toml::Table) =
            stores.partition(|(key, it)| key != "options" && it.is_table());
        let stores = regional.into_iter().map(|it| it.1).chain([default.into()]);
        Vec::from_iter(pools.into_iter().flatten().chain(stores))
    };
    let present = places(present);
    places(next).iter().all(|it| present.contains(it))
}

#[test]
fn only_a_changed_pool_or_store_is_a_new_place() {
    let present =
        "[store]\nurl = 'a'\n[store.eu]\nurl = 'b'\n[[pool]]\nname = 'x'\n[[pool]]\nname = 'y'\n";
    for (next, expected) in [
        (
            "[store]\nurl = 'a'\n[[pool]]\nname = 'y'\n[runs]\nattempts = 1",
            true,
        ),
        ("[store]\nurl = 'a'\noptions = { endpoint = 'c' }", false),
        ("[store]\nurl = 'b'\n[store.eu]\nurl = 'b'", true),
        (
            "[store]\nurl = 'a'\n[[pool]]\nname = 'y'\nmasters = 'z'",
            false,
        ),
    ] {
        assert_eq!(has_no_new_place(present, next), expected, "{next}");
    }
}
