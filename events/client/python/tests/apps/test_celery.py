"""Celery with late acknowledgements, the prefork pool and Valkey."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

import celery_shop
import effectd
from harness import PATIENCE


@pytest.fixture
def worker(dev, tmp_path, monkeypatch):
    for name in ("CELERY_BROKER_URL", "CELERY_RESULT_BACKEND"):
        monkeypatch.setenv(name, f"redis+socket://{tmp_path}/s")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(sys.path))
    with ExitStack() as stack:

        def start(program, arguments, **options):
            command = [Path(sys.prefix, "bin", program), *arguments.split()]
            process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, **options))
            stack.callback(process.terminate)
            return process

        broker = start("valkey-server", "--port 0 --unixsocket s", stdout=subprocess.PIPE)
        assert any(b"Ready to accept" in line for line in broker.stdout)
        start("celery", "-A celery_shop worker -c 3 --without-mingle --without-gossip")
        yield


def test_kill(worker, tmp_path):
    """The killed calls become unknown after the default timeout of a minute."""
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
