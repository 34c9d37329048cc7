//! Empty machines with systemd, and an operator who types the commands of the manual.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use meson_launcher::machines::{Machine, Setup};
use meson_tests::{DEADLINE, needs, root, text, wait_for};

use super::{Room, run, serve, shell, until};

pub(super) const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

/// Each run stores a file of its own, and prints a line.
const NOTE: &str = r#"
write = command(run = "echo $MESON_RUN | tee $MESON_ARTIFACT_NOTE", produces = artifact("note", id = "${{ run.id }}"))
workflow(name = "note", flow = write)
"#;

/// Returns the `sh` blocks of a section in the pages for operators.
pub(super) fn blocks<const N: usize>(page: &str, heading: &str) -> [String; N] {
    let page = fs::read_to_string(root().join("docs/operations").join(page)).unwrap();
    let (_, section) = page.split_once(&format!("# {heading}\n")).unwrap();
    let section = section.split("\n## ").next().unwrap();
    let blocks = section
        .split("```")
        .filter_map(|it| it.strip_prefix("sh\n"));
    // A block in a list is indented.
    let outdented = |block: &str| {
        let indent = &block[block.trim_end_matches(' ').len()..];
        format!("\n{block}").replace(&format!("\n{indent}"), "\n")[1..].to_owned()
    };
    Vec::from_iter(blocks.map(outdented)).try_into().unwrap()
}

pub(super) struct Fleet {
    pub(super) machines: BTreeMap<String, Machine>,
    /// The machines have it as `/shared`.
    pub(super) shared: PathBuf,
    pub(super) room: Room,
}

impl Fleet {
    /// Starts the `laptop` and the [`NODES`]. `None`: this host cannot have them.
    pub(super) fn new() -> Option<Self> {
        let mut fleet = Self::empty()?;
        let laptop = fleet.room.machine("laptop", &[]);
        fs::write(laptop.file("note.star"), NOTE).unwrap();
        fleet.machines.insert(laptop.name.clone(), laptop);
        NODES.into_iter().for_each(|it| fleet.add(it));
        Some(fleet)
    }

    pub(super) fn empty() -> Option<Self> {
        let room = Room::new().filter(|_| needs::program("systemctl"))?;
        Some(Self {
            machines: BTreeMap::new(),
            shared: room.network.volume("shared").unwrap(),
            room,
        })
    }

    /// Also starts Mesos on one machine, and prepares a cluster for it. `host` returns what the operator writes for a machine.
    pub(super) fn prepared(host: impl Fn(&Machine) -> String) -> Option<Self> {
        let mut fleet = Self::new()?;
        fleet.add("pool");
        let pool = fleet.machines.get_mut("pool").unwrap();
        run(pool, "useradd --create-home meson-step");
        serve(
            pool,
            "master",
            "minimesos master --ip 0.0.0.0 --port 5050 --work-dir /var/lib/master",
        );
        serve(
            pool,
            "agent",
            "minimesos agent --master http://pool:5050 --resources 'cpus:8;mem:8192' --work-dir /var/lib/agent",
        );
        let hosts = NODES.map(|it| host(fleet.on(it))).join(",");
        fleet.types(&format!("mesonctl cluster prepare example --hosts {hosts} --store /shared/store --pool mesos:http://pool:5050"));
        Some(fleet)
    }

    /// Installs the nodes too.
    pub(super) fn installed(host: impl Fn(&Machine) -> String) -> Option<Self> {
        let fleet = Self::prepared(&host)?;
        NODES
            .into_iter()
            .for_each(|it| drop(fleet.install(&host(fleet.on(it)))));
        fleet.wait_until_well(3);
        let (curl, first) = (fleet.curl(), host(fleet.on(NODES[0])));
        wait_for("each node has reported its settings", DEADLINE, || {
            let (_, output) =
                fleet.tries(&format!("{curl} https://{first}:7070/v1/cluster/settings"));
            let view: serde_json::Value = serde_json::from_str(&output).ok()?;
            let has_store = view["stores"]["store"].is_object();
            (has_store && view["nodes"].as_array()?.len() == NODES.len()).then_some(())
        });
        Some(fleet)
    }

    /// Starts an empty machine with a new address.
    pub(super) fn add(&mut self, name: &str) {
        self.add_with(name, Setup::with_mounts(&[&self.shared]));
    }

    /// The first mount of `setup` becomes `/shared`.
    pub(super) fn add_with(&mut self, name: &str, mut setup: Setup) {
        setup.has_systemd = true;
        let machine = Machine::start(&self.room.network, name, setup).unwrap();
        link_shared(&machine);
        until(&machine, "systemctl is-active multi-user.target");
        self.machines.insert(name.to_owned(), machine);
    }

    /// Returns the machine with this name or address.
    pub(super) fn on(&self, host: &str) -> &Machine {
        let mut all = self.machines.values();
        all.find(|it| it.name == host || address(it) == host)
            .expect(host)
    }

    /// Cuts the power of some machines, and gives it back. With `moves`, they get new addresses.
    pub(super) fn reboot(&mut self, names: &[&str], moves: bool) {
        let rebooted = || names.iter().map(|it| (*it).to_owned());
        rebooted().for_each(|it| self.machines.get_mut(&it).unwrap().cut_power().unwrap());
        for name in rebooted() {
            let machine = self.machines.get_mut(&name).unwrap();
            machine.setup.address.take_if(|_| moves);
            machine.power_on().unwrap();
            until(machine, "systemctl is-active multi-user.target");
        }
    }

