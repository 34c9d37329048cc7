//! People and jobs sign on at a real provider of OpenID Connect.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use meson_tests::pool::Pool;
use meson_tests::provider::{CLIENT_SECRET, Provider, curl};
use meson_tests::{DEADLINE, binaries, free_port, text, wait_for};
use serde_json::{Value, json};

use crate::interface::{SIGN_ON, has_browser, run_stories};

/// A coordinator with two providers: `company` for people, and `ci` for jobs. It starts while both are down.
struct Cluster {
    pool: Pool,
    company: u16,
    ci: u16,
}

impl Cluster {
    fn start() -> Self {
        let mut cluster = Self {
            pool: Pool::start_secure(0),
            company: free_port(),
            ci: free_port(),
        };
        std::fs::write(cluster.pool.of_coordinator("client-secret"), CLIENT_SECRET).unwrap();
        cluster.restart();
        cluster
    }

    fn restart(&mut self) {
        let (company, ci) = (Provider::url(self.company), Provider::url(self.ci));
        self.pool.restart_coordinator_with(&format!(
            r#"
            [sign_on.company]
            issuer = "{company}"
            client_id = "meson"
            client_secret_file = "client-secret"
            scopes = ["email", "groups"]
            rule = [
                {{ claims = {{ groups = "staff" }}, role = "viewer", owners = ["finance"] }},
                {{ claims = {{ groups = "ml-team" }}, role = "author", owners = ["ml"] }},
            ]
            [sign_on.ci]
            issuer = "{ci}"
            audience = "meson-jobs"
            rule = [{{ claims = {{ repository = "example/models", ref = "refs/tags/*" }}, role = "author", owners = ["ml"] }}]
            "#
        ));
        wait_for("the coordinator serves", DEADLINE, || {
            self.pool.json(&["token", "list"])
        });
    }

    fn provider(&self, port: u16) -> Provider {
        self.provider_as(port, port)
    }

    /// Starts a provider that claims to be the one at the port `issuer`.
    fn provider_as(&self, port: u16, issuer: u16) -> Provider {
        let redirect = format!("{}/sign-on/company", self.pool.url());
        Provider::start(port, &Provider::url(issuer), &redirect)
    }

    /// Starts `mesonctl` as a user without a token.
    fn spawn(&self, arguments: &[&str]) -> Child {
        Command::new(binaries().join("mesonctl"))
            .args(arguments)
            .env("XDG_CONFIG_HOME", self.pool.path().join("user"))
            .env("MESON_CA", self.pool.authority())
            .env_remove("MESON_URL")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    /// Returns the token for an ID token, or the error of `mesonctl`.
    fn exchange(&self, id_token: &str) -> Result<String, String> {
        let url = self.pool.url();
        let mut login = self.spawn(&["login", "--url", &url, "--id-token-file", "-", "--print"]);
        writeln!(login.stdin.take().unwrap(), "{id_token}").unwrap();
        let output = login.wait_with_output().unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            false => Err(text(&output)),
        }
    }

    fn request(&self, path: &str, arguments: &[&str]) -> Value {
        let (ca, url) = (self.pool.authority(), self.pool.url() + path);
        let response = curl(&[&["--cacert", ca.to_str().unwrap(), &url], arguments].concat());
        serde_json::from_str(&response).unwrap()
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        self.request(
            path,
            &[
                "--header",
                "Content-Type: application/json",
                "--data",
                &body.to_string(),
            ],
        )
    }

    fn session(&self, token: &str) -> Value {
        self.request("/v1/session", &["--oauth2-bearer", token])
    }

    /// Starts the sign-on of a person, and returns the request that finishes it.
    fn begin(&self, provider: &Provider, account: &str) -> Value {
        let started = wait_for("the provider is available", DEADLINE, || {
            let started = self.post("/v1/sign-on/start", &json!({"provider": "company"}));
            (started["error"]["code"] != "provider_unavailable").then_some(started)
        });
        let response = provider.sign_on(started["url"].as_str().unwrap(), account);
        json!({"flow": started["flow"], "response": response})
    }

    fn audit(&self) -> Vec<Value> {
        let log = std::fs::read_to_string(self.pool.of_coordinator("data/audit.log")).unwrap();
        log.lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }
}

fn job() -> Value {
    json!({"sub": "repo:example/models", "repository": "example/models", "ref": "refs/tags/v1"})
}

