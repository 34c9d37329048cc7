//! A key starts one run for each owner, and stays valid during an upgrade.

use anyhow::{Result, ensure};
use serde_json::json;

use super::users::{Users, compile};

pub(super) async fn story(users: Users) -> Result<String> {
    let definition = compile(
        "nothing = noop()
         workflow(name = 'keyed', flow = nothing)",
    )?;
    let submit = |owner| users.submit(owner, &definition, "once", json!({}));
    let first = submit("ml").await;
    users.rest(20_000).await;
    let (other, again) = (submit("ads").await, submit("ml").await);
    ensure!(first == again, "one key has the runs {first} and {again}");
    for (run, owner) in [(first, "ml"), (other, "ads")] {
        let found = users.succeeded(&run).await?.owner;
        ensure!(found == owner, "{owner} got {run} of {found}");
    }
    let runs = users.runs("keyed").await.len();
    ensure!(runs == 2, "the keys of two owners have {runs} runs");
    Ok("2 keys".to_owned())
}
