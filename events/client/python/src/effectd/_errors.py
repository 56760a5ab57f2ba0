"""The client's exceptions. The class of an exception indicates what happened to the request."""

from typing import Any


class EffectdError(Exception):
    """The base class of the client's errors."""


class Unreachable(EffectdError):
    """No node processed the request, so the call had no effect."""


class NoAnswer(EffectdError):
    """The response was lost, so the request may have been processed.

    Retry with the same run and step, never with different ones.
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
    state. If it is "unknown_effect", `request` may hold the status of a published request.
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
