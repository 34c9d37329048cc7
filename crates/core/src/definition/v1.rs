//! Format 1, in which settings are variables, false file names, labels and the words of a command line.
//!
//! Releases up to 0.6 store and send it. In memory, a step has typed fields, whatever the format of its definition.
//! It is converted when that definition is read or written. The JSON of format 1 is a subset of that of format 2.
//!
//! Format 1 is written below cluster version 7, in default answers of the HTTP API, and for executors.

use std::collections::BTreeMap;
use std::mem::take;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::callee::Callee;
use super::{
    Batching, CALL_FUNCTION, Cache, Command, Definition, Dynamic, FORMAT, Function, Install, Node,
    PYTHON_ENVIRONMENT, PackageFormat, Passing, ProcessOptions, Program, SCHEDULED_TIME, Script,
    Step, StepKind, WORKDIR, Workdir,
};
use crate::expression::{Piece, ResolvedText, Template};

/// The number of this format.
pub const FORMAT_1: u16 = 1;

/// Those of a step that states none.
const RETRIES: u32 = 2;

const SCRIPT: &str = "script";
/// The labels that an executor reads.
pub(crate) const HIVE: &str = "hive";
pub(crate) const CHECK: &str = "meson-check";
const PASSING: [(&str, Passing); 3] = [
    ("return", Passing::Return),
    ("choice", Passing::Choice),
    ("round", Passing::Round),
];

const ON: &str = "1";
const IMAGE: &str = "MESON_IN_IMAGE";
const USED_AGAIN: &str = "MESON_USED_AGAIN";
const SHELL_WORDS: &str = "MESON_SHELL_WORDS";
const OPTIONAL_WORDS: &str = "MESON_OPTIONAL_WORDS";
const DYNAMIC: &str = "MESON_DYNAMIC_FUNCTION";
const CATALOG: &str = "MESON_CATALOG";
const CATALOG_FILES: &str = "MESON_CATALOG_FILES";
const SCHEDULED_AT: &str = "MESON_SCHEDULED_AT";
const FOR_GRAPH: &str = "MESON_FOR_GRAPH";
const THREADS: &str = "MESON_THREADS";

const VERSION: &str = "(version)";
const PARAMETERS: &str = "(parameters ";
const IGNORED: &str = "(ignores ";
const VARIABLE: &str = "$";
const PACKAGE: &str = " (installed)";

/// The value of a variable: a template in a definition, and its result in a launch.
pub(crate) trait Text: Sized + PartialEq {
    fn of(text: &str) -> Self;
    /// Returns `None` if it has an expression or a path.
    fn plain(&self) -> Option<String>;
}

impl Text for Template {
    fn of(text: &str) -> Self {
        Self::literal(text)
    }

    fn plain(&self) -> Option<String> {
        Some(self.0.replace("$${{", "${{")).filter(|it| Self::literal(it) == *self)
    }
}

impl Text for ResolvedText {
    fn of(text: &str) -> Self {
        Self(vec![Piece::Text(text.to_owned())])
    }

    fn plain(&self) -> Option<String> {
        let text = |piece: &Piece| match piece {
            Piece::Text(text) => Some(text.clone()),
            Piece::Path(_) => None,
        };
        self.0.iter().map(text).collect()
    }
}

/// The settings that are variables, in a definition and in a launch.
#[derive(Default)]
pub(crate) struct Variables<T> {
    pub(crate) options: ProcessOptions,
    pub(crate) workdir: Option<Workdir>,
    pub(crate) image: Option<T>,
    pub(crate) used_again: Option<T>,
    /// With the time of the run.
    pub(crate) dynamic: Option<(Dynamic, Option<T>)>,
    pub(crate) shell_words: Vec<usize>,
    pub(crate) optional_words: Vec<usize>,
    /// Only in a launch.
    pub(crate) threads: Option<u64>,
}

