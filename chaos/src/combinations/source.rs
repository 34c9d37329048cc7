//! Writes a game as workflow files.

use std::collections::BTreeMap;

use super::game::{Game, Id, Items, Kind, Move, Node, Process, Removal};

/// Texts by their file names.
pub type Files = BTreeMap<String, String>;

/// The file to submit.
pub const MAIN: &str = "main.star";
/// The shared limit of all games.
pub const LIMIT: &str = "slots";
/// The disk of the one agent that has any, in MiB. Only preemptible steps use it, so an urgent step can preempt just these.
pub const DISK: u32 = 100;

const PRELUDE: &str = r#"SMALL = {"cpus": 0.01, "mem": "64m"}
def work(name, args, retries = 0, outputs = ["v", "list"], resources = SMALL, **more):
    return command(argv = ["bash", "PUPPET"] + args, name = name, retries = retries, outputs = outputs, resources = resources,
                   unreachable = "1s", **more)
"#;

const FUNCTION: &str = r#"import os

def act(**variables):
    value = variables.get(os.environ["CARRIED"], "missing")
    os.execvp("bash", ["bash", "PUPPET", "" if value is None else str(value)])
"#;

/// Returns the files of a game. Its workflow, signal and artifact have the `name`. `puppet` is the path of the steps' script.
pub fn files(game: &Game, name: &str, puppet: &str) -> Files {
    let mut writer = Writer {
        flow: &game.flow,
        name,
        files: Files::new(),
        lines: Vec::new(),
    };
    let expires = game
        .moves
        .iter()
        .any(|it| matches!(it, Move::Again(Removal::Expire, _)));
    let retention = if expires { ", retention = '1m'" } else { "" };
    writer.workflow(
        MAIN,
        std::slice::from_ref(&game.flow),
        &format!("name = '{name}'{retention}"),
    );
    for (file, text) in [("lib.star", PRELUDE), ("steps.py", FUNCTION)] {
        writer
            .files
            .insert(file.to_owned(), text.replace("PUPPET", puppet));
    }
    writer.files
}

/// Returns the workflows and the moves of a game, for people.
pub fn describe(game: &Game) -> String {
    let workflows = files(game, "game", "")
        .into_iter()
        .filter(|it| it.1.contains("workflow("));
    let texts = Vec::from_iter(workflows.map(|(name, text)| format!("# {name}\n{text}")));
    format!("{}moves: {:?}", texts.concat(), game.moves)
}

/// Returns a workflow that preempts all preemptible steps.
pub fn urgent() -> Files {
    let step = format!(
        "command('true', name = 'now', priority = 1, resources = dict(cpus = 0.01, disk = '{DISK}m'))"
    );
    [(
        MAIN.to_owned(),
        format!("workflow(name = 'urgent', flow = {step})"),
    )]
    .into()
}

/// Returns the workflow `NAME_served`, which each move of the alias starts.
pub fn served(name: &str) -> Files {
    let text = format!(
        "workflow(name = '{name}_served', flow = noop(name = 'serve'), triggers = [on_artifact('{name}@best')])"
    );
    [(MAIN.to_owned(), text)].into()
}

/// Returns the expression for the number of an iteration.
pub fn index(id: Id, kind: Kind) -> String {
    match kind {
        Kind::Each(rules) if rules.items == Items::Batches => format!("i{id}[0]"),
        Kind::Each(_) => format!("i{id}"),
        _ => "round - 1".to_owned(),
    }
}

fn template(expression: &str) -> String {
    format!("${{{{ {expression} }}}}")
}

struct Writer<'a> {
    flow: &'a Node,
    name: &'a str,
    files: Files,
    /// The definitions of steps in the current file.
    lines: Vec<String>,
}

