"""Sends of threads and tasks. A task reveals its context from Python 3.12 on."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from test_once_hidden_sends import each_listing
from test_once_sends import post, run


@each_listing
@pytest.mark.parametrize(("first", "want"), [(post, "unknown"), (len, "no_effect")])
def test_first_try_in_a_new_thread(plain, up, down, listed, first, want):
    def function():
        with ThreadPoolExecutor() as pool:
            pool.submit(first, up.url)
        post(down.url)

    up.fault = "lose"
    assert run(plain, function, nothing_done=listed)[1]["outcome"] == want


def test_task_in_a_loop_that_runs_again_later(plain, down):
    ended = asyncio.Event()

    async def send():
        async with httpx.AsyncClient(verify=False) as client:
            await asyncio.gather(client.post(down.url), ended.wait())

    with asyncio.Runner() as runner:
        complete = runner.get_loop().run_until_complete
        assert run(plain, lambda: complete(send()))[1]["outcome"] == "unknown"
        ended.set()
        assert run(plain, lambda: complete(send()))[1]["outcome"] == "no_effect"