fn switches(options: &mut ProcessOptions) -> [(&'static str, &mut bool); 7] {
    [
        ("MESON_READ_ONLY_INPUTS", &mut options.read_only_inputs),
        ("MESON_ONE_LOG", &mut options.one_log),
        ("MESON_WARM", &mut options.warm),
        ("MESON_COLD", &mut options.cold),
        ("MESON_UNOBSERVED", &mut options.unobserved),
        ("MESON_RESUMES", &mut options.resumes),
        ("MESON_STOPS_AT_FAILURE", &mut options.stops_at_failure),
    ]
}

/// Returns whether format 1 may take a variable of the user for a setting.
pub(crate) fn is_setting(name: &str) -> bool {
    let switches = switches(&mut ProcessOptions::default()).map(|it| it.0);
    let others = [
        IMAGE,
        USED_AGAIN,
        SHELL_WORDS,
        OPTIONAL_WORDS,
        DYNAMIC,
        THREADS,
    ];
    let of_dynamic = [CATALOG, CATALOG_FILES, SCHEDULED_AT, FOR_GRAPH];
    [&switches[..], &others, &of_dynamic]
        .iter()
        .any(|it| it.contains(&name))
}

/// Returns whether format 1 takes a step with this name for an installer.
pub(crate) fn names_installer(step: &str) -> bool {
    step.starts_with(PYTHON_ENVIRONMENT)
}

/// Returns the program of a step of which release 0.6 has sent only the label.
pub(crate) fn program_of(label: &str) -> Program {
    serde_json::from_value(json!(label)).unwrap_or(Program::Command)
}

impl<T: Text> Variables<T> {
    /// Takes the settings out of `env`, and adds its switches to `options`.
    pub(crate) fn take_from(env: &mut BTreeMap<String, T>, mut options: ProcessOptions) -> Self {
        // A switch with another value counts too, but stays.
        let mut is_on = |name: &str| match env.get(name) {
            Some(value) if *value == T::of(ON) => env.remove(name).is_some(),
            other => other.is_some(),
        };
        for (name, option) in switches(&mut options) {
            *option = is_on(name);
        }
        let for_graph = is_on(DYNAMIC).then(|| is_on(FOR_GRAPH));
        // Any other text is the user's own, and the key of a result contains it.
        let workdir = env.get(WORKDIR).and_then(T::plain).and_then(|text| {
            let workdir: Workdir = serde_json::from_str(&text).ok()?;
            (workdir.text() == text).then_some(workdir)
        });
        env.retain(|name, _| workdir.is_none() || name != WORKDIR);
        let (image, used_again) = (env.remove(IMAGE), env.remove(USED_AGAIN));
        let time = for_graph.and_then(|_| env.remove(SCHEDULED_AT));
        let mut text = |name: &str| {
            env.remove(name)
                .and_then(|it| it.plain())
                .unwrap_or_default()
        };
        let dynamic = for_graph.map(|for_graph| Dynamic {
            catalog: text(CATALOG),
            files: Vec::from_iter(text(CATALOG_FILES).split_whitespace().map(str::to_owned)),
            for_graph,
            installations: Vec::new(),
        });
        let threads = text(THREADS).parse().ok();
        let mut positions = |name| Vec::from_iter(text(name).split(' ').flat_map(str::parse));
        Self {
            options,
            workdir,
            image,
            used_again,
            dynamic: dynamic.map(|it| (it, time)),
            shell_words: positions(SHELL_WORDS),
            optional_words: positions(OPTIONAL_WORDS),
            threads,
        }
    }

    /// Adds the settings to `env`. A variable of the user stays. Returns the switches that format 1 lacks.
    pub(crate) fn add_to(mut self, env: &mut BTreeMap<String, T>) -> ProcessOptions {
        let joined = |words: Vec<String>| (!words.is_empty()).then(|| T::of(&words.join(" ")));
        let positions = |all: &[usize]| joined(all.iter().map(usize::to_string).collect());
        let on = |is_on: bool| is_on.then(|| T::of(ON));
        let mut all = vec![
            (WORKDIR, self.workdir.map(|it| T::of(&it.text()))),
            (IMAGE, self.image),
            (USED_AGAIN, self.used_again),
            (THREADS, self.threads.map(|it| T::of(&it.to_string()))),
            (SHELL_WORDS, positions(&self.shell_words)),
            (OPTIONAL_WORDS, positions(&self.optional_words)),
        ];
        all.extend(switches(&mut self.options).map(|(name, it)| (name, on(take(it)))));
        if let Some((it, time)) = self.dynamic {
            all.extend([
                (DYNAMIC, on(true)),
                (FOR_GRAPH, on(it.for_graph)),
                (SCHEDULED_AT, time),
                (
                    CATALOG,
                    (!it.catalog.is_empty()).then(|| T::of(&it.catalog)),
                ),
                (CATALOG_FILES, joined(it.files)),
            ]);
        }
        for (name, value) in all.into_iter().filter_map(|it| Some((it.0, it.1?))) {
            env.entry(name.to_owned()).or_insert(value);
        }
        self.options
    }
}

/// Returns the settings that the key of a cached result has among its variables.
pub(crate) fn variables_in_key(step: &Step) -> BTreeMap<String, Template> {
    let mut env = BTreeMap::new();
    let mut variables = Variables {
        workdir: step.workdir.clone(),
        image: step.image.clone(),
        ..Variables::default()
    };
    variables.options.stops_at_failure = step.options.stops_at_failure;
    if let Some(Command::Script(script)) = step.command() {
        variables.shell_words.clone_from(&script.shell_words);
        variables.optional_words.clone_from(&script.optional_words);
    }
    variables.add_to(&mut env);
    env
}

/// Returns the program of Meson that has this command line.
fn own_program(argv: &[Template], label: &str) -> Option<Command> {
    let purpose = PASSING.iter().find(|it| it.0 == label);
    let external = |download| Command::External {
        download,
        wait: None,
        marker: None,
    };
    let mut known = vec![
        external(true),
        external(false),
        Command::Batches(Batching::Divide),
        Command::Batches(Batching::Join),
        Command::Passing(purpose.map_or(Passing::Store, |it| it.1)),
    ];
    if let Some([target, options @ ..]) = argv.get(CALL_FUNCTION.len()..) {
        let options = options
            .iter()
            .flat_map(|it| serde_json::from_str::<Map<_, _>>(&it.0));
        let option = |(name, value): (String, Value)| serde_json::from_value(json!({name: value}));
        known.push(Command::Function(Function {
            target: target.clone(),
            options: options.flatten().flat_map(option).collect(),
        }));
    }
    if let [_, _, _, source, _, file, indexes @ ..] = argv
        && source.0.contains("MESON_ARTIFACT_ENVIRONMENT")
    {
        let formats = [
            None,
            Some(PackageFormat::Requirements),
            Some(PackageFormat::Lock),
        ];
        known.extend(formats.map(|format| {
            Command::Install(Install {
                format,
                file: file.clone(),
                indexes: indexes.first().cloned(),
                source: source.clone(),
            })
        }));
    }
    known
        .into_iter()
        .find(|it| it.argv().as_deref() == Some(argv))
}

fn read_step(step: &mut Step) {
    let threads = step.env.remove_entry(THREADS);
    let found = Variables::take_from(&mut step.env, ProcessOptions::default());
    step.env.extend(threads);
    if let StepKind::Command(command) = &mut step.kind
        && let Command::Argv(argv) = command
    {
        let has_positions = !(found.shell_words.is_empty() && found.optional_words.is_empty());
        if step.label == SCRIPT || has_positions {
            *command = Command::Script(Script {
                argv: take(argv),
                shell_words: found.shell_words,
                optional_words: found.optional_words,
            });
        } else if let Some(own) = own_program(argv, &step.label) {
            *command = own;
        } else if step.label == HIVE {
            *command = Command::Hive(take(argv));
        }
    }
    (step.options, step.workdir) = (found.options, found.workdir);
    step.options.finds_spark =
        step.label == HIVE && matches!(step.command(), Some(Command::Shell(_)));
    (step.image, step.used_again) = (found.image, found.used_again);
    (step.dynamic, step.packages) = (found.dynamic.map(|it| it.0), None);
    step.retries.get_or_insert(RETRIES);
    step.cache.iter_mut().for_each(read_cache);
}

fn write_step(step: &mut Step) {
    match step.program() {
        Program::Script => SCRIPT.clone_into(&mut step.label),
        Program::Hive => HIVE.clone_into(&mut step.label),
        _ if step.options.finds_spark => HIVE.clone_into(&mut step.label),
        _ if step.command().is_some() && [SCRIPT, HIVE].contains(&&*step.label) => {
            step.label.clear()
        }
        _ => {}
    }
    let time = |it: &Dynamic| (!it.catalog.is_empty()).then(|| SCHEDULED_TIME.clone());
    let mut variables = Variables {
        options: take(&mut step.options),
        workdir: step.workdir.take(),
        image: step.image.take(),
        used_again: step.used_again.take(),
        dynamic: step.dynamic.take().map(|it| (it.clone(), time(&it))),
        ..Variables::default()
    };
    if let StepKind::Command(command) = &mut step.kind
        && let Some(argv) = command.argv()
        && let Command::Script(script) = std::mem::replace(command, Command::Argv(argv))
    {
        variables.shell_words = script.shell_words;
        variables.optional_words = script.optional_words;
    }
    variables.add_to(&mut step.env);
    step.retries.get_or_insert(0);
    step.cache.iter_mut().for_each(write_cache);
}

fn read_cache(cache: &mut Cache) {
    for (name, digest) in take(&mut cache.files) {
        let list = |start: &str, is_first: bool| {
            let names = name.strip_prefix(start)?.strip_suffix(')')?;
            let names = names.split_whitespace().map(str::to_owned);
            (is_first && digest.is_empty()).then(|| names.collect())
        };
        if let Some(names) = list(PARAMETERS, cache.parameters.is_none()) {
            cache.parameters = Some(names);
        } else if let Some(names) = list(IGNORED, cache.ignored.is_empty()) {
            cache.ignored = names;
        } else if name == VERSION {
            cache.version = Some(digest);
        } else if let Some(variable) = name.strip_prefix(VARIABLE) {
            cache.variables.insert(variable.to_owned(), digest);
        } else if let Some(package) = name.strip_suffix(PACKAGE) {
            cache.packages.insert(package.to_owned(), digest);
        } else {
            cache.files.insert(name, digest);
        }
    }
}

fn write_cache(cache: &mut Cache) {
    let (typed, files) = (take(cache), &mut cache.files);
    files.extend(typed.files);
    files.extend((typed.packages.into_iter()).map(|(name, it)| (name + PACKAGE, it)));
    files.extend((typed.variables.into_iter()).map(|(name, it)| (format!("{VARIABLE}{name}"), it)));
    files.extend(typed.version.map(|it| (VERSION.to_owned(), it)));
    let ignored = Some(typed.ignored).filter(|it| !it.is_empty());
    for (start, names) in [(PARAMETERS, typed.parameters), (IGNORED, ignored)] {
        files.extend(names.map(|it| (format!("{start}{})", it.join(" ")), String::new())));
    }
}

fn converted(mut nodes: Vec<Node>, convert: fn(&mut Step)) -> Vec<Node> {
    nodes
        .iter_mut()
        .filter_map(Node::step_mut)
        .for_each(convert);
    nodes
}

fn fits(step: &Step) -> bool {
    let mut stored = step.clone();
    write_step(&mut stored);
    read_step(&mut stored);
    stored.label.clone_from(&step.label);
    stored.retries = step.retries;
    // Both ways to request a folder have the same effect.
    if let Some(workdir) = stored.workdir.take_if(|_| step.workdir.is_none()) {
        stored
            .env
            .insert(WORKDIR.to_owned(), Template::of(&workdir.text()));
    }
    stored == *step && step.retry_delay.is_none()
}

impl Definition {
    /// Chooses the format in which it is written, with the workflows that it calls.
    pub fn set_format(&mut self, format: u16) {
        self.format = format;
        for step in self.nodes.iter_mut().filter_map(Node::step_mut) {
            if let StepKind::Workflow { definition, .. } = &mut step.kind {
                definition.set_format(format);
            }
        }
    }

    /// Returns whether format 1 can store it. Only labels and unstated retries may change.
    pub fn fits_format_1(&self) -> bool {
        let mut events = self.automation.notify.values().flatten();
        self.all_steps().into_iter().all(fits)
            && events.all(|it| super::NotifyOn::USUAL.contains(it))
    }
}

impl Serialize for Definition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.format > FORMAT_1 {
            return Self::serialize(self, serializer);
        }
        let mut stored = self.clone();
        stored.nodes = converted(stored.nodes, write_step);
        Self::serialize(&stored, serializer)
    }
}

