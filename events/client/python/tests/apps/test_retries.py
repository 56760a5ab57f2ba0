"""A refusal proves nothing about an earlier try, whose failure a retry has hidden."""

import asyncio
import contextlib
import inspect
import sys
import urllib.error
import urllib.request

import aiohttp
import httpx
import pytest
import requests
import stripe
import urllib3

import effectd
import test_libraries as libraries
from effectd._once import observers, responses
from harness import PATIENCE
from service import Service
from test_libraries import LIBRARIES, AppError, call, with_cause
from test_outage import offline, use_async_stripe, use_stripe  # noqa: F401

pytestmark = pytest.mark.filterwarnings("ignore:.*the outcome is unknown, because:RuntimeWarning")

LOSSES = ["close", "reset", "cut off", "cut chunk", 499, 500]
IS_MONITORED = sys.version_info >= (3, 12)


def judge(ledger, script, send, **options):
    options = {"nothing_done": [effectd.NotConnected, AppError], **options}
    with Service() as service:
        service.script = [*script, "end"]
        _, report = call(ledger, lambda: send(service.url), with_cause, **options)
        assert service.script == ["end"]
    return report["outcome"]


@pytest.mark.parametrize("first", [*LOSSES, 200, 429])
@pytest.mark.parametrize("library", LIBRARIES)
def test_refusal_of_a_second_request(plain, library, first):
    def send(url):
        if inspect.iscoroutine(result := library(url, PATIENCE)):
            asyncio.run(result)

    def send_twice(url):
        with contextlib.suppress(Exception):
            send(url)
        send(url)

    want = "no_effect" if first == 429 and IS_MONITORED else "unknown"
    assert judge(plain, [first, 429], send_twice) == want
    want = "no_effect" if first == 429 else "unknown"
    listed = [stripe.RateLimitError, AppError]
    assert judge(plain, [first, 429], send_twice, nothing_done=listed) == want


@pytest.mark.parametrize("first", ["close", 409, 500])
@pytest.mark.parametrize("use", [use_stripe, use_async_stripe])
def test_retry_by_stripe(plain, certificate, use, first):
    def send(url):
        use(url, certificate, PATIENCE)("pay")

    assert judge(plain, [first, 429], send) == "unknown"
    assert judge(plain, [first, 402], send, declined=AppError) == "unknown"
    assert judge(plain, [429], send) == "no_effect"
    assert judge(plain, [402], send, declined=AppError) == "failed"


def test_stripe_retries_a_refused_connection(plain, certificate, monkeypatch, down):
    request, closed = stripe.RequestsClient.request, [down.url]

    def miss_once(self, method, url, *rest):
        return request(self, method, closed.pop() if closed else url, *rest)

    monkeypatch.setattr(stripe.RequestsClient, "request", miss_once)
    outcome = judge(plain, [429], lambda url: use_stripe(url, certificate, PATIENCE)("pay"))
    assert (outcome, closed) == ("no_effect", [])


@pytest.mark.parametrize("first", ["close", 500])
@pytest.mark.parametrize(
    "library", [libraries.with_requests, libraries.with_urllib3, libraries.with_botocore]
)
def test_error_shows_the_retry_without_observers(plain, monkeypatch, library, first):
    monkeypatch.setattr(responses, "_reads_response", lambda _: False)
    assert judge(plain, [first, 429], lambda url: library(url, PATIENCE, retries=1)) == "unknown"


@pytest.mark.parametrize("options", [{}, {"declined": stripe.CardError}])
def test_any_call_installs_the_observers(plain, monkeypatch, options):
    installed = []
    monkeypatch.setattr(observers, "install", lambda: installed.append(True))
    call(plain, lambda: None, **options)
    assert installed


@pytest.mark.parametrize("library", LIBRARIES)
def test_own_wrapper_of_a_connection_error(plain, down, library):
    _, report = call(plain, libraries.bind(library, down.url), with_cause, nothing_done=AppError)
    assert report["outcome"] == "unknown"


def status_of_urllib(url):
    with pytest.raises(urllib.error.HTTPError) as caught:
        urllib.request.urlopen(url, b"", PATIENCE)
    with caught.value as response:
        return response.status


async def post_with_aiohttp(url):
    async with aiohttp.ClientSession() as session, session.post(url) as response:
        return response


async def post_with_httpx(url):
    async with httpx.AsyncClient(verify=False, follow_redirects=True) as client:
        return await client.post(url)


POSTS = {
    "requests": requests.post,
    "urllib": status_of_urllib,
    "urllib3": lambda url: urllib3.request("POST", url),
    "httpx": lambda url: httpx.post(url, verify=False, follow_redirects=True),
    "async httpx": lambda url: asyncio.run(post_with_httpx(url)),
    "aiohttp": lambda url: asyncio.run(post_with_aiohttp(url)),
}


@pytest.mark.parametrize("listed", [effectd.NotConnected, ConnectionRefusedError])
@pytest.mark.parametrize("library", POSTS)
def test_own_error_after_a_redirect(plain, library, listed):
    def send(url):
        POSTS[library](url)
        raise AppError

    assert judge(plain, ["redirect", 429], send, nothing_done=[listed, AppError]) == "unknown"
    assert judge(plain, [429], send, nothing_done=[listed, AppError]) == "no_effect"


@pytest.mark.parametrize("library", ["requests", "httpx", "async httpx", "aiohttp"])
def test_response_shows_the_redirect_without_observers(plain, monkeypatch, library):
    def send(url):
        _response = POSTS[library](url)
        raise AppError

    monkeypatch.setattr(responses, "_mark_open_request", lambda: None)
    assert judge(plain, ["redirect", 429], send, nothing_done=AppError) == "unknown"


def test_redirect_of_stripe(plain, certificate):
    def send(url):
        use_stripe(url, certificate, PATIENCE)("pay")

    listed = [stripe.RateLimitError, AppError]
    assert judge(plain, ["redirect", 429], send, nothing_done=listed) == "unknown"
