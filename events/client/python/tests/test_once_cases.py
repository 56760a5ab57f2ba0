"""The cases for `once` that all clients share. The README next to once.json has the format."""

import json
import pickle
import re
from pathlib import Path

import pytest

import effectd

CASES = json.loads((Path(__file__).parents[2] / "testdata/cases/once.json").read_text("utf-8"))
RAISED = {"raises": KeyError, "nothing_done": effectd.NothingDone, "declined": effectd.Declined}
ERRORS = {
    "already_done": effectd.AlreadyDone,
    "in_progress": effectd.InProgress,
    "outcome_unknown": effectd.OutcomeUnknown,
    "mismatch": effectd.Mismatch,
    "needs_approval": effectd.NeedsApproval,
    "refused": effectd.Refusal,
}


@pytest.mark.parametrize("case", CASES["cases"], ids=lambda case: case["name"])
def test_case(case, fake, recwarn):
    call, want, runs, checks = CASES["call"], case["result"], [], []
    fake.script = case["ledger"]

    def check(**arguments):
        checks.append(arguments)
        return effectd.Found("re_0") if case["check"] == "found" else None

    options = {"check": check} if "check" in case else {}
    if "wait_ms" in case:
        options["wait"] = case["wait_ms"] / 1000

    @fake.once("{order_id}", call["operation"], task=call["task_id"], **options)
    def refund(order_id: str, cents: int) -> str:
        runs.append(effectd.idempotency_key())
        if "function" in case:
            raise RAISED[case["function"]]("boom")
        return "re_1"

    if want["kind"] == "value":
        assert refund(**call["payload"]) == want["value"]
    else:
        with pytest.raises(ERRORS.get(want["kind"]) or RAISED[case["function"]]) as raised:
            refund(**call["payload"])
        error = pickle.loads(pickle.dumps(raised.value))
        assert str(error) == str(raised.value) == str(type(error)(*error.args))
        assert want.get("message_has", "") in str(error)
        for name in want.keys() & {"code", "approval_url"}:
            assert getattr(error, name) == want[name]
            assert want[name] in str(error)

    assert len(runs) == want.get("runs", 0)
    assert checks == [call["payload"]] * want.get("checks", 0)
    if "idempotency_key" in want:
        assert runs == [want["idempotency_key"]]
    assert any(w.category is RuntimeWarning for w in recwarn) == want.get("warns", False)
    compare_requests(fake.requests, case["ledger"])


def compare_requests(requests, script):
    claim, kept = requests[0].body["claim"], {}
    assert re.fullmatch("[0-9a-f]{64}", claim)
    for request, step in zip(requests[: len(script)], script, strict=True):
        if "begin" in step:
            kept.update(step["begin"])
            want = ("effect.begin", {**CASES["call"], "claim": claim, **kept})
        else:
            body = dict(step["finish"])
            if "error" in body:
                assert body.pop("error") in request.body.pop("error")
            want = ("effect.finish", body if "found" in body else {**body, "claim": claim})
        assert (request.verb, request.body) == want
