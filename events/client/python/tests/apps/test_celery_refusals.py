"""The manual's recipe keeps a job through a refusal that can be put right, and ends any other."""

import pytest

import effectd
from celery_recipe import send_receipt
from harness import PATIENCE, Node
from test_celery_recipe import ORDERS, finish, read_mails, submit, wait_for_retries

OPERATION = (
    "name: receipt\nversion: 1\npayload: plain\nadapter: {kind: caller}\ncost: {mails: '1'}\n"
)


@pytest.fixture
def production(binary, bank, tmp_path, monkeypatch):
    """A node under `serve`, which knows neither the operation nor the task."""
    with Node(binary, tmp_path / "data", bank.url) as node:
        monkeypatch.setenv("EFFECTD_URL", node.url)
        monkeypatch.setenv("EFFECTD_TOKEN", node.token)
        yield node


def add_operation(node, lines=""):
    (node.data / "operations/receipt.yaml").write_text(OPERATION + lines)
    node.cli("policy", "apply", "--yes")


def open_task(node, mails=99):
    node.cli("task", "open", "default", "-b", f"mails={mails}", "--holder=main/producer")


def test_missing_operation(production, smtp, start_worker):
    open_task(production)
    smtp.start()
    start_worker("celery_recipe")
    wait_for_retries(jobs := submit(send_receipt), effectd.Refusal)
    add_operation(production)
    finish(jobs)
    assert read_mails(smtp) == ORDERS


def test_replaced_token(production, smtp, start_worker, monkeypatch):
    add_operation(production)
    open_task(production)
    production.cli("user", "remove-token", "producer", production.token)
    smtp.start()
    worker = start_worker("celery_recipe")
    wait_for_retries(jobs := submit(send_receipt), effectd.Denied)
    worker.terminate()
    worker.wait(PATIENCE)
    monkeypatch.setenv("EFFECTD_TOKEN", production.cli("user", "token", "producer"))
    start_worker("celery_recipe")
    finish(jobs)
    assert read_mails(smtp) == ORDERS


@pytest.mark.parametrize(
    ("name", "value"),
    [("EFFECTD_NODE_WAIT", "30"), ("EFFECTD_URL", "node:port"), ("EFFECTD_TOKEN", "two words")],
)
def test_malformed_variable(production, smtp, start_worker, monkeypatch, name, value):
    add_operation(production)
    open_task(production)
    smtp.start()
    with monkeypatch.context() as mistake:
        mistake.setenv(name, value)
        worker = start_worker("celery_recipe")
    wait_for_retries(jobs := submit(send_receipt, ORDERS[:3]), effectd.EffectdError)
    worker.terminate()
    worker.wait(PATIENCE)
    start_worker("celery_recipe")
    finish(jobs)
    assert read_mails(smtp) == ORDERS[:3]


def test_spent_budget(production, smtp, start_worker):
    add_operation(production)
    open_task(production, mails=10)
    smtp.start()
    start_worker("celery_recipe")
    finish(submit(send_receipt, ORDERS[:10]))
    wait_for_retries(jobs := submit(send_receipt, ORDERS[10:]), effectd.Refusal)
    production.cli("task", "amend", "default", "-b", "mails=30", "--yes")
    finish(jobs)
    assert read_mails(smtp) == ORDERS


def test_final_refusals_end_the_job(production, smtp, start_worker):
    add_operation(production, "exposes: [to]\nunique: {key: '${payload.to}'}\n")
    open_task(production)
    start_worker("celery_recipe")
    wait_for_retries(revoked := submit(send_receipt, ["revoked"]), effectd.NotConnected)
    production.cli("revoke", "--run-id=once:receipt", "--step=revoked", "--reason=test", "--yes")
    with pytest.raises(effectd.Refusal):
        finish(revoked)
    smtp.start()
    finish(submit(send_receipt, ["first", "first"]))
    with pytest.raises(effectd.Refusal, match="duplicate_effect"):
        finish(submit(send_receipt, ["duplicate"]))
    with pytest.raises(effectd.Mismatch):
        send_receipt.delay("first", "bob@example.org").get(PATIENCE)
    with pytest.raises(effectd.InvalidRequest, match="must not be empty"):
        finish(submit(send_receipt, [""]))
    assert read_mails(smtp) == ["first"]
