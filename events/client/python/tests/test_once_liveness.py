"""Signs of life, and how a call that stays unknown has ended (invariants O8 and O9)."""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import effectd
from harness import PATIENCE
from once_harness import throw


def count_threads():
    return sum(thread.name == "effectd-alive" for thread in threading.enumerate())


def test_signs_go_on_while_the_caller_is_blocked(fake, monkeypatch):
    monkeypatch.setattr("effectd._once.pulse.INTERVAL", 0.001)
    fake.alive_after_ms, fake.sign_reply = 1, {"lose": True}
    senders, answer = set(), fake.answer_sign
    fake.answer_sign = lambda body: senders.add(threading.current_thread()) or answer(body)
    fake.once()(lambda: [fake.signs.get(timeout=PATIENCE)["effect_id"] for _ in range(3)])()
    assert fake.finished["k"]["result"] == ["k"] * 3
    (sender,) = senders
    sender.join(PATIENCE)
    assert sender.daemon
    assert not sender.is_alive()


def test_sign_does_not_wait_for_that_of_another_call(plain):
    plain.alive_after_ms, both = 1, threading.Barrier(2, timeout=PATIENCE)
    answer = plain.answer_sign
    plain.answer_sign = lambda body: (both.wait(), answer(body))[1]
    function = plain.once("{n}")(lambda n: plain.signs.get(timeout=PATIENCE)["effect_id"])
    with ThreadPoolExecutor() as pool:
        assert sorted(pool.map(function, "ab")) == ["a", "b"]


def test_short_calls_share_one_thread(plain):
    function = plain.once("{n}")(lambda n: count_threads())
    before = function(0)
    assert max(map(function, range(1, 20))) <= before


@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
def test_forked_child_sends_its_own_signs(plain):
    plain.once("parent")(lambda: None)()
    plain.alive_after_ms = 1
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0
        return
    try:
        plain.once("child")(lambda: plain.signs.get(timeout=PATIENCE))()
    finally:
        os._exit(plain.outcomes.get("child") != "succeeded")


@pytest.fixture
def stack():
    """Ends the work that a function leaves behind."""
    with contextlib.ExitStack() as stack:
        yield stack


def blocker(stack):
    event = threading.Event()
    stack.callback(event.set)
    return event.wait


def times_out(stack):
    raise TimeoutError


def waits_for_its_helpers(stack):
    child = subprocess.Popen(["true"])
    thread = threading.Thread(target=child.wait)
    thread.start()
    thread.join()
    raise TimeoutError


def exits(stack):
    sys.exit(1)


def gets_a_signal(stack):
    previous = signal.signal(signal.SIGUSR1, lambda *_: throw(TimeoutError))
    stack.callback(signal.signal, signal.SIGUSR1, previous)
    signal.raise_signal(signal.SIGUSR1)


def leaves_a_thread(stack):
    thread = threading.Thread(target=blocker(stack))
    thread.start()
    raise TimeoutError


def leaves_a_future(stack):
    stack.enter_context(ThreadPoolExecutor()).submit(blocker(stack)).result(0)


def leaves_a_child(stack):
    stack.enter_context(subprocess.Popen(["cat"], stdin=subprocess.PIPE))
    raise TimeoutError


def returns_a_generator(stack):
    return (c for c in "")


@pytest.mark.parametrize(
    ("function", "want"),
    [
        (times_out, "complete"),
        (waits_for_its_helpers, "complete"),
        (exits, "abandoned"),
        (gets_a_signal, "abandoned"),
        (leaves_a_thread, "abandoned"),
        (leaves_a_future, "abandoned"),
        (leaves_a_child, "abandoned"),
        (returns_a_generator, "abandoned"),
    ],
)
def test_ending(plain, stack, function, want):
    with contextlib.suppress(Exception, SystemExit):
        plain.once(ignore="stack")(function)(stack)
    assert (plain.outcomes, plain.endings) == ({"k": "unknown"}, {"k": want})


@pytest.mark.parametrize("error", [effectd.NothingDone, effectd.Declined, KeyError])
def test_error_proves_nothing_while_a_child_runs(plain, stack, error):
    @plain.once(nothing_done=KeyError)
    def function():
        stack.enter_context(subprocess.Popen(["cat"], stdin=subprocess.PIPE))
        raise error

    with pytest.raises(error):
        function()
    assert (plain.outcomes, plain.endings) == ({"k": "unknown"}, {"k": "abandoned"})


def test_decline_proves_nothing_while_a_nested_call_begins(plain):
    @plain.once("inner")
    async def inner():
        pass

    @plain.once("outer")
    async def outer():
        tasks.append(asyncio.create_task(inner()))
        await asyncio.sleep(0)
        raise effectd.Declined

    async def main():
        with pytest.raises(effectd.Declined):
            await outer()
        await tasks[0]

    tasks = []
    asyncio.run(main())
    assert plain.outcomes == {"outer": "unknown", "inner": "succeeded"}


def test_canceled_wait_leaves_its_thread(plain, stack):
    @plain.once()
    async def function():
        await asyncio.wait_for(asyncio.to_thread(blocker(stack)), 0.01)

    async def main():
        with stack, pytest.raises(asyncio.TimeoutError):
            await function()

    asyncio.run(main())
    assert plain.endings == {"k": "abandoned"}


@pytest.mark.parametrize("inner_end", ["returns", "raises", "runs", "is abandoned"])
def test_nested_call(plain, inner_end):
    async def main():
        started = asyncio.Event()

        @plain.once("inner")
        async def inner():
            started.set()
            if inner_end == "runs":
                await asyncio.Event().wait()
            return throw(KeyError) if inner_end == "raises" else lazy

        @plain.once("outer")
        async def outer():
            tasks.append(asyncio.create_task(inner()))
            await (started.wait() if inner_end == "runs" else asyncio.wait(tasks))
            raise TimeoutError

        with pytest.raises(TimeoutError):
            await outer()
        tasks[0].cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    tasks, lazy = [], map(str, "") if inner_end == "is abandoned" else None
    asyncio.run(main())
    want = "complete" if inner_end in ("returns", "raises") else "abandoned"
    assert plain.endings["outer"] == want


def test_instance_of_not_found(plain):
    unknown = {"effect_id": "e", "state": "unknown", "advice": "ask_operator", "check": {"at": "t"}}
    plain.script = [{"reply": unknown}, {"lose": True, "always": True}]
    with pytest.raises(effectd.OutcomeUnknown) as raised:
        plain.once(check=effectd.NotFound)(lambda: pytest.fail("ran"))()
    assert isinstance(raised.value, effectd.TryLater)
    assert plain.requests[1].body == {"effect_id": "e", "not_found_at": "t", "outcome": "no_effect"}
