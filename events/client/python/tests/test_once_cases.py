"""The cases for `once` that all clients share. events/client/once_cases_test.go has the format."""

import json
import os
import pickle
import re

import pytest

import effectd
from harness import PATIENCE
from once_harness import TABLES, load_cases, throw

CASES = json.loads((TABLES / "once.json").read_text("utf-8"))
ERROR_CASES = load_cases("once_errors")
FINDINGS = {"found": effectd.Found("re_0"), "not_found": None, "conclusive": effectd.NotFound}
RAISED = {"raises": KeyError, "nothing_done": effectd.NothingDone, "declined": effectd.Declined}
ERRORS = {
    "already_done": effectd.AlreadyDone,
    "in_progress": effectd.InProgress,
    "outcome_unknown": effectd.OutcomeUnknown,
    "mismatch": effectd.Mismatch,
    "needs_approval": effectd.NeedsApproval,
    "refused": effectd.Refusal,
    "already_sent": effectd.AlreadyDone,
}


@pytest.mark.parametrize("case", CASES["cases"], ids=lambda case: case["name"])
def test_case(case, fake, recwarn):
    call, want, runs, checks = CASES["call"], case["result"], [], []
    signs = [step for step in case["ledger"] if step.get("finish", {}).get("outcome") == "running"]
    fake.script = [step for step in case["ledger"] if step not in signs]
    fake.sign_reply = signs[0] if signs else {}

    def check(**arguments):
        checks.append(arguments)
        return FINDINGS[case["check"]]

    options = {"check": check} if "check" in case else {}
    if "wait_ms" in case:
        options["wait"] = case["wait_ms"] / 1000

    @fake.once("{order_id}", call["operation"], task=call["task_id"], **options)
    def refund(order_id: str, cents: int) -> str:
        runs.append(effectd.idempotency_key())
        if case.get("function") == "slow":
            sign = fake.signs.get(timeout=PATIENCE)
            assert sign == {**signs[0]["finish"], "claim": fake.requests[0].body["claim"]}
        elif "function" in case:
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
        assert type(error) is type(raised.value)
        assert isinstance(error, effectd.Refusal) == (want["kind"] in ("refused", "already_sent"))
        if "try_later" in want:
            assert isinstance(error, effectd.TryLater) == want["try_later"]
        for name in want.keys() & {"code", "approval_url"}:
            assert getattr(error, name) == want[name]
            assert want[name] in str(error)

    assert len(runs) == want.get("runs", 0)
    assert checks == [call["payload"]] * want.get("checks", 0)
    if "idempotency_key" in want:
        assert runs == [want["idempotency_key"]]
    assert any(w.category is RuntimeWarning for w in recwarn) == want.get("warns", False)
    compare_requests(fake.requests, fake.script)
    assert signs or fake.signs.empty()


def compare_requests(requests, script):
    claim, kept = requests[0].body["claim"], {}
    assert re.fullmatch("[0-9a-f]{64}", claim)
    for request, step in zip(requests[: len(script)], script, strict=True):
        if "begin" in step:
            process = request.http.headers["Effectd-Process"]
            assert re.fullmatch(rf"{os.getpid()}@[A-Za-z0-9._-]{{1,253}}", process)
            kept.update(step["begin"])
            want = ("effect.begin", {**CASES["call"], "claim": claim, **kept})
        else:
            body = dict(step["finish"])
            if "error" in body:
                assert body.pop("error") in request.body.pop("error")
            is_finding = body.keys() & {"found", "not_found_at"}
            want = ("effect.finish", body if is_finding else {**body, "claim": claim})
        assert (request.verb, request.body) == want


class Described(Exception):
    """An error with the members of a description, under the names that the table uses."""

    def __init__(self, cause=None, detail=None, errors=(), **members):
        vars(self).update(members)
        self.__cause__ = cause and Described(**cause)
        self.detail = detail and Described(**detail)
        self.errors = [Described(**error) for error in errors]


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case["name"])
def test_error_case(case, plain):
    with pytest.raises(Described):
        plain.once(**{case["listed"]: Described})(lambda: throw(Described(**case["error"])))()
    assert plain.outcomes == {"k": case["outcome"]}
