"""Advice on what to do after the ledger refuses a request.

The advice never suggests using a new step if the original step may have taken effect.
"""

from typing import Any

BEFORE_LOOKUP = frozenset(
    {
        "capacity_exhausted",
        "clock_untrusted",
        "forbidden",
        "ledger_untrusted",
        "method_not_allowed",
        "not_dispatching",
        "quota_exceeded",
        "unknown_verb",
    }
)
"""The error codes with which the ledger can refuse a request before it has looked up the step.

Such a refusal does not reveal whether an earlier request for the same step took effect.
"""

# The error codes after which the caller cannot reuse the same run and step, even though the refused
# request did not create an effect.
_USED_UP = frozenset({"binding_mismatch", "unknown_run", "run_cancelled", "run_finished"})

_EARLIER = ". An earlier request for this step may still have taken effect"
_OPERATIONS = "call operation.list to list the registered operations, then retry the same step"
_ANOTHER_RUN = (
    "call run.get to see its outcome, and use another run only for actions that have not been "
    "submitted before"
)
_NO_OTHER_STEP = "make sure that this action was not submitted under another step"

NEXT: dict[str | None, str] = {
    "invalid_request": "correct the request and retry the same step",
    "invalid_payload": "correct the payload and retry the same step",
    "input_schema_violation": "make the payload match the operation's input schema and retry the "
    "same step",
    "record_too_large": "reduce the size of the payload and retry the same step",
    "cost_unbounded": "the operation's cost expression cannot be evaluated for this payload; "
    "correct the payload or the expression and retry the same step",
    "precondition_required": "read the current state of the resource, pass it as the "
    "precondition, and retry the same step",
    "precondition_unsupported": "the operation does not support preconditions; retry the same "
    "step without one",
    "unknown_operation": _OPERATIONS,
    "operation_retired": _OPERATIONS,
    "unsupported": "the request requires a guarantee that the operation or the ledger does not "
    "provide; see the error message for details",
    "unknown_task": "ask an operator to open the task with this user as one of its holders, then "
    "retry the same step",
    "task_closed": f"the task is closed; {_NO_OTHER_STEP}, then use an open task",
    "expired": f"the task or the request has expired; {_NO_OTHER_STEP}, then submit it with a "
    "task that has not expired and an expiry time in the future",
    "unknown_run": "the run belongs to another user; use a run of your own, but only for actions "
    "that have not been submitted before",
    "run_cancelled": f"the run was canceled; {_ANOTHER_RUN}",
    "run_finished": f"the run has finished; {_ANOTHER_RUN}",
    "binding_mismatch": "this step was already used for a different request; call step() to see "
    "the outcome of that request. To repeat that request, send it unchanged. Use a new step only "
    "for a new action",
    "policy_denied": "the owner's policy does not allow this request",
    "paused": "this request had no effect; retry the same step after an operator has lifted the "
    "pause",
    "limit_exceeded": "the cost exceeds one of the task's limits; retry the same step after the "
    "limit has reset or has been raised (effectd task amend). Pass retry=True when you do, because "
    "the effect may have expired by then",
    "duplicate_effect": "the effect was not sent, because the action was already requested; do not "
    "submit it under another step, and do not change its payload to bypass the duplicate check",
    "unknown_verb": f"correct the URL of the HTTP API; then retry the same step{_EARLIER}",
    "method_not_allowed": "configure the proxy to preserve the request's method; then retry the "
    f"same step{_EARLIER}",
    "budget_exceeded": "the cost exceeds the task's budget or the request's maximum cost. Raise "
    "the budget (effectd task amend) or the maximum cost, or wait until reserved budget is "
    "released. Then retry the same step",
    "exposure_exceeded": "too much of the task's budget is reserved for effects whose outcome is "
    "unknown; retry the same step after those effects have been settled",
    "capacity_exhausted": "the ledger is full; retry the same step after an operator has freed "
    "space",
    "quota_exceeded": "this user has too many open requests or effects; retry the same step "
    f"later{_EARLIER}",
    "forbidden": "this user's role is not allowed to submit effects, or the user has "
    f"expired{_EARLIER}",
    "ledger_untrusted": "the ledger cannot record or send effects; retry the same step after an "
    f"operator has repaired the ledger{_EARLIER}",
    "clock_untrusted": "retry the same step after an operator has corrected the ledger's "
    f"clock{_EARLIER}",
    "not_dispatching": "the ledger is not sending effects at the moment; retry the same step "
    f"later{_EARLIER}",
    "unknown_effect": "this user has no effect with the given run and step; call do() to submit "
    "the step. Doing so is safe even if the step was already submitted",
}


def advise(code: str | None, effect: dict[str, Any] | None) -> tuple[bool, str]:
    """Return whether the run and step can be reused, along with advice on what to do next."""
    advice = NEXT.get(code, "follow the advice in the error message, and keep using the same step")
    match effect:
        case _ if code == "duplicate_effect":
            return False, advice
        case None:
            return code not in _USED_UP, advice
        case {"state": "prepared" | "permitted"}:
            return True, advice
        case {"state": "refused", "retryable": True} if code == "expired":
            return True, (
                "the effect was not sent; to try again, submit the same request under the same "
                "step with retry=True"
            )
        case {"state": "refused", "step_in_doubt": True}:
            return False, (
                "this attempt was not sent, but another attempt at the step may have taken effect; "
                "do not submit the action under another step, and ask an operator to check the "
                "service's records"
            )
        case {"state": "refused", "reason": _}:
            return False, (
                "the effect was not sent and never will be; if you still need the action, fix the "
                "problem described in the error message and submit the action as a new step"
            )
        case {"state": "refused"}:  # the effect's record has been collected
            return False, (
                "the effect was not sent, and the ledger no longer stores the reason; do not "
                "submit the action under another step until you have checked that it was not "
                "already performed"
            )
    return False, (
        "call step() to see the effect's outcome, and do not submit the action under another step"
    )
