"""Forked workers, with and without gevent."""

import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

import effectd
from harness import PATIENCE

SOURCE = Path(effectd.__file__).parents[1]


@pytest.mark.parametrize(
    ("worker", "warm_up"),
    [
        ("gevent --preload", ""),
        ("gevent --preload", "1"),
        ("sync --preload", "1"),
        ("gevent", ""),
        ("sync", ""),
    ],
)
def test_application(dev, up, down, worker, warm_up):
    peers = {"UP": f"127.0.0.1:{up.port}", "DOWN": f"127.0.0.1:{down.port}"}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
        flags = ["-k", *worker.split(), "-w2", f"-bfd://{fd}", f"--pythonpath={SOURCE}"]
        server = subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *flags, "preloaded:app"],
            cwd=Path(__file__).parent,
            env={**os.environ, **peers, "WARM_UP": warm_up},
            pass_fds=[fd],
            start_new_session=True,
        )
    try:
        with httpx.Client(timeout=PATIENCE, trust_env=False) as http, ThreadPoolExecutor(8) as pool:
            answers = list(pool.map(lambda n: http.get(f"{url}/{n}").text, range(24)))
    finally:
        os.killpg(server.pid, signal.SIGKILL)
        server.wait()
    failures = ("NotConnected", "ConnectionRefusedError")
    assert answers == [f"{n} succeeded {failures[n % 2]}" for n in range(24)]


def test_call_that_waits_in_a_greenlet_does_not_run_in_a_forked_child(dev):
    program = """if True:
        from gevent import monkey
        monkey.patch_all()
        import os, gevent, effectd
        from effectd._once import transport

        def post_and_fork(*args):  # as if another greenlet forked while the grant arrives
            transport.post = post
            response = post(*args)
            if child := os.fork():
                os.waitpid(child, 0)
            return response

        post, transport.post = transport.post, post_and_fork
        gevent.spawn(effectd.once("send", "k")(lambda: print("sent", flush=True))).join()
    """
    output = subprocess.check_output([sys.executable, "-c", program], cwd=SOURCE, timeout=PATIENCE)
    assert output == b"sent\n"
