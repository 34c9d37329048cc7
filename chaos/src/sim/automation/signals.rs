//! A waiting step gets the first matching signal after the start of its run.

use anyhow::{Result, ensure};
use serde_json::json;

use super::users::{Users, compile, output};

pub(super) async fn story(users: Users) -> Result<String> {
    let definition = compile(
        "prefix = param()
         before = work('sleep 0.5')
         ready = wait_for(signal = 'ready', where = 'signal.word.startsWith(params.prefix)', outputs = ['word'])
         workflow(name = 'waiting', params = [prefix], flow = before >> ready)",
    )?;
    let mut runs = Vec::new();
    while users.go_on(runs.len()) {
        let prefix = format!("{}-", runs.len());
        let signal = async |owner, word| {
            users
                .signal(owner, "ready", &format!("{prefix}{word}"))
                .await
        };
        signal("ml", "early").await;
        let params = json!({ "prefix": prefix });
        runs.push(users.submit("ml", &definition, &prefix, params).await);
        // The step may not wait yet, and the signals of other rounds do not match.
        users.rest(3_000).await;
        signal(if users.one_in(2) { "ml" } else { "ads" }, "first").await;
        signal("ml", "second").await;
    }
    for (number, run) in runs.iter().enumerate() {
        let ended = users.succeeded(run).await?;
        let word = output(&ended, "ready", "word")?;
        ensure!(
            word == format!("{number}-first"),
            "{run} got the signal {word}"
        );
    }
    Ok(format!("{} waiting steps", runs.len()))
}
