"""What `once` reports after exceptions, nested calls and interruptions (invariants O1 to O4)."""

import asyncio
import contextlib
import itertools
import json
import os
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from http.client import HTTPException, IncompleteRead, InvalidURL, RemoteDisconnected
from urllib.error import URLError

import anyio
import httpx
import pytest

import effectd
from harness import PATIENCE
from once_harness import throw

if sys.version_info < (3, 11):
    from exceptiongroup import ExceptionGroup


class Unprintable(Exception):
    def __str__(self):
        raise ValueError


class GatewayTimeout(Exception):
    pass


def caused_by(cause, kind=RuntimeError):
    error = kind("")
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "want"),
    [
        (ConnectionRefusedError(), "no_effect"),
        (effectd.Declined(), "failed"),
        (ValueError("\ud800" * 10**5), "unknown"),
        (Unprintable(), "unknown"),
        (KeyboardInterrupt(), "unknown"),
        (SystemExit(0), "unknown"),
        (caused_by(effectd.NothingDone()), "unknown"),
        (ExceptionGroup("", [effectd.NothingDone()]), "unknown"),
    ],
)
def test_exception_passes_through(fake, error, want):
    with pytest.raises(type(error)) as raised:
        fake.once(nothing_done=ConnectionRefusedError)(lambda: throw(error))()
    assert raised.value is error
    assert fake.outcomes == {"k": want}


@pytest.mark.parametrize(
    ("listed", "error", "want"),
    [
        (HTTPException, RemoteDisconnected(), "unknown"),
        (HTTPException, IncompleteRead(b""), "unknown"),
        (HTTPException, InvalidURL(), "no_effect"),
        (RuntimeError, type("APIConnectionError", (RuntimeError,), {})(), "unknown"),
        (RuntimeError, caused_by(caused_by(httpx.RemoteProtocolError(""))), "unknown"),
        (URLError, URLError(TimeoutError()), "unknown"),
        (URLError, URLError(ConnectionRefusedError()), "no_effect"),
        (httpx.ConnectTimeout, caused_by(TimeoutError(), httpx.ConnectTimeout), "no_effect"),
        (httpx.ConnectError, caused_by(httpx.ReadTimeout(""), httpx.ConnectError), "unknown"),
        (ValueError, json.JSONDecodeError("", "", 0), "unknown"),
        (RuntimeError, caused_by(ExceptionGroup("", [KeyError(), TimeoutError()])), "unknown"),
        (GatewayTimeout, GatewayTimeout(), "unknown"),
        ((), caused_by(TimeoutError(), effectd.NothingDone), "unknown"),
    ],
)
def test_listed_class_does_not_cover_a_lost_connection(plain, listed, error, want):
    with pytest.raises(type(error)):
        plain.once(nothing_done=listed)(lambda: throw(error))()
    assert plain.outcomes == {"k": want}


def test_declined_matches_only_the_class_itself(plain):
    for key, error in (("class", LookupError), ("subclass", KeyError), ("other", ValueError)):
        rules = {"declined": LookupError, "nothing_done": [LookupError] if key == "class" else []}
        with pytest.raises(error):
            plain.once(key, ignore="error", **rules)(lambda error: throw(error))(error)
    assert plain.outcomes == {"class": "failed", "subclass": "unknown", "other": "unknown"}


def test_error_whose_attributes_raise(plain):
    class Broken(Exception):
        status = response = property(lambda _: 1 / 0)

    with pytest.raises(Broken):
        plain.once(nothing_done=Broken)(lambda: throw(Broken))()
    assert plain.outcomes == {"k": "no_effect"}


def test_handled_timeout_counts_only_inside_the_call(plain):
    def after_timeout(function):
        try:
            raise TimeoutError
        except TimeoutError:
            function()

    with pytest.raises(KeyError):
        plain.once("in", nothing_done=KeyError)(lambda: after_timeout({}.popitem))()
    with pytest.raises(KeyError):
        after_timeout(plain.once("out", nothing_done=KeyError)(lambda: throw(KeyError)))
    assert plain.outcomes == {"in": "unknown", "out": "no_effect"}


