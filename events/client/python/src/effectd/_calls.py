"""The logic for resending requests and retrying steps. This module does not perform any I/O.

Each call is a generator that yields either a request to send or a number of seconds to sleep. The
client performs the I/O and sends the reply back into the generator, so the synchronous and
asynchronous clients can share the same logic.
"""

import random
from collections.abc import Generator, Mapping
from dataclasses import dataclass
from typing import Any, TypeAlias, TypeVar

from ._advice import BEFORE_LOOKUP
from ._deadline import MARGIN, Deadline
from ._errors import Denied, EffectdError, InvalidRequest, NoAnswer, Refusal, Unreachable
from ._http import Misconfigured, Reply, Send, check_verb
from ._request import check_size, to_body
from ._results import Changes, Refused, Result, Underway, Waiting, refused, result_of
from ._stray import STRAY_REPLY, is_stray

T = TypeVar("T")
Call: TypeAlias = Generator[Send | float, Any, T]

# All durations are in seconds. The first wait is short so that the caller learns quickly that an
# approval is needed.
FIRST_WAIT, MAX_WAIT = 2.0, 20.0
MIN_WAIT = 0.05  # once the step's state is known, stop polling if less time than this remains
MIN_BACKOFF, MAX_BACKOFF = 0.02, 1.0
# A request is resent only if at least this much time remains, or a quarter of the caller's timeout
# if that is less. A request sent any later would time out, and the client would have to report "it
# may have happened" instead of "nothing happened".
MIN_RESEND_TIME = 0.25
FIRST_RETRY_DELAY, MAX_RETRY_DELAY = 0.5, 30.0  # the delay between attempts of a step


def do(
    body: dict[str, Any], retry: bool, max_attempts: int | None, deadline: Deadline
) -> Call[Result]:
    """Submit a step and return its result.

    If `retry` is true, resubmit the step as long as the ledger reports that it is retryable
    (invariant P3).
    """
    if max_attempts is not None and max_attempts < 1:
        raise InvalidRequest("max_attempts", "must be a positive integer, or None")
    body = {**body, "wait": "terminal", **({"retry": True} if retry else {})}
    attempts, backoff, previous = 0, FIRST_RETRY_DELAY, None
    while True:
        result = yield from _StepCall("effect.submit", body, deadline).run()
        attempts += 1
        effect = result.effect
        if not retry or attempts == max_attempts or not effect or result.advice != "retry":
            return result
        if isinstance(result, Refused) and result.code != "expired":
            return result  # the request itself was refused
        if effect["effect_id"] == previous:
            return result  # the ledger did not create a new attempt
        delay = max(backoff, effect.get("retry_after_ms", 0) / 1000)
        delay += random.uniform(0, backoff / 2)
        if deadline.left() - MARGIN < delay:
            return result
        yield delay
        previous, backoff = effect["effect_id"], min(2 * backoff, MAX_RETRY_DELAY)


def step(ids: dict[str, Any], deadline: Deadline) -> Call[Result]:
    """Read the current state of a step."""
    return _StepCall("effect.get", ids, deadline, once=True).run()


def wait(ids: dict[str, Any], deadline: Deadline) -> Call[Result]:
    """Wait for the outcome of a step. If the step needs approval, keep waiting."""
    return _StepCall("effect.get", {**ids, "wait": "terminal"}, deadline, await_approval=True).run()


def changes(after: str | None) -> Call[Changes]:
    """Wait for the next page that is not empty, retrying while that can help."""
    pause = MIN_BACKOFF
    while True:
        body = {"limit": 500, **({"after": after} if after else {})}
        reply: Reply = yield Send("effect.changes", body, Deadline(None), MAX_WAIT)
        match reply:
            case {"items": list(items), "cursor": str(cursor), **rest}:
                page = Changes(
                    items=items,
                    cursor=cursor,
                    incomplete=bool(rest.get("incomplete")),
                    denied=denied if isinstance(denied := rest.get("denied"), list) else [],
                    denied_incomplete=bool(rest.get("denied_incomplete")),
                )
                if page.items or page.denied or page.incomplete or page.denied_incomplete:
                    return page
                after, pause = cursor, MIN_BACKOFF
                continue
            case dict():
                raise Misconfigured("the response is not a page of changes; check the URL")
            case Refusal(code="quota_exceeded"):
                pass
            case Refusal() | Denied() | Misconfigured():
                raise reply
        yield pause * random.uniform(0.5, 1.5)
        pause = min(2 * pause, MAX_BACKOFF)


def call(verb: str, body: Mapping[str, object] | None, deadline: Deadline) -> Call[dict[str, Any]]:
    """Send one request."""
    request = check_size("body", to_body({} if body is None else body))
    reply: Reply = yield Send(check_verb(verb), request, deadline)
    match reply:
        case dict():
            return reply
        case NoAnswer():
            raise NoAnswer(
                f"{verb}: the action may have been done; retry the same request: {reply}"
            )
        case Unreachable():
            raise Unreachable(f"{verb}: this call had no effect: {reply}")
    raise reply


def amend(body: dict[str, Any], revision: int | None, deadline: Deadline) -> Call[dict[str, Any]]:
    """Amend a task. If `revision` is None, read the task first to get its current revision."""
    if revision is None:
        task = yield from call("task.get", {"task_id": body["task_id"]}, deadline)
        revision = task.get("revision")
    return (yield from call("task.amend", {**body, "revision": revision}, deadline))


