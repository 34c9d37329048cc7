# Generated from web/openapi.json by `cargo xtask fix`. Import it only under `if TYPE_CHECKING:`.
# ruff: noqa: I001, UP007, UP045

from __future__ import annotations

from typing import Any, Literal, Optional, TypedDict, Union
from typing_extensions import NotRequired, TypeAlias


class AgentVerdict(TypedDict):
    agent: str
    code: str
    host: str


class AliasSet(TypedDict):
    id: str


class Amounts(TypedDict):
    cpus: float
    mem_bytes: int


class AskedView(TypedDict):
    cpu_millis: int
    mem_bytes: int
    why: str


class Axis(TypedDict):
    name: str
    until: NotRequired[list[Any]]
    values: list[Any]


class BackfillStarted(TypedDict):
    id: NotRequired[Optional[str]]
    skips: NotRequired[dict[str, int]]
    starts: NotRequired[list[str]]
    times: NotRequired[list[str]]
    warnings: NotRequired[list[str]]


BackfillView = TypedDict(
    "BackfillView",
    {
        "by": str,
        "from": str,
        "id": NotRequired[str],
        "running": int,
        "started": int,
        "to": str,
        "total": int,
    },
)


Batching: TypeAlias = Literal["divide", "join"]


class BreakerView(TypedDict):
    reason: str
    released_at: NotRequired[Optional[str]]
    since: str


class BuiltinAlias(TypedDict):
    alias: str


class BuiltinPromote(TypedDict):
    promote: str


Builtin: TypeAlias = Union[Literal["best_trial"], BuiltinAlias, BuiltinPromote]


Bytes: TypeAlias = int


class Cache(TypedDict):
    files: dict[str, str]
    ignored: NotRequired[list[str]]
    packages: NotRequired[dict[str, str]]
    parameters: NotRequired[Optional[list[str]]]
    variables: NotRequired[dict[str, str]]
    version: NotRequired[Optional[str]]


class CallOptionModule(TypedDict):
    module: str


class CallOptionValue(TypedDict):
    value: bool


class CallOptionPacked(TypedDict):
    packed: bool


class CallOptionOuter(TypedDict):
    outer: bool


class CallOptionPositional(TypedDict):
    positional: int


class CallOptionParts(TypedDict):
    parts: int


class CallOptionJoined(TypedDict):
    joined: bool


class CallOptionExact(TypedDict):
    exact: bool


class CallOptionRaises(TypedDict):
    raises: bool


class CallOptionInner(TypedDict):
    inner: bool


class CallOptionDynamic(TypedDict):
    dynamic: bool


CallOption: TypeAlias = Union[
    CallOptionModule,
    CallOptionValue,
    CallOptionPacked,
    CallOptionOuter,
    CallOptionPositional,
    CallOptionParts,
    CallOptionJoined,
    CallOptionExact,
    CallOptionRaises,
    CallOptionInner,
    CallOptionDynamic,
]


class CancelRun(TypedDict):
    force: NotRequired[bool]
    reason: NotRequired[str]


class ChangeView(TypedDict):
    agents: int
    cpus: NotRequired[Optional[float]]
    disk: NotRequired[Optional[int]]
    gpus: NotRequired[Optional[int]]
    mem: NotRequired[Optional[int]]
    once_drained: NotRequired[bool]
    ports: NotRequired[Optional[int]]
    tasks: NotRequired[Optional[int]]
    text: str
    without_where: NotRequired[bool]


class CommandBatches(TypedDict):
    batches: Batching


class CurveView(TypedDict):
    iteration: str
    last: NotRequired[Optional[float]]
    logged: int
    name: str
    not_finite: int
    step: str
    steps: list[int]
    values: list[float]


class Danger(TypedDict):
    is_lasting: bool
    message: str
    missing: list[int]
    shards: list[int]


DayState: TypeAlias = Literal["succeeded", "stale", "failed", "cancelled", "running", "queued", "skipped", "missing"]


class Declared(TypedDict):
    form: dict[str, Any]
    name: str


class Distribution(TypedDict):
    max: int
    median: int
    min: int


class DrainNode(TypedDict):
    on: bool


Duration: TypeAlias = int


class Durations(TypedDict):
    count: int
    max_ms: int
    median_ms: int
    p95_ms: int


class Empty(TypedDict):
    pass


EndState: TypeAlias = Literal["succeeded", "failed", "cancelled", "any"]


class ErrorDetail(TypedDict):
    code: str
    message: str
    problems: NotRequired[list[str]]
    remedy: NotRequired[str]


Expression: TypeAlias = str


FactKind: TypeAlias = Literal["version", "setting", "file", "parameter", "input", "resources", "place"]


class FailureGroup(TypedDict):
    cause: str
    common: NotRequired[dict[str, Any]]
    count: int
    first_at: NotRequired[Optional[str]]
    host: NotRequired[Optional[str]]
    items: dict[str, Any]
    iteration: str
    last_at: NotRequired[Optional[str]]
    message: str


class FailureGroups(TypedDict):
    groups: list[FailureGroup]
    others: int


class FailureSummary(TypedDict):
    causes: int
    count: int
    largest: NotRequired[Optional[FailureGroup]]


FailureView = TypedDict(
    "FailureView",
    {
        "cause": str,
        "child_run": NotRequired[Optional[str]],
        "class": str,
        "exit_code": NotRequired[Optional[int]],
        "preempted_by": NotRequired[Optional[str]],
        "signal": NotRequired[Optional[int]],
    },
)


Fate: TypeAlias = Literal["reused", "resumed", "runs", "unknown"]


class FinishSignOn(TypedDict):
    flow: str
    response: str


class FreeStore(TypedDict):
    older_than_s: int


class Gang(TypedDict):
    apart: bool
    one_zone: bool
    tasks: int


class GangHosts(TypedDict):
    hosts: list[str]


class GangMember(TypedDict):
    host: str


