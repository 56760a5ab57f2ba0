"""Notices a request that may have acted, although a retry then hides its failure (invariant O2).

These hooks run inside foreign code. They keep flags and counts, and read only the status, and a
request's method and path.
"""

import re
import sys
import traceback
from contextlib import suppress
from itertools import islice
from types import CodeType, FrameType
from typing import Any

from . import connections
from .evidence import Evidence, frames_of, is_method, is_refusal, package_of
from .scope import Scope, active, current_scope, find_callers

_PACKAGES = ("http", "urllib3", "httpcore", "aiohttp", "smtplib")
# These identify httpcore and aiohttp under another name.
_TRANSPORTS = frozenset(
    {
        *("ConnectionPool.handle_request", "AsyncConnectionPool.handle_async_request"),
        "TCPConnector._create_connection",
    }
)

# These return a response, or its status line.
STATUS_READERS = frozenset(
    {
        "HTTPResponse._read_status",  # http.client
        *("HTTP11Connection.handle_request", "AsyncHTTP11Connection.handle_async_request"),
        *("HTTP2Connection.handle_request", "AsyncHTTP2Connection.handle_async_request"),
        "ClientResponse.start",  # aiohttp
    }
)
# These raise if a response is lost or cut off.
READERS = STATUS_READERS | {
    *("HTTPResponse.begin", "HTTPResponse.read", "HTTPResponse.read_chunked"),
    *("PoolByteStream.__iter__", "PoolByteStream.__aiter__"),  # httpcore
    *("ClientResponse.read", "StreamReader.read"),  # aiohttp
    "SMTP.data",
}
# The caller stops reading, a pool chooses another connection, or a mail is refused.
_HARMLESS = ("GeneratorExit", "ConnectionNotAvailable", "SMTPDataError")

_READ_METHODS = ("GET", "HEAD", "OPTIONS", "CONNECT")
_TOKEN_PATH = re.compile(r"[^?]*[/_]token/?(\?|$)")  # at which an SDK renews its OAuth token
_REQUEST_DEPTH = 8  # frames, from a reader up to one that has the request


def hides_retries(kind: type) -> bool:
    """Report whether `kind` belongs to an SDK whose errors do not show its earlier tries."""
    return any(base.__name__ == "StripeError" for base in kind.__mro__)


def comes_from_transport(evidence: Evidence) -> bool:
    """Report whether an error has passed through a library whose sends can be observed."""
    frames = [frame for link in evidence.links for frame in frames_of(link)]
    return any(package_of(f) in _PACKAGES or is_method(f, _TRANSPORTS) for f in frames)


def has_other_request(evidence: Evidence, scope: Scope) -> bool:
    """Report whether there were several requests, of which one was not seen to be refused.

    Requests can overlap, so their order does not show which of them the error describes.
    """
    if scope.requests > 1:
        return scope.requests > scope.refusals
    if connections.is_monitored or not scope.requests:
        return False
    return any(map(_has_reused_connection, evidence.links))


def has_other_write(evidence: Evidence, scope: Scope) -> bool:
    """Report whether the service may have accepted a write that the error cannot be about.

    A lone one can be refused in its body. The replies to mails are not observed, so all count.
    """
    if scope.writes and evidence.statuses:
        return True
    return scope.writes + scope.mails > (0 if scope.has_other_refusal else 1)


def _has_reused_connection(error: Any) -> bool:
    """Without `sys.monitoring`, only its response shows that httpx has used a connection before."""
    with suppress(Exception):  # a property of a foreign class can raise
        stream = error.response.stream._stream._httpcore_stream._stream
        return bool(stream._connection._request_count > 1)
    return False


def on_request(sender: FrameType) -> None:
    """A call that only waits for some thread may miss the response, so it gets no request."""
    if _has_write_method(sender):
        for scope in find_callers(includes_waiting=False):
            scope.unanswered_writes += 1