@dataclass
class _StepCall:
    """Submits or reads one step, resending the request until there is a result (invariant P1)."""

    verb: str
    body: dict[str, Any]
    deadline: Deadline
    once: bool = False  # return the first reply, whatever the effect's state
    await_approval: bool = False  # keep waiting while the effect needs approval

    attempt: dict[str, Any] | None = None  # if set, read this attempt instead of sending `body`
    maybe_processed: bool = False  # an earlier request may have been processed
    known: Result | None = None  # the state in the most recent reply
    last_error: EffectdError | None = None  # the reason why there is no result yet

    def run(self) -> Call[Result]:
        deadline, wait, pause = self.deadline, FIRST_WAIT, MIN_BACKOFF
        needed = min(MIN_RESEND_TIME, deadline.left() / 4)
        while deadline.left() > 0:
            if result := self._interpret((yield self._request(wait))):
                return result
            if not self.last_error and not self.known and self.attempt:
                continue  # a newer attempt exists, so read it immediately
            if self._has_ledger_waited():
                wait, pause = min(2 * wait, MAX_WAIT), MIN_BACKOFF
            if self.known and deadline.cap(wait) < MIN_WAIT:
                break
            yield min(pause * random.uniform(0.5, 1.5), deadline.left())
            pause = min(2 * pause, MAX_BACKOFF)
            if not self.known and deadline.left() < needed:
                break
        if self.known:
            return self.known
        raise self._failure(self.last_error or Unreachable("timed out"))

    def _has_ledger_waited(self) -> bool:
        error = self.last_error
        return error.code == "wait_timeout" if isinstance(error, Refusal) else error is None

    def _request(self, wait: float) -> Send:
        if self.attempt is None:
            return Send(self.verb, self.body, self.deadline, wait)
        body = self.attempt if self.once else {**self.attempt, "wait": "terminal"}
        return Send("effect.get", body, self.deadline, wait)

    def _interpret(self, reply: Reply) -> Result | None:
        """Return the call's result, or None if the request should be resent."""
        self.last_error = None
        if self.attempt and is_stray(self.verb, self.body, reply):  # a poll names only an ID
            reply = NoAnswer(STRAY_REPLY)
        match reply:
            case dict() if reply.keys() >= {"effect_id", "state", "position"}:
                return self._handle_effect(reply)
            case dict():
                self.last_error = NoAnswer("the response is not an effect; check the URL")
            case Refusal(code="wait_timeout") if reply.effect:
                return self._handle_effect(reply.effect)
            case Refusal(code="wait_timeout"):
                # A correction has stopped the attempt in flight, and waits for its result.
                self.maybe_processed, self.last_error = True, reply
            case Refusal() if reply.effect and reply.effect.get("latest_attempt"):
                return self._handle_effect(reply.effect)
            case Refusal(request={"state": "queued"}):
                return self._handle_queued()
            case Refusal() if not (self.maybe_processed and reply.code in BEFORE_LOOKUP):
                return refused(reply.error)
            case Denied() | Misconfigured():
                raise self._failure(reply)
            case _:
                self.last_error = reply
        self.maybe_processed |= isinstance(self.last_error, NoAnswer)
        return None

    def _handle_queued(self) -> Result | None:
        self.known = Underway(effect={"state": "queued", "advice": "wait"})
        return self.known if self.once else None

    def _handle_effect(self, effect: dict[str, Any]) -> Result | None:
        """Return the result for an effect, or None if the call should keep waiting."""
        self.maybe_processed = True
        if "advice" not in effect and (effect.get("cost") or "completion" in effect):
            # An empty `charged` would be a wrong amount.
            old = "the node is too old to report what is charged; upgrade it to 0.10.0 or later"
            raise self._failure(NoAnswer(old))
        # The effect of an earlier request is not the result of the newest one.
        match effect.get("request"):
            case {"state": "denied"}:
                denial: dict[str, Any] = effect["request"]
                cause = {name: value for name, value in denial.items() if name != "state"}
                return refused({**cause, "request": denial, "effect": effect})
            case dict():
                return self._handle_queued()
        latest = effect.get("latest_attempt") or effect["effect_id"]
        superseded = latest != effect["effect_id"]
        if superseded and self.verb == "effect.submit":
            # Only the ledger knows whether the newer attempt still has this call's request.
            self.body = {name: value for name, value in self.body.items() if name != "retry"}
            self.attempt = self.known = None
            return None
        # Poll by effect ID, because resending a request that has `retry` set would start the next
        # attempt without any backoff.
        if superseded or self.body.get("retry") or self.body.get("replaces"):
            self.attempt = {"effect_id": latest, "min_position": effect["position"]}
        self.known = None if superseded else result_of(effect)  # invariant P4
        match self.known:
            case Underway() if not self.once:
                return None
            case Waiting() if self.await_approval:
                return None
        return self.known

    def _failure(self, cause: EffectdError) -> EffectdError:
        """Return an error that reports whether the call may have had an effect (invariant P2)."""
        label = f"run {self.body['run_id']!r}, step {self.body['causal_id']!r}"
        kind = Denied if isinstance(cause, Denied) else Unreachable
        if self.verb != "effect.submit":
            return kind(f"{label}: {cause}")
        retry = "retry with the same run and step"
        if kind is Denied:
            retry = f"get a new token (effectd user token NAME), then {retry}"
        if self.maybe_processed:
            return NoAnswer(
                f"{label}: the action may have been done; {retry}, never with different ones; "
                f"the last try failed with: {cause}"
            )
        return kind(f"{label}: this call had no effect; {retry}: {cause}")
