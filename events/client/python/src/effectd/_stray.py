"""Recognizes a reply that is about another request (invariant P6)."""

import re
from typing import Any

from ._errors import Refusal

STRAY_REPLY = "the reply is about another request; check any proxy"

# The keys whose step has a "#" appended, because they could be taken for an attempt of another key.
_LIKE_ATTEMPT = re.compile(r"#([2-9]|[1-9][0-9]|100)#*\Z")
_ATTEMPT_NUMBER = re.compile(r"#[0-9]+\Z")


def is_stray(verb: str, request: dict[str, Any], reply: object) -> bool:
    """Report whether the effect in a reply or a refusal contradicts the names in its request."""
    effect = reply.effect if isinstance(reply, Refusal) else reply
    if not isinstance(effect, dict) or not effect.keys() >= {"effect_id", "state"}:
        return False
    if verb == "effect.begin":
        key = request.get("key", "")
        step = key + "#" if _LIKE_ATTEMPT.search(key) else key
        return _is_of_other_step(effect, "once:" + request.get("operation", ""), step)
    if not request.get("effect_id"):
        return _is_of_other_step(effect, request.get("run_id"), request.get("causal_id"))
    may_be_later_attempt = "retry_number" in effect and verb != "effect.finish"
    return effect["effect_id"] != request["effect_id"] and not may_be_later_attempt


def _is_of_other_step(effect: dict[str, Any], run: str | None, name: str | None) -> bool:
    """`name` is that of a step, or of one of its attempts."""
    if "causal_id" not in effect or not name:
        return False
    step = _ATTEMPT_NUMBER.sub("", effect["causal_id"])
    is_later_attempt = "retry_number" in effect and step in (name, _ATTEMPT_NUMBER.sub("", name))
    return effect.get("run_id") != run or (effect["causal_id"] != name and not is_later_attempt)