class GangView(TypedDict):
    apart: bool
    have_room: int
    one_zone: bool
    tasks: int


class GpuUsage(TypedDict):
    busy_percent: int
    peak_bytes: int


class Heartbeat(TypedDict):
    has_logged: NotRequired[bool]
    max_silence_ms: NotRequired[Optional[int]]
    silent_ms: NotRequired[int]
    stacks: NotRequired[Optional[str]]


class HolderView(TypedDict):
    cpus: float
    guessed_from: NotRequired[str]
    iteration: NotRequired[Optional[str]]
    mem: int
    owner: str
    run: str
    since: str
    step: str
    until: NotRequired[Optional[str]]


class Hours(TypedDict):
    cpu: float
    gpu: float
    mem_gib: float


class Identity(TypedDict):
    person: str
    provider: str
    subject: str


class InPlace(TypedDict):
    inode: int
    is_reusable: NotRequired[bool]
    path: str


class InputPieces(TypedDict):
    file: NotRequired[Optional[str]]
    pieces: list[int]


Instruction: TypeAlias = Literal["continue", "send_stacks", "log_stacks", "stop"]


Integrity: TypeAlias = Literal["single", "intact", "unknown", "damaged"]


class IterationCounts(TypedDict):
    begun: int
    ended: int
    running: int
    waiting: int


class Iterations(TypedDict):
    failed: int
    running: int
    succeeded: int
    total: int


JobState: TypeAlias = Literal["running", "restarting", "failed", "finished"]


class JobView(TypedDict):
    name: str
    restarts: int
    state: JobState


Join: TypeAlias = Literal["all", "any"]


class JoinNode(TypedDict):
    addr: str
    http: NotRequired[str]
    region: NotRequired[str]
    zone: NotRequired[str]


class KnownStore(TypedDict):
    former: list[str]
    id: str
    urls: dict[str, str]


class LocalUsage(TypedDict):
    attempt_bytes: int
    cache_bytes: int
    model_bytes: int
    other_bytes: int


class LogMatch(TypedDict):
    column: int
    line: NotRequired[Optional[int]]
    offset: int
    text: str


class LogMatches(TypedDict):
    ended: bool
    matches: list[LogMatch]
    next_line: NotRequired[Optional[int]]
    next_offset: int


class LogView(TypedDict):
    attempt: int
    bytes: int
    has_order: NotRequired[bool]
    iteration: str
    missing: NotRequired[Optional[str]]
    step: str
    stream: str
    task: str


class LoggedScore(TypedDict):
    score: str
    step: int


class LoopVariable(TypedDict):
    name: str
    values: int


class Matrix(TypedDict):
    failed: list[int]
    mean: list[Optional[float]]
    started: list[int]
    succeeded: list[int]
    x: Axis
    y: NotRequired[Optional[Axis]]


MilliCpus: TypeAlias = int


class MissingChunks(TypedDict):
    missing: list[str]
    problem: NotRequired[Optional[str]]


class MissingShard(TypedDict):
    reason: str
    shard: str


class NextRoom(TypedDict):
    about: NotRequired[Optional[str]]
    holders: list[HolderView]
    host: str
    text: str


NodeId: TypeAlias = int


class NodeKindSequence(TypedDict):
    sequence: list[NodeId]


class NodeSettings(TypedDict):
    id: int
    values: dict[str, str]


NotifyOn: TypeAlias = Literal["failed", "recovered", "late", "stuck", "approval", "succeeded", "skipped"]


class OffersView(TypedDict):
    agents_known: int
    agents_offered: int
    last_at: NotRequired[Optional[str]]


class OmittedRun(TypedDict):
    reason: str
    time: str


Overlap: TypeAlias = Literal["skip", "queue", "cancel", "allow"]


Owner: TypeAlias = str


class OwnerShare(TypedDict):
    name: str
    share: float
    waiting: int


class OwnerView(TypedDict):
    cpus: float
    gpus: int
    mem: int
    name: str
    others: list[OwnerShare]
    ports: int
    position: int
    share: float
    weight: int


PackageFormat: TypeAlias = Literal["requirements", "lock"]


ParamType: TypeAlias = Literal["string", "int", "float", "bool", "list", "any"]


PartKind: TypeAlias = Literal["node", "zone", "region", "store", "pool"]


Passing: TypeAlias = Literal["return", "choice", "round", "store"]


class PauseRun(TypedDict):
    note: NotRequired[str]


class PauseView(TypedDict):
    at: str
    by: str
    note: str


class PauseWorkflow(TypedDict):
    note: NotRequired[str]


class PoolView(TypedDict):
    agents: int
    brake: NotRequired[Optional[BreakerView]]
    busy_workers: NotRequired[int]
    connected: bool
    framework: NotRequired[Optional[str]]
    idle_workers: NotRequired[int]
    live: int
    name: str
    out_of_sight: NotRequired[list[str]]
    problem: NotRequired[Optional[str]]
    queued: int
    remarks: NotRequired[list[str]]
    roles: NotRequired[list[str]]
    shard: NotRequired[Optional[int]]
    starting: int


class ProcessOptions(TypedDict):
    cold: NotRequired[bool]
    finds_spark: NotRequired[bool]
    one_log: NotRequired[bool]
    read_only_inputs: NotRequired[bool]
    resumes: NotRequired[bool]
    stops_at_failure: NotRequired[bool]
    unobserved: NotRequired[bool]
    warm: NotRequired[bool]


Program: TypeAlias = Literal[
    "command",
    "script",
    "function",
    "dynamic",
    "hive",
    "external",
    "batches",
    "concat",
    "return",
    "choice",
    "round",
    "store",
    "install",
    "docker",
    "spark",
    "workflow",
    "wait_for",
    "approval",
    "best_trial",
    "alias",
    "promote",
    "noop",
]


class ProviderView(TypedDict):
    name: str


class Quantiles(TypedDict):
    max: int
    p50: int
    p95: int