#[track_caller]
fn assert_refused(response: &Value, cause: &str) {
    let message = response["error"]["message"].as_str().unwrap_or_default();
    assert!(message.contains(cause), "{response}");
}

#[test]
fn login_saves_a_token_and_the_audit_log_names_the_person() {
    if !Provider::is_available() {
        return;
    }
    let cluster = Cluster::start();
    let provider = cluster.provider(cluster.company);
    let mut login = cluster.spawn(&["login", "--url", &cluster.pool.url()]);
    let mut prompts = BufReader::new(login.stderr.take().unwrap());
    let mut lines = prompts.by_ref().lines().map(Result::unwrap);
    let url = lines.find(|line| line.starts_with("http")).unwrap();
    assert!(url.contains("code_challenge_method=S256"), "{url}");
    writeln!(
        login.stdin.take().unwrap(),
        "{}",
        provider.sign_on(&url, "author")
    )
    .unwrap();
    let printed =
        text(&login.wait_with_output().unwrap()) + &std::io::read_to_string(prompts).unwrap();
    assert!(
        printed.contains("signed on as author@example.com with role author for ml"),
        "{printed}"
    );

    // The next commands use the saved context.
    let file = cluster.pool.path().join("wait.star");
    for (owner, accepted) in [("ml", true), ("finance", false)] {
        let workflow = format!(
            "a = command(run = 'true')\nworkflow(name = 'w', owner = '{owner}', flow = start >> a >> end)\n"
        );
        std::fs::write(&file, workflow).unwrap();
        let output = cluster
            .spawn(&["run", file.to_str().unwrap()])
            .wait_with_output()
            .unwrap();
        assert_eq!(output.status.success(), accepted, "{}", text(&output));
    }
    let audit = cluster.audit();
    for action in ["POST /v1/sign-on/finish", "POST /v1/runs"] {
        let line = audit.iter().find(|line| line["action"] == action).unwrap();
        let named = json!([line["person"], line["provider"], line["subject"]]);
        assert_eq!(
            named,
            json!(["author@example.com", "company", "author"]),
            "{line}"
        );
    }
}

#[test]
fn code_works_once_and_only_for_its_own_sign_on() {
    if !Provider::is_available() {
        return;
    }
    let mut cluster = Cluster::start();
    let provider = cluster.provider(cluster.company);
    let (own, other) = (
        cluster.begin(&provider, "author"),
        cluster.begin(&provider, "author"),
    );
    // A coordinator that has not seen the start finishes the sign-on.
    cluster.restart();
    let finish = |request: &Value| cluster.post("/v1/sign-on/finish", request);
    let signed_on = finish(&own);
    let token = signed_on["token"].as_str().unwrap();
    assert_eq!(signed_on["details"]["reads"], json!(["finance"]));
    assert_refused(
        &finish(&own),
        "the code, which was used before or has expired",
    );
    assert_eq!(cluster.session(token)["role"], "author");

    // A stolen code is refused with the state of its sign-on, and with that of the thief.
    let thief = cluster.begin(&provider, "guest");
    let stolen = json!({"flow": thief["flow"], "response": other["response"]});
    assert_refused(&finish(&stolen), "does not belong to this sign-on");
    let state = |request: &Value| {
        let (_, rest) = request["response"]
            .as_str()
            .unwrap()
            .split_once("state=")
            .unwrap();
        rest[..64].to_owned()
    };
    let response = other["response"]
        .as_str()
        .unwrap()
        .replace(&state(&other), &state(&thief));
    assert_refused(
        &finish(&json!({"flow": thief["flow"], "response": response})),
        "invalid_grant",
    );

    assert_refused(
        &finish(&thief),
        "no rule of provider \"company\" matches the claims of \"guest@example.com\"",
    );
    let last = cluster.audit().pop().unwrap();
    assert_eq!(
        json!([last["person"], last["result"]]),
        json!(["guest@example.com", 403])
    );
}