    /// Starts machines again that were wiped.
    pub(super) fn rebuild(&mut self, names: &[&str]) {
        self.reboot(names, false);
        for name in names {
            link_shared(self.on(name));
        }
    }

    /// Runs one line on the laptop. It can be `ssh root@HOST COMMAND`, with `< FILE`. Returns its success and its output.
    pub(super) fn tries(&self, line: &str) -> (bool, String) {
        let (machine, command) = match line
            .strip_prefix("ssh root@")
            .and_then(|it| it.split_once(' '))
        {
            None => (self.on("laptop"), line.to_owned()),
            Some((host, command)) => match command.split_once(" < ") {
                None => (self.on(host), command.to_owned()),
                Some((command, file)) => {
                    fs::copy(self.on("laptop").file(file), self.on(host).file("input")).unwrap();
                    (self.on(host), format!("cat input | {command}"))
                }
            },
        };
        let output = machine.output(&shell(&command)).unwrap();
        (output.status.success(), text(&output))
    }

    /// Runs lines that must succeed, and returns their output.
    #[track_caller]
    pub(super) fn types(&self, lines: &str) -> String {
        let mut printed = String::new();
        for line in lines.lines() {
            let (has_succeeded, output) = self.tries(line);
            assert!(has_succeeded, "{line}: {output}");
            printed += &output;
        }
        printed
    }

    #[track_caller]
    pub(super) fn refuses(&self, line: &str, cause: &str) -> String {
        let (has_succeeded, output) = self.tries(line);
        assert!(!has_succeeded && output.contains(cause), "{line}: {output}");
        output
    }

    /// Repeats a line until it prints this text.
    #[track_caller]
    pub(super) fn awaits(&self, line: &str, expected: &str) -> String {
        wait_for(&format!("`{line}` prints {expected:?}"), DEADLINE, || {
            Some(self.tries(line).1).filter(|it| it.contains(expected))
        })
    }

    #[track_caller]
    pub(super) fn install(&self, host: &str) -> String {
        self.types(&format!(
            "ssh root@{host} mesond install - < example/machines/{host}.toml"
        ))
    }

    /// Waits until so many nodes are up, and the cluster has no problem and no change.
    #[track_caller]
    pub(super) fn wait_until_well(&self, nodes: usize) {
        let mut shown = serde_json::Value::Null;
        wait_for("the cluster is well", DEADLINE, || {
            let output = self.tries("mesonctl --json cluster status 2>/dev/null").1;
            let view: serde_json::Value = serde_json::from_str(&output).ok()?;
            if view["problems"] != shown {
                shown = view["problems"].clone();
                eprintln!("problems: {shown}");
            }
            let up = view["nodes"]
                .as_array()?
                .iter()
                .filter(|it| it["state"] == "up");
            let has_no_problem = view["problems"].as_array().is_none_or(Vec::is_empty);
            (up.count() == nodes && has_no_problem && view["change"].is_null()).then_some(())
        });
    }

    /// Submits runs from the laptop, one after the other.
    pub(super) fn start_load(&mut self) {
        let submit =
            "while test ! -e stop; do mesonctl run note.star >>runs; sleep 1; done; touch stopped";
        self.types("mesonctl run note.star --wait");
        serve(
            self.machines.get_mut("laptop").unwrap(),
            "load",
            &format!("bash -c '{submit}'"),
        );
    }

    /// Checks that each acknowledged run succeeds, and that each of these hosts has its file and its log.
    pub(super) fn end_load(&self, hosts: &[String]) {
        self.awaits("touch stop; ls", "stopped");
        let (runs, seconds) = (run(self.on("laptop"), "cat runs"), DEADLINE.as_secs());
        assert!(runs.lines().count() > 1, "{runs}");
        let curl = self.curl();
        for id in runs.lines() {
            self.types(&format!("timeout {seconds} mesonctl status {id} --watch"));
            self.awaits(&format!("mesonctl logs {id}"), id);
            for host in hosts {
                let file = self.types(&format!(
                    "{curl} --fail https://{host}:7070/v1/artifacts/note/{id}/content"
                ));
                assert_eq!(file.trim(), id, "through {host}");
            }
        }
    }

    /// Returns the beginning of a request of an admin.
    pub(super) fn curl(&self) -> String {
        let token = run(
            self.on("laptop"),
            "mesonctl token create --role admin --secret example/certs/secret",
        );
        format!("curl -sS --cacert example/certs/ca.pem -H 'Authorization: Bearer {token}'")
    }
}

fn link_shared(machine: &Machine) {
    std::os::unix::fs::symlink(&machine.setup.mounts[0], machine.file("/shared")).unwrap();
}

pub(super) fn name(machine: &Machine) -> String {
    machine.name.clone()
}

pub(super) fn address(machine: &Machine) -> String {
    machine.setup.address.unwrap().to_string()
}

impl Drop for Fleet {
    fn drop(&mut self) {
        for machine in self.machines.values().filter(|_| std::thread::panicking()) {
            for log in fs::read_dir(machine.file("/var/log"))
                .into_iter()
                .flatten()
                .flatten()
                .filter(|it| it.path().is_file())
            {
                eprintln!(
                    "--- {} on {}\n{}",
                    log.file_name().display(),
                    machine.name,
                    meson_launcher::end_of_log(&log.path())
                );
            }
        }
    }
}
