"""A scripted ledger in fake time, a real node, and a payment service."""

import asyncio
import json
import socket
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import anyio
import httpx

import effectd

PATIENCE = 240  # seconds; long enough for a stalled machine
TOKEN = "effectd.main.agent.secret"


def wait_until(condition):
    """Wait for a change in another process, which offers nothing to block on."""
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.05)


class Blocking:
    """Gives an AsyncClient the interface of Client, so that one test covers both."""

    def __init__(self, client):
        self.client, self.loop = client, asyncio.new_event_loop()

    def __getattr__(self, name):
        method = getattr(self.client, name)
        return lambda *args, **kwargs: self.loop.run_until_complete(method(*args, **kwargs))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.aclose()
        self.loop.close()


def connect(flavor, url, token, transport=None):
    if flavor == "sync":
        http = transport and httpx.Client(transport=transport)
        return effectd.Client(url, token, http_client=http)
    http = transport and httpx.AsyncClient(transport=transport)
    return Blocking(effectd.AsyncClient(url, token, http_client=http))


class FakeLedger:
    """Responds as `script` specifies, in the format of a case's `ledger`, and advances a clock.

    An element may also be an httpx response or exception.
    """

    def __init__(self, flavor, monkeypatch):
        self.flavor, self.script, self.requests = flavor, [], []
        self.now, self.absent_until = 0.0, 0.0

        async def sleep(seconds):
            self.sleep(seconds)

        monkeypatch.setattr("effectd._deadline.monotonic", lambda: self.now)
        monkeypatch.setattr("effectd._client.time", SimpleNamespace(sleep=self.sleep))
        monkeypatch.setattr(anyio, "sleep", sleep)

    def sleep(self, seconds):
        self.now += seconds

    def client(self, *script):
        self.script = script
        return connect(self.flavor, "http://127.0.0.1", TOKEN, httpx.MockTransport(self.respond))

    def respond(self, request):
        if self.now < self.absent_until:
            raise httpx.ConnectError("connection refused")
        assert request.headers["Authorization"] == f"Bearer {TOKEN}"
        body, verb = json.loads(request.content), request.url.path.removeprefix("/v1/")
        self.requests.append(SimpleNamespace(verb=verb, body=body, at=self.now, http=request))
        if len(self.requests) > len(self.script):
            assert self.script[-1].get("always"), "unexpected request"
        match self.script[min(len(self.requests), len(self.script)) - 1]:
            case {"reply": reply}:
                return httpx.Response(200, json=reply)
            case {"refuse": error, "status": status}:
                if error["code"] == "wait_timeout":
                    self.sleep(body["timeout_ms"] / 1000)
                headers = {"Effectd-Error": error["code"]}
                return httpx.Response(status, json={"error": error}, headers=headers)
            case {"silence": True}:
                self.sleep(request.extensions["timeout"]["read"])
                raise httpx.ReadTimeout("timed out")
            case {"lose": True}:
                raise httpx.ReadError("connection closed")
            case Exception() as error:
                raise error
            case other:
                return httpx.Response(other.status_code, headers=other.headers, text=other.text)


class Bank(ThreadingHTTPServer):
    """A payment service that does not detect duplicates.

    It drops the response to the account "lost", rejects the first request for an account that
    starts with "busy", and calls `on_charge` before it responds.
    """

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), BankHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.charges, self.limited, self.on_charge = [], set(), lambda: None
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        pass  # a killed node resets its connections


class BankHandler(BaseHTTPRequestHandler):
    def do_POST(self):
        bank = self.server
        account = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["account"]
        if account.startswith("busy") and account not in bank.limited:
            bank.limited.add(account)
            return self.respond(429, {})
        bank.charges.append(account)
        bank.on_charge()
        return None if account == "lost" else self.respond(200, {"id": f"ch_{account}"})

    def respond(self, status, body):
        content = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_):
        pass


OPERATION = """name: charge
version: 1
input:
  type: object
  required: [account, cents]
  additionalProperties: false
  properties: {account: {type: string}, cents: {type: integer, minimum: 1}}
resource: account/${payload.account}
exposes: [account, cents]
cost: {usd_cents: payload.cents}
timeout: 2m
adapter: {kind: http, method: POST, url: "BANK/charges", body: payload}
outcomes:
  - when: response.status == 200
    outcome: succeeded
    provider_ref: response.json.id
    result: response.json
  - {when: response.status == 429, outcome: no_effect, retry: true}
"""

POLICY = """
permit (principal in Role::"producer", action == Action::"request_approval", resource);
forbid (principal, action == Action::"commit", resource == Operation::"charge")
when { context.max_cost.usd_cents >= 10000 };
"""


class Node:
    """A running node with the task "payables". Its charges need approval from 10,000 cents."""

    def __init__(self, binary, data, bank_url):
        self.binary, self.data = binary, data
        self.cli("init")
        (data / "operations" / "charge.yaml").write_text(OPERATION.replace("BANK", bank_url))
        with (data / "policy.cedar").open("a") as policy:
            policy.write(POLICY)
        self.token = self.cli("user", "token", "producer")

    def __enter__(self):
        # A bound socket that never listens keeps other processes off the port during a restart.
        self.reserved = socket.socket()
        self.reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reserved.bind(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.reserved.getsockname()[1]}"
        self.start()
        try:
            self.cli("task", "open", "payables", "-b", "usd_cents=99999", "--holder=main/producer")
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_):
        self.kill()
        self.reserved.close()

    def start(self):
        """Start the node, always at the same address."""
        flags = ["--listen=127.0.0.1:0", "--console=off", "--api", self.url.removeprefix("http://")]
        command = [self.binary, "serve", "--data", self.data, "--json", *flags]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE)
        self.url = json.loads(self.process.stdout.readline())["api_url"]

    def kill(self):
        self.process.kill()
        self.process.communicate()

    def cli(self, *args):
        command = [self.binary, *args, "--data", self.data]
        return subprocess.check_output(command, text=True, timeout=PATIENCE).strip()


class Project:
    """A data directory under `effectd dev`, which listens on another port after each start."""

    def __init__(self, binary, data):
        self.binary, self.data = binary, data

    def start(self):
        flags = ["--json", "--listen=127.0.0.1:0", "--console=127.0.0.1:0", "--data", self.data]
        self.process = subprocess.Popen([self.binary, "dev", *flags], stdout=subprocess.PIPE)
        assert "api_url" in json.loads(self.process.stdout.readline())
        threading.Thread(target=self.process.stdout.read, daemon=True).start()

    def kill(self):
        self.process.kill()
        self.process.wait()

    cli = Node.cli