def _end_request(reader: FrameType) -> None:
    if _has_write_method(reader):
        for scope in find_callers(includes_waiting=False):
            scope.unanswered_writes = max(0, scope.unanswered_writes - 1)  # a send can be invisible


def _has_write_method(frame: FrameType) -> bool:
    """Unlike the path, the method is known both to the sender and to the reader."""
    owner = frame.f_locals.get("self")
    with suppress(Exception):
        method = getattr(owner, "_method", None) or getattr(owner, "method", None)
        return (method or _find_request(frame)[0]).upper() not in _READ_METHODS
    return True


def on_return(_code: CodeType, _offset: int, value: object) -> None:
    on_response(sys._getframe(1), value)


def on_response(reader: FrameType, response: object) -> None:
    status, scopes = _read_status(response), find_callers()
    if status < 200 or not scopes or not _reads_response(reader):
        return
    is_write = _is_write(reader)
    # In another package, or without the context, the request may not have been counted.
    is_counted = package_of(reader) in _PACKAGES and current_scope()
    is_open = status >= 300 and not is_refusal(status)
    for scope in scopes:
        scope.mark_sent(is_delegated=not current_scope())  # a wrapper has not seen it leave
        scope.last_status = status
        if is_write:
            scope.last_write_status = status
            scope.write_statuses.add(status)
        if is_open and not scope.open_status:
            scope.open_status = status
        if is_refusal(status):
            scope.refusals += bool(is_counted)
            scope.has_other_refusal |= is_write or scope.writes + scope.mails > 0
        elif is_write and status < 300:
            scope.writes += 1
            scope.replacing_redirect = 0
        elif is_write and status in (301, 302) and current_scope():
            scope.replacing_redirect = status
    _end_request(reader)
    if is_open:
        _mark_open_request()


def _is_write(reader: FrameType) -> bool:
    """Report whether a request can change something. One that cannot be examined can."""
    with suppress(Exception):
        method, path = _find_request(reader)
        return method.upper() not in _READ_METHODS and not _TOKEN_PATH.match(path)
    return True


def _find_request(reader: FrameType) -> tuple[str, str]:
    """Return the method, and the path if it is known."""
    owner = reader.f_locals["self"]
    if hasattr(owner, "request_info"):  # aiohttp
        return owner.method, owner.url.path
    callers = [frame for frame, _ in islice(traceback.walk_stack(reader), _REQUEST_DEPTH)]
    if not hasattr(owner, "_method"):  # httpcore
        request = next(f.f_locals["request"] for f in callers if "request" in f.f_locals)
        return request.method.decode(), request.url.target.decode()
    for frame in callers:
        match package_of(frame), frame.f_code.co_name:
            case "urllib3", "_make_request":
                return owner._method, frame.f_locals["url"]
            case "urllib", "do_open":
                return owner._method, frame.f_locals["req"].selector
    return owner._method, ""


def on_failure(reader: FrameType, error: BaseException) -> None:
    if active and type(error).__name__ not in _HARMLESS and _reads_response(reader):
        _mark_open_request()
    # Only a wrapper's frame lacks the name of its reader.
    is_status_reader = not connections.is_monitored or _name_of(reader) in STATUS_READERS
    if active and is_status_reader and _reads_response(reader):
        _end_request(reader)


def _name_of(reader: FrameType) -> str:
    return getattr(reader.f_code, "co_qualname", "")


def _reads_response(reader: FrameType) -> bool:
    """A reader in an unknown package counts, because it may be a fork or a vendored copy."""
    if _name_of(reader) == "StreamReader.read":
        return hasattr(type(reader.f_locals.get("self")), "readany")  # only aiohttp's has it
    return not connections.is_tunneling(reader)


def _read_status(response: object) -> int:
    """In the tuple of http.client, the status is the second item."""
    status = response[1] if isinstance(response, tuple) else getattr(response, "status", None)
    return status if isinstance(status, int) else 0


def _mark_open_request() -> None:
    for scope in find_callers():
        scope.mark_sent(is_delegated=not current_scope())
        scope.has_open_request = True
