//! The call with which an executor commits a checkpoint or a score.

use meson_artifacts::Digest;
use meson_core::ids::TaskId;
use meson_core::run::{Failure, FailureClass, Input, Outcome, SavedFolder};
use meson_core::search::{Logged, Score};
use meson_protocol::task::TrainingState;

use crate::actors::ActorLeader;
use crate::actors::control::ChangeRun;
use crate::actors::step::{DescribeGang, GangState};
use crate::catalog::copies::Copier;
use crate::foundation::error::EngineError;
use crate::routing::{ShardCall, shard_call};
use crate::runs::attempts::StepOf;

shard_call! {
    /// See [`Input::Saved`].
    pub(crate) struct Save {
        pub(crate) task: TaskId,
        pub(crate) folder: Option<(u32, SavedFolder)>,
        pub(crate) score: Option<Score>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(crate) logged: Option<Vec<Logged>>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(crate) reads: Option<Box<meson_core::run::Reads>>,
    } -> TrainingState as Training;
}

impl ShardCall<ActorLeader> for Save {
    const ACTION: &'static str = "commit a checkpoint";

    async fn serve(self, leader: ActorLeader) -> Result<TrainingState, EngineError> {
        let Self {
            task,
            folder,
            score,
            logged,
            reads,
        } = self;
        let current = async || {
            let found = StepOf::find(&leader, &leader.read().await?, &task)?;
            Ok::<_, EngineError>(found.filter(|it| it.is_live(&task)))
        };
        // Before the record, which then has all saves of the tasks that have succeeded.
        let gang = match leader.step(&task).await {
            Some(step) => step.send(DescribeGang).await.unwrap_or_default(),
            None => GangState::default(),
        };
        let mut found = current().await?;
        if let (Some(step), Some((_, folder))) = (&found, &folder)
            && let Some(copier) = Copier::of(&leader.node, step.plan.definition(), &step.header)
        {
            let files = Digest::from_hex(&folder.hash).into_iter().collect();
            let copied = copier
                .copy_within(&files, leader.node.timing().call / 2)
                .await;
            show_wait(&leader, &task, copied.as_ref().err());
            copied?;
        }
        let has_news = folder.is_some() || score.is_some();
        if let Some(of) = found.as_ref().filter(|_| has_news) {
            let (instance, attempt) = (of.instance.clone(), task.attempt);
            let is_out_of_step = folder.as_ref().is_some_and(|(number, _)| {
                let training = of.record.training.clone().unwrap_or_default();
                of.step()
                    .is_some_and(|step| training.is_out_of_step(step, *number))
            });
            let input = match is_out_of_step {
                true => Input::ended(instance, attempt, out_of_step()),
                false => Input::Saved {
                    instance,
                    attempt,
                    rank: task.rank,
                    folder,
                    score,
                    logged,
                    reads,
                },
            };
            let run = task.run.clone();
            ChangeRun { run, input }.serve(leader.clone()).await?;
            found = current().await?;
        }
        let Some(StepOf { record, .. }) = found else {
            return Ok(TrainingState::default());
        };
        let training = record.training.unwrap_or_default();
        Ok(TrainingState {
            is_current: true,
            is_wanted: record.kill.is_none() && !gang.is_unwanted,
            ended_rank: gang
                .succeeded
                .into_iter()
                .find(|it| !training.next.contains_key(it)),
            checkpoints: training.checkpoints,
            is_paused: training.is_paused,
            has_left_files: record.left.is_some(),
            logs_late: training.course.is_some_and(|it| it.logs_late),
        })
    }
}

fn out_of_step() -> Outcome {
    Outcome::Failed(Failure::new(
        FailureClass::Infrastructure,
        "the attempt has saved checkpoints that the restored cluster lacks",
    ))
}

/// Shows in `explain` why a checkpoint waits, or removes that message.
fn show_wait(leader: &ActorLeader, task: &TaskId, error: Option<&EngineError>) {
    const WAITS: &str = "its checkpoint waits";
    let (progress, task) = (leader.node.progress(), &task.first());
    if error.is_some()
        || progress
            .get(task)
            .is_some_and(|it| it.message.starts_with(WAITS))
    {
        let message = error
            .map(|error| format!("{WAITS}: {error}"))
            .unwrap_or_default();
        progress.update(task, |it| it.message = message);
    }
}
