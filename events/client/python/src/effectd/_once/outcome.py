"""Decides what a function's exception proves (invariant O2)."""

from collections.abc import Iterable
from concurrent.futures import TimeoutError as FutureTimeout
from typing import NamedTuple, TypeAlias

import httpx

from .._errors import Declined, InvalidType, NotConnected, NothingDone
from . import responses
from .causes import Causes, covers_connection_error, may_wrap_connection_error
from .evidence import INTERRUPTED, NOT_CONNECTED, Evidence, package_of
from .scope import Scope

ErrorTypes: TypeAlias = type[Exception] | Iterable[type[Exception]]

# These can be raised after the service has received the request.
_INCONCLUSIVE = (
    ConnectionResetError,
    TimeoutError,
    FutureTimeout,
    httpx.ReadError,
    httpx.ReadTimeout,
    httpx.RemoteProtocolError,
)
_NOT_FINAL = {401, 403, 429}  # the service has not considered the action
_REDIRECTS = (301, 302, 303, 307, 308)


class Verdict(NamedTuple):
    outcome: str
    is_not_connected: bool = False
    doubt: str = ""  # why a claim or a listed error does not count


_SENT = Verdict("unknown", doubt="the function had already sent something, or opened a connection")
_SEVERAL = Verdict("unknown", doubt="the function had also made another request or connection")
_WRITE = Verdict(
    "unknown", doubt="the function had made another request, which the service may have accepted"
)
_CONTRADICTED = Verdict("unknown", doubt="an error behind it shows that the service may have acted")
_DELEGATED = Verdict(
    "unknown", doubt="another thread or process may have sent something for the function"
)
_UNLISTED = Verdict(
    "unknown",
    doubt="a failure to connect can follow a try that acted; if the function makes one request, "
    "list effectd.NotConnected in nothing_done",
)
_UNWATCHED = Verdict(
    "unknown",
    doubt="the function's sends could not be observed; that needs a supported HTTP or mail "
    "library, a thread with the call's context, and Python 3.12 for httpx",
)


class ErrorRules:
    """The exception classes that the options `nothing_done` and `declined` list."""

    def __init__(self, nothing_done: ErrorTypes, declined: ErrorTypes) -> None:
        listed = _check_classes("nothing_done", nothing_done)
        self.lists_not_connected = NotConnected in listed
        self._nothing_done = tuple(kind for kind in listed if kind is not NotConnected)
        self._declined = _check_classes("declined", declined)
        if NotConnected in self._declined:
            raise InvalidType("declined", "NotConnected is not a decline; list it in nothing_done")
        self._trusts_connection_errors = self.lists_not_connected or any(
            covers_connection_error(kind) or responses.hides_retries(kind)
            for kind in listed + self._declined
        )

    def judge(self, error: Exception, evidence: Evidence, causes: Causes, scope: Scope) -> Verdict:
        """Return the outcome that `error` proves."""
        if isinstance(error, Declined | NothingDone):
            return self._judge_claim(error, evidence, causes, scope)
        outcome = self._judge_class(error, evidence)
        if outcome == "unknown":
            depends_on_sends = self.lists_not_connected and causes.has_connection_error
        else:
            depends_on_sends = causes.has_connection_error or may_wrap_connection_error(evidence)
        if not depends_on_sends:
            return self._judge_response(outcome, evidence, scope)
        if scope.has_sent:
            return _SENT
        if scope.may_have_sent or scope.has_unfinished_future:
            return _DELEGATED
        if self.lists_not_connected and causes.are_watched_failures(scope):
            return Verdict("no_effect", is_not_connected=True)
        if not self._trusts_connection_errors and responses.comes_from_transport(evidence):
            return _UNLISTED
        if causes.has_unwatched_connection(scope):
            return _UNWATCHED
        if outcome == "unknown" and not causes.has_connection:
            return _UNWATCHED
        return Verdict(outcome)

    def _judge_claim(
        self, error: Exception, evidence: Evidence, causes: Causes, scope: Scope
    ) -> Verdict:
        """The function's own statement needs no observation, but must not contradict one."""
        if evidence.may_have_acted:
            return _doubt_open_request(scope) or _CONTRADICTED
        if isinstance(error, Declined) and (verdict := _doubt_decline(evidence, scope)):
            return verdict
        if causes.has_connection_error and (scope.has_sent or scope.may_have_sent):
            return _SENT
        outcome = "failed" if isinstance(error, Declined) else "no_effect"
        return self._judge_response(outcome, evidence, scope)

    def _judge_response(self, outcome: str, evidence: Evidence, scope: Scope) -> Verdict:
        if outcome == "unknown":
            return Verdict(outcome)
        if verdict := _doubt_open_request(scope):
            return verdict
        if scope.has_unfinished_future:
            return _DELEGATED
        # The refusal of a receipt proves nothing about the payment before it.
        if self.lists_not_connected and responses.has_other_request(evidence, scope):
            return _SEVERAL
        return _WRITE if responses.has_other_write(evidence, scope) else Verdict(outcome)

    def _judge_class(self, error: Exception, evidence: Evidence) -> str:
        # A listed class may also cover, or wrap, a timeout or a server's error.
        if evidence.may_have_acted:
            return "unknown"
        if type(error) in self._declined and not evidence.statuses & _NOT_FINAL:
            return "failed"
        return "no_effect" if isinstance(error, self._nothing_done) else "unknown"


def _doubt_open_request(scope: Scope) -> Verdict | None:
    if not scope.has_open_request:
        return None
    doubt = "the response to a request was lost or cut off"
    if scope.open_status in _REDIRECTS:
        doubt = (
            f"a request was redirected with status {scope.open_status}, which can follow an "
            "action; use the final address"
        )
    elif scope.open_status:
        doubt = f"a request got the status {scope.open_status}, which can follow an action"
    return Verdict("unknown", doubt=doubt)


def _doubt_decline(evidence: Evidence, scope: Scope) -> Verdict | None:
    """A decline is about the last write, or else about the last request."""
    statuses = {*evidence.statuses, scope.last_write_status or scope.last_status} & _NOT_FINAL
    if not statuses:
        return None
    return Verdict("unknown", doubt=f"the status {min(statuses)} is never a decline")


def has_never_connected(causes: Causes, scope: Scope) -> bool:
    """Report whether the error is one for which a listed NotConnected frees the key."""
    may_have_sent = scope.has_sent or scope.may_have_sent or scope.has_unfinished_future
    return not may_have_sent and causes.has_connection_error and causes.are_watched_failures(scope)


def _check_classes(option: str, given: ErrorTypes) -> tuple[type[Exception], ...]:
    kinds = tuple(given) if isinstance(given, Iterable) else (given,)
    for kind in kinds:
        if not isinstance(kind, type) or not issubclass(kind, Exception):
            raise InvalidType(option, f"{kind!r} is not a subclass of Exception")
        if NOT_CONNECTED.fullmatch(kind.__name__):
            continue
        if INTERRUPTED.search(kind.__name__) or _covers_inconclusive(kind):
            raise InvalidType(
                option,
                f"{kind.__name__} can be raised after the service has acted; "
                "list only errors that prove that it has not",
            )
    return kinds


def _covers_inconclusive(kind: type) -> bool:
    if package_of(kind) == "httpx":  # a fork has its own classes
        kind = getattr(httpx, kind.__name__, kind)
    return any(issubclass(error, kind) for error in _INCONCLUSIVE)
