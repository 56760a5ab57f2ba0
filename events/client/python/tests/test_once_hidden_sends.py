"""A refusal frees no key while another part of the function has sent, or still can."""

import asyncio
import contextlib
import dataclasses
import multiprocessing
import os
import subprocess
import threading
from concurrent.futures import Future, ProcessPoolExecutor
from urllib.error import HTTPError, URLError

import httpx
import pytest

import effectd
from effectd._once.causes import covers_connection_error
from harness import PATIENCE
from once_harness import throw
from test_once_sends import post, run

pytestmark = [
    pytest.mark.usefixtures("no_lookups"),
    pytest.mark.filterwarnings("ignore:.*the outcome is unknown, because:RuntimeWarning"),
    pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning"),
]
each_listing = pytest.mark.parametrize("listed", [URLError, effectd.NotConnected])


@each_listing
@pytest.mark.parametrize("start", [subprocess.call, os.system])
def test_program_counts_only_as_a_fallback(plain, down, listed, start):
    def fall_back():
        try:
            post(down.url)
        finally:
            start("true")

    def prepare():
        start("true")
        post(down.url)

    assert run(plain, fall_back, nothing_done=listed)[1]["outcome"] == "unknown"
    assert run(plain, prepare, nothing_done=listed)[1]["outcome"] == "no_effect"


def post_twice(first, second):
    with contextlib.suppress(OSError):
        post(first)
    post(second)


def test_retry_in_another_process(plain, up, down):
    def function():
        with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
            pool.submit(post_twice, up.url, down.url).result()

    up.fault = "lose"
    assert run(plain, function, nothing_done=URLError)[1]["outcome"] == "unknown"


def test_wrapper_that_another_package_raises(plain, up, down):
    def function():
        try:
            post_twice(up.url, down.url)
        except URLError:
            throw(KeyError)

    up.fault = "lose"
    _, report = run(plain, function, nothing_done=[KeyError, effectd.NotConnected])
    assert report["outcome"] == "unknown"


def test_subclass_of_a_connection_error_is_observed():
    assert covers_connection_error(type("Down", (httpx.ConnectError,), {}))
    assert not covers_connection_error(HTTPError)


@pytest.mark.parametrize(("is_slow", "want"), [(True, "unknown"), (False, "no_effect")])
def test_thread_of_a_canceled_task(plain, down, is_slow, want):
    started, ended = threading.Event(), threading.Event()

    @effectd.once("send", "k", nothing_done=effectd.NotConnected)
    async def function():
        if is_slow:
            slow = asyncio.to_thread(lambda: started.set() or ended.wait(PATIENCE))
            task = asyncio.create_task(slow)
            await asyncio.to_thread(started.wait, PATIENCE)
            task.cancel()  # as a timeout or a task group does
            await asyncio.wait([task])
        await asyncio.to_thread(post, down.url)

    async def main():
        await asyncio.gather(function(), return_exceptions=True)
        ended.set()

    asyncio.run(main())
    assert plain.outcomes == {"k": want}


@dataclasses.dataclass
class Job(Future):
    """It has no hash, and equals any other job."""

    def __post_init__(self):
        super().__init__()


@pytest.mark.parametrize(("finished", "want"), [(1, "unknown"), (2, "no_effect")])
def test_future_without_a_hash(plain, down, finished, want):
    def function():
        jobs = [Job(), Job()]
        for job in jobs[:finished]:
            job.set_result(None)
        post(down.url)

    assert run(plain, function)[1]["outcome"] == want
