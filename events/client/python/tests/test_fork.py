"""A client that is created before a fork (invariant P7)."""

import asyncio
import multiprocessing
import threading

import httpx
import pytest

import effectd
from harness import PATIENCE, connect

pytestmark = pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")


def in_children(count, work):
    fork = multiprocessing.get_context("fork")
    children = [fork.Process(target=work, args=(n,), daemon=True) for n in range(count)]
    for child in children:
        child.start()
    for child in children:
        child.join(PATIENCE)
    assert [child.exitcode for child in children] == [0] * count


def pay(client, account):
    request = {"task": "payables", "run": "fork", "step": account, "operation": "charge"}
    result = client.do(**request, payload={"account": account, "cents": 1}, timeout=PATIENCE)
    assert result.provider_ref == f"ch_{account}"


def test_workers_get_their_own_results(node, flavor):
    def work(n):
        if flavor == "async":
            client.inherited_loop, client.loop = client.loop, asyncio.new_event_loop()
        with client:
            for i in range(12):
                pay(client, f"{flavor}-{n}-{i}")
                # Unlike `do`, this would not recover from a shared connection.
                assert "budgets" in client.call("task.get", {"task_id": "payables"})

    with connect(flavor, node.url, node.token) as client:
        pay(client, f"{flavor}-before")
        in_children(4, work)
        pay(client, f"{flavor}-after")


def test_child_does_not_wait_for_the_requests_of_its_parent(node, bank, monkeypatch):
    monkeypatch.setattr("effectd._client.MAX_IN_FLIGHT", 1)
    meeting = threading.Barrier(2, timeout=PATIENCE)
    monkeypatch.setattr(bank, "on_charge", lambda: (meeting.wait(), meeting.wait()))
    with effectd.Client(node.url, node.token) as client:
        thread = threading.Thread(target=pay, args=(client, "slow"))
        thread.start()
        meeting.wait()
        try:
            in_children(1, lambda _: client.call("ledger.status"))
        finally:
            meeting.wait()
            thread.join()


def test_given_http_client_serves_only_the_process_that_used_it(node):
    def expect_refusal(_):
        for inherited in (client, effectd.Client(node.url, node.token, http_client=http)):
            with pytest.raises(effectd.Unreachable, match="create it after the fork"):
                pay(inherited, "refused")

    with httpx.Client(trust_env=False) as http:
        client = effectd.Client(node.url, node.token, http_client=http)
        in_children(2, lambda n: pay(client, f"unused-{n}"))
        pay(client, "used")
        in_children(1, expect_refusal)
