"""Puts the ledger's advice, verdicts and refusals into words.

Only the ledger decides whether a retry or a new step is safe (invariant P3).
"""

from typing import Any, Literal, TypeAlias

Advice: TypeAlias = Literal[
    "check_first", "ask_operator", "accepted", "done", "wait", "repeat", "retry", "stop", "new_step"
]

Fate: TypeAlias = Literal[
    "done", "accepted", "underway", "unknown", "not_done", "superseded", "undone", "stopped"
]

_SAME_STEP = "do not submit the action under another step"

MEANINGS: dict[Advice, str] = {
    "check_first": "the action may have happened, so check what happened first; a corrected "
    "request needs a new step and a new approval",
    "ask_operator": f"the action may have happened, or partly happened; {_SAME_STEP} or perform it "
    "in any other way, and ask an operator to check the service's records",
    "accepted": f"the service has accepted the job, which can still fail; {_SAME_STEP}",
    "done": f"the action has happened; {_SAME_STEP}",
    "wait": f"the effect has no outcome yet; ask again later, and {_SAME_STEP}",
    "repeat": "the effect has not been sent; submit the same request under the same step again "
    "later",
    "retry": "the action did not happen; to try again, submit the same request under the same step "
    "with retry set (in the queue, retry_of)",
    "stop": f"{_SAME_STEP}, and do not try another way",
    "new_step": "the action did not happen, or was undone; if you still need it, fix the cause, "
    "and keep the step if the effect is replaceable; otherwise submit it as a new step, but only "
    "after an operator has confirmed that no step has performed it",
}

_PREREQUISITES = {
    "resume": "an operator has lifted the pause",
    "policy": "the policy allows the request",
    "room": "the task's budgets and limits have room",
    "task": "the request names another open task",
    "allow": "the owner has allowed the operation after the gap in the history",
    "correction": "the payload has been corrected",
}

# The advice for an action that has happened, or may have.
_AFTER_ACTION = frozenset({"done", "accepted", "ask_operator", "check_first"})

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
    "condition_unmet": "the request does not meet a condition that the operation's owner has set; "
    "if the payload is wrong, correct it and retry the same step. Do not perform the action in "
    "another way",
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
    "paused": "this request was not sent; repeat it under the same step after an operator has "
    "lifted the pause",
    "limit_exceeded": "the cost exceeds one of the task's limits; retry the same step after the "
    "limit has reset or has been raised (effectd task amend)",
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


def advice_of(effect: dict[str, Any]) -> Advice:
    """Return the ledger's advice, or "ask_operator" if this version does not define it."""
    advice: Advice = effect.get("advice", "ask_operator")
    return advice if advice in MEANINGS else "ask_operator"


def has_unapplied_correction(effect: dict[str, Any]) -> bool:
    """Report whether a correction has stopped the effect's request without replacing it."""
    return "superseded" in effect.get("verdict", {})


def next_of(effect: dict[str, Any]) -> str:
    """Describe what to do next, and why the reply may not describe the present."""
    advice = advice_of(effect)
    words = _describe(advice, effect)
    if has_unapplied_correction(effect) and effect.get("fate") != "superseded":
        words = (
            "a correction has not been applied, so this is the state of the earlier request; "
            f"{words}"
        )
    if effect.get("undone") and effect.get("returned"):
        return f"the service has reported that the action was returned; {words}"
    if effect.get("undone"):
        return f"an operator has recorded that the action was undone; {words}"
    if effect.get("contradicted"):
        return f"later evidence contradicts the recorded result; {words}"
    if effect.get("repeat") and (effect["state"] == "refused" or advice in ("stop", "new_step")):
        stored = "refusal" if effect["state"] == "refused" else "result"
        return (
            f"this is the stored {stored} of the step, which a repeat returns even if the cause "
            f"has gone; {words}"
        )
    return words