class Reason(TypedDict):
    agents: int
    code: NotRequired[str]
    text: str


class RecordedApproval(TypedDict):
    at: str
    by: str
    choice: str
    note: str
    step: str


class RecordedData(TypedDict):
    url: str
    version: str


class RegisterArtifact(TypedDict):
    digest: str
    directory: NotRequired[bool]
    file: NotRequired[Optional[str]]
    owner: NotRequired[Optional[Owner]]
    task: NotRequired[Optional[str]]


class RepairView(TypedDict):
    at: str
    reason: str


Repeat: TypeAlias = Literal["failed", "stale", "all"]


class ReplicaState(TypedDict):
    applied_index: int
    commit_index: int
    digest: NotRequired[Optional[str]]
    leader: NotRequired[Optional[int]]
    shard: int
    term: int


class ReplicasView(TypedDict):
    node: int
    shards: list[ReplicaState]


Replication: TypeAlias = Literal["regional", "global"]


class RequestStacks(TypedDict):
    iteration: NotRequired[Optional[str]]
    max_age_ms: NotRequired[int]
    step: NotRequired[Optional[str]]


Residency: TypeAlias = list[str]


class Resources(TypedDict):
    cpus: MilliCpus
    disk: NotRequired[Bytes]
    gpus: NotRequired[int]
    mem: Bytes
    ports: NotRequired[int]
    stated: NotRequired[bool]


class RetriesUsed(TypedDict):
    out_of_memory: NotRequired[int]
    platform: int
    step: int
    timeout: int


RetryRun = TypedDict(
    "RetryRun",
    {
        "from": NotRequired[Optional[str]],
        "reuse": NotRequired[list[str]],
        "where": NotRequired[Optional[str]],
    },
)


Role: TypeAlias = Literal["viewer", "author", "operator", "admin"]


class RunCurves(TypedDict):
    curves: list[CurveView]
    missing: NotRequired[Optional[str]]
    names: list[str]
    omitted: int
    tasks: list[str]


RunId: TypeAlias = str


class RunRetried(TypedDict):
    iterations: NotRequired[Optional[int]]


class RunSummary(TypedDict):
    created_at: str
    due_at: NotRequired[Optional[str]]
    finished_at: NotRequired[Optional[str]]
    id: RunId
    owner: Owner
    paused: NotRequired[Optional[PauseView]]
    retries: NotRequired[int]
    scheduled_at: NotRequired[Optional[str]]
    shard: NotRequired[int]
    started_at: NotRequired[Optional[str]]
    started_by: NotRequired[Optional[str]]
    state: str
    tags: NotRequired[dict[str, str]]
    time: NotRequired[Optional[str]]
    version: NotRequired[Optional[int]]
    workflow: str


class RunSummaryPage(TypedDict):
    items: list[RunSummary]
    missing: NotRequired[list[MissingShard]]
    next: Optional[str]


class ScheduleTimes(TypedDict):
    next: list[str]


class ScheduleView(TypedDict):
    last_run: NotRequired[Optional[str]]
    next_run: NotRequired[Optional[str]]
    omitted: NotRequired[Optional[OmittedRun]]
    overlap: str
    times: str
    waiting: int


class ScoreView(TypedDict):
    iteration: str
    last: NotRequired[Optional[float]]
    max: NotRequired[Optional[float]]
    min: NotRequired[Optional[float]]
    name: str
    step: str


class Search(TypedDict):
    first_rung: int
    maximize: bool
    metric: str
    names: NotRequired[dict[str, str]]
    reduction: int
    without_checkpoints: NotRequired[bool]


class SecretView(TypedDict):
    name: str
    owner: Owner
    set_at: str
    set_by: str


class SendSignal(TypedDict):
    id: NotRequired[Optional[str]]
    owner: NotRequired[Optional[Owner]]
    values: NotRequired[dict[str, Any]]


class SessionView(TypedDict):
    identity: NotRequired[Optional[Identity]]
    name: str
    owners: list[Owner]
    role: Role
    tokens: bool


class SetAlias(TypedDict):
    id: str
    owner: NotRequired[Optional[Owner]]


class SetLimit(TypedDict):
    slots: int


class SetOwner(TypedDict):
    closed: NotRequired[Optional[bool]]
    private: NotRequired[Optional[bool]]
    residency: NotRequired[Optional[Residency]]
    shares_with: NotRequired[Optional[list[Owner]]]


class SetSecret(TypedDict):
    owner: NotRequired[Optional[Owner]]
    value: str


class SettingsView(TypedDict):
    nodes: list[NodeSettings]
    stores: dict[str, KnownStore]


class ShapeMember(TypedDict):
    addr: str
    http: NotRequired[str]
    id: int
    region: NotRequired[str]
    zone: NotRequired[str]


class ShapePool(TypedDict):
    name: NotRequired[str]
    region: NotRequired[str]


class ShapeProgress(TypedDict):
    current: str
    done: int
    id: int
    moves: int
    problem: NotRequired[Optional[str]]


RetiredItem: TypeAlias = int


Witness: TypeAlias = int


class ShardGroup(TypedDict):
    home: NotRequired[str]
    replicas: NotRequired[Optional[int]]
    replication: Replication
    shards: int
    witnesses: NotRequired[list[Witness]]


class ShardView(TypedDict):
    commit_index: int
    id: int
    leader: NotRequired[Optional[int]]
    replicas: list[int]
    term: int


class SignIn(TypedDict):
    token: str


class SignOnJob(TypedDict):
    id_token: str


class SignOnStarted(TypedDict):
    flow: str
    url: str


class SignalSent(TypedDict):
    name: str
    number: int


class SkipStep(TypedDict):
    iteration: NotRequired[Optional[str]]


class SlotHolder(TypedDict):
    iteration: NotRequired[Optional[str]]
    run: str
    since: str
    slots: int
    step: NotRequired[Optional[str]]


