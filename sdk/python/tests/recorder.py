"""An HTTP server on loopback that records requests and refuses them. Tests use it as a proxy and as a target."""

from __future__ import annotations

import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Recorder(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        # Like "GET /path". A proxy gets the whole URL in place of the path.
        self.requests = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def as_proxy(self):
        """Returns the variables that make this server the proxy for all addresses."""
        upper = {"HTTP_PROXY": self.url, "HTTPS_PROXY": self.url, "ALL_PROXY": self.url, "NO_PROXY": ""}
        return {**upper, **{name.lower(): value for name, value in upper.items()}}

    def wait_for(self, part):
        deadline = time.monotonic() + 120
        while not any(part in request for request in self.requests):
            assert time.monotonic() < deadline, f"no request with {part} in {self.requests}"
            time.sleep(0.05)


class _Handler(BaseHTTPRequestHandler):
    def refuse(self):
        self.server.requests.append(f"{self.command} {self.path}")
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_error(403)

    do_CONNECT = do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = refuse

    def log_message(self, *_):
        pass
