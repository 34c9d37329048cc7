//! Lets the Python processes of Spark's executors import the modules that the driver has.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::shared::SharedFolder;
use super::submit::{Submission, url_of};
use super::written::files_in;

/// The places of the modules on the agent.
#[derive(Debug, Clone)]
pub struct Modules {
    /// The working directory.
    pub work: PathBuf,
    /// The [files of Meson](crate::setup::library).
    pub library: PathBuf,
    /// The `PYTHONPATH` of the driver.
    pub search_path: String,
    pub shared: Option<SharedFolder>,
}

impl Modules {
    /// Adds the modules to a submission. Does nothing for other languages. Blocks the thread.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn send(&self, submission: &mut Submission, scratch: &Path) -> io::Result<()> {
        let Some(script) = submission.app().filter(|it| it.ends_with(".py")) else {
            return Ok(());
        };
        let script = self.work.join(script);
        let folder = script.parent().unwrap_or(&self.work);
        let Some(shared) = &self.shared else {
            // The variable below would replace that of the workers. The driver searches the script's folder before this archive.
            if folder.starts_with(&self.work) {
                let archive = scratch.join("meson-project.zip");
                pack(folder, folder, &archive)?;
                submission.append("spark.submit.pyFiles", ',', url_of(&archive)?.as_str());
            }
            return Ok(());
        };
        // A worker may have another user, whose folders the step cannot delete.
        submission.set("spark.executorEnv.PYTHONDONTWRITEBYTECODE", "1");
        let archive = shared.python_package();
        pack(&self.library, &self.library.join("meson"), &archive)?;
        let searched = self.search_path.split(':').map(Path::new);
        for folder in std::iter::once(folder).chain(searched) {
            let seen = if folder == self.library {
                &archive
            } else {
                folder
            };
            submission.append(
                "spark.executorEnv.PYTHONPATH",
                ':',
                &seen.display().to_string(),
            );
        }
        Ok(())
    }
}

/// Packs the `.py` files of a folder, with their paths from `root`.
fn pack(root: &Path, folder: &Path, archive: &Path) -> io::Result<()> {
    let mut packed = ZipWriter::new(BufWriter::new(File::create(archive)?));
    let (options, mut folders) = (SimpleFileOptions::default(), BTreeSet::new());
    for (file, _) in files_in(folder) {
        let name = file.strip_prefix(root).ok().and_then(Path::to_str);
        let Some(name) = name.filter(|it| it.ends_with(".py")) else {
            continue;
        };
        // Python finds a package without `__init__.py` only by the entry of its folder.
        for (end, _) in name.match_indices('/') {
            if folders.insert(name[..end].to_owned()) {
                packed.add_directory(&name[..end], options)?;
            }
        }
        packed.start_file(name, options)?;
        io::copy(&mut File::open(&file)?, &mut packed)?;
    }
    packed.finish()?.flush()
}