Spread: TypeAlias = Literal["agents", "zones"]


StartBackfill = TypedDict(
    "StartBackfill",
    {
        "dry_run": NotRequired[bool],
        "force": NotRequired[bool],
        "from": str,
        "max_parallel": NotRequired[int],
        "repeat": NotRequired[list[Repeat]],
        "to": str,
        "trigger": NotRequired[bool],
    },
)


StartRun = TypedDict(
    "StartRun",
    {
        "at": NotRequired[Optional[str]],
        "force": NotRequired[bool],
        "from": NotRequired[Optional[RunId]],
        "keep_checkpoints": NotRequired[bool],
        "key": NotRequired[Optional[str]],
        "params": NotRequired[dict[str, Any]],
        "pause_before": NotRequired[list[str]],
        "repeat": NotRequired[list[str]],
        "reuse": NotRequired[list[str]],
        "tags": NotRequired[dict[str, str]],
        "trigger": NotRequired[bool],
        "variables_of": NotRequired[Optional[RunId]],
        "version": NotRequired[Optional[int]],
    },
)


class StartSignOn(TypedDict):
    provider: str


class StepCode(TypedDict):
    code: NotRequired[dict[str, str]]
    inputs: NotRequired[dict[str, str]]
    modules: NotRequired[Optional[list[str]]]
    parameters: NotRequired[Optional[list[str]]]


class StepCost(TypedDict):
    attempts: int
    cost: NotRequired[Optional[float]]
    pool: str
    reserved: Hours
    step: str
    unused: Hours
    unused_cost: NotRequired[Optional[float]]


class StepHistory(TypedDict):
    iteration: NotRequired[Optional[str]]
    last_success: NotRequired[Optional[str]]
    runs: int
    step: str
    succeeded: int


class StepKindBuiltin(TypedDict):
    builtin: Builtin


class StepProfile(TypedDict):
    attempts: int
    cpu_millis: Quantiles
    duration_ms: Quantiles
    gpu_busy_percent: NotRequired[Optional[Quantiles]]
    gpu_memory_bytes: NotRequired[Optional[Quantiles]]
    last_at: str
    memory_bytes: Quantiles
    out_of_memory: int
    requested: Amounts
    step: str
    suggested: NotRequired[Optional[Amounts]]
    why: str


class StepProgress(TypedDict):
    durations: NotRequired[Optional[Durations]]
    failures: FailureSummary
    iterations: Iterations
    last_ended_at: NotRequired[Optional[str]]
    limited_by: NotRequired[Optional[str]]
    numbers: list[str]
    per_second: NotRequired[Optional[float]]
    remaining_s: NotRequired[Optional[int]]
    states: dict[str, int]
    steady_since: NotRequired[Optional[str]]
    variables: list[LoopVariable]


class StepVerdict(TypedDict):
    count: int
    fate: Fate
    reason: str
    step: str


class StoreFreed(TypedDict):
    active_run: NotRequired[Optional[str]]
    freed_bytes: int
    kept_bytes: int


class StoreHolder(TypedDict):
    bytes: int
    kind: str
    name: str


class StoreUsage(TypedDict):
    holders: list[StoreHolder]
    local: NotRequired[Optional[LocalUsage]]
    log_bytes: int
    replaced_checkpoint_bytes: int
    unused_bytes: int
    used_bytes: int


class StoreView(TypedDict):
    region: str
    state: str


class StoredCheckpoint(TypedDict):
    digest: str
    number: int


String: TypeAlias = str


class TaskSecrets(TypedDict):
    variables: dict[str, str]


class TaskStacks(TypedDict):
    stacks: NotRequired[Optional[str]]
    task: str


Template: TypeAlias = str


class TimesEvery(TypedDict):
    every: Duration


class TokenView(TypedDict):
    created_at: str
    expires_at: NotRequired[Optional[str]]
    identity: NotRequired[Optional[Identity]]
    name: str
    owners: list[Owner]
    reads: NotRequired[list[Owner]]
    role: Role
    state: str


class TokenViewPage(TypedDict):
    items: list[TokenView]
    missing: NotRequired[list[MissingShard]]
    next: Optional[str]


class TrainingState(TypedDict):
    checkpoints: int
    ended_rank: NotRequired[Optional[int]]
    has_left_files: NotRequired[bool]
    is_current: bool
    is_paused: bool
    is_wanted: bool
    logs_late: NotRequired[bool]


class TrainingView(TypedDict):
    bytes: int
    checkpoints: int
    diverged: bool
    folders: NotRequired[list[str]]
    saved_at: NotRequired[Optional[str]]
    score: NotRequired[Optional[float]]
    stopped: bool


class TransferShard(TypedDict):
    to: int


class TriggerSignal(TypedDict):
    signal: str


class TriggerArtifact(TypedDict):
    artifact: str


class UndeliveredNotification(TypedDict):
    error: str
    given_up: bool
    since: str
    target: str
    type: str


class UnreachablePolicyReplaceAfter(TypedDict):
    replace_after: Duration


UnreachablePolicy: TypeAlias = Union[Literal["wait"], UnreachablePolicyReplaceAfter]


class UpgradedCluster(TypedDict):
    version: int


class UploadPlace(TypedDict):
    file: NotRequired[Optional[str]]
    headers: NotRequired[dict[str, str]]
    is_stored: NotRequired[bool]
    takes_pieces: NotRequired[bool]
    url: NotRequired[Optional[str]]


class Usage(TypedDict):
    cpu_ms: int
    gpu: NotRequired[Optional[GpuUsage]]
    peak_rss_bytes: int
    start_ms: NotRequired[Optional[int]]
    wall_ms: int


class UsageView(TypedDict):
    attempts: int
    cpu_ms: Distribution
    gpu_busy_percent: NotRequired[Optional[Distribution]]
    gpu_peak_bytes: NotRequired[Optional[Distribution]]
    peak_rss_bytes: Distribution
    wall_ms: Distribution


