"""What the errors of real HTTP libraries and SDKs prove, whichever of their classes is listed."""

import asyncio
import contextlib
import functools
import inspect
import json
import socket
import sys
import urllib.request

import aiohttp
import botocore.config
import botocore.exceptions
import botocore.session
import httpx
import pytest
import requests
import stripe
import urllib3

import effectd
from harness import PATIENCE
from service import RAW, Service

if sys.version_info < (3, 11):
    from exceptiongroup import ExceptionGroup


def with_requests(url, timeout, retries=0):
    with requests.Session() as session:
        session.mount("http://", requests.adapters.HTTPAdapter(max_retries=retry_policy(retries)))
        response = session.post(url, timeout=timeout)
        response.raise_for_status()
        response.json()


def retry_policy(retries):
    return retries and urllib3.Retry(retries, allowed_methods=None, status_forcelist=[500])


def with_httpx(url, timeout):
    with httpx.Client(verify=False, timeout=timeout, follow_redirects=True) as client:
        client.post(url).raise_for_status().json()


async def with_async_httpx(url, timeout):
    async with httpx.AsyncClient(verify=False, timeout=timeout, follow_redirects=True) as client:
        (await client.post(url)).raise_for_status().json()


def with_urllib(url, timeout):
    with urllib.request.urlopen(url, b"", timeout) as response:
        json.load(response)


class StatusError(Exception):
    """urllib3 has no exception for a status, so an application defines one."""

    def __init__(self, response):
        self.response = response


def with_urllib3(url, timeout, retries=0):
    with urllib3.PoolManager() as pool:
        policy = retry_policy(retries) or urllib3.Retry(read=0, connect=0, redirect=3)
        response = pool.request("POST", url, timeout=timeout, retries=policy)
        if response.status != 200:
            raise StatusError(response)
        response.json()


async def with_aiohttp(url, timeout):
    limit = aiohttp.ClientTimeout(total=timeout)
    async with aiohttp.ClientSession(timeout=limit) as session, session.post(url) as response:
        response.raise_for_status()
        await response.json()


def with_stripe(url, timeout):
    client = stripe.StripeClient(
        "sk_test_fake",
        base_addresses={"api": url},
        http_client=stripe.RequestsClient(timeout=timeout),
        max_network_retries=0,
    )
    client.v1.refunds.create({"charge": "ch_1"})


AWS = botocore.session.Session()


def with_botocore(url, timeout, retries=0):
    client = AWS.create_client(
        "sqs",
        "us-east-1",
        endpoint_url=url,
        aws_access_key_id="fake",
        aws_secret_access_key="fake",
        config=botocore.config.Config(
            read_timeout=timeout,
            connect_timeout=timeout,
            retries={"max_attempts": retries},
            defaults_mode="legacy",
        ),
    )
    with contextlib.closing(client):
        client.send_message(QueueUrl=f"{url}/1/queue", MessageBody="hello")


LIBRARIES = [
    *(with_requests, with_httpx, with_async_httpx, with_urllib, with_urllib3),
    *(with_aiohttp, with_stripe, with_botocore),
]
FAULTS = ["timeout", "stalled body", "reset", *RAW, 302, 408, 409, 499, 500, 504]


class AppError(Exception):
    pass


def unwrapped(error):
    pass


def with_cause(error):
    raise AppError from error


def with_context(error):
    raise AppError from None


def with_group(error):
    raise AppError from ExceptionGroup("", [KeyError(), error])


