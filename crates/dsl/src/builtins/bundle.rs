//! Collects the files of the bundle.

use std::path::PathBuf;

use starlark::eval::Evaluator;

use crate::fault::Fault;
use crate::files::{self, Files};
use crate::session::context;

/// The limits of a project.
const MAX_BYTES: u64 = 1 << 30;
const MAX_FILES: usize = 100_000;

/// Adds the file or folder `path` to the bundle, and returns its path there. `argument` is the one that named it.
/// `mesonctl` lets Python add the modules that a script imports.
pub(super) fn bundle_file(
    eval: &Evaluator<'_, '_, '_>,
    path: &str,
    argument: &str,
) -> Result<String, Fault> {
    let context = context(eval)?;
    if path.contains("${{") {
        return Err(Fault::new("value", format!("`{argument}` must be a path without `${{{{ }}}}`, because Meson copies the file when you submit the workflow"))
            .help("choose between scripts with when(...), or pass the choice to one script in args")
            .arg(argument));
    }
    let full = files::resolve(context.folder(), path)
        .map_err(|problem| Fault::from(problem).arg(argument))?;
    let session = context.session;
    let is_folder = ["files", "path"].contains(&argument) && session.files.list(&full).is_some();
    if !is_folder && !session.files.exists(&full) {
        let folder = context.folder();
        let place = if folder.as_os_str().is_empty() {
            "the workflow's folder".to_owned()
        } else {
            format!("{}/", folder.display())
        };
        return Err(Fault::new(
            "missing-file",
            format!("cannot find the file `{path}` in {place}"),
        )
        .help("create the file, or correct the path; it is relative to the workflow file")
        .arg(argument));
    }
    let text = full
        .iter()
        .map(|part| part.to_string_lossy())
        .collect::<Vec<_>>()
        .join("/");
    let named = files_below(session.files, full).map_err(|fault| fault.arg(argument))?;
    if argument == "files" {
        session.listed.borrow_mut().extend(named.clone());
    }
    session.named.borrow_mut().extend(named.clone());
    session.bundle.borrow_mut().extend(named);
    Ok(text)
}

/// Returns a file, or all files of a folder. Stops as soon as they cannot fit into a bundle.
fn files_below(files: &dyn Files, top: PathBuf) -> Result<Vec<PathBuf>, Fault> {
    let (mut found, mut bytes, mut left) = (Vec::new(), 0, vec![top.clone()]);
    while let Some(path) = left.pop() {
        if let Some(names) = files.list(&path) {
            let names = names.into_iter().filter(|name| name != "__pycache__");
            left.extend(names.map(|name| path.join(name)));
            continue;
        }
        bytes += files.size(&path).map_err(|error| {
            let message = format!("cannot read {}: {error}", path.display());
            Fault::new("unreadable-file", message).help("name the other files of the folder")
        })?;
        found.push(path);
        if bytes > MAX_BYTES || found.len() > MAX_FILES {
            let message = format!(
                "`{}` is too large for the files of a workflow, which can have 1024 MB in 100,000 files",
                top.display()
            );
            return Err(Fault::new("file-too-large", message).help(
                "pass data as a parameter with type = \"any\": mesonctl run --param data=@PATH",
            ));
        }
    }
    Ok(found)
}