Verdict: TypeAlias = Literal["approve", "reject"]


class Verdicts(TypedDict):
    refusal: NotRequired[Optional[str]]
    steps: list[StepVerdict]
    warnings: list[str]


class Verified(TypedDict):
    detail: str
    id: int
    result: Integrity


class VersionRecord(TypedDict):
    approvals: list[RecordedApproval]
    bundle: NotRequired[Optional[str]]
    data: list[RecordedData]
    git_commit: NotRequired[Optional[str]]
    git_dirty: bool
    missing: list[str]
    params: dict[str, Any]
    run: RunId
    scores: list[ScoreView]
    time: str
    workflow: str
    workflow_version: NotRequired[Optional[int]]


class VersionView(TypedDict):
    author: str
    bundle: NotRequired[Optional[str]]
    deployed_at: str
    digest: str
    note: str
    tags: NotRequired[dict[str, str]]
    version: int


class WaitingView(TypedDict):
    agents: list[AgentVerdict]
    changes: list[ChangeView]
    deadline: NotRequired[Optional[str]]
    gang: NotRequired[Optional[GangView]]
    next: NotRequired[Optional[NextRoom]]
    offers: OffersView
    owner: OwnerView
    pool: NotRequired[str]
    position: int
    queue_length: int
    since: str


class Workdir(TypedDict):
    checkpoint: NotRequired[Optional[str]]
    data: NotRequired[dict[str, str]]
    in_place: NotRequired[Optional[InPlace]]
    keep: NotRequired[list[str]]
    needs_files: NotRequired[bool]


class WorkflowDeployed(TypedDict):
    is_new: bool
    next_run: NotRequired[Optional[str]]
    version: int
    warnings: NotRequired[list[str]]
    workflow: str


class WorkflowProfile(TypedDict):
    missing: NotRequired[list[MissingShard]]
    owner: NotRequired[Owner]
    steps: list[StepProfile]
    workflow: str


class CommandExternal(TypedDict):
    download: bool
    marker: NotRequired[Optional[str]]
    wait: NotRequired[Optional[Duration]]


class NodeKindParallel(TypedDict):
    branches: list[NodeId]
    join: Join


class OverLiteral(TypedDict):
    literal: list[Any]


class OverComputed(TypedDict):
    computed: Expression


class NodeKindForEach(TypedDict):
    body: NodeId
    max_parallel: NotRequired[Optional[int]]
    over: list[tuple[str, Union[OverLiteral, OverComputed]]]
    tolerate: float
    zip: NotRequired[bool]


class NodeKindWhen(TypedDict):
    cond: Expression
    otherwise: NotRequired[Optional[NodeId]]
    then: NodeId


class StepKindDocker(TypedDict):
    args: list[Template]
    entrypoint: NotRequired[Optional[list[Template]]]
    image: Template
    mounts: list[Template]


class StepKindSpark(TypedDict):
    app: Template
    args: list[Template]
    conf: dict[str, Template]
    main_class: NotRequired[Optional[str]]
    master: NotRequired[Optional[Template]]
    version: NotRequired[Optional[str]]


class StepKindSignal(TypedDict):
    name: Template
    where: NotRequired[Optional[Expression]]


class StepKindApproval(TypedDict):
    choices: list[str]
    message: Template


class TimesCron(TypedDict):
    line: str
    timezone: str


class TriggerAfter(TypedDict):
    state: NotRequired[EndState]
    workflow: str


class TriggerSharedArtifact(TypedDict):
    name: str
    owner: Owner


class AliasVersion(TypedDict):
    at: str
    by: str
    bytes: int
    digest: str
    id: str
    run: RunId


class AliasView(TypedDict):
    alias: str
    history: list[AliasVersion]
    owner: Owner
    previous: NotRequired[Optional[int]]


class ApprovalView(TypedDict):
    choices: list[str]
    iteration: NotRequired[Optional[str]]
    message: str
    owner: Owner
    run: RunId
    since: str
    step: str
    until: NotRequired[Optional[str]]
    workflow: str


class ApprovalViewPage(TypedDict):
    items: list[ApprovalView]
    missing: NotRequired[list[MissingShard]]
    next: Optional[str]


class ArtifactView(TypedDict):
    bytes: int
    created_at: str
    digest: str
    directory: bool
    file: NotRequired[str]
    id: str
    name: str
    owner: NotRequired[Owner]
    run: RunId
    step: str
    task: str


class ArtifactViewPage(TypedDict):
    items: list[ArtifactView]
    missing: NotRequired[list[MissingShard]]
    next: Optional[str]


class Auto(TypedDict):
    max_cpus: NotRequired[Optional[MilliCpus]]
    max_mem: Bytes


class Carried(TypedDict):
    first: Expression
    name: str
    next: Expression


class CommandShell(TypedDict):
    shell: Template


class CommandArgv(TypedDict):
    argv: list[Template]


class CommandHive(TypedDict):
    hive: list[Template]


class CommandExternalModel(TypedDict):
    external: CommandExternal


class CommandPassing(TypedDict):
    passing: Passing


class CreateToken(TypedDict):
    expires_in_s: NotRequired[Optional[int]]
    owners: NotRequired[list[Owner]]
    role: Role
    sha256: str


class DayView(TypedDict):
    note: NotRequired[Optional[str]]
    repeats: int
    run: NotRequired[Optional[RunId]]
    state: DayState
    time: str


class DecideApproval(TypedDict):
    choice: NotRequired[Optional[str]]
    iteration: NotRequired[Optional[str]]
    note: NotRequired[str]
    verdict: Verdict


class Difference(TypedDict):
    after: NotRequired[Optional[str]]
    before: NotRequired[Optional[str]]
    kind: FactKind
    name: str
    step: NotRequired[Optional[str]]
    text: str


class ErrorBody(TypedDict):
    error: ErrorDetail


