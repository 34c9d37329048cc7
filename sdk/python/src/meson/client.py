"""Client of the HTTP API: docs/reference/http-api.md.

It finds the cluster in the same places as `mesonctl`: MESON_URL, MESON_CONTEXT, the current context, this machine.
In a step, the cluster of that step comes before the current context.
"""

from __future__ import annotations

import json
import os
import re
import ssl
import sys
import time
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import HTTPSHandler, Request, build_opener

from . import MesonError
from ._client import listener
from ._client.members import HEADER, Members
from ._client.proxy import RemoteProxyHandler

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from http.client import HTTPResponse
    from typing import Any, BinaryIO

_LOCAL = "http://127.0.0.1:7070"
# Seconds until a coordinator must respond.
_TIMEOUT = 30
# Rounds over all coordinators, and the pause between them. A leader election can take that long.
_ROUNDS = 4
_PAUSE = 0.25
# The coordinator cannot answer now, but another one may.
_TEMPORARY = (502, 503, 504)


class ApiError(MesonError):
    """An error of the cluster, with its own words."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(message)
        self.status = status
        # A stable name for programs.
        self.code = code


class Client:
    """Sends requests to the first coordinator that answers."""

    def __init__(self) -> None:
        own = _cluster_of_step()
        # Without a token, the cluster of a step may refuse what a context on its agent allows.
        self._may_use_context = bool(own and not os.environ.get("MESON_TOKEN"))
        self._connect(*(own or _target()))
        self._is_default: bool = self._is_default and not own
        # If the user has named no cluster, any user of this machine could listen at the URL.
        self._checks_listener = not (own or self._members or os.environ.get("MESON_URL"))

    def _connect(self, context: str | None, urls: list[str], ca: str | None, token: str | None) -> None:
        self._urls = [url.strip().rstrip("/") for url in urls]
        self._is_default = self._urls == [_local_url()]
        self._members = Members(_config_file(f"{context}.members"), urls) if context else None
        if self._members:
            self._urls = self._members.urls()
        self._headers = {"Authorization": f"Bearer {token.strip()}"} if token else {}
        self._opener = build_opener(RemoteProxyHandler(), HTTPSHandler(context=_trust(ca)))

    def start_if_needed(self) -> None:
        """Starts a coordinator on this machine if no cluster is configured, like `mesonctl run`."""
        import subprocess

        mesonctl = _mesonctl()
        if (
            mesonctl
            and self._is_default
            and not self._headers
            and (self._checks_listener or listener.is_free(self._urls[0]))
        ):
            # It prints its own errors. The next request fails then.
            subprocess.run([mesonctl, "local", "start"], stdout=subprocess.DEVNULL, check=False)
            self._urls = [_local_url()]

    def get(self, path: str, query: Mapping[str, object] | None = None) -> Any:
        return self._json(self.open("GET", path, query))

    def post(self, path: str, body: object) -> Any:
        """Sends a request that can be repeated without harm."""
        return self._json(self.open("POST", path, body=json.dumps(body).encode()))

    def put(self, path: str, body: object) -> Any:
        """Sends JSON, or bytes as they are."""
        return self._json(self.open("PUT", path, body=body if isinstance(body, bytes) else json.dumps(body).encode()))

    def put_file(self, digest: str, file: str, owner: str = "", **place: str) -> None:
        """Uploads a file for a run of `owner`. `place` can have its region and its residency."""
        query = {"bytes": os.path.getsize(file), **({"owner": owner} if owner else {}), **place}
        with open(file, "rb") as content:
            self.open("PUT", path("files", digest), query, content).close()

    def list(self, path: str) -> Iterator[dict[str, Any]]:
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

    def _json(self, response: HTTPResponse) -> Any:
        with response:
            text = response.read()
        return json.loads(text) if text else None

    def open(
        self, method: str, path: str, query: Mapping[str, object] | None = None, body: bytes | BinaryIO | None = None
    ) -> HTTPResponse:
        """Sends a request, and returns the response.

        Raises:
            ApiError: The cluster refuses the request.
            MesonError: No coordinator answers.
        """
        path = f"{path}?{urlencode(query)}" if query else path
        kind = "application/octet-stream" if path.startswith(("/v1/bundles/", "/v1/files/")) else "application/json"
        headers = {**self._headers, "Content-Type": kind}
        failures: dict[str, Exception] = {}
        for round in range(_ROUNDS):
            time.sleep(_PAUSE if round else 0)
            for url in list(self._urls):
                if body is not None and not isinstance(body, bytes):
                    headers["Content-Length"] = str(body.seek(0, os.SEEK_END))
                    body.seek(0)
                try:
                    if self._checks_listener:
                        listener.check(url)
                    response: HTTPResponse = self._opener.open(
                        Request(url + path, body, headers, method=method), timeout=_TIMEOUT
                    )
                    if self._members:
                        self._members.learn(response.headers.get(HEADER))
                        self._urls = self._members.urls()
                    # The next request goes to the same coordinator.
                    self._urls = sorted(self._urls, key=lambda known: known != url)
                    return response
                except HTTPError as error:
                    failures[url] = _api_error(error)
                    if error.code == 401 and self._may_use_context and _contexts().get("current"):
                        self._may_use_context = False
                        self._connect(*_target())
                        return self.open(method, path, None, body)
                    if error.code not in _TEMPORARY:
                        raise failures[url] from None
                except (OSError, HTTPException) as error:
                    failures[url] = error
        for failure in failures.values():
            if isinstance(failure, ApiError):
                raise failure
        reasons = "; ".join(f"{url}: {getattr(failure, 'reason', failure)}" for url, failure in failures.items())
        if _mesonctl():
            remedy = "start one with `mesonctl local start`, or set MESON_URL to the address of your cluster"
        elif self._is_default:
            remedy = (
                "no other cluster is configured, and this installation has no programs to start one; "
                "set MESON_URL and MESON_TOKEN for your cluster, or run the workflow here with local()"
            )
        else:
            remedy = "check your network, and the address in MESON_URL or in the saved context"
        raise MesonError(f"cannot reach a coordinator ({reasons}); {remedy}")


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
    except (ValueError, KeyError, TypeError):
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
        if name:
            context = contexts.get("context", {}).get(name)
            if context is None:
                raise MesonError(
                    f"unknown context {name!r}; add it with `mesonctl context add {name} --url URL`, or set MESON_URL"
                )
            return name, context["urls"], context.get("ca"), context.get("token")
    ca = os.environ.get("MESON_CA")
    try:
        certificate = open(ca, encoding="utf-8").read() if ca else None
    except OSError as error:
        raise MesonError(f"cannot read the CA certificate {ca}: {error.strerror}; correct MESON_CA") from None
    return None, (urls or _local_url()).split(","), certificate, os.environ.get("MESON_TOKEN")


def _local_url() -> str:
    """Returns the URL of `mesonctl local`, which has another port if the usual one belongs to another user."""
    data = os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")
    try:
        with open(os.path.join(data, "meson", "local", "url"), encoding="utf-8") as file:
            return file.read()
    except OSError:
        return _LOCAL


def _config_file(name: str) -> str:
    return os.path.join(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "meson", name)


def _contexts() -> dict[str, Any]:
    """Reads the file of `mesonctl context`."""
    file = _config_file("contexts.toml")
    try:
        with open(file, encoding="utf-8") as opened:
            text = opened.read()
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise MesonError(f"cannot read the saved contexts in {file}: {error.strerror}") from None
    try:
        return _toml(text)
    except ValueError:
        # The complete error could quote a line with a token.
        raise MesonError(f"cannot read the saved contexts in {file}; correct the file or delete it") from None


def _toml(text: str) -> dict[str, Any]:
    if sys.version_info >= (3, 11):
        import tomllib

        return tomllib.loads(text)
    return _toml_subset(text)


def _toml_subset(text: str) -> dict[str, Any]:
    """Reads what `mesonctl` writes: tables, texts and lists of texts."""
    result: dict[str, Any] = {}
    table = result
    for name, key, value in re.findall(r"""^\[(.+)\]$|^(\w+) = (\"{3}[^\0]*?\"{3}|'.*'|.*)$""", text, re.MULTILINE):
        if name:
            table = result
            for part in name.split("."):
                table = table.setdefault(part.strip("\"'"), {})
        elif value.startswith("'"):
            table[key] = value[1:-1]
        elif value.startswith('"""'):
            table[key] = value[3:-3].lstrip("\n")
        else:
            table[key] = json.loads(value)
    return result


def _trust(ca: str | None) -> ssl.SSLContext:
    try:
        return ssl.create_default_context(cadata=ca)
    except (ssl.SSLError, ValueError):
        raise MesonError("cannot use the CA certificate; use a copy of the cluster's ca.pem") from None
