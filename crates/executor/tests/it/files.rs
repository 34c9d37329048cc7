//! Bundles, inputs and artifacts.

use meson_core::expression::{ArtifactRef, Piece, ResolvedText};
use meson_core::run::{FailureClass, LaunchKind};
use serde_json::json;

use crate::agent::Agent;
use crate::support::{Coordinator, produces, shell};

#[tokio::test]
async fn a_bundle_is_downloaded_once_for_several_attempts() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let script = "echo \"said=\\\"$1\\\"\" >> $MESON_OUTPUT; rm say.sh\n";
    let digest = coordinator.add_bundle("say.sh", script);
    for attempt in 1..4 {
        let mut payload = shell(&format!("r-1.a.{attempt}"), "sh say.sh hello");
        payload.spec.outputs = vec!["said".to_owned()];
        payload.bundle = Some(digest.clone());
        // The first coordinator is unreachable.
        payload.coordinators = vec!["http://127.0.0.1:9".to_owned(), coordinator.server.url()];
        assert_eq!(
            agent.succeed(&payload).await.outputs["said"],
            json!("hello")
        );
    }
    assert_eq!(coordinator.state().bundle_requests, 1);
}

#[tokio::test]
async fn a_bundle_with_another_digest_is_refused() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let digest = format!("sha256:{}", "0".repeat(64));
    coordinator
        .state()
        .bundles
        .insert(digest.clone(), b"something else".to_vec());
    let mut payload = coordinator.shell("r-1.a.1", "true");
    payload.bundle = Some(digest);
    let failure = agent.fail(&payload).await;
    assert_eq!(failure.class, FailureClass::Infrastructure);
    assert!(failure.message.contains("mismatch"), "{failure:?}");
}

#[tokio::test]
async fn artifacts_of_a_step_are_inputs_of_the_next() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let script = r#"
        printf 'weights' > "$MESON_ARTIFACT_GLOBAL_MODEL"
        mkdir -p "$MESON_ARTIFACT_PLOTS/sub"; echo 1 > "$MESON_ARTIFACT_PLOTS/sub/a.txt"
        echo 'id,score' > "ratings table.csv"
        echo 'ratings={"$file":"ratings table.csv"}' >> "$MESON_OUTPUT"
        echo 'parts=[{"$file":"ratings table.csv"}, 7]' >> "$MESON_OUTPUT""#;
    let mut first = coordinator.shell("r-1.train.1", script);
    first.spec.outputs = vec!["ratings".to_owned(), "parts".to_owned()];
    first.spec.produces = vec![produces("global-model"), produces("plots")];
    let made = agent.succeed(&first).await.outputs;
    let ratings = ArtifactRef::from_value(&made["ratings"]).unwrap();
    assert_eq!(
        (ratings.name.as_str(), ratings.bytes.0, ratings.directory),
        ("ratings table.csv", 9, false)
    );
    assert!(ArtifactRef::from_value(&made["plots"]).unwrap().directory);
    assert_eq!(
        ArtifactRef::from_value(&made["global-model"]).unwrap().name,
        "global-model"
    );
    assert_eq!(
        ArtifactRef::from_value(&made["parts"][0]).unwrap().digest,
        ratings.digest
    );

    // Artifacts as inputs, as a parameter, in the command, and in a list.
    let mut second = shell("r-1.check.1", "");
    second.coordinators = vec!["http://127.0.0.1:9".to_owned(), coordinator.server.url()];
    // The coordinator closes the connection during a download. The download must continue.
    coordinator.state().cut_after = Some(3);
    second.spec.inputs = [
        ("model".to_owned(), made["global-model"].clone()),
        ("plots".to_owned(), made["plots"].clone()),
        ("parts".to_owned(), made["parts"].clone()),
    ]
    .into();
    second.spec.params = [("table".to_owned(), made["ratings"].clone())].into();
    let piece = |text: &str| Piece::Text(text.to_owned());
    second.spec.kind = LaunchKind::Shell(ResolvedText(vec![
        piece("set -e; test \"$(cat "),
        Piece::Path(ratings),
        piece(
            r#")" = id,score
            test "$(cat "$MESON_INPUT_MODEL")" = weights; test "$(cat "$MESON_INPUT_PLOTS/sub/a.txt")" = 1
            test "$(cat "$MESON_PARAM_TABLE")" = id,score
            test "$(stat -c %a "$MESON_INPUT_MODEL")" = 444
            grep -q '^\["/.*/ratings table.csv",7\]$' "$MESON_INPUT_PARTS""#,
        ),
    ]));
    agent.succeed(&second).await;
}

