"""Finds the user that listens on a port of this machine. crates/http/src/listener.rs has the same rules."""

from __future__ import annotations

import os
import re
import socket
import struct
import sys
from contextlib import suppress

from .. import MesonError

# The user in cluster-config/systemd/mesond.service. Only root can create it.
_SERVICE_USER = "meson"
_LISTEN = b"0A"
# Listeners come first. With short reads, the kernel does not go through all connections.
_READ_BYTES = 128


def check(url: str) -> None:
    """Accepts a listener of this user, of root, or of the service of Meson. It gets no data.

    Raises:
        MesonError: Another user may listen at the URL.
        OSError: No program listens there.
    """
    # Other systems have no coordinators, and no such table.
    if sys.platform != "linux":
        return
    user = None
    if found := re.fullmatch(r"http://(127\.[\d.]+):(\d+)", url):
        address = found[1], int(found[2])
        if (user := _user_at(*address)) is None:
            socket.create_connection(address, timeout=1).close()
            # It may have started just now.
            user = _user_at(*address)
    if user is None:
        problem = "the kernel does not report which user listens there"
    elif user in (0, os.geteuid()) or _name(user) == _SERVICE_USER:
        return
    else:
        problem = f"it belongs to the user {_name(user)}; start your own coordinator with `mesonctl local start`"
    raise MesonError(f"cannot use {url}: {problem}; if you trust this address, set MESON_URL={url}")


def is_free(url: str) -> bool:
    """Returns whether no program listens at the URL."""
    try:
        check(url)
    except (MesonError, OSError) as error:
        return isinstance(error, OSError)
    return False


def _name(user: int) -> str:
    import pwd

    try:
        return pwd.getpwuid(user).pw_name
    except KeyError:
        return str(user)


def _user_at(host: str, port: int) -> int | None:
    """Tries the sockets that can get a connection: https://docs.kernel.org/networking/proc_net_tcp.html."""
    exact = socket.inet_aton(host)
    mapped = bytes(10) + b"\xff\xff" + exact
    for table, ip in [("tcp", exact), ("tcp6", mapped), ("tcp", bytes(4)), ("tcp6", bytes(16))]:
        wanted = b"".join(b"%08X" % word for (word,) in struct.iter_unpack("=I", ip)) + b":%04X" % port
        with suppress(OSError), open(f"/proc/net/{table}", "rb", _READ_BYTES) as lines:
            for fields in map(bytes.split, lines):
                if (fields[1], fields[3]) == (wanted, _LISTEN):
                    return int(fields[7])
    return None
