import os
import subprocess
import sys
from contextlib import ExitStack, suppress

import pytest

from peers import Peer, Smtp

with suppress(ImportError):  # the newest Python has no Celery yet
    from celery.result import AsyncResult

    # A result that is collected after its test would keep trying to reach the stopped broker.
    del AsyncResult.__del__


@pytest.fixture
def start(tmp_path):
    """Return a function that runs a program until the test ends."""
    with ExitStack() as stack:

        def start(program, arguments, **options):
            command = [program, *arguments.split()]
            process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, **options))
            stack.callback(process.terminate)
            return process

        yield start


@pytest.fixture(scope="module")
def broker_directory(tmp_path_factory):
    """The application keeps its connections, so every test's broker has the same address."""
    return tmp_path_factory.mktemp("broker")


@pytest.fixture
def start_worker(start, broker_directory, monkeypatch):
    """Start Redis, and return a function that starts Celery for an application."""
    for name in ("CELERY_BROKER_URL", "CELERY_RESULT_BACKEND"):
        monkeypatch.setenv(name, f"redis+socket://{broker_directory}/s")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(sys.path))
    flags = f"--port 0 --unixsocket {broker_directory}/s"
    broker = start("redis-server", flags, stdout=subprocess.PIPE)
    assert any(b"ready to accept" in line.lower() for line in broker.stdout)
    return lambda app: start(
        sys.executable, f"-m celery -A {app} worker -c 3 --without-mingle --without-gossip"
    )


@pytest.fixture
def smtp(monkeypatch):
    with Peer(Smtp) as server:
        monkeypatch.setenv("SMTP_ADDRESS", f"127.0.0.1:{server.port}")
        yield server
