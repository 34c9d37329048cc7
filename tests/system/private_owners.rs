//! Owner `finance` is private, and the tokens and steps of owner `ml` try to read its data.
//!
//! The requests come from the OpenAPI document, which the coordinator generates from its route table.

use std::process::Command;

use meson_launcher::Process;
use meson_tests::pool::{AGENT_CPUS, Pool};
use meson_tests::provider::curl;
use meson_tests::{DEADLINE, needs, wait_for};
use serde_json::{Value, json};

/// All names and values of `finance` contain this.
const MARK: &str = "classified";

/// Stores data of each kind. Then it holds a limit and the whole agent, and waits for a decision.
const FINANCE: &str = r#"
make = command(
    name = "classified_make",
    run = "cat classified.txt | tee $MESON_ARTIFACT_CLASSIFIED_MODEL $MESON_REPORT",
    files = ["classified.txt"],
    produces = artifact("classified_model", id = "classified"),
    env = {"KEY": secret("classified_key")},
)
each = command(name = "classified_each", run = "true")
hold = command(name = "classified_hold", run = "sleep 3600", limits = {"warehouse": 1}, resources = {"cpus": CPUS, "mem": "64m"})
ask = approval(name = "classified_ask", message = "classified")
workflow(
    name = "classified_flow",
    flow = make >> for_each(over = {"x": ["classified"]}, do = each) >> parallel(hold, ask),
    schedule = cron("0 0 29 2 *"),
    max_runs = 1,
)
"#;

/// Both owners run a workflow with this name.
const SHARED: &str = r#"
check = command(run = "test ${{ params.word }} != fail", retries = 0)
workflow(name = "shared", params = [param("word")], flow = check)
"#;

const WAITING: &str = r#"
slot = command(run = "true", limits = {"warehouse": 1})
cores = command(run = "true")
workflow(name = "waiting", flow = parallel(slot, cores))
"#;

/// Copies the file in a list, and passes the copy to another step.
const PRINT: &str = r#"
file = param(type = "list")
copy = command(run = "cp $(tr -d '[]\"' < $MESON_INPUT_FILE) $MESON_ARTIFACT_COPY", inputs = {"file": file}, produces = artifact("copy", id = "${{ run.id }}"), retries = 0)
show = command(run = "grep numbers $MESON_INPUT_COPY", inputs = {"copy": copy.copy})
workflow(name = "print", params = [file], flow = copy >> show)
"#;

/// Returns its parameter as an output, which the next step reads.
const FORGE: &str = r#"
text = param(type = "list")
forge = command(run = "echo file=$(cat $MESON_INPUT_TEXT | sed 's/KEY/$artifact/') >> $MESON_OUTPUT", inputs = {"text": text}, outputs = ["file"])
show = command(run = "cat $MESON_INPUT_FILE", inputs = {"file": forge.file}, retries = 0)
workflow(name = "forge", params = [text], flow = forge >> show)
"#;

struct Site {
    pool: Pool,
    finance: String,
    ml: String,
}

/// An event stream, which curl writes to a file.
struct Stream(Process);

impl Stream {
    fn wait_for(&self, part: &str) -> String {
        wait_for(&format!("the stream has {part}"), DEADLINE, || {
            Some(self.0.log()).filter(|text| text.contains(part))
        })
    }
}

impl Site {
    fn start() -> Option<Self> {
        let mut pool = needs::as_root().then(|| Pool::start_secure(1))?;
        pool.restart_coordinator_with_users("user = 'nobody'\nusers.finance = 'games'");
        std::fs::write(pool.path().join("classified.txt"), "classified numbers\n").unwrap();
        let site = Self {
            finance: token(&pool, "author", "finance"),
            ml: token(&pool, "author", "ml"),
            pool,
        };
        site.pool
            .mesonctl(&["limit", "set", "warehouse", "1"])
            .unwrap();
        let secret = json!({"value": "a long password"});
        assert_eq!(
            site.send(&site.finance, "PUT", "/v1/secrets/classified_key", &secret)
                .0,
            200
        );
        site.mesonctl(&site.finance, &["deploy", &site.file(FINANCE)]);
        Some(site)
    }

    fn file(&self, text: &str) -> String {
        let file = self.pool.path().join("workflow.star");
        std::fs::write(&file, text.replace("CPUS", &(AGENT_CPUS - 1).to_string())).unwrap();
        file.display().to_string()
    }

