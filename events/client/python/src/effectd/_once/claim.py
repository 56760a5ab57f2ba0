"""Decides what each reply to effect.begin means for a call, without performing any I/O."""

import math
import random
import re
from collections.abc import Callable, Iterator
from typing import Any

from .._advice import advice_of
from .._calls import MAX_BACKOFF, MIN_BACKOFF
from .._deadline import Deadline
from .._errors import (
    AlreadySent,
    Denied,
    EffectdError,
    InProgress,
    Mismatch,
    NeedsApproval,
    NoAnswer,
    Refusal,
    Unreachable,
    refusal_of,
)
from .._http import Misconfigured, Reply
from .._results import Refused, result_of
from .nodewait import read_node_wait
from .values import describe_largest

# For how many seconds requests may fail in a row.
ABSENT_TIME = 2.0  # if the node is not known to exist, so that probably none is running
OUTAGE_TIME = 30.0  # otherwise, which allows for a restart or a failover

MIN_CONNECT_TIME = 1.0  # so that a short EFFECTD_NODE_WAIT still reaches a distant node

_ENDED = ("settled", "refused")
_TRANSIENT = ("quota_exceeded", "not_dispatching")


class Claim:
    """One call's attempt to win its key. Send `body` until `interpret` returns an effect.

    `request` has the call's secret as its `claim`. `build_zoned` returns the request of a library
    before 0.8.0, which kept the time zones in models, and whose keys must still match.
    """

    def __init__(
        self,
        request: dict[str, Any],
        label: str,
        wait: float | None,
        build_zoned: Callable[[], dict[str, Any]],
    ) -> None:
        self.body = request
        self._payload = request["payload"]
        self._build_zoned = build_zoned
        self._node_wait = read_node_wait()
        self.may_have_won = False  # the key is granted, or a reply is missing
        self._label = label
        self._wait = Deadline(None if wait is None else max(wait, 1e-9))
        self._outage: tuple[Deadline, Deadline] | None = None
        self._backoff = MIN_BACKOFF
        self._was_lost = False
        self._is_first = True  # the ledger has not described the key yet
        self._has_replaced_refusal = False
        self._waiting: str | None = None  # the attempt that was last seen unclaimed

    @property
    def connect_time(self) -> float:
        """The seconds after which a node that ignores the connection counts as missing."""
        if self._node_wait is None or self._was_lost:
            return math.inf
        return max(self._node_wait, MIN_CONNECT_TIME)

    def interpret(self, reply: Reply, is_expected: bool) -> dict[str, Any] | float:
        """Return an effect that is granted, done or in doubt, or the seconds to pause.

        Raises the call's error in every other case.
        """
        match reply:
            case dict() if is_effect(reply):
                self._note_answer(reply)
                effect, action = reply, self._handle_effect(reply)
            case dict():
                failure = Misconfigured("the response is not an effect")
                return self._handle_failure(failure, is_expected)
            case Refusal() if not (self._was_lost and is_transient(reply)):
                self._note_answer({})
                if reply.code == "binding_mismatch" and self._switch_spelling():
                    return 0.0
                effect, action = reply.effect or {}, self._handle_refusal(reply)
            case _:
                return self._handle_failure(reply, is_expected)
        if not effect.get("alive"):
            self._is_first = False
        return action

    def _switch_spelling(self) -> bool:
        """Try the payload with its time zones and return True, or go back after that has failed."""
        is_usual = self.body["payload"] == self._payload
        payload = self._build_zoned()["payload"] if is_usual else self._payload
        self.body = {**self.body, "payload": payload}
        return bool(payload != self._payload)

    def _note_answer(self, effect: dict[str, Any]) -> None:
        self._outage, self._was_lost = None, False
        self.may_have_won = is_granted(effect)

    def _handle_effect(self, effect: dict[str, Any]) -> dict[str, Any] | float:
        if is_granted(effect):
            return effect
        if is_done(effect):
            return effect
        if effect.get("already_sent"):
            raise self._already_sent({"code": "duplicate_effect", "effect": effect})
        if effect.get("alive"):
            return self._poll(effect)
        if self._can_replace(effect):
            return self._replace_ended(effect)
        if advice_of(effect) in ("ask_operator", "check_first"):
            return effect
        if effect["state"] in _ENDED or "admit_error" in effect:
            raise self._refusal(_describe_refusal(effect))
        return self._poll(effect)

    def _poll(self, effect: dict[str, Any]) -> float:
        self._waiting = None if _has_started(effect) else effect["effect_id"]
        if self._wait.left() == 0:
            raise self._timeout(effect)
        return self._pause(self._wait)

    def _handle_refusal(self, refusal: Refusal) -> dict[str, Any] | float:
        effect = refusal.effect or {}
        if effect.get("already_sent"):
            raise self._already_sent(refusal.error)
        if effect.get("alive") and not is_done(effect):
            return self._poll(effect)
        if refusal.code == "binding_mismatch":
            mismatch = refusal.error.get("mismatch", {})
            # Two callers with different arguments must not keep replacing each other.
            if mismatch.get("replaceable") and self._is_first:
                return self._replace(mismatch["latest_attempt"])
            problem = _describe_mismatch(refusal.message, mismatch, self.body["payload"])
            raise Mismatch(
                f"{self._label}: {problem}",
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

    def _handle_failure(self, error: EffectdError, is_expected: bool) -> float:
        self._was_lost |= isinstance(error, NoAnswer)
        self.may_have_won = self._was_lost
        self._outage = self._outage or (
            Deadline(self._node_wait or ABSENT_TIME),
            Deadline(max(self._node_wait or 0, OUTAGE_TIME)),
        )
        absent, outage = self._outage
        # EFFECTD_NODE_WAIT never shortens the wait for a claim that may have been made.
        is_patient = self._was_lost if self._node_wait else is_expected
        deadline = outage if is_patient else absent
        if is_transient(error) and deadline.left() > 0:
            return self._pause(deadline)
        not_run = f"{self._label}: this call did not run the function"
        if self._was_lost:
            raise NoAnswer(
                f"{not_run}, but the key may have been claimed, and would then become unknown. "
                f"Call again with the same key; the last try failed with: {error}"
            )
        problem = f"{not_run}: {error}"
        if isinstance(error, Denied):
            raise Denied(problem)
        if is_expected:
            raise Unreachable(f"{problem}; call again with the same key when the node is reachable")
        raise Unreachable(
            f"{problem}; for an existing ledger, start its node and set EFFECTD_DATA, or "
            "EFFECTD_URL and EFFECTD_TOKEN; for a new one, run `effectd dev`"
        )

    def _pause(self, deadline: Deadline) -> float:
        pause, self._backoff = self._backoff, min(1.5 * self._backoff, MAX_BACKOFF)
        return min(pause * random.uniform(0.5, 1), deadline.left())

    def _refusal(self, error: dict[str, Any]) -> Refusal:
        message = add_reasons(error.get("message", "refused"), error.get("effect") or {})
        if error["code"] == "record_too_large" and self._payload:
            message += f"; {describe_largest(self._payload)}"
        return refusal_of({**error, "message": f"{self._label}: {message}"})

    def _already_sent(self, error: dict[str, Any]) -> AlreadySent:
        message = (
            f"{self._label}: the ledger's owner has recorded this key as already sent, so the "
            "action has been done and has no stored value; do not repeat it under another key"
        )
        return AlreadySent({**error, "message": message})

    def _timeout(self, effect: dict[str, Any]) -> EffectdError:
        if effect["state"] == "prepared" and not effect.get("alive"):
            where = effect.get("approval_url") or f"effectd approve {effect['effect_id']}"
            return NeedsApproval(
                f"{self._label}: needs approval, and then another call with the same key: {where}",
                effect,
            )
        cause = "an attempt is waiting to start"
        if _has_started(effect):
            cause = "another call has started, and has not reported its result"
            if effect["state"] == "dispatched" and "deadline" in effect:
                cause += f"; without one, the outcome is unknown after {effect['deadline']}"
            cause += f"; {describe_running(effect)}"
        elif "held_until" in effect:
            cause = f"the next attempt is delayed until {effect['held_until']}"
        message = f"{self._label}: {cause}; call again later with the same key"
        if "held_detail" in effect:  # it comes last, because it may end with a command
            message += f"; {effect['held_detail']}"
        return InProgress(message, effect)


def is_effect(reply: dict[str, Any]) -> bool:
    return reply.keys() >= {"effect_id", "state"}


def is_granted(effect: dict[str, Any]) -> bool:
    return effect.get("granted") is True


def is_done(effect: dict[str, Any]) -> bool:
    return advice_of(effect) in ("done", "accepted")


def _has_started(effect: dict[str, Any]) -> bool:
    return effect["state"] == "dispatched" or bool(effect.get("alive"))


def describe_running(effect: dict[str, Any]) -> str:
    """Describe a call that has not reported its end."""
    where = ""
    if process := effect.get("process"):
        where = f" in process {process.get('pid')} on {process.get('host')}"
    return (
        f"its function may still be running{where}, so nobody may settle it as not done before "
        "its process has ended"
    )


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


def _describe_mismatch(message: str, mismatch: dict[str, Any], payload: dict[str, Any]) -> str:
    if mismatch.get("keys_used_up"):
        return f"{message}; this key cannot run again, whatever the arguments"
    if mismatch.get("replaceable"):  # the node's message explains the protocol
        members = " and ".join(mismatch.get("members", ["payload"]))
        message = f"the key has already been used with another {members}"
    elif mismatch.get("advice") in ("stop", "new_step", "retry"):
        return f"{message}; the key is stopped, and you must not use another for the same action"
    if "payload" in mismatch.get("members", ()):
        message += "".join(f"; {hint}" for hint in sorted(set(_find_subtle_values(payload))))
    return f"{message}; pass the same arguments, and use another key only for a different action"


def _find_subtle_values(value: object) -> Iterator[str]:
    """Yield an explanation for each value that can differ from one that looks the same."""
    match value:
        case str() if re.fullmatch(r"-?\d+(\.\d+)?(E[+-]\d+)?", value):
            yield 'a Decimal is compared as text, so "14" differs from "14.00"'
        case dict():
            if None in value.values():
                yield "a nested field that is None differs from one that did not exist before"
            for item in value.values():
                yield from _find_subtle_values(item)
        case list():
            for item in value:
                yield from _find_subtle_values(item)


def _describe_refusal(effect: dict[str, Any]) -> dict[str, Any]:
    result = result_of(effect)
    if isinstance(result, Refused):
        return {**result.error, "effect": effect, "code": result.code or "illegal_transition"}
    see = f"see `effectd get {effect['effect_id']}`"
    message = f"the attempt has ended as {result}, and this call cannot start another ({see})"
    return {"code": "illegal_transition", "message": message, "effect": effect}