#[test]
fn job_gets_a_token_only_for_a_valid_id_token() {
    if !Provider::is_available() {
        return;
    }
    let cluster = Cluster::start();
    let provider = cluster.provider(cluster.ci);
    let valid = provider.job_token("meson-jobs", 3_600, &job());
    let token = cluster.exchange(&valid).unwrap();
    assert_eq!(cluster.exchange(&valid).unwrap(), token);

    let with = |name: &str, value: Value| {
        let mut claims = job();
        claims[name] = value;
        provider.job_token("meson-jobs", 3_600, &claims)
    };
    let parts: Vec<&str> = valid.split('.').collect();
    let header = |text: &str| BASE64_URL_SAFE_NO_PAD.encode(text);
    let branch = with("ref", json!("refs/heads/main"));
    let impostor = cluster.provider_as(free_port(), cluster.ci);
    let company = cluster.provider(cluster.company);
    for (id_token, cause) in [
        (
            provider.job_token("meson-jobs", -60, &job()),
            "the ID token expired at",
        ),
        (
            with("nbf", json!(4_000_000_000_u64)),
            "is not valid before 2096",
        ),
        (with("nbf", json!(1e30)), "is not valid before"),
        (
            format!("{}.{}.", header(r#"{"alg":"none"}"#), parts[1]),
            "the ID token is not signed\n",
        ),
        (
            format!("{}.{}.{}", header(r#"{"alg":"HS256"}"#), parts[1], parts[2]),
            "symmetric signatures",
        ),
        (
            format!(
                "{}.{}.{}",
                parts[0],
                parts[1],
                branch.rsplit('.').next().unwrap()
            ),
            "not signed with a key of",
        ),
        (
            impostor.job_token("meson-jobs", 3_600, &job()),
            "not signed with a key of provider \"ci\"",
        ),
        (
            provider.job_token("other-service", 3_600, &job()),
            "has the audience \"other-service\"",
        ),
        (
            company.job_token("meson", 3_600, &job()),
            "does not accept for jobs",
        ),
        (branch.clone(), "no rule of provider \"ci\" matches"),
        ("hello".to_owned(), "the ID token is malformed"),
    ] {
        let error = cluster.exchange(&id_token).unwrap_err();
        assert!(error.contains(cause), "expected {cause}: {error}");
    }
    let session = cluster.session(&token);
    assert_eq!(
        json!([session["role"], session["owners"]]),
        json!(["author", ["ml"]])
    );

    let listed = cluster.pool.json(&["token", "list", "--sign-on"]).unwrap();
    assert_eq!(listed.as_array().unwrap().len(), 1, "{listed}");
    assert_eq!(listed[0]["identity"]["person"], "repo:example/models");
    cluster
        .pool
        .mesonctl(&["token", "revoke", listed[0]["name"].as_str().unwrap()])
        .unwrap();
    assert_refused(&cluster.session(&token), "was revoked");
    assert!(
        cluster
            .exchange(&valid)
            .unwrap_err()
            .contains("was revoked")
    );
}

#[test]
fn tokens_keep_working_while_the_provider_is_down() {
    if !Provider::is_available() {
        return;
    }
    let mut cluster = Cluster::start();
    let start = cluster.post("/v1/sign-on/start", &json!({"provider": "company"}));
    assert_refused(&start, "provider \"company\" is not available");
    assert_refused(&start, "Connection refused");

    let (company, ci) = (
        cluster.provider(cluster.company),
        cluster.provider(cluster.ci),
    );
    let id_token = ci.job_token("meson-jobs", 3_600, &job());
    let token = cluster.exchange(&id_token).unwrap();
    let unfinished = cluster.begin(&company, "author");
    drop((company, ci));
    assert_refused(
        &cluster.post("/v1/sign-on/finish", &unfinished),
        "is not available",
    );

    // The provider returns with new keys.
    let ci = cluster.provider(cluster.ci);
    let newer = ci.job_token("meson-jobs", 3_600, &job());
    wait_for("the new key is accepted", DEADLINE, || {
        cluster.exchange(&newer).ok()
    });
    drop(ci);

    cluster.restart();
    let error = cluster.exchange(&newer).unwrap_err();
    assert!(
        error.contains("provider \"ci\" is not available"),
        "{error}"
    );
    assert_eq!(cluster.session(&token)["role"], "author");
}

#[test]
fn people_sign_on_in_the_browser() {
    if !Provider::is_available() || !has_browser() {
        return;
    }
    let cluster = Cluster::start();
    let _provider = cluster.provider(cluster.company);
    let (url, provider) = (cluster.pool.url(), Provider::url(cluster.company));
    run_stories(
        [SIGN_ON.to_owned()],
        &[("MESON_URL", &url), ("MESON_PROVIDER", &provider)],
    );
}
