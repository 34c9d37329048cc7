//! Runs scripts on one machine of a site.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use meson_launcher::Process;
use meson_launcher::machines::Placement;
use meson_tests::{DEADLINE, text, wait_for};

pub(super) struct Shell<'a> {
    pub(super) placement: &'a Placement,
    /// `None`: the host, which sees the folders of all machines.
    pub(super) machine: Option<String>,
    pub(super) folder: PathBuf,
    pub(super) variables: Vec<(&'static str, String)>,
}

impl Shell<'_> {
    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.join(name), text).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join(name)).unwrap_or_default()
    }

    pub(super) fn command(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(&self.folder);
        shell.envs(self.variables.clone()).stdin(Stdio::null());
        shell
    }

    fn start<T: Send>(
        &self,
        script: &str,
        start: impl FnOnce(&mut Command) -> anyhow::Result<T> + Send,
    ) -> T {
        let mut command = self.command(script);
        let started = match &self.machine {
            Some(machine) => self.placement.on(machine, &mut command, start),
            None => start(&mut command),
        };
        started.unwrap()
    }

    /// Starts a command, with its output in `NAME.log`.
    pub(super) fn spawn(&self, name: &str, command: &str) -> Process {
        let log = self.folder.join(format!("{name}.log"));
        self.start(&format!("exec {command}"), |it| Process::spawn(it, &log))
    }

    pub(super) fn output(&self, script: &str) -> Output {
        self.start(script, |it| Ok(it.output()?))
    }

    /// Returns what a successful script has printed.
    pub(super) fn run(&self, script: &str) -> String {
        let output = self.output(script);
        assert!(output.status.success(), "{script}: {}", text(&output));
        text(&output)
    }

    /// Runs a script that must succeed and print this text.
    pub(super) fn prints(&self, script: &str, part: &str) {
        let printed = self.run(script);
        assert!(printed.contains(part), "{script}: {printed}");
    }

    pub(super) fn refuses(&self, script: &str, reason: &str) -> String {
        let output = self.output(script);
        let text = text(&output);
        assert!(
            output.status.code() == Some(2) && text.contains(reason),
            "{script}: {}: {text}",
            output.status
        );
        text
    }

    /// Waits until a script succeeds and prints this text.
    pub(super) fn until(&self, script: &str, part: &str) {
        wait_for(&format!("{script} prints {part:?}"), DEADLINE, || {
            let output = self.output(script);
            (output.status.success() && text(&output).contains(part)).then_some(())
        });
    }
}
