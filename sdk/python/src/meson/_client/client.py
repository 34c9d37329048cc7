"""Client of the HTTP API: docs/reference/http-api.md.

It finds the cluster in the same places as `mesonctl`: MESON_URL, MESON_CONTEXT, the current context, this machine.
In a step, the cluster of that step comes before the current context.
"""

from __future__ import annotations

import io
import json
import os
import socket
import ssl
import sys
import time
from functools import lru_cache
from http.client import HTTPException
from urllib.error import HTTPError, URLError
from urllib.parse import quote, urlencode
from urllib.request import HTTPSHandler, Request, build_opener

from .. import MesonError
from . import listener, patience, silence
from .members import HEADER, Members
from .patience import InDoubtError, OutageError, OutageTimeoutError
from .proxy import RemoteProxyHandler
from .terminal import plain
from .._values import toml

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from http.client import HTTPResponse
    from typing import Any, BinaryIO, TypeVar

    T = TypeVar("T")

_LOCAL = "http://127.0.0.1:7070"
# The coordinator cannot answer now, but another one may.
_TEMPORARY = (502, 503, 504)
# The cluster has too much work or too little space.
_BUSY = (429, 507)
_IN_DOUBT = "the request may still take effect; check that before you repeat it"


class ApiError(MesonError):
    """An error of the cluster, with its own words."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(plain(message))
        self.status = status
        # A stable name for programs.
        self.code = code
        # The seconds in the header `Retry-After`, or 0.
        self.retry_after = 0


class Client:
    """Sends requests to the first coordinator that answers. `given` is the cluster that `mesonctl` has found."""

    def __init__(self, given: Mapping[str, Any] | None = None) -> None:
        own = (None, given["urls"], given["ca"], given["token"]) if given else _cluster_of_step()
        # Without a token, the cluster of a step may refuse what a context on its agent allows.
        self._may_use_context = bool(own and not given and not os.environ.get("MESON_TOKEN"))
        self._connect(*(own or _target()))
        self._is_default: bool = self._is_default and not own
        # If the user has named no cluster, any user of this machine could listen at the URL.
        self._checks_listener = not (own or self._members or os.environ.get("MESON_URL"))
        self._has_own_token = bool(self._headers)
        if given:
            self._checks_listener = given["is_default"]
        elif self._checks_listener or (own and self._urls == [_local_url()]):
            self._use_local_token()
        # Before the first answer, the URLs may be wrong, so no call waits.
        self._has_answered = False
        # When a coordinator last failed, after the first answer.
        self._missed_at = float("-inf")

    def _connect(self, context: str | None, urls: list[str], ca: str | None, token: str | None) -> None:
        self._urls = [url.strip().rstrip("/") for url in urls]
        self._is_default = self._urls == [_local_url()]
        self._members = Members(_config_file(f"{context}.members"), urls) if context else None
        if self._members:
            self._urls = self._members.urls()
        self._headers = {"Authorization": f"Bearer {token.strip()}"} if token else {}
        is_local = not (ca or context) and all(url.startswith("http://127.0.0.1:") for url in self._urls)
        trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if is_local else _trust(ca)
        self._opener = build_opener(RemoteProxyHandler(), HTTPSHandler(context=trust))

    def _use_local_token(self) -> None:
        """Reads the token that `mesonctl local` writes if the kernel does not report the users of connections."""
        if not self._has_own_token and (token := _local_file("token")):
            self._headers = {"Authorization": f"Bearer {token}"}

    def start_if_needed(self) -> None:
        """Starts a coordinator on this machine if no cluster is configured, like `mesonctl run`."""
        import subprocess

        mesonctl = _mesonctl()
        if (
            mesonctl
            and self._is_default
            and not self._has_own_token
            and (self._checks_listener or listener.is_free(self._urls[0]))
        ):
            # It prints its own errors. The next request fails then.
            subprocess.run([mesonctl, "local", "start"], stdout=subprocess.DEVNULL, check=False)
            self._urls = [_local_url()]
            self._use_local_token()

    def get(self, path: str, query: Mapping[str, object] | None = None) -> Any:
        return self._json(self.open("GET", path, query))

    def post(self, path: str, body: object) -> Any:
        """Sends JSON. `patience.kind_of` decides whether the request may be sent several times."""
        return self._json(self.open("POST", path, body=json.dumps(body).encode()))

    def put(self, path: str, body: object) -> Any:
        """Sends JSON, or bytes as they are."""
        return self._json(self.open("PUT", path, body=body if isinstance(body, bytes) else json.dumps(body).encode()))

    def put_file(self, digest: str, file: str, owner: str = "", **place: str) -> None:
        """Uploads a file for a run of `owner`. `place` can have its region and its residency."""
        query = {"bytes": os.path.getsize(file), **({"owner": owner} if owner else {}), **place}
        with open(file, "rb") as content:
            self.open("PUT", path("files", digest), query, content).close()

    def list(self, path: str) -> Iterator[Any]:
        """Returns the items of all pages."""
        after = None
        while True:
            page = self.get(path, {"limit": 1000, **({"after": after} if after else {})})
            yield from page["items"]
            after = page.get("next")
            if not after:
                return

    def page(self, run: str) -> str:
        """Returns the address of a run in the web interface."""
        return f"{self._urls[0]}/runs/{run}"

    def patiently(self, read: Callable[[], T], continues: str, end: float | None = None, outage: float = 0) -> T:
        """Repeats `read` during an outage.

        Args:
            continues: The message about the work that continues if the client gives up.
            end: The time limit of the caller, as a value of `time.monotonic`.
            outage: Seconds, instead of the usual limit.
        """
        start, is_first, outage = time.monotonic(), True, outage or patience.OUTAGE
        while True:
            try:
                return read()
            except (ApiError, OutageError) as error:
                if not self._has_answered:
                    raise
                if isinstance(error, ApiError) and not (error.status in _BUSY or _is_local_fault(error)):
                    raise (_with_line(error, continues) if error.status >= 500 else error) from None
                now, pause = time.monotonic(), patience.with_jitter(getattr(error, "retry_after", 0) or patience.PAUSE)
                if end is not None and now >= end:
                    raise OutageTimeoutError(f"{error}\n{continues}") from None
                if now - start + pause > outage:
                    raise OutageError(f"{error}\n{continues}") from None
                if is_first:
                    _print_wait(outage if end is None else min(outage, end - start), error, continues.splitlines()[0])
            is_first = False
            time.sleep(pause if end is None else min(pause, end - now))

    def wait_for_late_logs(self) -> None:
        """Pauses after an outage, because the end of a task can arrive before its last lines."""
        time.sleep(max(0, self._missed_at + patience.LATE_LOGS - time.monotonic()))

    def read(self, response: HTTPResponse, size: int | None = None) -> bytes:
        """Returns the body, or its next `size` bytes. If it is cut, the next request goes to another coordinator."""
        try:
            data = silence.Watch(self._opener, self._urls[0], self._urls).read(response, size)
            if size and not data and response.length:
                raise ConnectionError("the connection was closed")
            return data
        except (OSError, HTTPException) as error:
            self._urls = self._urls[1:] + self._urls[:1]
            raise OutageError(f"cannot read the response of a coordinator: {error}; try again") from None

    def _json(self, response: HTTPResponse) -> Any:
        with response:
            text = self.read(response)
        return json.loads(text) if text else None

    def open(
        self, method: str, path: str, query: Mapping[str, object] | None = None, body: bytes | BinaryIO | None = None
    ) -> HTTPResponse:
        """Sends a request, and returns the response. Waits for each `Retry-After` that ends within the time limit.

        Raises:
            ApiError: The cluster refuses the request.
            MesonError: No coordinator answers.
        """
        path = f"{path}?{urlencode(query)}" if query else path
        body = io.BytesIO(body) if isinstance(body, bytes) and len(body) > silence.LARGE else body
        end, is_first = time.monotonic() + patience.TIMEOUT, True
        in_doubt: set[str] = set()
        while True:
            try:
                return self._send_to_any(method, path, body, in_doubt)
            except (ApiError, OutageError) as error:
                pause, left = getattr(error, "retry_after", 0), end - time.monotonic()
                if not 0 < pause <= left:
                    is_temporary = not isinstance(error, ApiError) or error.status in _TEMPORARY + _BUSY
                    raise (_with_line(error, _IN_DOUBT) if in_doubt and is_temporary else error) from None
                if is_first:
                    _print_wait(patience.TIMEOUT, error)
            is_first = False
            time.sleep(min(patience.with_jitter(pause), left))

    def _send_to_any(self, method: str, path: str, body: bytes | BinaryIO | None, in_doubt: set[str]) -> HTTPResponse:
        """Tries each coordinator in turn. Adds those to `in_doubt` at which a write has an unknown result."""
        kind, end = patience.kind_of(method, path), time.monotonic() + patience.TIMEOUT
        content = "application/octet-stream" if kind == "upload" else "application/json"
        headers = {**self._headers, "Content-Type": content}
        refusals: dict[str, ApiError] = {}
        failures: dict[str, Exception] = {}
        for round in range(patience.ROUNDS):
            time.sleep(patience.PAUSE * round)
            for url in list(self._urls):
                if body is not None and not isinstance(body, bytes):
                    headers["Content-Length"] = str(body.seek(0, os.SEEK_END))
                    body.seek(0)
                try:
                    data = body if body is None or isinstance(body, bytes) else silence.Upload(body)
                    response = self._send_to(url, Request(url + path, data, headers, method=method), kind, round)
                    if self._members:
                        self._members.learn(response.headers.get(HEADER))
                        self._urls = self._members.urls()
                    self._note_answer(url)
                    return response
                except HTTPError as error:
                    failures[url] = refusals[url] = _api_error(error)
                    if error.code == 401 and self._may_use_context and _contexts().get("current"):
                        self._may_use_context = False
                        self._connect(*_target())
                        return self._send_to_any(method, path, body, in_doubt)
                    if error.code in _TEMPORARY + _BUSY:
                        refusals[url].retry_after = patience.retry_after(error.headers.get("Retry-After", ""))
                    if not _is_local_fault(refusals[url]):
                        self._note_answer(url)
                        raise refusals[url] from None
                    is_unknown = error.code in (502, 504)
                except (OSError, HTTPException) as error:
                    # urllib wraps the errors that occur before the whole request is sent.
                    failures[url], is_unknown = error, not isinstance(error, URLError)
                if self._has_answered:
                    self._missed_at = time.monotonic()
                self._has_answered |= url in refusals and refusals[url].code != "not_meson"
                if is_unknown and kind not in ("read", "upload"):
                    in_doubt.add(url)
                    if not patience.may_repeat(kind, is_pending=_is_timeout(failures[url])):
                        if failures[url] is refusals.get(url):
                            refusals[url].retry_after = 0
                            raise refusals[url]
                        raise InDoubtError(f"cannot get the response of {url}: {failures[url]}\n{_IN_DOUBT}")
            is_foreign = all(isinstance(it, ApiError) and it.status not in _TEMPORARY for it in failures.values())
            is_late = kind != "upload" and time.monotonic() > end
            if is_foreign or is_late or any(it.retry_after for it in refusals.values()):
                break
        if refusals:
            raise max(refusals.values(), key=lambda it: (it.retry_after, it.code != "not_meson"))
        raise self._unreachable(failures)

    def _note_answer(self, url: str) -> None:
        self._has_answered = True
        # The next request goes to the same coordinator.
        self._urls = sorted(self._urls, key=lambda known: known != url)

    def _send_to(self, url: str, request: Request, kind: patience.Kind, round: int) -> HTTPResponse:
        """Sends a request to one coordinator. If no other one may get it afterwards, sends a probe first."""

        def send() -> HTTPResponse:
            response: HTTPResponse = self._opener.open(request, timeout=patience.TIMEOUT)
            return response

        def probe() -> None:
            try:
                self._opener.open(f"{url}/livez", timeout=patience.TIMEOUT).close()
            except (OSError, HTTPException) as error:
                if _is_timeout(error):
                    raise socket.timeout("timed out") from None

        watch = silence.Watch(self._opener, url, self._urls, round)
        may_leave = patience.may_repeat(kind, is_pending=True)
        try:
            if self._checks_listener:
                listener.check(url)
            if len(self._urls) > 1 and not may_leave:
                watch.send(probe)
        except OSError as error:
            raise URLError(error) from None
        upload = request.data if isinstance(request.data, silence.Upload) else None
        try:
            return watch.send(send, upload) if may_leave else send()
        finally:
            if upload:
                upload.close()

    def _unreachable(self, failures: dict[str, Exception]) -> OutageError:
        reasons = "; ".join(f"{url}: {getattr(failure, 'reason', failure)}" for url, failure in failures.items())
        if any(map(_is_timeout, failures.values())):
            return OutageError(f"no coordinator has answered in time ({reasons}); check MESON_URL, or try again")
        if self._has_answered:
            remedy = "the cluster has answered before, so check its coordinators and your network"
        elif _mesonctl():
            remedy = "start one with `mesonctl local start`, or set MESON_URL to the address of your cluster"
        elif self._is_default:
            remedy = (
                "no other cluster is configured, and this installation has no programs to start one; "
                "set MESON_URL and MESON_TOKEN for your cluster, or run the workflow here with local()"
            )
        else:
            remedy = "check your network, and the address in MESON_URL or in the saved context"
        return OutageError(f"cannot reach a coordinator ({reasons}); {remedy}")


def is_unavailable(error: MesonError) -> bool:
    """Returns whether the cluster has failed, and not the request. `mesonctl` then exits with 3."""
    if isinstance(error, ApiError):
        return error.status >= 500 or error.status in _BUSY or error.code == "not_meson"
    return isinstance(error, (OutageError, InDoubtError))


def _is_local_fault(error: ApiError) -> bool:
    """Returns whether another address may have a better answer."""
    return error.status in _TEMPORARY or error.code == "not_meson"


def _is_timeout(error: Exception) -> bool:
    # Before Python 3.10, these are different classes.
    return isinstance(getattr(error, "reason", error), (socket.timeout, TimeoutError))


def _with_line(error: ApiError | OutageError, line: str) -> MesonError:
    text = f"{error}\n{line}"
    return ApiError(error.status, error.code, text) if isinstance(error, ApiError) else OutageError(text)


def _print_wait(seconds: float, error: Exception, *more: str) -> None:
    reason = str(error).partition("\nhelp: ")[0]
    print(f"waiting up to {seconds:.0f} s: {reason}", *more, sep="\n", file=sys.stderr, flush=True)


def _mesonctl() -> str | None:
    """Returns the path of `mesonctl`. The wheel for macOS and Windows does not contain it."""
    import shutil
    import sysconfig

    folders = [sysconfig.get_path("scripts"), os.environ.get("PATH", os.defpath)]
    return shutil.which("mesonctl", path=os.pathsep.join(folders))


def _api_error(error: HTTPError) -> ApiError:
    try:
        detail = json.loads(error.read())["error"]
        problems = "".join(f"\n  - {problem}" for problem in detail.get("problems", []))
        remedy = f"\nhelp: {detail['remedy']}" if detail.get("remedy") else ""
        return ApiError(error.code, detail["code"], f"{detail['message']}{problems}{remedy}")
    except (ValueError, KeyError, TypeError, OSError, HTTPException):
        address = error.url.split("/v1/")[0]
        return ApiError(error.code, "not_meson", f"{address} is not a Meson coordinator: {error}; check MESON_URL")


def path(*parts: str) -> str:
    """Returns a path of the API. Ids can contain any character."""
    return "/v1/" + "/".join(quote(part, safe="") for part in parts)


def _cluster_of_step() -> tuple[None, list[str], str | None, str | None] | None:
    """Returns the same as `_target` in a step that names no other cluster."""
    urls = os.environ.get("MESON_CLUSTER_URL")
    if not urls or os.environ.get("MESON_URL") or os.environ.get("MESON_CONTEXT"):
        return None
    return None, urls.split(","), os.environ.get("MESON_CLUSTER_CA") or None, os.environ.get("MESON_TOKEN")


def _target() -> tuple[str | None, list[str], str | None, str | None]:
    """Returns the name of the context if one is used, the URLs, the CA certificate and the token of the cluster.

    The token and the certificate of a context are only sent to the URLs of that context, and to their members.
    """
    urls = os.environ.get("MESON_URL")
    if not urls:
        contexts = _contexts()
        name = os.environ.get("MESON_CONTEXT") or contexts.get("current")
        if name is not None:
            context = contexts.get("context", {}).get(name)
            if context is None:
                raise MesonError(
                    f"unknown context {name!r}; add it with `mesonctl context add {name} --url URL`, or set MESON_URL"
                )
            if not isinstance(context.get("urls"), list):
                remedy = 'write a list like urls = ["https://host:7070"]'
                raise MesonError(f"cannot use the context {name!r} in {_config_file('contexts.toml')}: {remedy}")
            return name, context["urls"], context.get("ca"), context.get("token")
    ca = os.environ.get("MESON_CA")
    try:
        certificate = open(ca, encoding="utf-8").read() if ca else None
    except OSError as error:
        raise MesonError(f"cannot read the CA certificate {ca}: {error.strerror}; correct MESON_CA") from None
    return None, (urls or _local_url()).split(","), certificate, os.environ.get("MESON_TOKEN")


def _local_url() -> str:
    """Returns the URL of `mesonctl local`, which has another port if the usual one belongs to another user."""
    return _local_file("url") or _LOCAL


def _local_file(name: str) -> str | None:
    data = os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")
    try:
        with open(os.path.join(data, "meson", "local", name), encoding="utf-8") as file:
            return file.read()
    except OSError:
        return None


def _config_file(name: str) -> str:
    return os.path.join(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "meson", name)


def _contexts() -> dict[str, Any]:
    """Reads the file of `mesonctl context`."""
    file = _config_file("contexts.toml")
    try:
        with open(file, "rb") as opened:
            content = opened.read()
        return toml.parse(content.decode(json.detect_encoding(content)), file)
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise MesonError(f"cannot read the saved contexts in {file}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise MesonError(f"cannot read {file}: it is not UTF-8 text; correct the file") from None


def _trust(ca: str | None) -> ssl.SSLContext:
    return _context(ca, os.environ.get("SSL_CERT_FILE"), os.environ.get("SSL_CERT_DIR"))


@lru_cache(maxsize=8)
def _context(ca: str | None, *variables: str | None) -> ssl.SSLContext:
    """Loading the authorities of the system takes longer than a request."""
    try:
        return ssl.create_default_context(cadata=ca)
    except (ssl.SSLError, ValueError):
        raise MesonError("cannot use the CA certificate; use a copy of the cluster's ca.pem") from None