class EventView(TypedDict):
    attempt: NotRequired[Optional[int]]
    failure: NotRequired[Optional[FailureView]]
    iteration: NotRequired[Optional[str]]
    kind: str
    seq: int
    step: NotRequired[Optional[str]]
    text: str
    time: str


class Explanation(TypedDict):
    iteration: NotRequired[Optional[str]]
    iterations: NotRequired[Optional[IterationCounts]]
    reasons: NotRequired[list[Reason]]
    state: str
    step: str
    summary: str
    waiting: NotRequired[Optional[WaitingView]]
    would_fit: NotRequired[list[str]]


class FoundRun(TypedDict):
    id: NotRequired[Optional[RunId]]
    missing: NotRequired[list[MissingShard]]


class Function(TypedDict):
    options: NotRequired[list[CallOption]]
    target: Template


class Graph(TypedDict):
    after: list[list[int]]
    children: list[NodeId]


class HealthView(TypedDict):
    error: NotRequired[Optional[ErrorDetail]]
    jobs: NotRequired[list[JobView]]
    problems: list[str]
    ready: bool


class Install(TypedDict):
    file: Template
    format: NotRequired[Optional[PackageFormat]]
    indexes: NotRequired[Optional[Template]]
    source: Template


class IterationView(TypedDict):
    asked: NotRequired[Optional[AskedView]]
    attempts: int
    error: NotRequired[Optional[str]]
    finished_at: NotRequired[Optional[str]]
    has_report: NotRequired[bool]
    host: NotRequired[Optional[str]]
    items: dict[str, Any]
    iteration: str
    mates: NotRequired[list[str]]
    outputs: dict[str, Any]
    pool: NotRequired[Optional[str]]
    reuse: NotRequired[Optional[str]]
    started_at: NotRequired[Optional[str]]
    state: str
    training: NotRequired[Optional[TrainingView]]
    typed_items: NotRequired[dict[str, Any]]
    typed_outputs: NotRequired[dict[str, Any]]
    url: NotRequired[Optional[str]]
    usage: NotRequired[Optional[Usage]]


class LimitView(TypedDict):
    holders: list[SlotHolder]
    name: str
    slots: NotRequired[Optional[int]]
    used: int
    waiting: list[SlotHolder]


class LimitViewPage(TypedDict):
    items: list[LimitView]
    missing: NotRequired[list[MissingShard]]
    next: Optional[str]


class LiveAttempt(TypedDict):
    attempt: int
    host: NotRequired[Optional[str]]
    iteration: NotRequired[Optional[str]]
    mates: NotRequired[list[str]]
    message: NotRequired[str]
    percent: NotRequired[Optional[int]]
    pool: NotRequired[Optional[str]]
    remaining_s: NotRequired[Optional[int]]
    retry_at: NotRequired[Optional[str]]
    started_at: NotRequired[Optional[str]]
    state: str
    step: str
    url: NotRequired[Optional[str]]
    usage: NotRequired[Optional[Usage]]


class LogChanges(TypedDict):
    logs: list[LogView]
    next: NotRequired[Optional[str]]


class Loss(TypedDict):
    danger: NotRequired[Optional[Danger]]
    kind: PartKind
    name: str
    nodes: list[int]
    pools: list[str]
    pools_without_store: list[str]
    remedy: NotRequired[Optional[str]]
    stopped_pools: list[str]
    stopped_shards: list[int]
    stops: list[str]
    stops_cluster: bool
    stores: list[str]


class NodeKindParallelModel(TypedDict):
    parallel: NodeKindParallel


class NodeKindGraph(TypedDict):
    graph: Graph


class NodeKindForEachModel(TypedDict):
    for_each: NodeKindForEach


class NodeKindWhenModel(TypedDict):
    when: NodeKindWhen


class NodeView(TypedDict):
    addr: str
    clock_ahead_ms: NotRequired[Optional[int]]
    id: int
    last_repair: NotRequired[Optional[RepairView]]
    problem: NotRequired[Optional[str]]
    region: str
    rtt_ms: NotRequired[Optional[float]]
    state: str
    version: NotRequired[Optional[str]]
    zone: NotRequired[str]


class OwnerSettingsView(TypedDict):
    closed: bool
    name: Owner
    private: bool
    residency: NotRequired[Residency]
    shares_with: list[Owner]


class Packages(TypedDict):
    digest: NotRequired[str]
    file: str
    format: PackageFormat
    indexes: NotRequired[Optional[Template]]


class Param(TypedDict):
    declared: NotRequired[Optional[Declared]]
    default: NotRequired[Any]
    doc: NotRequired[str]
    is_given: NotRequired[bool]
    name: str
    optional: NotRequired[Optional[ParamType]]
    type: ParamType


class ProducedArtifact(TypedDict):
    id: Template
    name: str
    shared: NotRequired[bool]


class RecentRun(TypedDict):
    created_at: str
    finished_at: NotRequired[Optional[str]]
    id: RunId
    owner: NotRequired[Owner]
    started_at: NotRequired[Optional[str]]
    state: str
    time: NotRequired[Optional[str]]


class RunAccepted(TypedDict):
    id: RunId


class RunChanges(TypedDict):
    changes: list[Difference]
    failed: list[StepHistory]
    missing: NotRequired[list[MissingShard]]
    run: RunId
    since: NotRequired[Optional[RecentRun]]


class RunCost(TypedDict):
    cost: NotRequired[Optional[float]]
    steps: list[StepCost]
    unused_cost: NotRequired[Optional[float]]


class RunExplanation(TypedDict):
    changes: NotRequired[Optional[RunChanges]]
    more: int
    run: str
    state: str
    steps: list[Explanation]
    summary: NotRequired[Optional[str]]


class RunScores(TypedDict):
    missing: NotRequired[Optional[str]]
    omitted: list[str]
    scores: list[ScoreView]
    settings: dict[str, Any]


class RunStacks(TypedDict):
    has_more: bool
    tasks: list[TaskStacks]


