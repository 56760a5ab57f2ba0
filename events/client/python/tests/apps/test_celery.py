"""Celery with late acknowledgements, the prefork pool and Redis."""

import time

import pytest

import celery_shop
import effectd
from harness import PATIENCE, wait_until


@pytest.fixture
def worker(project, start_worker):
    start_worker("celery_shop")


@pytest.mark.parametrize("seconds", [20, 35])
def test_outage(worker, project, tmp_path, seconds):
    """Calls wait out the shorter outage by themselves, and Celery retries in the longer one."""
    assert celery_shop.refund.delay("first").get(PATIENCE) == "re_first"
    orders = ["held"] if seconds < 30 else []  # its report has to wait for the node
    results = [celery_shop.refund.delay(order) for order in orders]
    wait_until(lambda: set(orders) <= set((tmp_path / "refunds").read_text().split()))
    project.kill()
    (tmp_path / "node-is-down").touch()
    later = [f"order-{n}" for n in range(30)]
    results += [celery_shop.refund.delay(order) for order in later]
    time.sleep(seconds)
    project.start()
    orders += later
    assert [result.get(PATIENCE) for result in results] == [f"re_{order}" for order in orders]
    assert sorted((tmp_path / "refunds").read_text().split()) == sorted(
        [*orders, "first", "parent"]
    )
    assert project.cli("list", "--state", "unknown", "--csv").splitlines()[1:] == []


def test_kill(worker, project, tmp_path):
    """The killed calls become unknown after the operation's timeout."""
    assert celery_shop.refund.delay("parent").get(PATIENCE) == "re_parent"
    with (project.data / "operations/refund.yaml").open("a") as operation:
        operation.write("timeout: 10s\n")
    lost = celery_shop.refund.delay("before-refund")
    results = [("after-refund", celery_shop.refund.delay("after-refund"))]
    results += [("before-ack", celery_shop.cancel.delay("before-ack"))]
    results += [(order, celery_shop.refund.delay(order)) for order in "aaabbb"]
    for order, result in results:
        assert result.get(PATIENCE) == f"re_{order}"
    with pytest.raises(effectd.OutcomeUnknown, match="do not use another key"):
        lost.get(PATIENCE)
    for point in ("before-refund", "after-refund", "before-ack"):
        assert (tmp_path / point).exists()
    refunds = (tmp_path / "refunds").read_text().split()
    assert sorted(refunds) == ["a", "after-refund", "b", "before-ack", "parent"]
