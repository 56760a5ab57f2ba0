"""Decides what each reply to effect.begin means for a call, without performing any I/O."""

import random
import secrets
from typing import Any

from .._advice import advice_of
from .._calls import MAX_BACKOFF, MIN_BACKOFF
from .._deadline import Deadline
from .._errors import (
    Denied,
    EffectdError,
    InProgress,
    Mismatch,
    NeedsApproval,
    NoAnswer,
    Refusal,
    Unreachable,
)
from .._http import Misconfigured, Reply
from .._results import Refused, result_of

# For how many seconds requests may fail in a row.
ABSENT_TIME = 2.0  # if no node has been reached, which probably means that none is running
OUTAGE_TIME = 30.0  # otherwise, which allows for a restart or a failover

_ENDED = ("settled", "refused")
_TRANSIENT = ("quota_exceeded", "not_dispatching")


class Claim:
    """One call's attempt to win its key. Send `body` until `interpret` returns an effect."""

    def __init__(self, request: dict[str, Any], label: str, wait: float | None) -> None:
        self.secret = secrets.token_hex(32)
        self.body = {**request, "claim": self.secret}
        self.may_have_won = False  # the key is granted, or a reply is missing
        self._label = label
        self._wait = Deadline(None if wait is None else max(wait, 1e-9))
        self._outage: tuple[Deadline, Deadline] | None = None
        self._backoff = MIN_BACKOFF
        self._was_lost = False
        self._is_first = True  # the ledger has not described the key yet
        self._has_replaced_refusal = False
        self._waiting: str | None = None  # the attempt that was last seen unclaimed

    def interpret(self, reply: Reply, was_reached: bool) -> dict[str, Any] | float:
        """Return an effect that is granted, done or in doubt, or the seconds to pause.

        Raises the call's error in every other case.
        """
        match reply:
            case dict() if is_effect(reply):
                self._note_answer(reply)
                action = self._handle_effect(reply)
            case dict():
                return self._handle_failure(Misconfigured("the response is not an effect"), False)
            case Refusal() if not (self._was_lost and is_transient(reply)):
                self._note_answer({})
                action = self._handle_refusal(reply)
            case _:
                return self._handle_failure(reply, was_reached)
        self._is_first = False
        return action

    def _note_answer(self, effect: dict[str, Any]) -> None:
        self._outage, self._was_lost = None, False
        self.may_have_won = is_granted(effect)

    def _handle_effect(self, effect: dict[str, Any]) -> dict[str, Any] | float:
        if is_granted(effect):
            return effect
        if self._can_replace(effect):
            return self._replace_ended(effect)
        if advice_of(effect) in ("done", "accepted", "ask_operator", "check_first"):
            return effect
        if effect["state"] in _ENDED or "admit_error" in effect:
            raise self._refusal(_describe_refusal(effect))
        self._waiting = None if effect["state"] == "dispatched" else effect["effect_id"]
        if self._wait.left() == 0:
            raise self._timeout(effect)
        return self._pause(self._wait)

    def _handle_refusal(self, refusal: Refusal) -> dict[str, Any] | float:
        effect = refusal.effect or {}
        if refusal.code == "binding_mismatch":
            mismatch = refusal.error.get("mismatch", {})
            # Two callers with different arguments must not keep replacing each other.
            if mismatch.get("replaceable") and self._is_first:
                return self._replace(mismatch["latest_attempt"])
            raise Mismatch(
                f"{self._label}: {_describe_mismatch(refusal.message, mismatch)}",
                effect or {"effect_id": mismatch.get("latest_attempt")},
            )
        if effect.get("advice") == "ask_operator":
            return effect
        if effect.get("repeat") and self._can_replace(effect):
            return self._replace_ended(effect)
        raise self._refusal(refusal.error)

    def _can_replace(self, effect: dict[str, Any]) -> bool:
        if effect["state"] not in _ENDED or not effect.get("replaceable"):
            return False
        if effect["effect_id"] == self.body.get("replaces"):
            return False
        if effect["effect_id"] == self._waiting:  # unless another caller ran it, it was stopped
            return effect.get("reason") == "reported"
        return effect["state"] == "settled" or not self._has_replaced_refusal

    def _replace_ended(self, effect: dict[str, Any]) -> float:
        self._has_replaced_refusal |= effect["state"] == "refused"
        return self._replace(effect["effect_id"])

    def _replace(self, effect_id: str) -> float:
        self.body = {**self.body, "replaces": effect_id}
        return 0.0

    def _handle_failure(self, error: EffectdError, was_reached: bool) -> float:
        self._was_lost |= isinstance(error, NoAnswer)
        self.may_have_won = self._was_lost
        self._outage = self._outage or (Deadline(ABSENT_TIME), Deadline(OUTAGE_TIME))
        absent, outage = self._outage
        deadline = outage if was_reached else absent
        if is_transient(error) and deadline.left() > 0:
            return self._pause(deadline)
        problem = f"{self._label}: this call did not run the function: {error}"
        if self._was_lost:
            raise NoAnswer(
                f"{problem}; the key may have been claimed, and would then become unknown. "
                "Call again with the same key"
            )
        if isinstance(error, Denied):
            raise Denied(problem)
        raise Unreachable(
            f"{problem}; for an existing ledger, start its node and set EFFECTD_DATA, or "
            "EFFECTD_URL and EFFECTD_TOKEN; for a new one, run `effectd dev`"
        )

    def _pause(self, deadline: Deadline) -> float:
        pause, self._backoff = self._backoff, min(1.5 * self._backoff, MAX_BACKOFF)
        return min(pause * random.uniform(0.5, 1), deadline.left())

    def _refusal(self, error: dict[str, Any]) -> Refusal:
        message = add_reasons(error.get("message", "refused"), error.get("effect") or {})
        return Refusal({**error, "message": f"{self._label}: {message}"})

    def _timeout(self, effect: dict[str, Any]) -> EffectdError:
        if effect["state"] == "prepared":
            where = effect.get("approval_url") or f"effectd approve {effect['effect_id']}"
            return NeedsApproval(
                f"{self._label}: needs approval, and then another call with the same key: {where}",
                effect,
            )
        cause = "an attempt is waiting to start"
        if effect["state"] == "dispatched":
            cause = "another call has started, and has not reported its result"
            if "deadline" in effect:
                cause += f"; without one, the outcome is unknown after {effect['deadline']}"
        elif "held_until" in effect:
            cause = f"the next attempt is delayed until {effect['held_until']}"
        return InProgress(f"{self._label}: {cause}; call again later with the same key", effect)


