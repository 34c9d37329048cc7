//! Starts a Docker engine, and builds the image for the demo.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use anyhow::{Context, bail};

use super::{pause, require_root};
use crate::shell::{cache, has, prints, program, root, run_quietly, say, succeeds};

const LOOKS_A_MINUTE: u32 = 600;

/// A Docker engine that ends with this program.
pub(crate) struct Engine(Child);

impl Drop for Engine {
    fn drop(&mut self) {
        // SIGTERM lets it stop its containers and containerd.
        let _ = succeeds(program("kill").arg(self.0.id().to_string()));
        let _ = self.0.wait();
    }
}

pub(crate) fn engine_answers() -> bool {
    has("docker") && succeeds(program("docker").arg("info"))
}

/// Starts a Docker engine if none runs. It ends with the returned value.
pub(crate) fn docker() -> anyhow::Result<Option<Engine>> {
    if engine_answers() {
        return Ok(None);
    }
    require_root("start a Docker engine", "start one as root")?;
    let folder = cache()?;
    let log = folder.join("dockerd.log");
    say(format!(
        "starting a Docker engine; it logs to {}",
        log.display()
    ));
    let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
    let mut engine = Engine(
        program("dockerd")
            .arg("--data-root")
            .arg(folder.join("docker"))
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()
            .context("cannot start dockerd")?,
    );
    for _ in 0..LOOKS_A_MINUTE {
        if engine_answers() {
            return Ok(Some(engine));
        }
        if let Some(status) = engine.0.try_wait()? {
            bail!("the Docker engine ended ({status}), see {}", log.display());
        }
        pause();
    }
    bail!(
        "the Docker engine does not answer after a minute; see {}",
        log.display()
    );
}

/// Returns a statically linked busybox, which works in an image without libraries.
pub(crate) fn static_busybox() -> Option<PathBuf> {
    ["/bin/busybox", "/usr/bin/busybox"]
        .iter()
        .map(PathBuf::from)
        .find(|path| path.is_file() && !prints(program("ldd").arg(path)).contains("=>"))
}

/// Builds the image of the step that publishes the model in the recommendation pipeline.
pub(crate) fn publisher_image() -> anyhow::Result<()> {
    let source = root().join("examples/recommendations/publisher");
    let context = cache()?.join("publisher");
    std::fs::create_dir_all(&context)?;
    for file in ["Dockerfile", "publish.sh"] {
        std::fs::copy(source.join(file), context.join(file))
            .with_context(|| format!("cannot copy {file}"))?;
    }
    let busybox = static_busybox().context("busybox is installed but cannot be found")?;
    std::fs::copy(busybox, context.join("busybox"))?;
    let mut build = program("docker");
    // The classic builder: the newer one is a separate package.
    build
        .env("DOCKER_BUILDKIT", "0")
        .args(["build", "--quiet", "--network", "none"])
        .args(["--tag", "model-publisher"])
        .arg(&context);
    run_quietly(&mut build).context("cannot build the publisher's image")
}
