//! Secrets: storage, and access for attempts.

use std::path::Path;
use std::time::Duration;

use meson_core::definition::Definition;
use meson_core::ids::TaskId;
use meson_engine::{Engine, EngineError, ErrorKind};
use meson_protocol::token::Secret;

use crate::flows::{child, task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, launches, request};

const VALUE: &str = "hunter2-is-secret";
/// The token of the user who sets the secrets.
const USER: &str = "ada-lovelace";

async fn set(engine: &Engine, name: &str, value: &str, owner: &str) -> Result<(), EngineError> {
    let value = Secret::from(value);
    engine.set_secret(name, &value, &owner.into(), USER).await
}

/// Returns a workflow with a step of `owner` that gets a secret in the variable PASSWORD.
fn using(secret: &str, owner: &str) -> Definition {
    let mut step = task("load");
    step.owner = owner.into();
    step.secrets = [("PASSWORD".to_owned(), secret.to_owned())].into();
    workflow("w", step)
}

/// Returns the value of PASSWORD that an attempt gets. `None`: the attempt is not active.
async fn password(engine: &Engine, task: &TaskId) -> Result<Option<String>, EngineError> {
    let secrets = engine.task_secrets(task).await?;
    Ok(secrets.map(|secrets| {
        assert_eq!(secrets.variables.len(), 1);
        secrets.variables["PASSWORD"].expose().to_owned()
    }))
}

/// Returns whether a file below a folder contains `text`.
fn is_stored(text: &str, folder: &Path) -> bool {
    std::fs::read_dir(folder).unwrap().any(|entry| {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => is_stored(text, &path),
            false => {
                let bytes = std::fs::read(&path).unwrap();
                memchr::memmem::find(&bytes, text.as_bytes()).is_some()
            }
        }
    })
}

#[actix::test]
async fn secrets_are_stored_encrypted_and_listed_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::willing()).await;
    let engine = &world.engine;
    set(engine, "db", VALUE, "ml").await.unwrap();
    set(engine, "api", VALUE, "").await.unwrap();
    set(engine, "db", &format!("{VALUE} 2"), "etl")
        .await
        .unwrap();
    let secrets = engine.secrets().await.unwrap();
    let shown: Vec<_> = secrets
        .iter()
        .map(|it| (&*it.name, &*it.owner, &*it.set_by))
        .collect();
    assert_eq!(shown, [("api", "", USER), ("db", "etl", USER)]);
    engine.remove_secret("api").await.unwrap();
    assert_eq!(engine.secrets().await.unwrap().len(), 1);
    let error = engine.remove_secret("bd").await.unwrap_err();
    assert_eq!(
        (error.code(), &*error.remedy()),
        ("secret_not_found", "did you mean db?")
    );
    world.close().await;
    assert!(is_stored(USER, dir.path()), "the search does not work");
    assert!(!is_stored("hunter2", dir.path()));
}

#[actix::test]
async fn invalid_secrets_are_refused_without_showing_them() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::willing()).await;
    for (name, value, reason) in [
        ("a/b", VALUE.to_owned(), "invalid name"),
        ("a", "  12345  ".to_owned(), "fewer than 6 characters"),
        ("a", format!("{VALUE}\0"), "zero byte"),
        ("a", VALUE.repeat(4_000), "the limit is 65536"),
    ] {
        let error = set(&world.engine, name, &value, "").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::BadInput);
        let text = format!("{error:?} {error}");
        assert!(text.contains(reason), "{text}");
        assert!(!text.contains(value.trim()), "{text}");
    }
    assert!(world.engine.secrets().await.unwrap().is_empty());
    world.close().await;
}

#[actix::test]
async fn runs_with_unknown_or_foreign_secrets_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::open(dir.path(), &Cluster::willing()).await;
    let engine = &world.engine;
    set(engine, "db-password", VALUE, "ml").await.unwrap();
    let submit = async |definition: &Definition| engine.submit(request("w-1", definition)).await;
    let error = submit(&using("db-pasword", "ml")).await.unwrap_err();
    assert_eq!(
        (error.to_string(), error.remedy()),
        (
            "secret \"db-pasword\" does not exist".to_owned(),
            "did you mean db-password?".to_owned()
        )
    );
    for foreign in [
        using("db-password", "etl"),
        using("db-password", ""),
        workflow("outer", child("inner", using("db-password", "etl"))),
    ] {
        let error = submit(&foreign).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::BadInput);
        assert!(error.to_string().contains("belongs to owner \"ml\""));
    }
    submit(&using("db-password", "ml")).await.unwrap();
    world.close().await;
}

#[actix::test]
async fn only_the_active_attempt_gets_the_current_value() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(Duration::ZERO, move |_, payload| {
        // Resource managers show this description.
        assert!(payload.spec.uses_secrets);
        let bytes = payload.encode().unwrap();
        assert_eq!(memchr::memmem::find(&bytes, b"hunter2"), None);
        Fate::Hang
    });
    let world = World::open(dir.path(), &cluster).await;
    let engine = &world.engine;
    set(engine, "db", VALUE, "ml").await.unwrap();
    set(engine, "other", VALUE, "ml").await.unwrap();
    let run = world.submit("w-1", &using("db", "ml")).await;
    launches(&cluster, 1).await;
    let first = cluster.tasks().order[0].clone();
    let value = password(engine, &first).await.unwrap();
    assert_eq!(value.as_deref(), Some(VALUE));

    set(engine, "db", "a new value", "ml").await.unwrap();
    let value = password(engine, &first).await.unwrap();
    assert_eq!(value.as_deref(), Some("a new value"));
    set(engine, "db", "a new value", "etl").await.unwrap();
    let error = password(engine, &first).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::BadInput, "{error}");
    engine.remove_secret("db").await.unwrap();
    let error = password(engine, &first).await.unwrap_err();
    assert_eq!(error.code(), "secret_not_found");
    set(engine, "db", VALUE, "").await.unwrap();

    let next: TaskId = "w-1.load.2".parse().unwrap();
    assert_eq!(password(engine, &next).await.unwrap(), None);
    let member = first.member(1);
    assert_eq!(password(engine, &member).await.unwrap(), None);
    engine.cancel(&run, "").await.unwrap();
    world.ended(&run).await;
    assert_eq!(password(engine, &first).await.unwrap(), None);
    world.close().await;
}