def is_effect(reply: dict[str, Any]) -> bool:
    return reply.keys() >= {"effect_id", "state"}


def is_granted(effect: dict[str, Any]) -> bool:
    return effect.get("granted") is True


def is_transient(error: EffectdError) -> bool:
    """Report whether sending the same request again can help."""
    if isinstance(error, Refusal):
        return error.code in _TRANSIENT
    return not isinstance(error, Denied | Misconfigured)


def add_reasons(message: str, effect: dict[str, Any]) -> str:
    """Append the reasons for which the key is stopped, unless the message has them."""
    given = effect.get("step_ended", effect).get("detail")
    if given and not message.endswith(f": {given}"):
        message += f"; the reason given: {given}"
    if (obstacle := effect.get("not_replaceable", "")) not in message:
        message += f"; the key gets no further attempt, because {obstacle}"
    return message


def _describe_mismatch(message: str, mismatch: dict[str, Any]) -> str:
    if mismatch.get("replaceable"):  # the rest explains the protocol
        message = message.partition("; effect ")[0]
    elif mismatch.get("advice") in ("stop", "new_step", "retry"):
        return f"{message}; the key is stopped, and you must not use another for the same action"
    return f"{message}; pass the same arguments, and use another key only for a different action"


def _describe_refusal(effect: dict[str, Any]) -> dict[str, Any]:
    result = result_of(effect)
    if isinstance(result, Refused):
        return {**result.error, "effect": effect, "code": result.code or "illegal_transition"}
    see = f"see `effectd get {effect['effect_id']}`"
    message = f"the attempt has ended as {result}, and this call cannot start another ({see})"
    return {"code": "illegal_transition", "message": message, "effect": effect}
