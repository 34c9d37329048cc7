//! The cluster of the demo on separate machines, with the program `machines` of `meson-launcher`.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};

use anyhow::{Context, ensure};

use super::{PROFILE, Servers};
use crate::shell::{program, succeeds, target};
use crate::tools::{Tool, Tools};

/// They end with this value.
pub(super) struct Machines {
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Machines {
    /// Returns whether this user may create namespaces, and connect them. For root, it installs the program for that.
    pub(super) fn are_possible() -> bool {
        if let (Ok(mut tools), Some(ip)) = (Tools::new(), Tool::named("ip")) {
            let _ = tools.install(ip);
        }
        let link = "ip link add one type veth peer name other && ip link add switch type bridge";
        let script = format!("PATH=$PATH:/usr/sbin:/sbin; {link}");
        let namespaces = ["--net", "--pid", "--fork", "--mount-proc"];
        succeeds(
            program("unshare")
                .args(namespaces)
                .args(["sh", "-c", &script]),
        )
    }

    pub(super) fn start(folder: &Path, tools: &Tools) -> anyhow::Result<Self> {
        let mut command = program(target(PROFILE).join("machines"));
        command
            .arg(folder)
            .arg("--demo")
            .arg("--python")
            .arg(&tools.venv);
        command.arg("--programs").arg(target(PROFILE));
        // It gets no Ctrl-C, and ends with its input.
        command
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = command.spawn().context("cannot start the machines")?;
        let answers = BufReader::new(process.stdout.take().context("no pipe")?);
        let mut machines = Self { process, answers };
        machines.read_answer()?;
        Ok(machines)
    }

    fn read_answer(&mut self) -> anyhow::Result<()> {
        let length = self.answers.read_line(&mut String::new())?;
        ensure!(length > 0, "the machines have ended; see the error above");
        Ok(())
    }

    fn order(&mut self, line: &str) -> anyhow::Result<()> {
        writeln!(self.process.stdin.as_ref().context("no pipe")?, "{line}")?;
        self.read_answer()
    }
}

impl Servers for Machines {
    fn describe(&self) -> [&'static str; 2] {
        [
            "separate machines: three coordinators, two agents, two Spark workers, and a metastore",
            "power off",
        ]
    }

    fn start_node(&mut self, node: u64) -> anyhow::Result<()> {
        self.order(&format!("start node-{node}"))
    }

    fn end_node(&mut self, node: u64) -> anyhow::Result<()> {
        self.order(&format!("cut node-{node}"))
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.process.wait();
    }
}