impl<'de> Deserialize<'de> for Definition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut definition = Self::deserialize(deserializer)?;
        if definition.format <= FORMAT_1 {
            definition.nodes = converted(definition.nodes, read_step);
        }
        Ok(definition)
    }
}

/// A [`Callee`] as JSON. The name of its list shows the format, so release 0.6 cannot mistake format 2.
#[derive(Serialize, Deserialize)]
struct SentCallee {
    key: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    nodes: Vec<Node>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    flow: Vec<Node>,
    result: String,
}

impl<'de> Deserialize<'de> for Callee {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let sent = SentCallee::deserialize(deserializer)?;
        let (format, nodes) = match sent.flow.is_empty() {
            true => (FORMAT_1, converted(sent.nodes, read_step)),
            false => (FORMAT, sent.flow),
        };
        Ok(Self {
            key: sent.key,
            format,
            nodes,
            result: sent.result,
        })
    }
}

impl Serialize for Callee {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (nodes, flow) = match self.format {
            FORMAT_1 => (converted(self.nodes.clone(), write_step), Vec::new()),
            _ => (Vec::new(), self.nodes.clone()),
        };
        let (key, result) = (self.key.clone(), self.result.clone());
        SentCallee {
            key,
            nodes,
            flow,
            result,
        }
        .serialize(serializer)
    }
}

impl Callee {
    /// Returns the text that its run stores. In format 1, that is only the list of nodes.
    pub(crate) fn to_stored(&self) -> serde_json::Result<String> {
        match self.format {
            FORMAT_1 => serde_json::to_string(&converted(self.nodes.clone(), write_step)),
            _ => serde_json::to_string(self),
        }
    }

    pub(crate) fn from_stored(text: &str) -> serde_json::Result<Self> {
        if !text.starts_with('[') {
            return serde_json::from_str(text);
        }
        Ok(Self {
            key: String::new(),
            format: FORMAT_1,
            nodes: converted(serde_json::from_str(text)?, read_step),
            result: String::new(),
        })
    }
}
