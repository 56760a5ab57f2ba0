"""Arguments, failures of HTTP and retries, with a scripted ledger."""

import asyncio
import pickle
import socket
import ssl
from datetime import datetime, timedelta, timezone
from decimal import Decimal

import httpx
import pytest

import effectd
from harness import PATIENCE, TOKEN, connect

ASK = {"task": "t", "run": "r", "step": "s", "operation": "pay", "payload": {}}


def effect(state="settled", effect_id="1", **members):
    return {"effect_id": effect_id, "state": state, "position": "7.0", **members}


def error(code, status, **members):
    return {"refuse": {"code": code, "message": "why", **members}, "status": status}


def retryable(effect_id, **members):
    members = {"advice": "retry", **members}
    return {"reply": effect(effect_id=effect_id, outcome="no_effect", retryable=True, **members)}


SUCCESS = {"reply": effect(outcome="succeeded")}
UNAVAILABLE = {**error("ledger_unavailable", 503), "always": True}
CIRCULAR = []
CIRCULAR.append(CIRCULAR)


@pytest.mark.parametrize(
    ("arguments", "field"),
    [
        ({"payload": {"a": [0, float("nan")]}}, "payload.a.1"),
        ({"payload": {"a": -(2**53)}}, "payload.a"),
        ({"payload": {"a": Decimal("1.10")}}, "payload.a"),
        ({"payload": {"a": {1: "one", "1": "two"}}}, "payload.a"),
        ({"payload": {"a": "\ud800"}}, "payload.a"),
        ({"payload": CIRCULAR}, "payload" + ".0" * 64),
        ({"payload": "x" * 2**21}, "payload"),
        ({"step": ""}, "step"),
        ({"run": None}, "run"),
        ({"expires_at": datetime(2026, 3, 1)}, "expires_at"),  # noqa: DTZ001
        ({"max_costs": {}}, "max_costs"),
        ({"max_attempts": 0}, "max_attempts"),
        ({"timeout": 0}, "timeout"),
    ],
)
def test_invalid_request_is_not_sent(ledger, arguments, field):
    with ledger.client() as client, pytest.raises(effectd.InvalidRequest) as raised:
        client.do(**{**ASK, **arguments})
    assert raised.value.field == field
    assert pickle.loads(pickle.dumps(raised.value)).field == field
    assert not ledger.requests


def test_oversized_request_names_the_limit(ledger):
    payload, text = "x" * 3 * 2**20, "^record_too_large: .*limit of 2097152 bytes"
    with ledger.client() as client:
        with pytest.raises(effectd.InvalidRequest, match=text) as raised:
            client.do(**{**ASK, "payload": payload})
        with pytest.raises(effectd.InvalidRequest, match=text):
            client.call("effect.prepare", {"payload": payload})
    assert pickle.loads(pickle.dumps(raised.value)).code == "record_too_large"
    assert not ledger.requests


def test_accepted_job_reports_its_completion():
    job = effect(outcome="succeeded", means="accepted", completion={"outcome": "failed"})
    job["advice"] = "check_first"
    http = httpx.Client(transport=httpx.MockTransport(lambda _: httpx.Response(200, json=job)))
    result = effectd.Client("http://127.0.0.1", TOKEN, http_client=http).do(**ASK)
    assert result.completion == "failed"
    assert str(result) == "succeeded (accepted), completion: failed"


def test_times_are_formatted_as_in_go(ledger):
    time = datetime(2026, 3, 1, 11, 0, 10, 500000, timezone(timedelta(hours=1)))
    pending = effect("prepared", permit={"state": "pending"})
    pending["expires_at"] = "2026-03-01T10:00:10.500000001Z"
    with ledger.client({"reply": pending}) as client:
        assert client.do(**ASK, expires_at=time, subject=None).until == time
    assert ledger.requests[0].body["expires_at"] == "2026-03-01T10:00:10.5Z"
    assert "subject" not in ledger.requests[0].body


