"""The conformance cases that all clients share. The README beside them links to the format."""

import json
from datetime import datetime
from pathlib import Path

import pytest

import effectd

CASES = json.loads((Path(__file__).parents[2] / "testdata/cases/cases.json").read_text("utf-8"))
ERRORS = {
    "unreachable": effectd.Unreachable,
    "no_answer": effectd.NoAnswer,
    "invalid": effectd.InvalidRequest,
}


def member(result, name):
    match name:
        case "kind":
            return type(result).__name__.lower()
        case "effect_id":
            return result.effect["effect_id"]
        case "contradicted" | "corrections":
            return len(getattr(result, name))
        case "until":
            return result.until.isoformat().replace("+00:00", "Z")
    return getattr(result, name)


@pytest.mark.parametrize("case", CASES["cases"], ids=lambda case: case["name"])
def test_case(case, ledger):
    ask, want = dict(case.get("ask", CASES["ask"])), dict(case["result"])
    if "expires_at" in ask:
        ask["expires_at"] = datetime.fromisoformat(ask["expires_at"].replace("Z", "+00:00"))
    within_ms, script = case.get("within_ms", 10_000), case["ledger"]
    ledger.absent_until = case.get("nobody_for_ms", 0) / 1000

    with ledger.client(*script) as client:
        if "error" in want:
            with pytest.raises(ERRORS[want.pop("error")]) as raised:
                client.do(**ask, timeout=within_ms / 1000)
            result = raised.value
        else:
            result = client.do(**ask, timeout=within_ms / 1000)

    if "error_has" in want:
        assert want.pop("error_has") in str(result)
    if "next_has" in want:
        assert want.pop("next_has") in result.next
    if want.get("contradicted"):
        assert "contradicted" in str(result)
    if want.get("corrections"):
        assert "corrected" in str(result)
    for unit, amount in want.get("charged", {}).items():
        assert f"{unit}={amount}" in str(result)
    assert {name: member(result, name) for name in want} == want
    assert ledger.now <= within_ms / 1000 + 1e-9
    if script and script[-1].get("always"):
        assert len(ledger.requests) >= len(script) - 1
    else:
        assert len(ledger.requests) == len(script)
    for request in ledger.requests:
        assert request.verb == "effect.submit"
        assert request.body.pop("wait") == "terminal"
        assert 1 <= request.body.pop("timeout_ms") < within_ms
        assert request.body == case.get("request", CASES["request"])