def _describe(advice: Advice, effect: dict[str, Any]) -> str:
    words, once = MEANINGS[advice], _describe_prerequisites(effect)
    if advice == "wait" and effect.get("fate") == "unknown":
        return (
            "the action may have happened, and the node is asking the service; ask again later, "
            f"and {_SAME_STEP}"
        )
    why = effect.get("not_replaceable")
    if why and advice == "ask_operator" and effect.get("fate") != "unknown":
        return (
            f"the effect cannot be replaced, because {why}; {_SAME_STEP}, and ask an operator to "
            "review it"
        )
    if effect.get("fate") == "superseded":
        stopped = "a correction has stopped this request, so do not submit its payload again"
        if not effect.get("replaceable"):
            return f"{stopped}; {_SAME_STEP}"
        return (
            f"{stopped}; to continue the step, submit the correction with replaces set to "
            f"{effect['effect_id']}"
        )
    if effect.get("replaceable") and advice == "new_step":
        return (
            "if you still need the action, fix the cause and submit it under the same step with "
            f"replaces set to {effect['effect_id']}{once}"
        )
    if effect.get("replaceable") and advice == "retry":
        return (
            f"{words}{once}; to correct the request instead, set replaces to {effect['effect_id']}"
        )
    if why:
        if advice == "new_step":
            return (
                f"the effect cannot be replaced, because {why}; do not submit the action "
                "under another step until an operator has confirmed that no step has performed it"
            )
        return f"{words}; the effect cannot be replaced, because {why}"
    return words


def _describe_prerequisites(effect: dict[str, Any]) -> str:
    """Return a clause with the conditions of the producer's recommended remedy, or ""."""
    remedies = effect.get("verdict", {}).get("remedies", [])
    after: list[str] = next(
        (r.get("after", []) for r in remedies if r["verb"] == "effect.submit"), []
    )
    return ", once " + " and ".join(_PREREQUISITES.get(p, p) for p in after) if after else ""


def replacement_advice(error: dict[str, Any]) -> str | None:
    """Return what to do about a refusal that concerns a replacement."""
    mismatch = error.get("mismatch", {})
    if error.get("not_replaced"):
        return (
            "the open attempt was not replaced, and can still be sent; withdraw it, or fix the "
            "cause and repeat the replacement"
        )
    if error["code"] == "binding_mismatch" and error.get("field") == "replaces":
        return (
            "replaces must name an attempt of the same run and step; look up the step, and do "
            "not submit the action under another step"
        )
    if mismatch.get("superseded"):
        return (
            "this payload has been superseded, so do not submit it again; check the step's latest "
            f"attempt, and {_SAME_STEP}"
        )
    if mismatch.get("stopped") and mismatch["advice"] in _AFTER_ACTION:
        return (
            "the correction came too late, and was not applied; for the step's earlier request, "
            f"{MEANINGS[mismatch['advice']]}"
        )
    if mismatch.get("replaceable") and "operation" not in mismatch.get("members", []):
        return (
            "the step has a different request; if this one corrects it, submit it under the "
            f"same step with replaces set to {mismatch['latest_attempt']}"
        )
    if mismatch.get("stopped"):
        return (
            "a correction has stopped the step's request, and this request was not applied; see "
            f"the error message, and {_SAME_STEP}"
        )
    return None


def advise(code: str | None, effect: dict[str, Any] | None) -> tuple[Advice | None, bool, str]:
    """Return a refusal's advice, whether its run and step can be reused, and what to do next."""
    remedy = NEXT.get(code, "follow the advice in the error message, and keep using the same step")
    # After a binding mismatch, the effect and its advice belong to a different request.
    if effect is None or code == "binding_mismatch":
        return None, code not in _USED_UP, remedy
    advice = advice_of(effect)
    if advice in ("wait", "repeat") and effect["state"] in ("prepared", "permitted"):
        return advice, True, remedy
    return advice, advice == "retry", next_of(effect)