def test_resend_ignores_a_change_of_the_payload(ledger):  # P1
    payload = {"cents": [1]}
    respond = ledger.respond
    ledger.respond = lambda request: (payload["cents"].append(2), respond(request))[1]
    with ledger.client(error("commit_unknown", 503), SUCCESS) as client:
        client.do(**{**ASK, "payload": payload}, timeout=None)
    assert [request.body["payload"] for request in ledger.requests] == [{"cents": [1]}] * 2


@pytest.mark.parametrize(
    ("first", "conclusion"),
    [
        (httpx.ConnectError("refused"), effectd.Unreachable),
        (httpx.ConnectTimeout(""), effectd.Unreachable),
        (httpx.PoolTimeout(""), effectd.Unreachable),
        (error("request_timeout", 408), effectd.Unreachable),
        (error("unauthenticated", 401), effectd.Denied),
        (error("token_invalidated", 401), effectd.NoAnswer),
        (ssl.SSLError("bad record MAC"), effectd.NoAnswer),
        (httpx.WriteError("reset"), effectd.NoAnswer),
        (httpx.RemoteProtocolError("disconnected"), effectd.NoAnswer),
        (httpx.Response(502, text="<h1>Bad Gateway</h1>"), effectd.NoAnswer),
        (httpx.Response(504, json={"error": {"code": "GatewayTimeout"}}), effectd.NoAnswer),
        (httpx.Response(307, headers={"Location": "/elsewhere"}), effectd.NoAnswer),
        (httpx.Response(200, text='{"effect_id": "1", "sta'), effectd.NoAnswer),
        (httpx.Response(200, json={"ok": True}), effectd.NoAnswer),
    ],
)
def test_conclusion_after_a_failure(ledger, first, conclusion):  # P2, P5
    with ledger.client(first, UNAVAILABLE) as client, pytest.raises(conclusion) as raised:
        client.do(**ASK, timeout=1)
    assert {request.verb for request in ledger.requests} == {"effect.submit"}
    assert TOKEN not in str(raised.value)


def test_rejected_token_proves_nothing_after_a_lost_response(ledger):  # P2
    script = httpx.ReadError("reset"), error("unauthenticated", 401)
    with ledger.client(*script) as client, pytest.raises(effectd.NoAnswer):
        client.do(**ASK)


def test_untrusted_certificate_is_not_retried(ledger):
    failure = httpx.ConnectError("certificate verify failed")
    failure.__cause__ = ssl.SSLCertVerificationError()
    with ledger.client(failure) as client, pytest.raises(effectd.Unreachable, match="private CA"):
        client.do(**ASK)


def test_refused_connection_and_closed_client(flavor):
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        with connect(flavor, f"http://127.0.0.1:{reserved.getsockname()[1]}", TOKEN) as client:
            with pytest.raises(effectd.Unreachable, match="connect to"):
                client.call("ledger.status")
            client.close() if flavor == "sync" else client.aclose()
            with pytest.raises(effectd.Unreachable, match="closed"):
                client.do(**ASK, timeout=PATIENCE)


def test_retry_backs_off_and_polls_by_id(ledger):  # P3
    underway = error("wait_timeout", 504, effect=effect("dispatched", "2"))
    script = retryable("1", retry_after_ms=3000), underway, retryable("2"), SUCCESS
    with ledger.client(*script) as client:
        assert client.do(**ASK, retry=True).outcome == "succeeded"
    first, second, poll, third = ledger.requests
    assert (poll.verb, poll.body["effect_id"]) == ("effect.get", "2")
    assert first.body == second.body == third.body
    assert first.body["retry"]
    assert second.at - first.at >= 3
    assert third.at - poll.at >= 1


@pytest.mark.parametrize(
    ("arguments", "script"),
    [
        ({"retry": False}, [retryable("1")]),
        ({"max_attempts": 2}, [retryable("1"), retryable("2")]),
        ({}, [retryable("1", retry_after_ms=60_000)]),
        ({}, [retryable("1"), retryable("1")]),
        ({}, [{"reply": effect("unknown")}]),
        ({}, [error("binding_mismatch", 409, effect=retryable("1")["reply"])]),
    ],
)
def test_retry_stops(ledger, arguments, script):  # P3
    with ledger.client(*script) as client:
        client.do(**ASK, **{"retry": True, **arguments})
    assert len(ledger.requests) == len(script)


