"""Client of Meson's HTTP API. It finds the cluster as `mesonctl` does."""

import hashlib
import json
import os
import ssl
import time
import urllib.error
import urllib.parse
import urllib.request
import uuid

from metaflow.exception import MetaflowException

from .proxy import RemoteProxyHandler

LOCAL = "http://127.0.0.1:7070"
TIMEOUT = 60
# Pauses before a request is repeated, in seconds. An election of a leader takes about as long.
PAUSES = (0.25, 0.5, 1, 2, 0)


class MesonException(MetaflowException):
    headline = "Meson error"


class MesonUnreachable(MesonException):
    """No coordinator has answered."""


class MesonClient:
    def __init__(self):
        cluster = find_cluster(os.environ)
        self.urls = [url.rstrip("/") for url in cluster["urls"]]
        self.headers = {"Authorization": "Bearer " + cluster["token"].strip()} if cluster.get("token") else {}
        tls = ssl.create_default_context(cadata=cluster.get("ca"))
        self.opener = urllib.request.build_opener(RemoteProxyHandler(), urllib.request.HTTPSHandler(context=tls))

    def get(self, path, **query):
        return self._json("GET", path, query=query)

    def post(self, path, body):
        return self._json("POST", path, body=body)

    def start(self, path, request):
        """Starts a run. Returns its id. The key prevents a second run if a response is lost."""
        return self.post(path, dict(request, key=uuid.uuid4().hex))["id"]

    def cancel(self, run):
        self.post("/v1/runs/%s/cancel" % run, {"reason": "cancelled with Metaflow"})

    def cancel_tasks(self, metaflow_run):
        """Cancels the tasks of a local run that are still active."""
        where = "tags.metaflow_run == %s" % json.dumps(metaflow_run)
        page = {"next": None}
        while page:
            after = {"after": page["next"]} if page["next"] else {}
            page = self.get("/v1/runs", state="running,paused", where=where, **after)
            for run in page["items"]:
                self.cancel(run["id"])
            page = page if page.get("next") else None

    def put(self, path, body):
        return self._json("PUT", path, body=body)

    def delete(self, path):
        self._request("DELETE", path, None, None)

    def upload(self, archive):
        """Stores the files of a workflow. Returns their digest."""
        digest = "sha256:" + hashlib.sha256(archive).hexdigest()
        self.get("/v1/cluster")
        self._request("PUT", "/v1/bundles/" + digest, archive, "application/octet-stream")
        return digest

    def read_log(self, task, stream, offset):
        """Returns the part of a log from `offset` on."""
        path = "/v1/tasks/%s/logs/%s?offset=%d" % (task, stream, offset)
        return self._request("GET", path, None, None)

    def _json(self, method, path, query=None, body=None):
        if query:
            path += "?" + urllib.parse.urlencode(query)
        data = None if body is None else json.dumps(body).encode()
        answer = self._request(method, path, data, "application/json")
        return json.loads(answer) if answer else None

    def _request(self, method, path, data, kind):
        """Sends a request to the first coordinator that answers. It gets the next requests too."""
        headers = dict(self.headers, **({"Content-Type": kind} if data is not None else {}))
        for pause in PAUSES:
            for url in list(self.urls):
                request = urllib.request.Request(url + path, data, headers, method=method)
                try:
                    with self.opener.open(request, timeout=TIMEOUT) as answer:
                        self.urls.sort(key=lambda known: known != url)
                        return answer.read()
                except urllib.error.HTTPError as error:
                    reason = describe(error)
                    if error.code not in (502, 503, 504):
                        raise MesonException(reason) from None
                except OSError as error:
                    reason = getattr(error, "reason", error)
            time.sleep(pause)
        raise MesonUnreachable(
            "cannot reach Meson at %s: %s; start a cluster with `mesond dev`, or set MESON_URL to the address of yours"
            % (", ".join(self.urls), reason)
        )


def describe(error):
    """Returns the text of an error response."""
    try:
        answer = json.loads(error.read())["error"]
    except (ValueError, KeyError):
        return "Meson returned status %d" % error.code
    problems = answer.get("problems") or []
    lines = [": ".join(filter(None, [problem.get("step"), problem["message"]])) for problem in problems]
    text = "; ".join(filter(None, [answer["message"], answer.get("remedy")]))
    return "\n".join([text, *lines])


def find_cluster(environment):
    """Returns the URLs, the CA certificate and the token of the cluster.

    They come from MESON_URL, MESON_CA and MESON_TOKEN, or from the contexts that `mesonctl` has saved.
    """
    context = None if environment.get("MESON_URL") else saved_context(environment)
    if context:
        return context
    ca = None
    if environment.get("MESON_CA"):
        with open(environment["MESON_CA"], encoding="utf-8") as file:
            ca = file.read()
    urls = (environment.get("MESON_URL") or LOCAL).split(",")
    return {"urls": urls, "ca": ca, "token": environment.get("MESON_TOKEN")}


def saved_context(environment):
    config = environment.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    path = os.path.join(config, "meson", "contexts.toml")
    if not os.path.exists(path):
        return None
    try:
        import tomllib
    except ImportError:
        raise MesonException("cannot read %s: this needs Python 3.11; set MESON_URL instead" % path) from None
    with open(path, "rb") as file:
        contexts = tomllib.load(file)
    name = environment.get("MESON_CONTEXT") or contexts.get("current")
    if name and name not in contexts.get("context", {}):
        raise MesonException("unknown context %r: `mesonctl context list` shows the saved ones" % name)
    return contexts["context"][name] if name else None
