"""Timeouts, slow functions and declines, against a real node."""

import contextlib
import os
import subprocess
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import pytest

import effectd
from harness import PATIENCE, wait_until
from once_harness import once, throw


def write_operation(project, lines):
    text = f"name: refund\nversion: 1\nadapter: {{kind: caller}}\npayload: protected\n{lines}\n"
    (project.data / "operations/refund.yaml").write_text(text)


def test_retries_finish_calls_that_time_out(project, flavor):
    rule = "by_caller: true, not_found_is_conclusive: true, settling_window: 1s"
    write_operation(project, f"reconcile: {{{rule}}}")
    made, keys, values = Counter(), {}, {}

    def find(n):
        return effectd.Found(f"re_{n}") if made[n] else effectd.NotFound

    @once(flavor, "refund", "{n}", check=find)
    def refund(n: int) -> str:
        is_first = n not in keys
        assert keys.setdefault(n, effectd.idempotency_key()) == effectd.idempotency_key()
        made[n] += n % 2 if is_first else 1
        return throw(TimeoutError) if is_first else f"re_{n}"

    def call(n):
        with contextlib.suppress(TimeoutError, effectd.TryLater):
            values[n] = refund(n)
        return n in values

    with ThreadPoolExecutor(8) as pool:
        wait_until(lambda: all([*pool.map(call, set(range(200)) - values.keys())]))
    assert values == {n: f"re_{n}" for n in range(200)}
    assert made == Counter(range(200))


def test_not_found_says_what_is_missing(project):
    refund = effectd.once("refund", "k", check=effectd.NotFound)(lambda: throw(TimeoutError))
    with pytest.raises(TimeoutError):
        refund()
    with pytest.raises(effectd.OutcomeUnknown, match="not_found_is_conclusive") as raised:
        refund()
    assert not isinstance(raised.value, effectd.TryLater)


def test_living_function_keeps_its_key(project, flavor):
    write_operation(project, "timeout: 1s\nreconcile: {by_caller: true}")
    started, released = threading.Event(), threading.Event()

    @once(flavor, "refund", "k", wait=0, check=lambda: pytest.fail("checked"))
    def refund() -> str:
        assert not started.is_set()
        started.set()
        released.wait(PATIENCE)  # this also blocks the event loop of an async call
        return "re_1"

    def observe():
        with pytest.raises(effectd.InProgress, match=f"process {os.getpid()} on ") as raised:
            refund()
        return raised.value.effect

    def assert_kept():
        evidence = ["--source=dashboard", "--reference=nothing", "--yes"]
        with pytest.raises(subprocess.CalledProcessError):
            project.cli("settle", observe()["effect_id"], "--outcome=no_effect", *evidence)
        assert observe()["state"] == "unknown"

    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        stack.callback(released.set)
        first = pool.submit(refund)
        assert started.wait(PATIENCE)
        wait_until(lambda: observe()["state"] == "unknown")
        assert_kept()
        project.kill()
        project.start()
        assert_kept()
    assert first.result() == refund() == "re_1"


def test_mismatch_gives_the_cause(project):
    refund = effectd.once("refund", "{key}")(lambda key, value: None)
    refund("amount", Decimal("14"))
    with pytest.raises(effectd.Mismatch, match="Decimal is compared as text"):
        refund("amount", Decimal("14.00"))
    refund("field", {"cents": 1})
    with pytest.raises(effectd.Mismatch, match="nested field that is None"):
        refund("field", {"cents": 1, "note": None})


def test_eleventh_card_gives_the_cause(project):
    keys = set()

    @effectd.once("charge", "k", declined=KeyError, wait=0)
    def charge(card):
        keys.add(effectd.idempotency_key())
        raise KeyError

    for card in range(10):
        while len(keys) == card:
            with pytest.raises((KeyError, effectd.InProgress)) as raised:
                charge(card)
            if raised.type is effectd.InProgress:
                project.cli("resume", "--operation=charge")  # ends the delay between attempts
    for card, error in ((10, effectd.Mismatch), (9, effectd.Refusal)):
        with pytest.raises(error, match="give each try its own ID"):
            charge(card)


def test_large_integer(project):
    echo = effectd.once("echo", "{n}")(lambda n: [n])
    assert echo(2**64) == echo(2**64) == [2**64]
