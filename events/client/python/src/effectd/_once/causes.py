"""Finds an error's root causes, and decides whether they prove that a call never connected."""

import opcode
import socket
import ssl
from collections.abc import Iterator
from typing import TypeAlias

from .codes import is_connect_rpc
from .connections import connection_of
from .evidence import (
    NOT_CONNECTED,
    Evidence,
    find_wrapped,
    frames_of,
    is_cancellation,
    is_method,
    package_of,
)
from .scope import Scope

_Chain: TypeAlias = list[BaseException]  # from the outermost wrapper to a root cause

_REJECTED = (ConnectionRefusedError, socket.gaierror, ssl.SSLCertVerificationError)
_NETWORK_PACKAGES = ("http", "urllib3", "httpcore", "h11", "anyio", "trio")
_CONNECTION_ERRORS = (
    *("URLError", "MaxRetryError", "ProxyError", "SSLError", "SMTPConnectError"),
    *("ClientConnectorCertificateError", "ClientConnectorSSLError"),
)
# These also find the connections of an untested fork, which may have sent without being seen.
_CONNECTORS = frozenset(
    {"HTTPConnection._connect", "AsyncHTTPConnection._connect", "HTTPConnection._new_conn"}
)
# One of these methods distinguishes such a connection from an application's class of the same name.
_SENDERS = ("handle_request", "handle_async_request", "putrequest")


class Causes:
    """The root causes of an exception. A group has several. `earlier` preceded the call."""

    def __init__(self, error: BaseException, earlier: BaseException | None) -> None:
        self._earlier = earlier
        self._chains = list(self._extend([error]))
        self._links = [link for chain in self._chains for link in chain]
        self.roots = [chain[-1] for chain in self._chains]

    @property
    def has_connection_error(self) -> bool:
        return any(map(_is_connect_failure, self._chains)) or any(
            _is_connection_class(type(link)) for link in self._links
        )

    @property
    def has_connection(self) -> bool:
        """Whether a transport that can be observed was connecting."""
        return bool(_find_connections(self._links))

    def has_unwatched_connection(self, scope: Scope) -> bool:
        if any(type(link).__name__.endswith("RemoteTraceback") for link in self._links):
            return True  # the error comes from another process, without its frames
        frames = [frame for link in self._links for frame in frames_of(link)]
        owners = [f.f_locals["self"] for f in frames if is_method(f, _CONNECTORS)]
        connections = [o for o in owners if any(hasattr(type(o), name) for name in _SENDERS)]
        return any(id(c) not in scope.watched for c in connections + _find_connections(self._links))

    def are_watched_failures(self, scope: Scope) -> bool:
        """Report whether each root cause is a failure to connect that `scope` has watched."""
        return (
            all(_is_connect_failure(chain) and _find_connections(chain) for chain in self._chains)
            and not self.has_unwatched_connection(scope)
            and all(self._is_harmless(link.__context__, scope) for link in self._links)
        )

    def _is_harmless(self, handled: BaseException | None, scope: Scope) -> bool:
        """An error that was being handled may be that of an earlier, unobserved request."""
        if handled is None or not self._is_new(handled, self._links):
            return True
        if not Evidence(handled, self._earlier).may_have_acted:
            return True
        return Causes(handled, self._earlier).are_watched_failures(scope)

    def _is_new(self, error: BaseException, known: _Chain) -> bool:
        return not is_cancellation(error) and all(error is not k for k in (self._earlier, *known))

    def _extend(self, chain: _Chain) -> Iterator[_Chain]:
        link = chain[-1]
        wrapped = [item for item in find_wrapped(link) if isinstance(item, BaseException)]
        if not wrapped and link.__context__ is not None and _replaces_context(link):
            wrapped = [link.__context__]
        causes = {id(cause): cause for cause in wrapped if self._is_new(cause, chain)}
        if not causes:
            yield chain
        for cause in causes.values():
            yield from self._extend([*chain, cause])


def may_wrap_connection_error(evidence: Evidence) -> bool:
    """An error that was only being handled may be the cause, unless a service has answered."""
    return not evidence.statuses and any(_is_connection_class(type(e)) for e in evidence.links)


def covers_connection_error(kind: type) -> bool:
    """Report whether listing `kind` lists a failure to connect."""
    if _is_connection_class(kind):
        return True
    # ValueError is a base of a certificate's error, but nobody lists it for that.
    subclasses: list[type] = [] if kind.__module__ == "builtins" else kind.__subclasses__()
    return any(map(covers_connection_error, subclasses))


def _is_connection_class(kind: type) -> bool:
    if is_connect_rpc(kind):
        return False
    if issubclass(kind, _REJECTED) or kind.__name__ in _CONNECTION_ERRORS:
        return True
    # curl has one class, which counts only for a failure to connect.
    return any(
        NOT_CONNECTED.fullmatch(b.__name__) or b.__module__ == "pycurl" for b in kind.__mro__
    )


def _is_connect_failure(chain: _Chain) -> bool:
    root = chain[-1]
    if isinstance(root, _REJECTED) or type(root).__name__ == "CertificateError":  # of urllib3
        return True
    # Any other error of the network can also end a connection that is in use.
    is_network_error = isinstance(root, OSError) or package_of(type(root)) in _NETWORK_PACKAGES
    return is_network_error and bool(_find_connections(chain))


def _find_connections(links: _Chain) -> list[object]:
    found = [connection_of(frame) for link in links for frame in frames_of(link)]
    return [connection for connection in found if connection is not None]


def _replaces_context(error: BaseException) -> bool:
    """Report whether a handler raised `error` itself, as opposed to a fallback that failed."""
    last, handlers = error.__traceback__, frames_of(error.__context__)
    while last and last.tb_next:
        last = last.tb_next
    if not last or not handlers or package_of(last.tb_frame) != package_of(handlers[0]):
        return False
    return last.tb_frame.f_code.co_code[last.tb_lasti] == opcode.opmap["RAISE_VARARGS"]
