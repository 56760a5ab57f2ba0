"""Sends a request over a connection that is kept for later calls (invariant O7).

Requests use `http.client` unless they need a proxy. That takes less CPU time than httpx, and the
mocks with which tests intercept httpx, such as respx and pytest-httpx, do not see them.
"""

import atexit
import functools
import http.client
import os
import ssl
import urllib.request
from collections import defaultdict, deque
from contextlib import suppress
from typing import Any, TypeAlias
from urllib.parse import urlsplit

import httpx

from .._deadline import monotonic
from .._http import REQUEST_ID, TLS_CA, Endpoint, Misconfigured, Send, create_tls

MAX_IDLE = 32
MAX_IDLE_TIME = 5.0  # seconds; a firewall may drop an older connection without notice
_READ_HEADERS = ("Effectd-Error", REQUEST_ID)
_AGENT = {"User-Agent": "effectd-python"}  # some gateways reject a request without one


class _Direct:
    def __init__(self, url: httpx.URL) -> None:
        host = url.raw_host.decode()
        self._http = (
            http.client.HTTPSConnection(host, url.port or 443, context=_get_tls())
            if url.scheme == "https"
            else http.client.HTTPConnection(host, url.port or 80)
        )
        self._used_at = 0.0

    def post(
        self, url: str, content: bytes, headers: dict[str, str], timeout: httpx.Timeout, **_: Any
    ) -> httpx.Response:
        """Like the method of httpx, whose exceptions tell whether the request may have arrived."""
        try:
            if not self._is_open():
                self._http.close()
                self._http.timeout = timeout.connect
                self._http.connect()
        except OSError as error:
            raise httpx.ConnectError(str(error)) from error
        try:
            self._http.sock.settimeout(timeout.read)
            self._http.request("POST", urlsplit(url).path, content, {**_AGENT, **headers})
            with self._http.getresponse() as response:
                body = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise httpx.ReadError(str(error)) from error
        self._used_at = monotonic()
        kept = [(n.encode(), response.getheader(n, "").encode()) for n in _READ_HEADERS]
        return httpx.Response(response.status, headers=kept, content=body)

    def _is_open(self) -> bool:
        if self._http.sock is None or monotonic() - self._used_at > MAX_IDLE_TIME:
            return False
        try:
            self._http.sock.settimeout(0)
            self._http.sock.recv(1)
        except OSError as error:  # an open connection has nothing to read
            return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        return False

    def close(self) -> None:
        self._http.close()


_Connection: TypeAlias = _Direct | httpx.Client

# A connection serves one request at a time. So no lock is shared, and an interrupted request cannot
# damage another one. The key has the process ID, because uWSGI forks without Python's hooks.
_idle: defaultdict[tuple[int, str], deque[_Connection]] = defaultdict(deque)


def post(endpoint: Endpoint, send: Send) -> httpx.Response:
    """Raises the exceptions of httpx, or Misconfigured."""
    address = (os.getpid(), str(endpoint.url))
    if address not in _idle:
        _close_idle()  # the process is new, the node has moved, or each test has its own
    idle = _idle[address]
    try:
        connection = idle.pop()
    except IndexError:
        connection = _create(endpoint)
    try:
        options = endpoint.post_options(send)
        timeout = options.pop("timeout")
        limits = httpx.Timeout(timeout, connect=min(timeout, send.connect_time))
        response = connection.post(**options, timeout=limits)
    except BaseException:
        connection.close()
        raise
    if len(idle) < MAX_IDLE:
        idle.append(connection)
    else:
        connection.close()
    return response


def _create(endpoint: Endpoint) -> _Connection:
    try:
        if not _may_need_proxy(endpoint):
            return _Direct(endpoint.url)
        is_tls = endpoint.url.scheme == "https"
        return httpx.Client(verify=_get_tls() if is_tls else endpoint.load_tls())
    except OSError as error:
        raise Misconfigured(f"load the certificates: {error}") from error
    except (ImportError, ValueError) as error:
        raise Misconfigured(f"use the proxy in the environment: {error}") from error


def _may_need_proxy(endpoint: Endpoint) -> bool:
    if endpoint.is_loopback:  # the token must not leave the machine (invariant P5)
        return False
    proxies = urllib.request.getproxies()
    if not proxies.keys() & {endpoint.url.scheme, "all"}:
        return False
    return not urllib.request.proxy_bypass(endpoint.url.netloc.decode())


def _get_tls() -> ssl.SSLContext:
    return _load_tls(os.getpid(), os.environ.get(TLS_CA))


@functools.cache
def _load_tls(pid: int, ca_file: str | None) -> ssl.SSLContext:
    """A forked child needs its own context, because gevent may have patched `ssl` since."""
    return create_tls(ca_file)


@atexit.register
def _close_idle() -> None:
    """Close this process's descriptors, which leaves the connections of a parent open."""
    for address in list(_idle):
        idle = _idle.pop(address, deque())
        with suppress(IndexError):  # another thread may take the last one
            while True:
                idle.pop().close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_idle)
