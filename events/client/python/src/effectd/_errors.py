"""The client's exceptions. The class of an exception indicates what happened to the request."""

from typing import Any


class EffectdError(Exception):
    """The base class of the client's errors."""


class TryLater(EffectdError):
    """The base class of the errors after which you should make the same call again later."""


class Unreachable(TryLater):
    """No node processed the request, so the call had no effect."""


class NoAnswer(TryLater):
    """The response was lost, so the request may have been processed.

    Retry with the same run and step, never with different ones.
    """


class NotConnected(TryLater):
    """A `once` function failed to connect and sent nothing, so the next call runs it again.

    A call raises it only if it is listed in `nothing_done`. `__cause__` is the function's
    exception. By listing `NotConnected`, you state that the function makes one request. Load data
    before it, and notify after it.
    """


class Denied(EffectdError):
    """The token was rejected, so the call had no effect."""


class InvalidRequest(EffectdError, ValueError):
    """The request is invalid and was not sent. `field` identifies the invalid value.

    `code` is "record_too_large" if the request does not fit in one message, and otherwise None.
    """

    def __init__(self, field: str, message: str, code: str | None = None) -> None:
        super().__init__(field, message)
        self.field = field
        self.message = message
        self.code = code

    def __str__(self) -> str:
        return ": ".join(filter(None, (self.code, self.field, self.message)))


class Refusal(EffectdError):
    """The ledger replied to a single request with an error. `error` holds the full error object.

    If the code is "wait_timeout", the effect is still in progress and `effect` holds its current
    state, unless the request is a correction that has not been decided. If it is "unknown_effect",
    `request` may hold the status of a published request.
    """

    def __init__(self, error: dict[str, Any]) -> None:
        super().__init__(error)
        self.error = error
        self.code: str = error["code"]
        self.message: str = error.get("message", "")
        self.field: str | None = error.get("field")
        self.effect: dict[str, Any] | None = error.get("effect")
        self.request: dict[str, Any] | None = error.get("request")

    def __str__(self) -> str:
        return ": ".join(filter(None, (self.code, self.field, self.message)))


class TemporaryRefusal(Refusal, TryLater):
    """The cause of the refusal passes, as a pause or a full quota does."""


_TEMPORARY = (
    *("capacity_exhausted", "quota_exceeded", "ledger_untrusted", "clock_untrusted"),
    *("not_dispatching", "paused", "wait_timeout"),
)


def refusal_of(error: dict[str, Any]) -> Refusal:
    """Return the exception for an error object of the ledger."""
    is_temporary = error["code"] in _TEMPORARY or "retry_after_ms" in error
    return TemporaryRefusal(error) if is_temporary else Refusal(error)


class InvalidType(InvalidRequest, TypeError):
    """A function or a value has a type that `once` does not accept."""


class NothingDone(EffectdError):
    """Raise this in a `once` function if the action provably did not happen.

    The next call runs the function again, with the same idempotency key.
    """


class Declined(EffectdError):
    """Raise this in a `once` function if the service declined the action, and did nothing.

    The next call runs the function again, with a new idempotency key.
    """


class _NotRun(EffectdError):
    """A `once` call did not run its function. `effect` describes the key's latest attempt."""

    # Task queues rebuild an exception from its `args`, so the message alone must be enough.
    def __init__(self, message: str, effect: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.effect = effect or {}


class AlreadyDone(_NotRun):
    """An earlier call performed the action, but its value is not available."""


class AlreadySent(Refusal, AlreadyDone):
    """The ledger's owner has recorded, after a restore, that the action was performed."""

    effect: dict[str, Any]


class InProgress(_NotRun, TryLater):
    """Another call is running, or the next attempt is delayed. Call again with the same key."""


class OutcomeUnknown(_NotRun):
    """A call may have performed the action. Do not use another key.

    `response` is the failed response that this call's function has returned, or else None.
    """

    __slots__ = ("response",)  # so that it is not pickled

    def __init__(self, message: str, effect: dict[str, Any] | None = None) -> None:
        super().__init__(message, effect)
        self.response: Any = None


class OutcomeUnknownYet(OutcomeUnknown, TryLater):
    """The outcome is unknown, but the `check` of a later call can settle it."""


class Mismatch(_NotRun):
    """The key belongs to a call with other arguments."""


class NeedsApproval(_NotRun, TryLater):
    """The action needs approval. Call again with the same key after it has been approved."""

    @property
    def approval_url(self) -> str | None:
        """The link for the approver, or None if the node has no console."""
        return self.effect.get("approval_url")