def test_result_describes_the_latest_attempt(ledger):  # P4
    latest = {"reply": {**SUCCESS["reply"], "effect_id": "2"}}
    with ledger.client(retryable("1", latest_attempt="2"), latest) as client:
        assert client.step(run="r", step="s").outcome == "succeeded"
    assert ledger.requests[1].body["effect_id"] == "2"


def test_superseded_attempt_is_not_returned_at_the_timeout(ledger):  # P4
    script = retryable("1", latest_attempt="2"), UNAVAILABLE
    with ledger.client(*script) as client, pytest.raises(effectd.NoAnswer):
        client.do(**ASK)


def test_members_of_a_later_version_are_accessible(ledger):
    script = {"reply": effect(outcome="succeeded", moon="full")}, error("eclipse", 409, moon="new")
    with ledger.client(*script) as client:
        assert client.do(**ASK).effect["moon"] == "full"
        assert client.do(**ASK).error["moon"] == "new"


@pytest.mark.parametrize(
    ("response", "exception"),
    [
        (error("unknown_task", 404), effectd.Refusal),
        (error("approval_invalid", 401), effectd.Refusal),
        (error("commit_unknown", 503), effectd.NoAnswer),
        (error("ledger_unavailable", 503), effectd.Unreachable),
    ],
)
def test_call_sends_once(ledger, response, exception):
    with ledger.client(response) as client, pytest.raises(exception):
        client.call("task.get", {"task_id": "t"})


def test_limit_reports_when_to_retry(ledger):
    limit = {"unit": "cents", "max": 5, "window": "day"}
    with ledger.client(error("limit_exceeded", 422, limit=limit, retry_after_ms=1500)) as client:
        result = client.do(**ASK)
    assert (result.limit, result.retry_after, result.again) == (limit, 1.5, True)


def test_advice_for_a_duplicate_rules_out_a_new_step(ledger):
    with ledger.client({"reply": effect("refused", reason="duplicate_effect")}) as client:
        result = client.step(run="r", step="s")
    assert (result.code, result.again) == ("duplicate_effect", False)
    assert "do not submit" in result.next


def test_waiting_counts_the_missing_approvals(ledger):
    permit = {"state": "pending", "needed": 3, "approvals": ["a"], "approvers": ["b", "c", "d"]}
    pending = effect("prepared", permit=permit, expires_at="2026-03-01T10:00:00Z")
    with ledger.client({"reply": pending}) as client:
        assert "by 2 of b, c, d, until 2026-03-01T10:00:00Z" in str(client.do(**ASK))


def test_amendment_always_has_a_revision(ledger):
    with ledger.client({"reply": {"revision": 3}, "always": True}) as client:
        client.amend_task("t", limits=[])
        client.amend_task("t", limits=[], revision=2)
    assert [(request.verb, request.body) for request in ledger.requests] == [
        ("task.get", {"task_id": "t"}),
        ("task.amend", {"task_id": "t", "limits": [], "revision": 3}),
        ("task.amend", {"task_id": "t", "limits": [], "revision": 2}),
    ]


def test_verb_cannot_change_the_path(ledger):
    with ledger.client() as client, pytest.raises(effectd.InvalidRequest):
        client.call("../hooks/pay")


@pytest.mark.parametrize(
    ("url", "token"),
    [
        ("", TOKEN),
        ("nats://127.0.0.1:4222", TOKEN),
        ("http://user:secret@127.0.0.1", TOKEN),
        ("http://127.0.0.1", ""),
        ("http://127.0.0.1", "secret\nline"),
    ],
)
def test_invalid_configuration(url, token):  # P5
    with pytest.raises(ValueError, match="EFFECTD_") as raised:
        effectd.Client(url, token)
    assert "secret" not in str(raised.value)


