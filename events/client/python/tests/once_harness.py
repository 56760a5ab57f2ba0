"""A ledger for `once` in fake time, and a decorator that covers plain and async functions."""

import asyncio
import functools
import json
from dataclasses import dataclass
from datetime import date
from pathlib import Path
from queue import SimpleQueue
from types import SimpleNamespace

import httpx

import effectd
from harness import TOKEN, FakeLedger

TABLES = Path(__file__).parents[2] / "testdata/cases"


def load_cases(table, member="name"):
    """Return the shared cases that have `member`."""
    cases = json.loads((TABLES / f"{table}.json").read_text("utf-8"))["cases"]
    return [case for case in cases if member in case]


class OnceLedger(FakeLedger):
    """Follows `script` if there is one. Otherwise it grants every key that has not succeeded."""

    def __init__(self, flavor, monkeypatch):
        super().__init__(flavor, monkeypatch)
        self.begun, self.finished, self.urls = [], {}, []
        self.alive_after_ms, self.signs, self.sign_reply = 3_600_000, SimpleQueue(), {}
        self.before_reply = lambda verb: None
        monkeypatch.setenv("EFFECTD_URL", "http://127.0.0.1")
        monkeypatch.setenv("EFFECTD_TOKEN", TOKEN)
        monkeypatch.delenv("EFFECTD_TASK", raising=False)
        monkeypatch.delenv("EFFECTD_DATA", raising=False)
        monkeypatch.setattr("effectd._once.node.Node._recent", None)
        monkeypatch.setattr("effectd._once.node.Node._reached", set())
        monkeypatch.setattr("effectd._once.misuse._definitions", {})
        monkeypatch.setattr("effectd._once.transport.post", self.post)
        for module in ("call", "decorator"):
            monkeypatch.setattr(f"effectd._once.{module}.time", SimpleNamespace(sleep=self.sleep))

    def post(self, endpoint, send):
        options = endpoint.post_options(send)
        self.urls.append(options["url"])
        body = json.loads(options["content"])
        if body.get("outcome") == "running":
            return self.answer_sign(body)
        if self.script or self.now < self.absent_until:
            return httpx.Client(transport=httpx.MockTransport(self.respond)).post(**options)
        if send.verb == "effect.begin":
            self.begun.append(body)
        else:
            self.finished[body["effect_id"]] = body
        key = body.get("key") or body["effect_id"]
        effect = {"state": "dispatched", "granted": True, "idempotency_key": f"idem-{key}"}
        effect["alive_after_ms"] = self.alive_after_ms
        if self.outcomes.get(key) == "succeeded":
            effect = {"state": "settled", "advice": "done", **self.finished[key]}
        self.before_reply(send.verb)
        return httpx.Response(200, json={"effect_id": key, **effect})

    def answer_sign(self, body):
        """Signs have their own script, because they come from another thread."""
        self.signs.put(body)
        match self.sign_reply:
            case {"refuse": error, "status": status}:
                return httpx.Response(status, json={"error": error})
            case {"lose": True}:
                raise httpx.ReadError("connection closed")
        return httpx.Response(200, json=self.sign_reply.get("reply", {}))

    @property
    def endings(self):
        return {key: body.get("ending") for key, body in self.finished.items()}

    @property
    def outcomes(self):
        return {key: body["outcome"] for key, body in self.finished.items()}

    def once(self, key="k", name="refund", **options):
        return once(self.flavor, name, key, **options)


def once(flavor, name, key, **options):
    """Like effectd.once. The async flavor runs each call in an event loop of its own."""
    protect = effectd.once(name, key, **options)

    def decorate(function):
        @protect
        @functools.wraps(function)
        async def run(*args, **kwargs):
            return function(*args, **kwargs)

        return lambda *args, **kwargs: asyncio.run(run(*args, **kwargs))

    return protect if flavor == "sync" else decorate


@dataclass
class Ticket:
    day: date


def throw(error):
    raise error
