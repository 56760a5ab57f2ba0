"""One call of a protected function: its progress, and the report of its outcome."""

import functools
import inspect
import os
import re
import secrets
import sys
import time
import traceback
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Generic, TypeVar, overload

from .._calls import MAX_BACKOFF, MIN_BACKOFF, MIN_RESEND_TIME
from .._deadline import Deadline
from .._errors import (
    AlreadyDone,
    InProgress,
    InvalidRequest,
    InvalidType,
    NoAnswer,
    NotConnected,
    OutcomeUnknown,
    OutcomeUnknownYet,
    Refusal,
    TryLater,
    Unreachable,
)
from .._http import Reply
from . import observers
from .causes import Causes
from .claim import (
    OUTAGE_TIME,
    Claim,
    add_reasons,
    describe_running,
    is_done,
    is_effect,
    is_granted,
    is_transient,
)
from .command import tell_enclosing_commands
from .connections import count_established, count_remaining
from .ending import has_running_work, was_interrupted
from .evidence import Evidence
from .function import Function
from .misuse import warn_in_test
from .node import Node
from .outcome import Verdict, has_never_connected
from .pulse import Pulse
from .result import ResultType
from .returned import Failure, find_failure, find_pending
from .scope import Scope

T_co = TypeVar("T_co", covariant=True)

# All durations are in seconds.
REQUEST_TIME = 5.0
REPORT_TIME = OUTAGE_TIME
INTERRUPTED_TIME = 2.0  # for a report that follows the interruption of a request
MAX_ERROR = 2000  # characters

_BAD_CONTENT = ("invalid_request", "invalid_payload", "record_too_large")
_DETAILS = ("result", "error", "ending")  # a report is valid without these
_OFFER_NOT_CONNECTED = (
    "With nothing_done=effectd.NotConnected, future calls that fail to connect run again. "
    "By listing `NotConnected`, you state that the function makes one request. "
    "Load data before it, and notify after it."
)
# The IDs of the unknown effects that failed to connect. A producer cannot read that in the ledger.
_unconnected: deque[str] = deque(maxlen=1000)


@dataclass(init=False)
class Found(Generic[T_co]):
    """Return this from a `check` that has found the action. `value` becomes the call's value."""

    value: T_co

    @overload
    def __init__(self: "Found[None]") -> None: ...
    @overload
    def __init__(self, value: T_co) -> None: ...
    def __init__(self, value: Any = None) -> None:
        self.value = value


class NotFound:
    """Return this from a `check` whose search proves that the action did not happen.

    The function then runs again, with the same idempotency key, if the operation's file allows it.
    """