class SaveTraining(TypedDict):
    checkpoint: NotRequired[Optional[StoredCheckpoint]]
    left: NotRequired[Optional[str]]
    logged: NotRequired[Optional[list[LoggedScore]]]
    reads: NotRequired[Optional[dict[str, Any]]]
    score: NotRequired[Optional[str]]


class Script(TypedDict):
    argv: list[Template]
    optional_words: NotRequired[list[int]]
    shell_words: NotRequired[list[int]]


class ShapePlaces(TypedDict):
    pools: NotRequired[list[ShapePool]]
    stores: NotRequired[list[str]]


class ShapePlan(TypedDict):
    change: NotRequired[Optional[int]]
    losses: NotRequired[list[Loss]]
    moves: list[str]
    must_move: NotRequired[list[str]]
    places: NotRequired[Optional[ShapePlaces]]
    warnings: list[str]


class ShapeView(TypedDict):
    change: NotRequired[Optional[ShapeProgress]]
    finished: int
    groups: list[ShardGroup]
    members: list[ShapeMember]
    places: NotRequired[Optional[ShapePlaces]]
    retired: NotRequired[list[RetiredItem]]


class SignedOn(TypedDict):
    details: TokenView
    token: str


class StepKindDockerModel(TypedDict):
    docker: StepKindDocker


class StepKindSparkModel(TypedDict):
    spark: StepKindSpark


class StepKindSignalModel(TypedDict):
    signal: StepKindSignal


class StepKindApprovalModel(TypedDict):
    approval: StepKindApproval


class StepView(TypedDict):
    asked: NotRequired[Optional[AskedView]]
    attempts: int
    error: NotRequired[Optional[str]]
    finished_at: NotRequired[Optional[str]]
    has_report: NotRequired[bool]
    hint: NotRequired[Optional[str]]
    host: NotRequired[Optional[str]]
    iterations: NotRequired[Optional[Iterations]]
    kind: str
    mates: NotRequired[list[str]]
    name: str
    outputs: dict[str, Any]
    pool: NotRequired[Optional[str]]
    program: NotRequired[Program]
    retries_used: RetriesUsed
    retry_at: NotRequired[Optional[str]]
    reuse: NotRequired[Optional[str]]
    round: NotRequired[Optional[int]]
    skipped_by: NotRequired[Optional[str]]
    started_at: NotRequired[Optional[str]]
    state: str
    title: str
    training: NotRequired[Optional[TrainingView]]
    typed_outputs: NotRequired[dict[str, Any]]
    url: NotRequired[Optional[str]]
    usage: NotRequired[Optional[UsageView]]


class TimesCronModel(TypedDict):
    cron: TimesCron


Times: TypeAlias = Union[TimesCronModel, TimesEvery]


class TriggerAfterModel(TypedDict):
    after: TriggerAfter


class TriggerSharedArtifactModel(TypedDict):
    shared_artifact: TriggerSharedArtifact


Trigger: TypeAlias = Union[TriggerAfterModel, TriggerSignal, TriggerArtifact, TriggerSharedArtifactModel]


class Verification(TypedDict):
    nodes: list[Verified]
    result: Integrity
    shards: list[Verified]


class VersionFacts(TypedDict):
    aliases: list[str]
    is_kept: bool
    record: NotRequired[Optional[VersionRecord]]


class WorkflowView(TypedDict):
    backfills: NotRequired[list[BackfillView]]
    deployed_at: str
    doc: str
    name: str
    owner: Owner
    paused: NotRequired[Optional[PauseView]]
    problem: NotRequired[Optional[str]]
    recent: NotRequired[list[RecentRun]]
    schedule: NotRequired[Optional[ScheduleView]]
    triggers: NotRequired[list[Trigger]]
    version: int


class WorkflowViewPage(TypedDict):
    items: list[WorkflowView]
    missing: NotRequired[list[MissingShard]]
    next: Optional[str]


class NodeKindRepeat(TypedDict):
    body: NodeId
    carry: NotRequired[list[Carried]]
    max_rounds: int
    until: Expression


class ClusterShape(TypedDict):
    groups: NotRequired[list[ShardGroup]]
    members: NotRequired[list[ShapeMember]]
    places: NotRequired[Optional[ShapePlaces]]


class ClusterView(TypedDict):
    change: NotRequired[Optional[ShapeProgress]]
    groups: NotRequired[list[ShardGroup]]
    is_cut_off: NotRequired[bool]
    next_version: NotRequired[Optional[int]]
    nodes: list[NodeView]
    problems: NotRequired[list[str]]
    shards: list[ShardView]
    shells: NotRequired[Optional[str]]
    stores: NotRequired[list[StoreView]]
    version: NotRequired[Optional[int]]


class CommandScript(TypedDict):
    script: Script


class CommandFunction(TypedDict):
    function: Function


class CommandInstall(TypedDict):
    install: Install


Command: TypeAlias = Union[
    CommandShell,
    CommandArgv,
    CommandScript,
    CommandFunction,
    CommandHive,
    CommandExternalModel,
    CommandBatches,
    CommandPassing,
    CommandInstall,
]


class DayList(TypedDict):
    days: list[DayView]
    missing: NotRequired[list[MissingShard]]


class Installation(TypedDict):
    owner: NotRequired[Owner]
    packages: Packages
    pool: NotRequired[str]
    regions: NotRequired[list[str]]
    where: NotRequired[Optional[Expression]]


class IterationPage(TypedDict):
    count: NotRequired[Optional[int]]
    items: list[IterationView]
    next: NotRequired[Optional[str]]


class NodeKindRepeatModel(TypedDict):
    repeat: NodeKindRepeat