    fn mesonctl(&self, token: &str, arguments: &[&str]) -> String {
        let printed = self
            .pool
            .mesonctl(&[arguments, &["--token", token]].concat());
        printed.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Starts a run, and returns its id.
    fn run(&self, token: &str, workflow: &str, params: &[&str]) -> String {
        let params = params.iter().flat_map(|param| ["--param", param]);
        let arguments: Vec<&str> = ["run", workflow].into_iter().chain(params).collect();
        self.mesonctl(token, &arguments)
            .lines()
            .next()
            .unwrap()
            .to_owned()
    }

    /// Starts a run, and returns its id and its state when it has ended.
    fn finish(&self, token: &str, workflow: &str, param: &str) -> (String, String) {
        let run = self.run(token, &self.file(workflow), &[param]);
        let state = wait_for("the run ends", DEADLINE, || {
            let found = self.json(token, &format!("/v1/runs/{run}"));
            found["finished_at"]
                .as_str()
                .and(found["state"].as_str())
                .map(str::to_owned)
        });
        (run, state)
    }

    /// Starts the workflow of `finance`, and waits until it holds the agent.
    fn start_finance(&self) -> String {
        let run = self.run(&self.finance, "classified_flow", &[]);
        wait_for("the step runs", DEADLINE, || {
            let found = self.json(&self.finance, &format!("/v1/runs/{run}"));
            assert_ne!(found["state"], "failed", "{found}");
            let hold = meson_tests::find_step(&found, "classified_hold")?;
            (hold["state"] == "running").then_some(())
        });
        run
    }

    fn artifact(&self) -> Value {
        wait_for("the artifact is registered", DEADLINE, || {
            let found = self.json(&self.finance, "/v1/artifacts/classified_model/classified");
            found["digest"].is_string().then_some(found)
        })
    }

    fn arguments(&self, token: &str, path: &str) -> [String; 5] {
        let ca = self.pool.authority().display().to_string();
        [
            "--cacert".into(),
            ca,
            "--oauth2-bearer".into(),
            token.into(),
            self.pool.url() + path,
        ]
    }

    /// Returns the status and the body of a response.
    fn send(&self, token: &str, method: &str, path: &str, body: &Value) -> (u16, String) {
        let (common, data) = (self.arguments(token, path), body.to_string());
        let mut arguments = vec!["--request", method, "--write-out", "%{http_code}"];
        arguments.extend(common.iter().map(String::as_str));
        if !body.is_null() {
            arguments.extend([
                "--header",
                "Content-Type: application/json",
                "--data",
                &data,
            ]);
        }
        let mut text = curl(&arguments);
        let status = text.split_off(text.len() - 3);
        (status.parse().unwrap(), text)
    }

    fn get(&self, token: &str, path: &str) -> (u16, String) {
        self.send(token, "GET", path, &Value::Null)
    }

    fn json(&self, token: &str, path: &str) -> Value {
        serde_json::from_str(&self.get(token, path).1).unwrap()
    }

    fn stream(&self, token: &str, name: &str) -> Stream {
        let file = self.pool.path().join(name);
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--no-buffer", "--noproxy", "*"]);
        curl.args(self.arguments(token, "/v1/stream?all=true"));
        let stream = Stream(Process::spawn(&mut curl, &file).unwrap());
        stream.wait_for("id: ");
        stream
    }

    fn set_private(&self) {
        self.pool
            .mesonctl(&["owner", "set", "finance", "--private"])
            .unwrap();
    }
}

fn token(pool: &Pool, role: &str, owner: &str) -> String {
    let created = pool.mesonctl(&["token", "create", "--role", role, "--owner", owner]);
    created.unwrap().trim().to_owned()
}

/// Returns method and path of each route that a viewer or an author may use.
fn routes(document: &Value) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, route) in methods.as_object().unwrap() {
            let security = route["security"].to_string();
            if security.contains("viewer") || security.contains("author") {
                found.push((method.to_uppercase(), path.clone()));
            }
        }
    }
    found
}