class Call:
    """Only `begin`, `report` and `settle` perform I/O, and they may run in any thread."""

    def __init__(self, function: Function, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self._function, self._args, self._kwargs = function, args, kwargs
        request = function.build_request(args, kwargs)
        self._label = f"{function.name}, key {request['key']!r}"
        self.scope = Scope(function.name, request["key"])
        if self.scope.is_recursive():
            raise InProgress(f"{self._label}: called inside its own call; remove the recursion")
        self._secret = secrets.token_hex(32)
        self._request = {**request, "claim": self._secret}
        self._claim = self._create_claim()
        self._result_type = ResultType(function.run, function.signature.return_annotation, args)
        self._node, self._pid = Node(), os.getpid()
        if self._node.discovered:
            warn_in_test(self._node.discovered)
        self._pulse = Pulse(self._node, self._secret)
        self._earlier_error = sys.exc_info()[1]
        self._effect: dict[str, Any] = {}
        # What to report if the call ends now (invariant O2).
        self._outcome: dict[str, Any] = {"outcome": "no_effect"}
        self._verdict = Verdict("unknown")
        self._report_by: Deadline | None = None
        self._is_reported = False

    def _create_claim(self) -> Claim:
        build = self._function.build_request
        build_zoned = functools.partial(build, self._args, self._kwargs, keep_zones=True)
        return Claim(self._request, self._label, self._function.wait, build_zoned)

    def _check_process(self) -> None:
        """A fork copies a waiting greenlet or task with its secret, so both could get the grant."""
        if os.getpid() != self._pid:
            raise InProgress(f"{self._label}: the call belongs to the parent of this process")

    def begin(self) -> Reply:
        self._check_process()
        # A cancellation sets `_report_by`, and then reads the flag. With the opposite order here,
        # either the request is not sent, or its claim is released.
        self._claim.may_have_won = True
        if self._report_by:
            return Unreachable("the call has ended")
        reply = self._node.send(
            "effect.begin", self._claim.body, REQUEST_TIME, self._claim.connect_time
        )
        if isinstance(reply, dict) and is_granted(reply):
            self._pulse.start(reply)  # here, because the event loop may be blocked already
        return reply

    def interpret(self, reply: Reply) -> float | None:
        """Return the seconds until the next `begin`, or None if the ledger has decided."""
        action = self._claim.interpret(reply, self._node.is_expected)
        if not isinstance(action, dict):
            return action
        self._effect = action
        self.scope.idempotency_key = action.get("idempotency_key", "")
        return None

    @property
    def is_granted(self) -> bool:
        return is_granted(self._effect)

    def start(self) -> Any:
        """Call the function, unless its arguments have changed since `begin` (invariant O1)."""
        self._check_process()
        then = self._request["payload"]
        now = self._function.build_request(self._args, self._kwargs)["payload"]
        for name in then:
            if now[name] != then[name]:
                raise InvalidRequest(name, "changed before the function could start; pass a copy")
        observers.install()
        tell_enclosing_commands()
        self.scope.mark_performed()
        self._outcome = {"outcome": "unknown", "ending": "abandoned"}
        return self._function.run(*self._args, **self._kwargs)

    def record_value(self, value: object) -> None:
        if pending := find_pending(value):
            for part in pending:
                if inspect.iscoroutine(part) and inspect.getcoroutinestate(part) == "CORO_CREATED":
                    part.close()
            raise InvalidType(
                "result",
                f"{self._label}: the function returned a {type(pending[0]).__name__}, which may "
                "have yet to run, so the outcome is unknown; await or consume it in the function",
            )
        count_established(self.scope)
        if failure := find_failure(value, self.scope):
            raise self._record_failure(failure)
        self._outcome = {"outcome": "succeeded"}
        self.scope.forget_sends()
        self.scope.mark_finished()
        self._outcome.update(self._dump(value))
        self._report_by = Deadline(REPORT_TIME)

    def _record_failure(self, failure: Failure) -> OutcomeUnknown:
        """Return the error for a function that has returned although it failed (invariant O11)."""
        error = OutcomeUnknown(
            f"{self._label}: the function {failure.description}, so the outcome is unknown; do not "
            f"use another key; {self._describe_settlement('unknown')}",
            self._effect,
        )
        error.response = failure.response
        evidence, module = Evidence(error, None), self._function.run.__module__
        is_running = failure.is_running or self.scope.has_unfinished_future
        if not (is_running or has_running_work(evidence, self.scope, module)):
            self._outcome["ending"] = "complete"
        return error

    def classify(self, error: Exception) -> None:
        """Take the outcome from an exception of the function itself. May raise NotConnected."""
        if self._outcome["outcome"] != "unknown":
            return
        could_list = False
        with suppress(Exception):  # an error that cannot be examined proves nothing (invariant O3)
            evidence = Evidence(error, self._earlier_error)
            causes = Causes(error, self._earlier_error)
            count_remaining(self.scope, causes.roots)
            if has_running_work(evidence, self.scope, self._function.run.__module__):
                return  # that work can still act, whatever the error says
            if self.scope.can_trust(error):
                self._verdict = self._function.rules.judge(error, evidence, causes, self.scope)
                if self._verdict.outcome == "unknown":
                    could_list = has_never_connected(causes, self.scope)
            if self._verdict.outcome != "unknown":
                self._outcome = {"outcome": self._verdict.outcome}
                self.scope.mark_nothing_done()
            elif not (was_interrupted(evidence) or self.scope.has_unfinished_future):
                self._outcome["ending"] = "complete"
        if could_list:
            _unconnected.append(self._effect["effect_id"])
        if self._verdict.doubt:
            self._warn(f"the outcome is unknown, because {self._verdict.doubt}")
        elif could_list:
            self._warn(f"the outcome is unknown after a failure to connect. {_OFFER_NOT_CONNECTED}")
        if self._verdict.is_not_connected:
            raise NotConnected(
                f"{self._label}: the function could not connect, and sent nothing "
                f"({self._describe_error(error)}); call again later with the same key"
            ) from error

    def record_error(self, error: BaseException) -> None:
        """Prepare the report of a call that ends with `error`, wherever that was raised."""
        self.scope.end()  # leaving the scope may have been interrupted
        self.scope.attempts.clear()
        self._pulse.stop()
        if self._outcome.get("ending") != "abandoned":
            self.scope.mark_finished()
        is_first_report = self.is_granted and self._report_by is None
        self._report_by = Deadline(REPORT_TIME if is_first_report else INTERRUPTED_TIME)
        if self._outcome["outcome"] != "succeeded":
            self._outcome["error"] = self._describe_error(error)

    def _describe_error(self, error: BaseException) -> str:
        """Begin with the root cause's type and the status, by which operators group calls."""
        root, status = error, ""
        with suppress(Exception):
            root = Causes(error, self._earlier_error).roots[0]
            status = Evidence(error, self._earlier_error).describe_status()
        kind = re.sub(r"\W", "_", type(root).__name__)
        text = "".join(traceback.format_exception_only(error)).strip().removeprefix(f"{kind}: ")
        if status and not text.startswith(status):
            text = f"{status}: {text}"
        text = f"{kind}{'+sent' if self.scope.has_sent else ''}: {text}"
        doubt = self._verdict.doubt and f" (unknown, because {self._verdict.doubt})"
        return (text[: MAX_ERROR - len(doubt)] + doubt).encode(errors="replace").decode()

    @property
    def needs_report(self) -> bool:
        # A child that the function has forked also leaves through this call.
        return self._claim.may_have_won and not self._is_reported and os.getpid() == self._pid

    def report(self) -> None:
        """Report the outcome, and warn if the ledger has not recorded it (invariant O3)."""
        self._pulse.stop()
        if not self.needs_report:
            return
        deadline = self._report_by or Deadline(REPORT_TIME)
        if not self.is_granted:  # the reply to begin is missing
            reply = self._deliver("effect.begin", self._claim.body, deadline)
            if not isinstance(reply, dict) or not is_granted(reply):
                return
            self._effect = reply
        reply = self._finish({"claim": self._secret, **self._outcome}, deadline)
        self._is_reported = True
        outcome = self._outcome["outcome"]
        if not isinstance(reply, dict):
            self._warn(
                f"the node has not confirmed the outcome ({outcome}): {reply}. If the effect "
                f"becomes unknown, {self._describe_settlement(outcome)}"
            )
        elif reply.get("contradicted"):
            self._warn(
                f"the outcome is {outcome}, but the effect has contradicting evidence; "
                f"see `effectd get {reply['effect_id']}`"
            )

    def load_value(self) -> Any:
        """Return the value of the earlier call that performed the action, or raise."""
        self.scope.mark_finished()
        if not is_done(self._effect):
            raise self.unknown(can_pass=self.can_check)  # this call has used up its check
        if self._result_type.is_none:
            return None
        done = f"{self._label}: the action has been done, so do not repeat it, but"
        if "result" not in self._effect:
            raise AlreadyDone(
                f"{done} no value is available. Values expire after 30 days. Otherwise an operator "
                "or a webhook may have settled it, another producer may have run it, or the value "
                "could not be stored. If you need no value, annotate the function with `-> None`",
                self._effect,
            )
        try:
            return self._result_type.load(self._effect["result"])
        except Exception as error:
            raise AlreadyDone(
                f"{done} its stored value does not fit the return annotation", self._effect
            ) from error

    @property
    def can_check(self) -> bool:
        return self._function.check is not None and self._effect["state"] == "unknown"

    def check(self) -> Any:
        assert self._function.check is not None
        return self._function.check(*self._args, **self._kwargs)

    def settle(self, finding: object) -> Found[Any] | None:
        """Record what `check` has returned, or raise OutcomeUnknown.

        Returns None if the action did not happen, in which case the call must begin again.
        """
        self.scope.forget_sends()  # the requests of a check only read
        if finding is None:
            raise self.unknown("check did not find it, which proves nothing")
        if finding is NotFound or isinstance(finding, NotFound):
            self._settle_not_found()
            return None
        if not isinstance(finding, Found) or find_pending(finding.value):
            raise self.unknown("check must return None, NotFound, or Found with a finished value")
        if failure := find_failure(finding.value):
            raise self.unknown(f"check {failure.description}, which proves nothing")
        body = {"found": True, "outcome": "succeeded", **self._dump(finding.value)}
        reply = self._record_finding("check found it", body)
        if reply.get("advice") == "ask_operator":
            self._effect = reply
            raise self.unknown("check found it, but the ledger has conflicting evidence")
        self.scope.mark_finished()
        return finding

    def _settle_not_found(self) -> None:
        terms = self._effect.get("check") or {
            "obstacle": "the node is too old to accept it; upgrade it to 0.10.0 or later"
        }
        if "obstacle" in terms:
            detail = f"check returned NotFound, which does not count because {terms['obstacle']}"
            raise self.unknown(detail, can_pass="wait_ms" in terms)
        body = {"not_found_at": terms["at"], "outcome": "no_effect"}
        self._record_finding("check returned NotFound", body)
        self._claim = self._create_claim()

    def _record_finding(self, finding: str, members: dict[str, Any]) -> dict[str, Any]:
        reply = self._finish(members, Deadline(REPORT_TIME))
        if not isinstance(reply, dict):
            detail = f"{finding}, but the node has not confirmed that: {reply}"
            raise self.unknown(detail, can_pass=isinstance(reply, TryLater))
        return reply

    def unknown(self, detail: str = "", can_pass: bool = False) -> OutcomeUnknown:
        """Return the error for a key in doubt. If `can_pass`, a later call can settle it."""
        detail = f" ({detail})" if detail else ""
        doubt = add_reasons(f"an earlier call may have performed the action{detail}", self._effect)
        if self._effect.get("may_be_running"):
            doubt += f"; {describe_running(self._effect)}"
        problem = f"{self._label}: {doubt}; do not use another key"
        if can_pass:
            return OutcomeUnknownYet(f"{problem}; call again later with the same one", self._effect)
        remedy = f"ask an operator to look at `effectd get {self._effect['effect_id']}`"
        if self._effect["state"] == "unknown":
            remedy = self._describe_settlement("unknown")
            is_listed = self._function.rules.lists_not_connected
            if not is_listed and self._effect["effect_id"] in _unconnected:
                remedy += f". {_OFFER_NOT_CONNECTED}"
        return OutcomeUnknown(f"{problem}; {remedy}", self._effect)

    def _describe_settlement(self, outcome: str) -> str:
        command = f"effectd settle {self._effect['effect_id']} --source TEXT --reference TEXT"
        if outcome == "unknown":
            return (
                f"check the service's records, and run `{command} --outcome OUTCOME` with "
                "succeeded or no_effect"
            )
        # An operator's "failed" would charge the maximum cost.
        return f"run `{command} --outcome {'no_effect' if outcome == 'failed' else outcome}`"

    def _dump(self, value: object) -> dict[str, Any]:
        if value is None and self._result_type.is_none:
            return {}
        try:
            return {"result": self._result_type.dump(value)}
        except Exception as error:
            self._warn_not_stored(error)
            return {}

    def _finish(self, members: dict[str, Any], deadline: Deadline) -> Reply:
        body = {"effect_id": self._effect["effect_id"], **members}
        reply = self._deliver("effect.finish", body, deadline)
        if not isinstance(reply, Refusal) or reply.code not in _BAD_CONTENT:
            return reply
        if "result" in body:
            self._warn_not_stored(reply)
        bare = {name: value for name, value in body.items() if name not in _DETAILS}
        return reply if bare == body else self._deliver("effect.finish", bare, deadline)

    def _deliver(self, verb: str, body: dict[str, Any], deadline: Deadline) -> Reply:
        """Send a request at least once, and again until it is decided or the deadline passes."""
        # A report may have used up its time while it waited for a thread.
        pause, least = MIN_BACKOFF, INTERRUPTED_TIME
        while True:
            timeout = min(max(deadline.left(), least), REQUEST_TIME)
            reply = self._node.send(verb, body, timeout)
            if isinstance(reply, dict):
                return reply if is_effect(reply) else NoAnswer("the response is not an effect")
            if not is_transient(reply) or deadline.left() == 0:
                return reply
            time.sleep(min(pause, deadline.left()))
            pause, least = min(2 * pause, MAX_BACKOFF), MIN_RESEND_TIME

    def _warn_not_stored(self, cause: Exception) -> None:
        repeat = "return None" if self._result_type.is_none else "raise AlreadyDone"
        self._warn(
            f"the action succeeded, but its result is not stored, so a repeat will {repeat}: "
            f"{cause}. Return a small value such as an ID, and annotate its type"
        )

    def _warn(self, message: str) -> None:
        self._function.warn(f"effectd.once: {self._label}: {message}")
