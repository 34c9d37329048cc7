//! A workflow, and what happens to its run.

use std::fmt;

pub type Id = u32;

#[derive(Clone, Debug)]
pub struct Game {
    pub flow: Node,
    /// The referee leaves out a move that is not possible at its time.
    pub moves: Vec<Move>,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub id: Id,
    pub kind: Kind,
    /// Earlier steps, whose outputs it gets. A `Repeat` around it stands for the carried value, and a `Call` for the parameter.
    pub uses: Vec<Id>,
    pub children: Vec<Self>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Process(Process),
    Noop,
    Approval,
    Signal,
    Promote,
    Alias,
    Concat,
    BestTrial,
    Sequence,
    /// A sequence that ends with a cleanup step.
    Guarded,
    Parallel,
    Race,
    /// `[a >> b, c >> d]`, where `d` uses `a`.
    Lanes,
    /// The children of this kind and of the next two are a sequence. Its last step has the result.
    Each(Loop),
    Repeat,
    Call,
    When,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    Plain,
    /// It has one retry.
    Flaky,
    Cached,
    /// It produces the artifact of the game, always with the same id.
    Producer,
    /// It is preemptible.
    Training,
    Gang,
    Limited,
    /// A Python function that gets a carried value by its name.
    Function,
    Cleanup,
    /// All trials of a search, one at a time.
    Trials(Search),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loop {
    pub items: Items,
    pub count: u32,
    pub max_parallel: u32,
    /// Whether half of the iterations may fail.
    pub is_tolerant: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Items {
    List,
    Zip,
    Batches,
    /// The output `list` of the step that the loop uses.
    Output,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Search {
    pub trials: u32,
    pub epochs: u32,
    pub reduction: u32,
    /// Chooses the curves.
    pub salt: u32,
    pub habit: Habit,
}

/// When a trial saves. It must not change any decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Habit {
    AfterLog,
    Twice,
    /// It logs and saves its last epoch again when it continues.
    Repeats,
    BeforeLog,
    /// It also saves on a notice, before the log with this number in the whole search.
    OnNotice(usize),
}

/// A node in one iteration. The path includes the loops of calling workflows.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub Id, pub Vec<u32>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Move {
    /// A process ends, a user approves, or a search runs to its end.
    Succeed(Key),
    Fail(Key),
    /// A failure that uses the retry of the step.
    Crash(Key),
    Save(Key),
    /// Rank 1 of a gang ends, and rank 0 tries to save before it ends too.
    SaveAlone(Key),
    Preempt(Key, Reaction),
    Skip(Key),
    Pause,
    Resume,
    Cancel,
    ForceCancel,
    Retry,
    RetryFrom(Id),
    /// Retries one iteration of a loop, perhaps from a step.
    RetryWhere(Id, u32, Option<Id>),
    /// Starts the workflow again, perhaps with `--force`.
    Again(Removal, bool),
    SetAlias,
    AliasBack,
    /// Stores an artifact whose id looks like the alias.
    HideAlias,
    Backup,
    /// All machines are lost, and the backup is restored.
    Restore,
}

/// What a process does during its notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Saves,
    /// It sees the notice, and exits with 0 and wrong outputs.
    Leaves,
    /// It finishes its work without a look at the notice.
    Finishes,
}

/// What happens to a run before the next one. If it is gone, the next one has the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    Keep,
    Delete,
    Expire,
}

impl Node {
    /// Returns this node and all nodes inside, in the order of the file.
    pub fn all(&self) -> Vec<&Self> {
        let inside = self.children.iter().flat_map(Self::all);
        std::iter::once(self).chain(inside).collect()
    }

    /// Returns the nodes from this one down to `id`. Empty: it is not inside.
    pub fn chain(&self, id: Id) -> Vec<&Self> {
        let mut below = self.children.iter().map(|it| it.chain(id));
        match below.find(|it| !it.is_empty()) {
            Some(below) => [vec![self], below].concat(),
            None => Vec::from_iter((self.id == id).then_some(self)),
        }
    }

    pub fn contains(&self, id: Id) -> bool {
        self.id == id || self.children.iter().any(|it| it.contains(id))
    }

    pub fn kind_of(&self, id: Id) -> Kind {
        self.chain(id).last().map_or(Kind::Noop, |it| it.kind)
    }

    /// Returns whether a node of such a kind is around `id`.
    pub fn encloses(&self, id: Id, is_such: impl Fn(Kind) -> bool) -> bool {
        self.chain(id)
            .iter()
            .any(|it| it.id != id && is_such(it.kind))
    }

    pub fn last_id(&self) -> Id {
        self.children.last().map_or(self.id, |it| it.id)
    }
}

impl Kind {
    pub fn is_loop(self) -> bool {
        matches!(self, Self::Each(_) | Self::Repeat)
    }

    pub fn is_call(self) -> bool {
        self == Self::Call
    }

    pub fn is_preemptible(self) -> bool {
        matches!(self, Self::Process(Process::Training | Process::Trials(_)))
    }

    /// Returns whether Meson runs this step in a loop that the model does not know.
    pub fn has_own_loop(self) -> bool {
        matches!(self, Self::Concat | Self::Process(Process::Trials(_)))
    }
}

impl Key {
    /// Reads the name of a step, and paths like `2-0`.
    pub fn parse(step: &str, paths: [&str; 2]) -> Option<Self> {
        let levels = paths.iter().flat_map(|it| it.split('-'));
        let path = levels.filter_map(|it| it.parse().ok()).collect();
        Some(Self(step.strip_prefix('s')?.parse().ok()?, path))
    }

    pub fn step(&self) -> String {
        format!("s{}", self.0)
    }

    pub fn iteration(&self) -> Option<String> {
        let levels = self.1.iter().map(u32::to_string);
        levels.reduce(|path, level| format!("{path}-{level}"))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)?;
        self.iteration().map_or(Ok(()), |it| write!(f, "[{it}]"))
    }
}
