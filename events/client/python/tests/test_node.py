"""Both clients against a real node."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import effectd
from harness import PATIENCE, connect


def charge(account, cents=100, **more):
    return {
        "task": "payables",
        "run": "r",
        "step": account,
        "operation": "charge",
        "payload": {"account": account, "cents": cents},
        "timeout": PATIENCE,
        **more,
    }


@pytest.fixture
def client(flavor, node):
    with connect(flavor, node.url, node.token) as client:
        yield client


def test_effect_happens_once(client, flavor, node, bank):
    account = f"zoë-{flavor}"
    first, again = client.do(**charge(account)), client.do(**charge(account))
    assert str(first) == f"succeeded, reference ch_{account}, cost usd_cents=100"
    assert first.result == {"id": f"ch_{account}"}
    assert again.effect["repeat"]
    assert client.step(run="r", step=account).outcome == "succeeded"
    flags = ["--task=payables", "--operation=charge", "--run-id=r", f"--step={account}", "--json"]
    by_nats = json.loads(node.cli("submit", *flags, json.dumps(charge(account)["payload"])))
    assert by_nats["effect_id"] == first.effect["effect_id"]
    assert bank.charges.count(account) == 1


def test_refusals(client, flavor):
    step = f"refusals-{flavor}"
    wrong = client.do(**charge(step, cents=0))
    assert (wrong.code, wrong.again) == ("input_schema_violation", True)
    assert client.do(**charge(step)).outcome == "succeeded"
    mismatch = client.do(**charge(step, cents=2))
    assert (mismatch.code, mismatch.again) == ("binding_mismatch", False)
    assert client.wait(run="r", step="never").code == "unknown_effect"
    with pytest.raises(effectd.Refusal, match="unknown_task"):
        client.call("task.get", {"task_id": "none"})
    with pytest.raises(effectd.Refusal, match="unknown_verb"):
        client.call("task.frobnicate")


def test_lost_response_is_unknown(client, bank):
    assert client.do(**charge("lost", retry=True)).reason == "response_lost"
    assert bank.charges.count("lost") == 1


def test_retry(client, flavor, bank):
    account = f"busy-{flavor}"
    assert client.do(**charge(account)).retryable
    assert client.do(**charge(account, retry=True)).effect["retry_number"] == 2
    assert client.step(run="r", step=account).outcome == "succeeded"
    assert client.do(**charge(account)).outcome == "succeeded"
    assert bank.charges.count(account) == 1


def test_approval(client, flavor, node, bank):
    account = f"large-{flavor}"
    waiting = client.do(**charge(account, cents=10_000))
    assert waiting.approvers == ["main/approver"]
    assert account not in bank.charges
    with ThreadPoolExecutor() as pool:
        outcome = pool.submit(client.wait, run="r", step=account, timeout=PATIENCE)
        node.cli("approve", waiting.effect["effect_id"], "--yes")
        assert outcome.result().outcome == "succeeded"


def test_amendment_lifts_a_limit(client, flavor, node):
    task = f"limited-{flavor}"
    node.cli("task", "open", task, "-b", "usd_cents=500", "--holder=main/producer")
    with connect(flavor, node.url, node.cli("user", "token", "operator")) as operator:
        limits = [{"unit": "usd_cents", "max": 99, "window": "day"}]
        limited = operator.amend_task(task, limits=limits)
        refused = client.do(**charge(task, task=task))
        assert (refused.code, refused.limit["max"], refused.again) == ("limit_exceeded", 99, True)
        with pytest.raises(effectd.Refusal, match="revision_mismatch"):
            operator.amend_task(task, limits=[], revision=limited["revision"] - 1)
        operator.amend_task(task, limits=[])
    assert client.do(**charge(task, task=task)).outcome == "succeeded"


def test_revoked_token_is_denied(flavor, node):
    issued = json.loads(node.cli("user", "token", "producer", "--json"))
    with connect(flavor, node.url, issued["token"]) as client:
        assert client.call("ledger.status")["trusted"]
        node.cli("user", "remove-token", "producer", issued["id"])
        with pytest.raises(effectd.Denied, match=r"get a new token .*, then retry"):
            client.do(**charge("revoked"))


def test_environment_configures_the_client_but_does_not_proxy_loopback(node, bank, monkeypatch):
    monkeypatch.setenv("EFFECTD_URL", node.url + "/")
    monkeypatch.setenv("EFFECTD_TOKEN", node.token + "\n")
    monkeypatch.setenv("http_proxy", bank.url)
    monkeypatch.setenv("no_proxy", "")
    with effectd.Client() as client:
        assert client.call("ledger.status")["trusted"]


def test_payments_survive_a_kill_of_the_node(node, bank, monkeypatch):
    accounts = [f"killed-{n}" for n in range(40)]
    charged, killed = threading.Event(), threading.Event()
    monkeypatch.setattr(bank, "on_charge", lambda: (charged.set(), killed.wait(PATIENCE)))
    monkeypatch.setattr("effectd._client.MAX_IN_FLIGHT", 10)  # so that requests are also queued

    def restart():
        assert charged.wait(PATIENCE)
        node.kill()
        killed.set()
        node.start()

    async def pay():
        async with effectd.AsyncClient(node.url, node.token) as client:
            payments = [client.do(**charge(account, cents=1)) for account in accounts]
            return await asyncio.gather(*payments, asyncio.to_thread(restart))

    results = dict(zip(accounts, asyncio.run(pay()), strict=False))
    for account, result in results.items():
        match result:
            case effectd.Settled():
                assert bank.charges.count(account) == (result.outcome == "succeeded")
            case _:
                assert isinstance(result, effectd.Unknown)
                assert bank.charges.count(account) <= 1
    assert {type(result) for result in results.values()} == {effectd.Settled, effectd.Unknown}