@pytest.mark.parametrize(
    "make",
    [
        lambda: asyncio.sleep(0),
        lambda: (c for c in ""),
        lambda: Future(),
        lambda: {"sent": [(1, asyncio.sleep(0)), asyncio.sleep(0)]},
    ],
)
def test_result_that_has_yet_to_run_is_unknown(fake, make):
    with pytest.raises(TypeError, match="yet to run"):
        fake.once(nothing_done=TypeError)(make)()
    assert fake.outcomes == {"k": "unknown"}


def test_argument_that_changes_before_the_start(fake):
    lines = [1]
    fake.before_reply = lambda _: lines.append(2)
    with pytest.raises(effectd.InvalidRequest, match=r"^lines: changed"):
        fake.once()(lambda lines: pytest.fail("ran"))(lines)
    assert fake.outcomes == {"k": "no_effect"}


def directly(function):
    return function()


def in_task(function):
    return asyncio.run(asyncio.to_thread(function))


def in_thread(function):
    with ThreadPoolExecutor() as pool:
        return pool.submit(function).result()


@pytest.mark.parametrize("via", [directly, in_task, in_thread])
def test_exception_counts_only_for_the_innermost_call(plain, via):
    inner = plain.once("inner")(lambda: throw(effectd.NothingDone()))
    with pytest.raises(effectd.NothingDone):
        plain.once("outer")(lambda: via(inner))()
    assert plain.outcomes == {"inner": "no_effect", "outer": "unknown"}


@pytest.mark.parametrize("via", [directly, in_task])
@pytest.mark.parametrize(
    ("error", "want"), [(None, "unknown"), (KeyError, "unknown"), (effectd.Declined, "no_effect")]
)
def test_nested_call_that_may_have_been_performed(plain, via, error, want):
    @plain.once("outer")
    def outer():
        with contextlib.suppress(KeyError, effectd.Declined):
            via(plain.once("inner")(lambda: error and throw(error)))
        assert effectd.idempotency_key() == "idem-outer"
        raise effectd.NothingDone

    with pytest.raises(effectd.NothingDone):
        outer()
    assert plain.outcomes["outer"] == want
    with pytest.raises(RuntimeError, match="only inside"):
        effectd.idempotency_key()


@pytest.mark.parametrize("via", [directly, in_task])
def test_recursion_raises_at_once(plain, via):
    function = plain.once()(lambda: via(function))
    with pytest.raises(effectd.InProgress):
        function()
    assert len(plain.begun) == 1


def test_interrupt_at_every_line(plain):
    ran, seen, tracer = set(), set(), sys.gettrace()
    function = plain.once("{n}")(lambda n: ran.add(n))

    def interrupt_after(lines):
        def trace(frame, event, _):
            nonlocal lines
            if not frame.f_globals.get("__name__", "").startswith("effectd._once"):
                return None
            lines -= event == "line"
            return throw(KeyboardInterrupt) if lines == 0 else trace

        return trace

    for n in itertools.count(1):
        sys.settrace(interrupt_after(n))
        try:
            function(n)
            break
        except KeyboardInterrupt:
            with pytest.raises(RuntimeError, match="only inside"):
                effectd.idempotency_key()
            was_begun = any(body["key"] == str(n) for body in plain.begun)
            seen.add((was_begun, n in ran, plain.outcomes.get(str(n))))
        finally:
            sys.settrace(tracer)
    assert seen == {
        (False, False, None),
        (True, False, "no_effect"),
        (True, False, "unknown"),  # at the line that calls the function
        (True, True, "unknown"),
        (True, True, "succeeded"),
    }