class RunView(TypedDict):
    bundle: NotRequired[Optional[str]]
    cancelling: bool
    created_at: str
    error: NotRequired[Optional[str]]
    failed_because_of: NotRequired[Optional[list[str]]]
    finished_at: NotRequired[Optional[str]]
    flags: NotRequired[dict[str, Any]]
    id: str
    owner: Owner
    params: dict[str, Any]
    paused: NotRequired[Optional[PauseView]]
    retries: int
    scheduled_at: NotRequired[Optional[str]]
    started_at: NotRequired[Optional[str]]
    state: str
    steps: list[StepView]
    tags: NotRequired[dict[str, str]]
    time: NotRequired[str]
    typed_params: NotRequired[dict[str, Any]]
    version: NotRequired[Optional[int]]
    warnings: NotRequired[list[str]]
    workflow: str


class Schedule(TypedDict):
    catchup: NotRequired[Optional[Duration]]
    jitter: NotRequired[Optional[Duration]]
    overlap: NotRequired[Overlap]
    times: Times


class StepKindCommand(TypedDict):
    command: Command


class Automation(TypedDict):
    deadline: NotRequired[Optional[Duration]]
    max_runs: NotRequired[Optional[int]]
    notify: NotRequired[dict[str, list[NotifyOn]]]
    schedule: NotRequired[Optional[Schedule]]
    triggers: NotRequired[list[Trigger]]


class Dynamic(TypedDict):
    catalog: str
    files: NotRequired[list[str]]
    for_graph: NotRequired[bool]
    installations: NotRequired[list[Installation]]


class RunDetail(RunView):
    coordinator: NotRequired[int]
    live: list[LiveAttempt]
    remaining_s: NotRequired[Optional[int]]
    shard: NotRequired[int]
    taken_over: NotRequired[list[str]]
    undelivered: NotRequired[list[UndeliveredNotification]]


class AskVerdicts(TypedDict):
    new_run: NotRequired[Optional[SubmitRun]]
    retry: NotRequired[RetryRun]
    start: NotRequired[Optional[StartRun]]


class Definition(TypedDict):
    automation: NotRequired[Automation]
    doc: NotRequired[str]
    format: int
    name: str
    nodes: list[Node]
    owner: NotRequired[Owner]
    params: NotRequired[list[Param]]
    region: NotRequired[str]
    replication: NotRequired[Replication]
    residency: NotRequired[Residency]
    retention: NotRequired[Optional[Duration]]
    root: NodeId


class DeployWorkflow(TypedDict):
    bundle: NotRequired[Optional[str]]
    code: NotRequired[dict[str, StepCode]]
    definition: Definition
    note: NotRequired[str]
    tags: NotRequired[dict[str, str]]


class Node(TypedDict):
    kind: NodeKind
    parent: NotRequired[Optional[NodeId]]


class NodeKindStep(TypedDict):
    step: Step


NodeKind: TypeAlias = Union[
    NodeKindStep,
    NodeKindSequence,
    NodeKindParallelModel,
    NodeKindGraph,
    NodeKindForEachModel,
    NodeKindWhenModel,
    NodeKindRepeatModel,
]


class Step(TypedDict):
    auto: NotRequired[Optional[Auto]]
    cache: NotRequired[Optional[Cache]]
    cleanup: NotRequired[bool]
    dynamic: NotRequired[Optional[Dynamic]]
    env: NotRequired[dict[str, Template]]
    flavour: NotRequired[str]
    gang: NotRequired[Gang]
    image: NotRequired[Optional[Template]]
    inputs: NotRequired[dict[str, Template]]
    kind: StepKind
    limits: NotRequired[dict[str, int]]
    max_silence: NotRequired[Optional[Duration]]
    name: str
    options: NotRequired[ProcessOptions]
    outputs: NotRequired[list[str]]
    owner: NotRequired[Owner]
    packages: NotRequired[Optional[Packages]]
    pool: NotRequired[str]
    preemptible: NotRequired[bool]
    prefer: NotRequired[Optional[Expression]]
    priority: NotRequired[int]
    produces: NotRequired[list[ProducedArtifact]]
    regions: NotRequired[list[str]]
    resources: NotRequired[Resources]
    retries: NotRequired[Optional[int]]
    retry_delay: NotRequired[Optional[Duration]]
    search: NotRequired[Optional[Search]]
    secrets: NotRequired[dict[str, str]]
    sla: NotRequired[Optional[Duration]]
    spread: NotRequired[Optional[Spread]]
    timeout: NotRequired[Optional[Duration]]
    title: NotRequired[str]
    unreachable: NotRequired[UnreachablePolicy]
    used_again: NotRequired[Optional[Template]]
    where: NotRequired[Optional[Expression]]
    workdir: NotRequired[Optional[Workdir]]


class StepKindWorkflow(TypedDict):
    workflow: StepKindWorkflowModel


StepKind: TypeAlias = Union[
    Literal["noop"],
    StepKindCommand,
    StepKindDockerModel,
    StepKindSparkModel,
    StepKindWorkflow,
    StepKindSignalModel,
    StepKindApprovalModel,
    StepKindBuiltin,
]


SubmitRun = TypedDict(
    "SubmitRun",
    {
        "at": NotRequired[Optional[str]],
        "bundle": NotRequired[Optional[str]],
        "code": NotRequired[dict[str, StepCode]],
        "definition": Definition,
        "force": NotRequired[bool],
        "from": NotRequired[Optional[RunId]],
        "id": NotRequired[Optional[RunId]],
        "keep_checkpoints": NotRequired[bool],
        "key": NotRequired[Optional[str]],
        "params": NotRequired[dict[str, Any]],
        "pause_before": NotRequired[list[str]],
        "repeat": NotRequired[list[str]],
        "reuse": NotRequired[list[str]],
        "tags": NotRequired[dict[str, str]],
        "variables_of": NotRequired[Optional[RunId]],
    },
)


class VersionDetail(VersionView):
    code: NotRequired[dict[str, StepCode]]
    definition: Definition


class StepKindWorkflowModel(TypedDict):
    bundle: NotRequired[Optional[str]]
    definition: Definition
    params: dict[str, Template]