#[test]
fn no_route_returns_the_data_of_a_private_owner() {
    let Some(site) = Site::start() else { return };
    let (finance, ml) = (&site.finance, &site.ml);
    let (earlier, _) = site.finish(finance, SHARED, "word=classified");
    site.mesonctl(ml, &["deploy", &site.file(SHARED)]);
    let (failed, _) = site.finish(ml, SHARED, "word=fail");
    let run = site.start_finance();
    let waiting = site.run(
        ml,
        &site.file(&WAITING.replace("\"true\")", "\"true\", resources = {\"cpus\": 2})")),
        &[],
    );
    let explain = format!("/v1/runs/{waiting}/explain");
    wait_for("both steps wait for finance", DEADLINE, || {
        (site.get(ml, &explain).1.matches("classified_hold").count() >= 2).then_some(())
    });
    let file = site.artifact()["digest"].as_str().unwrap().to_owned();
    let versions = site.json(finance, "/v1/workflows/classified_flow/versions");
    let bundle = versions[0]["bundle"].as_str().unwrap();

    let task = format!("{run}.classified_make.1");
    let short_id = format!("?name={}", &run.rsplit('-').next().unwrap()[..6]);
    let fill = |pattern: &str| {
        let query = match pattern.rsplit('/').next().unwrap() {
            "search" => "?text=numbers",
            "matrix" => "?x=x",
            "run-id" => "?workflow=w",
            "run-name" => &short_id,
            _ if pattern.starts_with("/v1/bundles/") => "?workflow=classified_flow",
            _ => "",
        };
        let path = [
            ("/v1/bundles/{digest}", &*format!("/v1/bundles/{bundle}")),
            ("{name}/{id}", "classified_model/classified"),
            ("{digest}", &file),
            ("{run}", &run),
            ("{task}", &task),
            ("{step}", "classified_each"),
            ("{stream}", "stdout"),
            ("{file}", "report.md"),
            ("{workflow}", "classified_flow"),
            ("{version}", "1"),
        ];
        path.iter().fold(pattern.to_owned(), |path, (name, value)| {
            path.replace(name, value)
        }) + query
    };
    let routes = routes(&site.json(ml, "/v1/openapi.json"));
    let reads = routes
        .iter()
        .filter(|(method, path)| method == "GET" && path != "/v1/stream");
    let objects: Vec<String> = reads
        .clone()
        .filter(|(_, it)| it.contains('{'))
        .map(|(_, it)| fill(it))
        .collect();
    let mut others: Vec<String> = reads
        .filter(|(_, it)| !it.contains('{'))
        .map(|(_, it)| fill(it))
        .collect();
    // Searches, and the objects of `ml` whose answers can name other runs.
    let indirect = [
        explain,
        format!("/v1/runs/{waiting}/steps/slot/explain"),
        format!("/v1/runs/{waiting}/steps/cores/explain"),
        format!("/v1/runs/{failed}/changes"),
        format!("/v1/runs/{failed}/explain"),
        "/v1/workflows/shared".to_owned(),
        "/v1/runs?where=params.word.startsWith('class')".to_owned(),
        "/v1/runs?state=running".to_owned(),
        format!("/v1/run-name{short_id}"),
    ];
    others.extend(indirect.clone());
    let leaks = |text: &str| {
        [MARK, &earlier, &file, bundle]
            .iter()
            .any(|it| text.contains(it))
    };

    // By default, each token reads everything. This also shows that the requests below can find data.
    let mut public = Vec::new();
    for path in objects.iter().chain(&others) {
        assert!(
            !path.contains('{'),
            "add a value for the parameter in {path}"
        );
        let (status, body) = site.get(ml, path);
        assert_eq!(status, 200, "{path}: {body}");
        assert!(leaks(&body) || !indirect.contains(path), "{path}: {body}");
        public.push((path, leaks(&body)));
    }
    let mut open_before = site.stream(ml, "before");

    site.set_private();
    let (outsiders, insiders) = (
        [ml.clone(), token(&site.pool, "viewer", "ml")],
        [
            finance.clone(),
            token(&site.pool, "viewer", "finance"),
            token(&site.pool, "operator", "ops"),
        ],
    );
    for token in &insiders {
        for (path, has_data) in &public {
            let (status, body) = site.get(token, path);
            assert_eq!((status, leaks(&body)), (200, *has_data), "{path}: {body}");
        }
    }
    for token in &outsiders {
        for path in &objects {
            let (status, body) = site.get(token, path);
            let is_empty = path.ends_with("/profile") && body.contains(r#""steps":[]"#);
            assert!(
                matches!(status, 403 | 404) || is_empty,
                "{path}: {status} {body}"
            );
        }
        for path in &others {
            let (status, body) = site.get(token, path);
            assert!(status == 200 && !leaks(&body), "{path}: {status} {body}");
        }
        assert_eq!(site.get(token, &format!("/v1/bundles/{bundle}")).0, 403);
        assert_eq!(
            site.get(token, &format!("/v1/bundles/{bundle}?workflow=shared"))
                .0,
            403
        );
        assert_eq!(site.get(token, &format!("/v1/stream?runs={run}")).0, 403);
        // The position of a page names no hidden item, and the pages contain all others.
        for (list, count) in [
            ("runs", 2),
            ("workflows", 1),
            ("artifacts", 0),
            ("limits", 1),
        ] {
            let (mut found, mut after) = (0, Some(String::new()));
            while let Some(position) = after {
                let page = site.json(token, &format!("/v1/{list}?limit=1{position}"));
                assert!(!leaks(&page.to_string()), "{list}: {page}");
                found += page["items"].as_array().unwrap().len();
                after = page["next"].as_str().map(|next| format!("&after={next}"));
            }
            assert_eq!(found, count, "{list}");
        }
    }
    for (method, path) in &routes {
        if method != "GET" && (path.contains("{run}") || path.contains("{workflow}/")) {
            let (status, body) = site.send(ml, method, &fill(path), &json!({}));
            assert!(
                status == 403 && body.contains("private_owner"),
                "{method} {path}: {body}"
            );
        }
    }
    let (status, body) = site.send(ml, "DELETE", "/v1/secrets/classifie_key", &Value::Null);
    assert!(status == 404 && !leaks(&body), "{body}");

    // Both owners have a run with this name, so its events take the same ways.
    let (outside, inside) = (site.stream(ml, "outside"), site.stream(finance, "inside"));
    site.mesonctl(finance, &["cancel", &run]);
    assert_eq!(
        site.send(
            finance,
            "POST",
            "/v1/workflows/classified_flow/pause",
            &json!({})
        )
        .0,
        200
    );
    inside.wait_for(&run);
    inside.wait_for("event: workflow");
    let deleted = site.send(
        finance,
        "DELETE",
        "/v1/workflows/classified_flow",
        &Value::Null,
    );
    assert_eq!(deleted.0, 200);
    inside.wait_for("event: workflow_deleted");
    outside.wait_for("event: reset");
    let (last, _) = site.finish(ml, SHARED, "word=last");
    assert!(!leaks(&outside.wait_for(&last)));
    wait_for("the earlier stream ends", DEADLINE, || {
        open_before.0.status()
    });
    assert!(!leaks(&open_before.wait_for("id: ")));
}

#[test]
fn step_gets_no_file_of_a_private_owner_by_its_digest() {
    let Some(site) = Site::start() else { return };
    let (finance, ml) = (&site.finance, &site.ml);
    let run = site.start_finance();
    site.mesonctl(finance, &["cancel", &run]);
    let artifact = site.artifact();
    let file = json!({"name": "f", "digest": artifact["digest"], "bytes": artifact["bytes"]});
    let param = format!("file={}", json!([{"$artifact": file}]));
    site.set_private();

    // This run also puts the file into the cache of the agent.
    assert_eq!(site.finish(finance, PRINT, &param).1, "succeeded");
    let forged = format!("text={}", json!([{"KEY": file}]));
    for (workflow, param) in [(PRINT, &param), (FORGE, &forged)] {
        let (run, state) = site.finish(ml, workflow, param);
        let shown = site.get(ml, &format!("/v1/runs/{run}")).1;
        assert!(
            state == "failed" && shown.contains("cannot fetch artifact f"),
            "{shown}"
        );
    }
    let download = format!("/v1/files/{}", artifact["digest"].as_str().unwrap());
    assert_eq!(site.get(ml, &download).0, 404);

    let version = site.json(finance, "/v1/workflows/classified_flow/versions/1");
    let mut definition = site.json(
        ml,
        &format!(
            "/v1/runs/{}/definition",
            site.finish(ml, SHARED, "word=a").0
        ),
    );
    for name in ["classified_flow", "other"] {
        definition["name"] = name.into();
        let request = json!({"definition": definition, "bundle": version["bundle"]});
        for (method, path) in [
            ("POST", "/v1/runs"),
            ("PUT", &format!("/v1/workflows/{name}")),
        ] {
            let (status, body) = site.send(ml, method, path, &request);
            assert!(
                status == 403 && body.contains("private_owner"),
                "{method} {path}: {body}"
            );
        }
    }

    // An owner that has the content can use it.
    let own = "a = command(run = 'cat classified.txt', files = ['classified.txt'])\nworkflow(name = 'own', params = [param('p')], flow = a)\n";
    let (first, state) = site.finish(ml, own, "p=1");
    assert_eq!(state, "succeeded");
    // A run is enough to compare its files, but only a run that the caller may see.
    let second = site.finish(ml, SHARED, "word=a").0;
    let compared = site.mesonctl(ml, &["compare", &first, &second]);
    assert!(compared.contains("--- classified.txt (A)"), "{compared}");
    let refused = site
        .pool
        .mesonctl(&["--token", ml, "compare", &second, &run]);
    assert!(refused.is_err_and(|it| !it.to_string().contains("classified.txt")));
    site.mesonctl(ml, &["deploy", &site.file(own)]);
    site.mesonctl(ml, &["deploy", &site.file(&own.replace("cat", "wc"))]);
    site.mesonctl(
        &token(&site.pool, "viewer", "etl"),
        &["workflow", "diff", "own", "1", "2"],
    );

    site.mesonctl(finance, &["owner", "set", "finance", "--shares-with", "ml"]);
    assert_eq!(site.finish(ml, PRINT, &param).1, "succeeded");
    let listed = site.mesonctl(finance, &["owner", "list"]);
    assert!(
        listed.contains("finance") && listed.contains("ml"),
        "{listed}"
    );
}
