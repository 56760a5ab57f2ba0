"""Follows each connection that a function tries to open, until it is seen to fail (invariant O10).

The audit event of a socket shows only the try. Its end is that of the frame that opens the
connection: a frame that raises has failed, and any other may have led to a send.
"""

import opcode
import socket
import sys
import traceback
from contextvars import ContextVar
from itertools import islice
from types import FrameType

from .evidence import package_of
from .scope import Attempt, Scope, current_scope, find_callers

# The connections whose sends raise an audit event.
AUDITED = frozenset({"http.client.HTTPConnection", "smtplib.SMTP"})
# Those whose sends only `sys.monitoring` shows, which needs Python 3.12.
_MONITORED = frozenset(
    {
        *("httpcore.HTTPConnection", "httpcore.AsyncHTTPConnection"),
        *("httpcore2.HTTPConnection", "httpcore2.AsyncHTTPConnection"),
    }
)
OBSERVED = AUDITED | _MONITORED
_TUNNELS = ("TunnelHTTPConnection", "AsyncTunnelHTTPConnection")  # of httpcore

_CONNECT_METHODS = ("connect", "_connect", "_new_conn")
_TUNNEL_METHODS = ("handle_request", "handle_async_request")
# These return only with a connected socket, whatever library then writes to it.
_SOCKET_OPENERS = {
    *(("socket", "create_connection"), ("gevent", "create_connection")),
    *(("asyncio", "sock_connect"), ("trio", "connect")),
}
OPENER_NAMES = frozenset(
    {*_CONNECT_METHODS, *_TUNNEL_METHODS, "__init__", "_create_connection"}
    | {name for _, name in _SOCKET_OPENERS}
)
_RETURNS = {opcode.opmap.get(name) for name in ("RETURN_VALUE", "RETURN_CONST")}
_TUNNEL_DEPTH = 10  # frames, from the exchange with the proxy up to the method that starts it
_WRITE_DEPTH = 8  # frames, from a write up to the method that starts the request

# An async transport connects its sockets in tasks, whose stacks do not show it.
_transport: ContextVar[Attempt | None] = ContextVar("effectd_transport", default=None)
is_monitored = False  # whether `on_failure` is called


def connection_of(frame: FrameType, kinds: frozenset[str] = OBSERVED) -> object:
    """Return the connection that `frame` establishes, or None unless it is one of `kinds`."""
    name = frame.f_code.co_name
    if _is_httpcore_tunnel(frame):
        return frame.f_locals["self"] if kinds & _MONITORED else None
    # smtplib raises for a greeting only after `connect` has returned.
    if name not in _CONNECT_METHODS and (name, package_of(frame)) != ("__init__", "smtplib"):
        return None
    connection = frame.f_locals.get("self")
    names = {f"{base.__module__}.{base.__name__}" for base in type(connection).__mro__}
    if "urllib3.http2.connection.HTTP2Connection" in names:  # it bypasses its base's `send`
        return None
    return connection if names & kinds else None


def is_tunneling(frame: FrameType) -> bool:
    """Report whether `frame` is a part of a CONNECT, which precedes the request."""
    return any(
        _is_httpcore_tunnel(f)
        or (f.f_code.co_name == "_tunnel" and package_of(f) in ("http", "urllib3"))
        or (package_of(f), f.f_code.co_name) == ("aiohttp", "_create_proxy_connection")
        for f, _ in islice(traceback.walk_stack(frame), _TUNNEL_DEPTH)
    )


def _is_httpcore_tunnel(frame: FrameType) -> bool:
    if frame.f_code.co_name not in _TUNNEL_METHODS or package_of(frame) != "httpcore":
        return False
    tunnel = frame.f_locals.get("self")
    return type(tunnel).__name__ in _TUNNELS and not getattr(tunnel, "_connected", True)


def begins_request(sender: FrameType, data: object) -> bool:
    """Report whether an audited write is the head of an HTTP request, or the start of a mail."""
    return any(
        (package_of(f), f.f_code.co_name) == ("smtplib", "mail")
        or (f.f_code.co_name == "_send_output" and f.f_locals.get("msg") is data)
        for f, _ in islice(traceback.walk_stack(sender), _WRITE_DEPTH)
    )


def on_transport(frame: FrameType) -> None:
    """A monitored transport begins to connect in `frame`."""
    attempt = Attempt(is_delegated=not current_scope(), is_monitored=True)
    scopes = [scope for scope in find_callers() if not _is_in_transport(scope)]
    for scope in scopes:
        scope.attempts[frame] = attempt
    if scopes:
        _transport.set(attempt)


def on_socket(caller: FrameType, sock: socket.socket) -> None:
    """`caller` connects a socket."""
    if sock.type == socket.SOCK_DGRAM:
        return
    scopes = [scope for scope in find_callers() if not _is_in_transport(scope)]
    if not scopes:
        return
    stack = [frame for frame, _ in traceback.walk_stack(caller)]
    transports = [f for f in stack if connection_of(f, AUDITED) is not None]
    openers = [f for f in stack if (package_of(f), f.f_code.co_name) in _SOCKET_OPENERS]
    attempt = Attempt(is_delegated=not current_scope())
    for scope in scopes:
        if transports:
            attempt.connection_id = id(connection_of(transports[-1]))
            scope.attempts[transports[-1]] = attempt
        elif openers:
            attempt.socket = sock
            scope.attempts[openers[0]] = attempt
        else:
            site = (caller.f_code, caller.f_lasti)
            _count(scope, scope.attempts.pop(site, None))  # an error shows only the last try
            scope.attempts[site] = attempt


def on_failure(frame: FrameType) -> None:
    for scope in find_callers():
        scope.attempts.pop(frame, None)


def count_established(scope: Scope) -> None:
    """Release the frames that have returned, because they keep their variables alive."""
    for opener in list(scope.attempts):
        if isinstance(opener, FrameType) and _has_returned(opener):
            _count(scope, scope.attempts.pop(opener, None))


def count_remaining(scope: Scope, roots: list[BaseException]) -> None:
    """After the function has ended with `roots`, count each try that was not seen to fail."""
    for root in roots:
        last = root.__traceback__
        while last and last.tb_next:
            last = last.tb_next
        if last and isinstance(root, OSError):
            scope.attempts.pop((last.tb_frame.f_code, last.tb_lasti), None)
    while scope.attempts:
        opener, attempt = scope.attempts.popitem()
        if is_monitored or not isinstance(opener, FrameType) or not _has_raised(opener, attempt):
            _count(scope, attempt)


def _is_in_transport(scope: Scope) -> bool:
    count_established(scope)
    return _transport.get() in list(scope.attempts.values())


def _count(scope: Scope, attempt: Attempt | None) -> None:
    if not attempt:
        return
    scope.mark_sent(attempt.is_delegated)
    if not attempt.is_monitored:
        scope.requests += 1
    if attempt.connection_id:
        scope.unused.add(attempt.connection_id)


def _has_returned(frame: FrameType) -> bool:
    return frame.f_code.co_code[frame.f_lasti] in _RETURNS


def _has_raised(frame: FrameType, attempt: Attempt) -> bool:
    """Without `sys.monitoring`, a frame has raised if it has ended elsewhere than at a return."""
    if attempt.socket and attempt.socket.fileno() != -1:  # a suspended coroutine is on no stack
        return False
    stacks = map(traceback.walk_stack, sys._current_frames().values())
    return all(f is not frame for stack in stacks for f, _ in stack) and not _has_returned(frame)