def test_wait_ends_whenever_it_is_canceled():
    """anyio absorbs a cancellation that arrives just as it has connected."""

    async def serve(reader, writer):
        await reader.read()
        writer.close()

    async def cancel_at_every_moment():
        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            async with effectd.AsyncClient(url, TOKEN) as client:
                for turns in range(40):
                    wait = asyncio.ensure_future(client.wait(run="r", step="s", timeout=PATIENCE))
                    for _ in range(turns):
                        await asyncio.sleep(0)
                    wait.cancel()
                    await asyncio.wait([wait], timeout=PATIENCE / 8)
                    assert wait.cancelled(), f"still waiting when canceled after {turns} turns"

    asyncio.run(cancel_at_every_moment())


def take_pages(client, flavor, after, count):
    if flavor == "sync":
        pages = client.changes(after)
        return [next(pages) for _ in range(count)]
    pages = client.client.changes(after)
    try:
        return [client.loop.run_until_complete(anext(pages)) for _ in range(count)]
    finally:
        client.loop.run_until_complete(pages.aclose())


def test_changes_are_retried_with_the_last_cursor(ledger, flavor):
    script = (
        {"reply": {"items": [], "cursor": "b"}},
        error("ledger_unavailable", 503),
        {"silence": True},
        error("quota_exceeded", 429),
        {"reply": {"items": [effect()], "cursor": "c"}},
        {"reply": {"items": [], "cursor": "d", "incomplete": True}},
        {"reply": {"items": [], "denied": [], "cursor": "e"}},
        {"reply": {"items": [], "denied": [{"causal_id": "s"}], "cursor": "f"}},
        {"reply": {"items": [], "denied": [], "cursor": "g", "denied_incomplete": True}},
        error("invalid_request", 400, field="after"),
    )
    with ledger.client(*script) as client:
        assert take_pages(client, flavor, "a", 4) == [
            effectd.Changes(items=[effect()], cursor="c", incomplete=False),
            effectd.Changes(items=[], cursor="d", incomplete=True),
            effectd.Changes(items=[], cursor="f", incomplete=False, denied=[{"causal_id": "s"}]),
            effectd.Changes(items=[], cursor="g", incomplete=False, denied_incomplete=True),
        ]
        with pytest.raises(effectd.Refusal, match="invalid_request: after"):
            take_pages(client, flavor, "x", 1)
    assert [request.body["after"] for request in ledger.requests] == list("abbbbcdefx")


def test_queued_request_is_underway_until_it_is_denied(ledger):
    queued = error("unknown_effect", 404, request={"state": "queued"})
    denial = {"state": "denied", "code": "run_finished", "message": "why"}
    script = (queued, queued, error("unknown_effect", 404, request=denial))
    with ledger.client(*script) as client:
        assert str(client.step(run="r", step="s")) == "underway: queued"
        denied = client.wait(run="r", step="s")
    assert (denied.code, denied.request, denied.again) == ("unknown_effect", denial, False)


@pytest.mark.parametrize(("code", "again"), [("binding_mismatch", False), ("task_closed", True)])
def test_earlier_effect_is_not_the_result_of_a_denied_request(ledger, code, again):
    denial = {"state": "denied", "code": code, "message": "why"}
    queued = effect(advice="done", latest_attempt="2", request={"state": "queued"})
    replies = (queued, queued, {**queued, "request": denial})
    with ledger.client(*({"reply": reply} for reply in replies)) as client:
        assert str(client.step(run="r", step="s")) == "underway: queued"
        denied = client.wait(run="r", step="s")
    assert (denied.code, denied.request, denied.again, denied.advice) == (code, denial, again, None)
    assert denied.effect["effect_id"] == queued["effect_id"]


def test_denial_never_invites_a_new_step(ledger):
    denial = {"state": "denied", "code": "task_closed", "message": "why"}
    denials = (denial, {**denial, "advice": "ask_operator"})
    with ledger.client(*(error("unknown_effect", 404, request=d) for d in denials)) as client:
        plain, doubtful = client.step(run="r", step="s"), client.step(run="r", step="s")
    assert plain.again
    assert "Never use a new step" in plain.next
    assert (doubtful.advice, doubtful.again) == ("ask_operator", False)
