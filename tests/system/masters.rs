//! Masters that ZooKeeper elects. If the leading one fails, agents and framework move to the next one, and
//! running tasks continue.

use meson_tests::pool::{Masters, Plan, Pool};
use meson_tests::{DEADLINE, find_step, wait_for, zookeeper};

use crate::support::{ended, running_step, submit};

#[test]
fn pool_without_session_shows_the_reason() {
    let mut pool = Pool::start(1, "");
    pool.kill("master");
    let text = wait_for("the reason", DEADLINE, || {
        let view = pool.view()?;
        let text = view["remarks"].to_string();
        (view["connected"] == false && text.contains("refused")).then_some(text)
    });
    assert!(text.contains(&pool.master_url()), "{text}");
    pool.start_master();
    wait_for("a session without remarks", DEADLINE, || {
        let view = pool.view()?;
        (view["connected"] == true && view["remarks"] == serde_json::json!([])).then_some(())
    });
}

/// Submits a step that runs until a file exists.
fn hold(pool: &Pool) -> String {
    let text = format!(
        "hold = command(run = \"while [ ! -e {} ]; do sleep 0.1; done\")\n\
         workflow(name = \"hold\", flow = start >> hold >> end)\n",
        pool.shared("gate").display()
    );
    submit(pool, &text, &[])
}

#[test]
fn pool_with_another_principal_needs_a_reset() {
    let mut pool = Pool::start(1, "");
    std::fs::write(pool.of_coordinator("secret"), "secret").expect("a file");
    let credential = "credential = { principal = \"meson\", secret_file = \"secret\" }";
    let framework = pool.view().expect("a broker")["framework"].clone();
    let run = hold(&pool);
    running_step(&pool, &run, "hold");
    let refused = |pool: &Pool| {
        wait_for("the way out is named", DEADLINE, || {
            let text = pool.view()?["remarks"].to_string();
            text.contains("mesonctl pool reset default").then_some(())
        });
    };
    let connected = |pool: &Pool| {
        let what = format!("a session\n{}", pool.logs());
        wait_for(&what, DEADLINE, || {
            let view = pool.view()?;
            (view["connected"] == true).then(|| view["framework"].clone())
        })
    };

    pool.restart_coordinator_with(credential);
    refused(&pool);
    pool.restart_coordinator_with("");
    assert_eq!(connected(&pool), framework, "the old principal is back");
    assert_eq!(running_step(&pool, &run, "hold")["attempts"], 1);

    pool.restart_coordinator_with(credential);
    refused(&pool);
    let unsure = pool.mesonctl(&["pool", "reset", "default"]).unwrap_err();
    assert!(unsure.to_string().contains("--yes"), "{unsure}");
    pool.mesonctl(&["pool", "reset", "default", "--yes"])
        .unwrap();
    assert_ne!(connected(&pool), framework);
    std::fs::write(pool.shared("gate"), "").expect("a file");
    let ended = ended(&pool, &run);
    let hold = &ended["steps"][0];
    assert_eq!(
        (&ended["state"], &hold["attempts"]),
        (&"succeeded".into(), &2.into()),
        "{ended:#}"
    );
}

#[test]
fn run_continues_when_the_leading_master_fails() {
    if !zookeeper::available() {
        return;
    }
    let mut pool = Pool::start_with(Plan {
        masters: Masters::Elected,
        agents: 2,
        ..Plan::ONE_AGENT
    });
    let gate = pool.shared("gate");
    let text = format!(
        "hold = command(run = \"while [ ! -e {} ]; do sleep 0.1; done\")\n\
         after = command(run = \"true\")\n\
         workflow(name = \"two\", flow = start >> hold >> after >> end)\n",
        gate.display()
    );
    let run = submit(&pool, &text, &[]);
    running_step(&pool, &run, "hold");
    let framework = pool.view().expect("a broker")["framework"].clone();

    let lost = wait_for("a master leads", DEADLINE, || pool.leader());
    pool.kill(&lost);
    let next = wait_for("another master leads", DEADLINE, || pool.leader());
    assert_ne!(next, lost);
    let view = wait_for("the broker is there", DEADLINE, || {
        pool.view().filter(|view| view["connected"] == true)
    });
    assert_eq!(view["framework"], framework, "it is the same framework");

    std::fs::write(gate, "").expect("a file");
    let ended = ended(&pool, &run);
    assert_eq!(ended["state"], "succeeded", "{ended:#}");
    for name in ["hold", "after"] {
        let step = find_step(&ended, name).expect("a step");
        assert_eq!(step["attempts"], 1, "{step:#}");
    }
}
