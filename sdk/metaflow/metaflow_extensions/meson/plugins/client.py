"""The requests of this extension, sent with the client of the package `meson`."""

import hashlib
import io
import json
import time
import uuid

from .shared import MesonError as MesonException
from .shared._client.patience import OutageError
from .shared._client.client import ApiError, Client

# Seconds in which a request is repeated. An election of a leader takes about as long.
PATIENCE = 3.75


class MesonUnreachable(OutageError):
    """No coordinator has answered."""


class MesonClient(Client):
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
            page = self.get("/v1/runs", {"state": "running,paused", "where": where, **after})
            for run in page["items"]:
                self.cancel(run["id"])
            page = page if page.get("next") else None

    def delete(self, path):
        self.open("DELETE", path)

    def upload(self, archive, workflow=None):
        """Stores the files of a workflow. Returns their digest. `workflow` is the name of a deployment."""
        digest = "sha256:" + hashlib.sha256(archive).hexdigest()
        self.get("/v1/cluster")
        self.open("PUT", "/v1/bundles/" + digest, workflow and {"workflow": workflow}, bytes(archive))
        return digest

    def read_log(self, task, stream, offset):
        """Returns the part of a log from `offset` on, and the next offset."""
        path = "/v1/tasks/%s/logs/%s?offset=%d" % (task, stream, offset)
        response = self.open("GET", path)
        return response.read(), int(response.headers["Meson-Next-Offset"])

    def open(self, method, path, query=None, body=None):
        """Returns the whole response, so that a coordinator that fails within it counts as unreachable."""
        until = time.monotonic() + PATIENCE
        while True:
            try:
                with super().open(method, path, query, body) as response:
                    whole = io.BytesIO(self.read(response))
                    whole.headers = response.headers
                    return whole
            except (ApiError, OutageError) as error:
                if isinstance(error, ApiError) and (error.retry_after or error.status not in (502, 503, 504)):
                    raise
                # Flows of Metaflow do not have this function.
                reason = str(error).replace(", or run the workflow here with local()", "")
            if time.monotonic() > until:
                raise MesonUnreachable(reason)
            time.sleep(0.25)


def continues(run):
    """Returns the message of a client that stops waiting for a run."""
    return "run %s continues\n  follow it: mesonctl status --watch %s" % (run, run)
