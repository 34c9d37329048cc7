//! The objects in global state that name files. All reads block the thread.
//!
//! | object | its files |
//! |---|---|
//! | alias | each version in its history. A promoted Python value is one blob, together with its code |
//! | artifact | its content |
//! | registered workflow | of each version: defaults, parameters of the schedule, and the code |
//! | signal | those in its values |
//! | result in a global group | those in its outputs |
//! | global run | parameters, code, outputs, arguments of calls, and the last checkpoints |

use std::collections::BTreeSet;
use std::fmt;

use meson_artifacts::Digest;
use meson_core::automation::signals::Signal;
use meson_core::automation::workflows::{DefinitionEntry, VersionEntry, WorkflowEntry};
use meson_core::definition::Replication;
use meson_core::ids::RunId;
use meson_core::run::Record;

use crate::catalog::aliases::AliasEntry;
use crate::catalog::copies::{Copier, files_in, files_in_json};
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::machine::{Entry, RESULTS, Reader, codec};

/// Artifacts that are read at a time.
const PAGE: usize = 1_000;
/// Bytes of a run's records that are read at a time.
const PAGE_BYTES: usize = 1 << 20;

/// The order is that of the repairs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Object {
    /// The name of the entry.
    Alias(String),
    /// The name of the entry.
    Version(String),
    Artifact {
        name: String,
        id: String,
    },
    Run(RunId),
    /// A signal or a result: the table and the name of the entry.
    Values(String),
}

/// The files of an object. Empty: it has none, or it was deleted.
#[derive(Default)]
pub(super) struct Files {
    pub(super) blobs: BTreeSet<Digest>,
    pub(super) bundle: Option<String>,
    /// The earlier versions of an alias.
    pub(super) earlier: BTreeSet<Digest>,
    /// Whether new work needs `blobs` and `bundle`. Otherwise, their loss needs no action.
    pub(super) is_current: bool,
}

/// Returns the tables with objects in a group.
pub(super) fn tables(replication: Replication) -> Vec<&'static str> {
    let mut tables = vec![AliasEntry::TABLE, VersionEntry::TABLE, Signal::TABLE];
    tables.extend((replication == Replication::Global).then_some(RESULTS));
    tables
}

/// Returns the objects that are not entries.
pub(super) fn artifacts_and_runs(
    node: &Cluster,
    reader: &Reader,
) -> Result<Vec<Object>, EngineError> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let page = reader.artifacts(None, after.as_ref(), PAGE)?;
        let Some(last) = page.last() else { break };
        after = Some((last.name.clone(), last.id.clone()));
        let is_last = page.len() < PAGE;
        all.extend(page.into_iter().map(|it| Object::Artifact {
            name: it.name,
            id: it.id,
        }));
        if is_last {
            break;
        }
    }
    for (_, run) in reader.run_index(None, usize::MAX)? {
        let is_global = reader.existing_header(&run).and_then(|header| {
            let plan = reader.plan(&header, node.definitions())?;
            Ok(Copier::of(node, plan.definition(), &header).is_some())
        });
        // One unreadable run must not end the count. It is reported when its files are read.
        if is_global.unwrap_or(true) {
            all.push(Object::Run(run));
        }
    }
    Ok(all)
}

impl Object {
    /// Returns the object for an entry in one of the [`tables`].
    pub(super) fn of_entry(table: &str, name: &str) -> Self {
        if table == AliasEntry::TABLE {
            Self::Alias(name.to_owned())
        } else if table == VersionEntry::TABLE {
            Self::Version(name.to_owned())
        } else {
            Self::Values(format!("{table}{name}"))
        }
    }

    pub(super) fn files(&self, node: &Cluster, reader: &Reader) -> Result<Files, EngineError> {
        let mut files = Files::default();
        match self {
            Self::Alias(name) => {
                let entry = reader.entry::<AliasEntry>(name)?.unwrap_or_default();
                let mut versions = entry.value.history.iter().map(|it| parse(&it.blob.digest));
                files.blobs.extend(versions.next().flatten());
                files.earlier.extend(versions.flatten());
                files.is_current = true;
            }
            Self::Version(name) => {
                if let Some(version) = reader.entry::<VersionEntry>(name)?
                    && let Some(definition) = reader.entry::<DefinitionEntry>(name)?
                {
                    let (workflow, _) = name.rsplit_once('/').unwrap_or_default();
                    let workflow = reader.entry::<WorkflowEntry>(workflow)?;
                    files.is_current =
                        workflow.is_some_and(|it| it.value.version == version.value.number);
                    files.blobs = files_in_json(definition.value.0.as_bytes());
                    files.bundle = version.value.bundle;
                }
            }
            Self::Artifact { name, id } => {
                let all = reader.artifacts_with(name, id)?;
                files
                    .blobs
                    .extend(all.iter().filter_map(|it| parse(&it.blob.digest)));
                files.is_current = true;
            }
            Self::Run(run) => return files_of_run(node, reader, run),
            Self::Values(key) => {
                files.blobs = files_in_json(&reader.encoded_entry(key)?.unwrap_or_default().value);
            }
        }
        Ok(files)
    }
}

fn parse(digest: &str) -> Option<Digest> {
    digest.parse().ok()
}

fn files_of_run(node: &Cluster, reader: &Reader, run: &RunId) -> Result<Files, EngineError> {
    let Some(header) = reader.header(run)? else {
        return Ok(Files::default());
    };
    let plan = reader.plan(&header, node.definitions())?;
    let mut blobs = files_in(&header.params);
    blobs.extend(files_in_json(
        &serde_json::to_vec(plan.definition()).map_err(codec)?,
    ));
    let mut after = None;
    loop {
        let mut page = reader.encoded_records(run, after.as_ref(), PAGE_BYTES)?;
        for (_, record) in &page {
            // The values in a record are JSON text.
            blobs.extend(files_in_json(record));
            if let Record::Step(step) = Record::decode(record).map_err(codec)? {
                let folders = step.training.iter().flat_map(|it| &it.folders);
                blobs.extend(folders.filter_map(|it| parse(&it.digest)));
            }
        }
        let Some((last, _)) = page.pop() else { break };
        after = Some(last);
    }
    Ok(Files {
        blobs,
        bundle: header.bundle,
        earlier: BTreeSet::new(),
        is_current: reader.is_active(run)?,
    })
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alias(name) => write!(f, "alias {}", name.split('/').nth(1).unwrap_or_default()),
            Self::Version(name) => {
                let (workflow, number) = name.rsplit_once('/').unwrap_or_default();
                write!(
                    f,
                    "workflow {workflow}, version {}",
                    number.trim_start_matches('0')
                )
            }
            Self::Artifact { name, id } => write!(f, "artifact {name} {id:?}"),
            Self::Run(run) => write!(f, "run {run}"),
            Self::Values(key) => f.write_str(key),
        }
    }
}