#[tokio::test]
async fn a_missing_artifact_is_named_with_its_variable() {
    let agent = Agent::start().await;
    let mut payload = shell("r-1.a.1", "true");
    payload.spec.produces = vec![produces("model")];
    let failure = agent.fail(&payload).await;
    assert!(
        failure.message.contains("MESON_ARTIFACT_MODEL"),
        "{failure:?}"
    );
    assert_eq!(failure.class, FailureClass::Step);
}

#[tokio::test]
async fn a_refused_transfer_is_an_infrastructure_failure() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let mut payload = coordinator.shell("r-1.a.1", "echo x > $MESON_ARTIFACT_MODEL");
    payload.token = "forged".into();
    payload.spec.produces = vec![produces("model")];
    let failure = agent.fail(&payload).await;
    assert_eq!(failure.class, FailureClass::Infrastructure, "{failure:?}");
    assert!(failure.message.contains("401"), "{failure:?}");
    let absent = ArtifactRef {
        name: "model".to_owned(),
        digest: format!("sha256:{}", "1".repeat(64)),
        bytes: meson_core::units::Bytes(1),
        directory: false,
    };
    let mut payload = coordinator.shell("r-1.b.1", "true");
    payload.spec.inputs = [("model".to_owned(), absent.to_value())].into();
    let failure = agent.fail(&payload).await;
    assert_eq!(failure.class, FailureClass::Infrastructure);
    assert!(
        !failure.retryable && failure.message.contains("model"),
        "{failure:?}"
    );
}

#[tokio::test]
async fn large_files_of_successful_steps_are_deleted() {
    let agent = Agent::start().await;
    agent
        .succeed(&shell("r-1.a.1", "echo big > data; echo printed"))
        .await;
    let folder = agent.sandbox.join("tasks/r-1.a.1");
    crate::support::eventually("the deletion", || {
        (!folder.join("work").exists()).then_some(())
    })
    .await;
    assert!(agent.sandbox.join("logs/r-1.a.1/stdout").exists());
    agent
        .fail(&shell("r-1.b.1", "echo evidence > data; exit 1"))
        .await;
    assert!(agent.sandbox.join("tasks/r-1.b.1/work/data").exists());
    // It gets the folders of the first step.
    agent
        .succeed(&shell(
            "r-1.c.1",
            "test -z \"$(find . ../in ../out ../report -mindepth 1)\"",
        ))
        .await;
}

#[tokio::test]
async fn output_is_stored_after_an_expired_signature() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    coordinator.state().expired = Some(0);
    let mut first = coordinator.shell("r-1.a.1", "seq 1000000 > $MESON_ARTIFACT_LINES");
    first.spec.produces = vec![produces("lines")];
    let made = agent.succeed(&first).await.outputs;
    assert_eq!(coordinator.state().expired, Some(3));
    // Another owner has another cache.
    let mut second = shell("r-1.b.1", "seq 1000000 | cmp - $MESON_INPUT_LINES");
    (second.coordinators, second.spec.inputs) = (first.coordinators, made.into());
    second.spec.owner = "other".into();
    coordinator.state().cut_after = Some(1000);
    agent.succeed(&second).await;
    assert_eq!(coordinator.state().cut_after, None);
}