@pytest.mark.parametrize("style", ["asyncio", "anyio"])
@pytest.mark.parametrize(
    ("point", "want"), [("effect.begin", "no_effect"), ("function", "unknown")]
)
def test_cancellation_is_reported(plain, style, point, want):
    async def main():
        loop, scope, ended = asyncio.get_running_loop(), anyio.CancelScope(), threading.Event()

        def hold(verb):
            if verb == point and len(plain.begun) == 1:
                loop.call_soon_threadsafe(cancel)
                ended.wait(PATIENCE)

        @plain.once()
        async def function():
            cancel()
            await asyncio.Event().wait()

        async def run():
            with scope:
                await function()

        plain.before_reply, task = hold, asyncio.create_task(run())
        cancel = task.cancel if style == "asyncio" else scope.cancel
        await asyncio.wait([task])
        ended.set()
        assert task.cancelled() or scope.cancelled_caught
        assert plain.outcomes == {"k": want}

    asyncio.run(main())


def test_report_outlives_its_task_and_loop(plain):
    reported = threading.Event()
    plain.before_reply = lambda verb: verb == "effect.finish" and reported.set()

    @plain.once()
    async def function():
        asyncio.current_task().cancel()

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(function())
    assert reported.wait(PATIENCE)
    assert plain.outcomes == {"k": "succeeded"}


@pytest.mark.parametrize("point", ["begin", "report"])
def test_outage_of_twenty_seconds(fake, recwarn, point):
    fake.absent_until = 20 if point == "begin" else 0
    assert fake.once()(lambda: setattr(fake, "absent_until", 20) or 1)() == 1
    assert (fake.outcomes, recwarn.list) == ({"k": "succeeded"}, [])


def test_configured_node_is_not_replaced_by_dev(fake):
    fake.absent_until = 99
    with pytest.raises(effectd.TryLater) as raised:
        fake.once()(lambda: pytest.fail("ran"))()
    assert "effectd dev" not in str(raised.value)
    assert fake.now == pytest.approx(30)


def test_node_is_lost_while_the_function_runs(fake):
    @fake.once()
    def function():
        fake.absent_until = 99
        return 1

    with pytest.warns(RuntimeWarning, match="effectd settle k .*--outcome succeeded"):
        assert function() == 1
    assert fake.now == pytest.approx(30)


@pytest.mark.parametrize("check", [lambda: True, lambda: throw(effectd.NothingDone())])
def test_only_found_settles(fake, check):
    fake.script = [{"reply": {"effect_id": "e", "state": "unknown", "advice": "ask_operator"}}]
    with pytest.raises(effectd.OutcomeUnknown, match="do not use another key"):
        fake.once(check=check)(lambda: pytest.fail("ran"))()


@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
def test_forked_child_does_not_report(plain):
    @plain.once()
    def function():
        child = os.fork() or throw(effectd.NothingDone)
        return os.waitpid(child, 0)[1]

    parent = os.getpid()
    try:
        assert function() == 0
    finally:
        if os.getpid() != parent:
            os._exit(len(plain.finished))


@pytest.mark.parametrize(("wait", "seconds"), [("0", 0), ("500ms", 0.5), ("1m1.5s", 61.5)])
def test_node_wait(fake, monkeypatch, wait, seconds):
    monkeypatch.setenv("EFFECTD_NODE_WAIT", wait)
    fake.absent_until = 99
    with pytest.raises(effectd.Unreachable):
        fake.once()(lambda: pytest.fail("ran"))()
    assert fake.now == pytest.approx(seconds, abs=1e-6)


@pytest.mark.parametrize("verb", ["effect.begin", "effect.finish"])
def test_node_wait_shortens_neither_a_claim_nor_a_report(fake, monkeypatch, verb):
    def lose(sent):
        if sent == verb and not fake.absent_until:
            fake.absent_until = 20
            raise httpx.ReadError("closed")

    monkeypatch.setenv("EFFECTD_NODE_WAIT", "0")
    fake.before_reply = lose
    assert fake.once()(lambda: 1)() == 1
    assert fake.now >= 20


@pytest.mark.parametrize("wait", ["5", "-1s", "soon"])
def test_invalid_node_wait(plain, monkeypatch, wait):
    monkeypatch.setenv("EFFECTD_NODE_WAIT", wait)
    with pytest.raises(effectd.InvalidRequest, match="EFFECTD_NODE_WAIT"):
        plain.once()(lambda: pytest.fail("ran"))()
