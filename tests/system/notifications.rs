//! Notifications reach a real HTTP server, which verifies them with the library of Standard Webhooks.

use std::process::Command;

use meson_launcher::Process;
use meson_tests::{DEADLINE, Dev, run_id, text, wait_for};
use serde_json::Value;

use crate::support::works;

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// Refuses the first request. Prints its port, and then each accepted request as a line of JSON.
const RECEIVER: &str = r#"
import http.server, json, sys
from standardwebhooks import Webhook

class Receiver(http.server.BaseHTTPRequestHandler):
    refused = False

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        status = 204
        if not Receiver.refused:
            Receiver.refused, status = True, 503
        elif self.path == "/chat":
            print(json.dumps({"chat": json.loads(body)["text"]}), flush=True)
        else:
            verified = Webhook(sys.argv[1]).verify(body, dict(self.headers))
            print(json.dumps({"id": self.headers["webhook-id"], "body": verified}), flush=True)
        self.send_response(status)
        self.end_headers()

    def log_message(self, *_):
        pass

server = http.server.HTTPServer(("127.0.0.1", 0), Receiver)
print(server.server_port, flush=True)
server.serve_forever()
"#;

struct Receiver {
    _process: Process,
    output: std::path::PathBuf,
}

impl Receiver {
    fn start(folder: &std::path::Path) -> Self {
        let mut python = Command::new("python3");
        python.args(["-c", RECEIVER, SECRET]);
        Self {
            _process: Process::serve(&mut python, &folder.join("received.log")).unwrap(),
            output: folder.join("received.out"),
        }
    }

    fn lines(&self) -> Vec<Value> {
        let text = std::fs::read_to_string(&self.output).unwrap();
        let lines = text.lines().map(serde_json::from_str);
        lines.map_while(Result::ok).collect()
    }

    /// Waits until this many notifications were accepted, and returns them. A coordinator that was killed after
    /// the answer may send a notification again, with the same id.
    fn accepted(&self, count: usize) -> Vec<Value> {
        wait_for(&format!("{count} notifications"), DEADLINE, || {
            let mut lines = self.lines();
            lines.dedup();
            (lines.len() > count).then(|| lines[1..].to_vec())
        })
    }
}

/// Deploys a workflow without tasks, and runs it. It succeeds if the condition is true.
fn run(dev: &Dev, condition: &str, notify: &str) -> String {
    let script = format!(
        "check = noop()\nworkflow(name = \"report\", flow = repeat(do = check, until = \"{condition}\", max_rounds = 1), notify = [\"{notify}\"])\n"
    );
    let file = dev.file("report", &script);
    let output = dev.mesonctl(&["deploy", &file.display().to_string()]);
    assert!(output.status.success(), "{}", text(&output));
    run_id(&dev.mesonctl(&["run", "report", "--wait"]))
}

#[test]
fn webhook_and_chat_get_one_notification_for_each_event() {
    let import = ["-c", "import standardwebhooks"];
    if !works("standardwebhooks", "python3", &import) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(folder.path());
    let port = wait_for("the receiver", DEADLINE, || {
        receiver.lines().first().cloned()
    });
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let secret = file("secret", SECRET);
    let chat = file("chat", &format!("http://127.0.0.1:{port}/chat"));
    let mut dev = Dev::with_pools(&format!(
        r#"
[notify.program]
webhook = "http://127.0.0.1:{port}/hook"
secret_file = "{secret}"
[notify.people]
chat_file = "{chat}"
[[pool]]
user = "nobody"
masters = ["http://127.0.0.1:9"]
executor = {{ command = "/usr/bin/meson-executor" }}
"#
    ));

    let failed = run(&dev, "1 == 2", "program");
    let accepted = receiver.accepted(1);
    assert_eq!(accepted[0]["id"], format!("test:{failed}:failed-0"));
    assert_eq!(accepted[0]["body"]["type"], "run.failed");
    assert_eq!(accepted[0]["body"]["data"]["run"], failed.as_str());

    dev.kill();
    dev.restart();
    let recovered = run(&dev, "1 == 1", "people");
    let accepted = receiver.accepted(2);
    let expected = format!("Workflow report succeeded again in run {recovered}");
    assert_eq!(accepted[1]["chat"], expected, "{accepted:#?}");
    assert_eq!(accepted.len(), 2, "{accepted:#?}");
}