@pytest.fixture(autouse=True)
def offline(monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr(stripe, "enable_telemetry", False)
    monkeypatch.setattr("botocore.endpoint.time.sleep", lambda _: None)


@pytest.fixture
def service():
    with Service() as service:
        yield service


def call(ledger, send, wrap=unwrapped, **options):
    """Return the error of `send` inside a protected function, and the report."""
    key = f"k{len(ledger.begun)}"

    def run():
        try:
            send()
        except Exception as error:
            wrap(error)
            raise

    async def run_async():
        try:
            await send()
        except Exception as error:
            wrap(error)
            raise

    protect, error = ledger.once(key, **options), None
    try:
        is_async = inspect.iscoroutinefunction(send)
        asyncio.run(protect(run_async)()) if is_async else protect(run)()
    except Exception as raised:
        error = raised
    return error, ledger.finished[key]


def listable(error):
    """Return the classes of `error` that `once` accepts in a list."""
    kinds = []
    for kind in type(error).__mro__:
        with contextlib.suppress(effectd.InvalidRequest):
            effectd.once("probe", "k", nothing_done=kind)(listable)
            kinds.append(kind)
    return kinds


def assert_unknown(ledger, service, script, send):
    service.script = list(script)
    error, report = call(ledger, send)
    if error is None:
        return  # the library takes the response for a success
    assert report["ending"] == "complete", f"{error!r} must allow a check"
    for option, wrap in [
        *(("nothing_done", wrap) for wrap in (unwrapped, with_cause, with_context, with_group)),
        ("declined", unwrapped),
        ("declined", with_cause),
    ]:
        service.script = list(script)
        _, report = call(ledger, send, wrap, **{option: [AppError, *listable(error)]})
        assert report["outcome"] == "unknown", f"{option} covers {error!r} {wrap.__name__}"


def bind(library, url, fault=None, **options):
    timeout = 0.1 if fault in ("timeout", "stalled body") else PATIENCE
    return functools.partial(library, url, timeout, **options)


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("library", LIBRARIES)
def test_service_may_have_acted(plain, service, library, fault):
    assert_unknown(plain, service, [fault], bind(library, service.url, fault))


@pytest.mark.parametrize("fault", ["approval_required", "idempotency_error"])
@pytest.mark.parametrize("library", [with_stripe, with_requests, with_httpx])
def test_stripe_may_act(plain, service, library, fault):
    assert_unknown(plain, service, [fault], bind(library, service.url))


@pytest.mark.parametrize("script", [["redirect", 404], ["redirect to nowhere"], ["redirect"]])
@pytest.mark.parametrize("library", [f for f in LIBRARIES if f is not with_stripe])
def test_failure_after_a_redirect(plain, service, library, script):
    assert_unknown(plain, service, script, bind(library, service.url))


@pytest.mark.parametrize("script", [[500, 400], ["close", 400], [500]])
@pytest.mark.parametrize("library", [with_requests, with_urllib3, with_botocore])
def test_refusal_after_a_retry(plain, service, library, script):
    assert_unknown(plain, service, script, bind(library, service.url, retries=1))


@pytest.mark.parametrize("failure", [ConnectionRefusedError, TimeoutError])
@pytest.mark.parametrize("library", [with_requests, with_urllib3, with_botocore])
def test_no_connection_after_a_retry(plain, service, monkeypatch, library, failure):
    connect, tries = urllib3.util.connection.create_connection, []

    def connect_every_other_time(*args, **kwargs):
        tries.append(args)
        if len(tries) % 2 == 0:
            raise failure
        return connect(*args, **kwargs)

    monkeypatch.setattr("urllib3.util.connection.create_connection", connect_every_other_time)
    assert_unknown(plain, service, ["close"], bind(library, service.url, retries=1))


@pytest.mark.parametrize("first", [with_requests, with_httpx, with_urllib])
def test_no_connection_after_a_retry_by_the_application(plain, service, first):
    def send():
        try:
            first(service.url, 0.1)
        except Exception:
            with_httpx(service.closed_url, PATIENCE)

    assert_unknown(plain, service, ["timeout"], send)


@pytest.mark.parametrize(
    ("status", "as_decline"), [(400, "failed"), (402, "failed"), (401, "unknown"), (429, "unknown")]
)
@pytest.mark.parametrize("library", LIBRARIES)
def test_refusal_counts(plain, service, library, status, as_decline):
    service.script, send = [status], bind(library, service.url)
    error, _ = call(plain, send)
    for kind in listable(error):
        assert call(plain, send, nothing_done=kind)[1]["outcome"] == "no_effect"
    assert call(plain, send, with_cause, nothing_done=AppError)[1]["outcome"] == "no_effect"
    assert call(plain, send, with_cause, declined=AppError)[1]["outcome"] == as_decline


def outcome_without_connection(library):
    is_invisible = library in (with_httpx, with_async_httpx) and sys.version_info < (3, 12)
    return "unknown" if is_invisible else "no_effect"


@pytest.mark.parametrize(
    ("library", "listed"),
    [
        (with_httpx, httpx.ConnectError),
        (with_async_httpx, httpx.ConnectError),
        (with_urllib, urllib.error.URLError),
        (with_urllib3, urllib3.exceptions.MaxRetryError),
        (with_aiohttp, aiohttp.ClientConnectorError),
    ],
)
def test_refused_connection_counts(plain, service, library, listed):
    _, report = call(plain, bind(library, service.closed_url), nothing_done=listed)
    assert report["outcome"] == outcome_without_connection(library)


@pytest.mark.parametrize(
    ("library", "listed"),
    [
        (with_requests, requests.ConnectTimeout),
        (with_httpx, httpx.ConnectTimeout),
        (with_async_httpx, httpx.ConnectTimeout),
        (with_urllib3, urllib3.exceptions.MaxRetryError),
        (with_botocore, botocore.exceptions.ConnectTimeoutError),
    ],
)
def test_timeout_before_the_connection_counts(plain, library, listed):
    # Linux ignores further connections while the backlog is full.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full:
        url = f"http://127.0.0.1:{full.getsockname()[1]}"
        with socket.create_connection(full.getsockname()):
            error, report = call(plain, bind(library, url, "timeout"), nothing_done=listed)
    assert (type(error), report["outcome"]) == (listed, outcome_without_connection(library))
