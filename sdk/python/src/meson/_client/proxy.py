"""Keeps requests to this machine away from a proxy, as crates/http does for the programs."""

from __future__ import annotations

from ipaddress import ip_address
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, Request


class RemoteProxyHandler(ProxyHandler):
    """Uses the proxies of the environment, but only for other machines."""

    def proxy_open(self, req: Request, proxy: str, type: str) -> object:
        if is_loopback(urlsplit(req.full_url).hostname or ""):
            return None
        return super().proxy_open(req, proxy, type)


def is_loopback(host: str) -> bool:
    """Returns whether a name or an address means this machine."""
    try:
        address = ip_address(host)
    except ValueError:
        return host.rstrip(".").rpartition(".")[2] == "localhost"
    address = getattr(address, "ipv4_mapped", None) or address
    return address.is_loopback or address.is_unspecified