impl Writer<'_> {
    fn workflow(&mut self, file: &str, nodes: &[Node], settings: &str) {
        let outer = std::mem::replace(
            &mut self.lines,
            vec!["load('lib.star', 'SMALL', 'work')".to_owned()],
        );
        let flow = self.list(nodes).join(", ");
        let lines = std::mem::replace(&mut self.lines, outer).join("\n");
        let params = "[param('at', default = ''), param('x', default = [None])]";
        self.files.insert(
            file.to_owned(),
            format!(
                "{lines}\nworkflow({settings}, params = {params},\n    flow = sequence({flow}))\n"
            ),
        );
    }

    fn list(&mut self, nodes: &[Node]) -> Vec<String> {
        nodes.iter().map(|it| self.node(it)).collect()
    }

    /// Returns the expressions for the values that a node uses.
    fn values(&self, node: &Node) -> Vec<String> {
        let value = |&id: &Id| match self.flow.kind_of(id) {
            Kind::Repeat => format!("c{id}"),
            Kind::Call if self.flow.chain(node.id).iter().any(|it| it.id == id) => {
                "params.x[0]".to_owned()
            }
            Kind::Alias => format!("s{id}.artifact"),
            Kind::Concat => format!("s{id}.result"),
            Kind::BestTrial => format!("int(s{id}.score)"),
            _ => format!("s{id}.v"),
        };
        node.uses.iter().map(value).collect()
    }

    fn node(&mut self, node: &Node) -> String {
        let (id, name, used) = (node.id, self.name, node.uses.first().unwrap_or(&0));
        let step = match node.kind {
            Kind::Process(process) => self.process(node, process),
            Kind::Noop => "noop()".to_owned(),
            Kind::Approval => "approval('Continue?')".to_owned(),
            Kind::Signal => format!("wait_for('{name}')"),
            Kind::Promote => format!("promote(s{used}.{name}, '{name}@best')"),
            Kind::Alias => format!("alias('{name}@best')"),
            Kind::Concat => format!("concat(s{used}.v, skip_missing = True)"),
            Kind::BestTrial => format!("best_trial(s{used})"),
            Kind::Call => self.call(node),
            _ => return self.group(node),
        };
        self.lines.push(format!("s{id} = {step}"));
        format!("s{id}")
    }

    fn group(&mut self, node: &Node) -> String {
        let parts = self.list(&node.children);
        let (id, all, used) = (node.id, parts.join(", "), node.uses.first().unwrap_or(&0));
        let is_even = |step: Id| format!("s{step}.v != null && s{step}.v % 2 == 0");
        match node.kind {
            Kind::Parallel => format!("parallel({all})"),
            Kind::Race => format!("parallel({all}, join = 'any')"),
            Kind::Lanes => format!("[{}, {}]", parts[..2].join(" >> "), parts[2..].join(" >> ")),
            Kind::When => format!("when('{}', {all})", is_even(*used)),
            Kind::Repeat => {
                let last = node.last_id();
                format!(
                    "repeat(sequence({all}), until = 'round >= 3 || {}', carry = dict(c{id} = (0, s{last}.v)))",
                    is_even(last)
                )
            }
            Kind::Each(rules) => {
                let list = Vec::from_iter(0..rules.count);
                let over = match rules.items {
                    Items::List => format!("dict(i{id} = {list:?})"),
                    Items::Zip => format!("zip(i{id} = {list:?}, j{id} = {list:?})"),
                    Items::Batches => format!("dict(i{id} = batches({list:?}, 1))"),
                    Items::Output => format!("dict(i{id} = s{used}.list)"),
                };
                let failures = if rules.is_tolerant { 0.5 } else { 0.0 };
                format!(
                    "for_each({over}, sequence({all}), max_parallel = {}, max_failures = {failures})",
                    rules.max_parallel
                )
            }
            _ => format!("sequence({all})"),
        }
    }

    fn process(&self, node: &Node, process: Process) -> String {
        const PREEMPTIBLE: &str = ", preemptible = True, resources = dict(SMALL, disk = '1m')";
        let arguments = Vec::from_iter(self.values(node).iter().map(|it| template(it)));
        let work = |more: &str| format!("work('s{}', {arguments:?}{more})", node.id);
        match process {
            Process::Plain => work(""),
            Process::Flaky => work(", retries = 1, retry_delay = '1s'"),
            Process::Cached => work(", cache = True"),
            Process::Producer => work(&format!(
                ", produces = artifact('{}', id = 'only')",
                self.name
            )),
            Process::Training => work(PREEMPTIBLE),
            Process::Gang => work(", gang = gang(tasks = 2)"),
            Process::Limited => work(&format!(", limits = dict({LIMIT} = 1)")),
            Process::Cleanup => work(", cleanup = True"),
            Process::Function => format!(
                "python(call = 'steps.py:act', env = dict(CARRIED = '{}'), outputs = ['v', 'list'], retries = 0, cold = True, unreachable = '1s')",
                self.values(node).concat()
            ),
            Process::Trials(search) => format!(
                "search(dict(rate = uniform(0, 1)), {}, minimize = 'v', trials = {}, reduction = {}, max_parallel = 1)",
                work(PREEMPTIBLE),
                search.trials,
                search.reduction
            ),
        }
    }

    /// The parameter `at` gives the steps inside the iteration of their caller.
    fn call(&mut self, node: &Node) -> String {
        let file = format!("s{}.star", node.id);
        self.workflow(
            &file,
            &node.children,
            &format!("name = '{}_{}'", self.name, node.id),
        );
        let around = self
            .flow
            .chain(node.id)
            .into_iter()
            .rev()
            .skip(1)
            .take_while(|it| !it.kind.is_call());
        let loops = around.filter(|it| it.kind.is_loop());
        let path = loops.fold(String::new(), |path, it| {
            format!("-{}{path}", template(&index(it.id, it.kind)))
        });
        let value = template(&format!(
            "[{}]",
            self.values(node).pop().as_deref().unwrap_or("null")
        ));
        format!(
            "run_workflow('{file}', params = dict(at = '{}{path}', x = '{value}'), outputs = ['v'])",
            template("params.at")
        )
    }
}
