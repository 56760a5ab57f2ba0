"""The connections of `once`, against a server that grants every key."""

import json
import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpcore
import httpx
import pytest

import effectd
from harness import PATIENCE, TOKEN, connect
from once_harness import once
from peers import Peer


class Handler(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append((self.path, self.connection))
        grant = {"effect_id": "e", "state": "dispatched", "granted": True}
        body = json.dumps({**grant, "alive_after_ms": 3_600_000}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        ids = self.server.stray_ids or [self.headers["Effectd-Request-Id"]]
        self.send_header("Effectd-Request-Id", ids.pop())
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def server(monkeypatch):
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.requests, server.url = [], f"http://127.0.0.1:{server.server_port}"
        server.stray_ids = []
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("EFFECTD_URL", server.url)
        monkeypatch.setenv("EFFECTD_TOKEN", TOKEN)
        for name in ("http_proxy", "https_proxy", "all_proxy", "no_proxy"):
            monkeypatch.delenv(name, raising=False)
            monkeypatch.delenv(name.upper(), raising=False)
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("SSL_CERT_FILE", "missing.pem"),
        ("ALL_PROXY", "socks5://127.0.0.1:1"),
        ("HTTPS_PROXY", "socks4://127.0.0.1:1"),
        ("HTTP_PROXY", "http://127.0.0.1:1"),
    ],
)
def test_loopback_ignores_the_environment(server, flavor, monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    assert once(flavor, "send", "k")(lambda: 1)() == 1
    with connect(flavor, server.url, TOKEN) as client:
        assert client.call("effect.get")["effect_id"] == "e"


def test_other_host_is_reached_through_the_proxy(server, monkeypatch):
    monkeypatch.setenv("HTTP_PROXY", server.url)
    monkeypatch.setenv("EFFECTD_URL", "http://node.invalid")
    effectd.once("send", "k")(lambda: None)()
    assert server.requests[0][0] == "http://node.invalid/v1/effect.begin"


def test_unusable_proxy_is_named(server, monkeypatch):
    monkeypatch.setenv("ALL_PROXY", "socks4://127.0.0.1:1")
    monkeypatch.setenv("EFFECTD_URL", "http://other.invalid")
    with pytest.raises(effectd.Unreachable, match="proxy in the environment"):
        effectd.once("send", "k")(lambda: pytest.fail("ran"))()


def test_mock_of_httpx_does_not_see_the_requests(server, flavor, monkeypatch):
    """respx replaces this method."""
    monkeypatch.setattr(httpcore.ConnectionPool, "handle_request", lambda *_: pytest.fail("seen"))
    assert once(flavor, "send", "k")(lambda: 1)() == 1


def test_connection_is_reused_until_the_node_closes_it(server, monkeypatch):
    monkeypatch.setattr("effectd._once.transport.MAX_IDLE_TIME", PATIENCE)
    monkeypatch.setattr("effectd._once.decorator.time", None)  # a retry would have to pause
    function = effectd.once("send", "k")(lambda: None)
    function()
    (connection,) = {connection for _, connection in server.requests}
    connection.shutdown(socket.SHUT_RDWR)
    function()
    assert len(server.requests) == 4


def test_response_with_the_id_of_another_request_counts_as_lost(server, flavor):
    server.stray_ids = ["other", "other"]
    with connect(flavor, server.url, TOKEN) as client, pytest.raises(effectd.NoAnswer):
        client.call("task.get")
    assert once(flavor, "send", "k")(lambda: len(server.requests))() == 3


def test_fork_without_hooks_gets_its_own_connection(server):
    """uWSGI forks in this way.

    The parent starts no watcher. If another thread wants the interpreter's lock at such a fork, the
    child waits for that thread forever, before it reaches any connection.
    """
    program = """if True:
        import ctypes, os, threading, effectd._once.pulse
        effectd._once.pulse._start_thread = lambda work: None
        send = effectd.once("send", "k")(lambda: None)
        send()
        assert threading.active_count() == 1
        os.wait() if ctypes.PyDLL(None).fork() else send()
    """
    source = Path(effectd.__file__).parents[1]
    subprocess.run([sys.executable, "-c", program], cwd=source, check=True, timeout=PATIENCE)
    _, (_, of_parent), (_, of_child), _ = server.requests
    assert of_parent is not of_child


def test_private_ca_is_trusted_only_for_the_node(certificate, flavor, monkeypatch):
    with Peer(Handler, certificate).start() as node:
        node.requests, node.stray_ids = [], []
        monkeypatch.setenv("EFFECTD_URL", node.url)
        monkeypatch.setenv("EFFECTD_TOKEN", TOKEN)
        function = once(flavor, "send", "k")(lambda: 1)
        for file, advice in (("", "set"), ("missing.pem", "check")):
            monkeypatch.setenv("EFFECTD_TLS_CA", file)
            with pytest.raises(effectd.Unreachable, match=f"{advice} EFFECTD_TLS_CA"):
                function()
        monkeypatch.setenv("EFFECTD_TLS_CA", certificate)
        assert function() == 1
        with connect(flavor, node.url, TOKEN) as client:
            assert client.call("effect.get")["effect_id"] == "e"
        monkeypatch.setenv("no_proxy", "*")
        with pytest.raises(httpx.ConnectError):
            httpx.post(node.url)


def test_node_wait_limits_the_time_to_connect(server, monkeypatch):
    def ignore(address, timeout, *_):
        timeouts.add(timeout)
        raise TimeoutError

    timeouts = set()
    monkeypatch.setattr(socket, "create_connection", ignore)
    monkeypatch.setenv("EFFECTD_NODE_WAIT", "0")
    with pytest.raises(effectd.Unreachable):
        effectd.once("send", "k")(lambda: pytest.fail("ran"))()
    assert max(timeouts) <= 1
