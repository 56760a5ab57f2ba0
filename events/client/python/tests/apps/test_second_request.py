"""With NotConnected listed, a refusal proves nothing about another request to the same service."""

import asyncio
import contextlib
import io
import smtplib
import ssl
import sys
import urllib.error
import urllib.request

import aiohttp
import botocore.config
import botocore.exceptions
import httpx
import pytest
import requests
import stripe

import effectd
from harness import PATIENCE
from peers import Http, Peer, Smtp
from test_libraries import AWS, call
from test_one_request import proxy  # noqa: F401
from test_outage import httpx_options, in_loop, offline, stripe_refunds  # noqa: F401

pytestmark = pytest.mark.filterwarnings("ignore:.*the outcome is unknown, because:RuntimeWarning")

REFUSALS = (
    *(requests.HTTPError, urllib.error.HTTPError, httpx.HTTPStatusError, stripe.APIError),
    *(aiohttp.ClientResponseError, botocore.exceptions.ClientError, smtplib.SMTPException),
)
BODY = b"x" * 100_000  # a file of this size is sent in several writes


class Api(Http):
    wbufsize = 0  # for "100 Continue"

    def do_PUT(self):
        assert self.headers["Expect"] == "100-continue"
        self.do_POST()


def use_requests(url, ca):
    session = requests.Session()
    return lambda: session.post(url, io.BytesIO(BODY), verify=ca).raise_for_status()


def use_urllib(url, ca):
    tls = ssl.create_default_context(cafile=ca)
    return lambda: urllib.request.urlopen(url, BODY, PATIENCE, context=tls).close()


def use_httpx(url, ca):
    client = httpx.Client(**httpx_options(ca, PATIENCE))
    return lambda: client.post(url, content=io.BytesIO(BODY)).raise_for_status()


def use_async_httpx(url, ca):
    client = httpx.AsyncClient(**httpx_options(ca, PATIENCE))
    send = in_loop(lambda body: client.post(url, content=body))
    return lambda: send(BODY).raise_for_status()


def use_aiohttp(url, ca):
    async def send():
        async with aiohttp.ClientSession(trust_env=True, raise_for_status=True) as session:
            await session.post(url, data=BODY, ssl=False)

    return lambda: asyncio.run(send())


def use_stripe(url, ca):
    refunds = stripe_refunds(url, ca, PATIENCE, stripe.RequestsClient)
    return lambda: refunds.create({"charge": "ch_1"})


def use_s3(url, ca):
    config = botocore.config.Config(
        retries={"total_max_attempts": 1},
        defaults_mode="legacy",
        request_checksum_calculation="when_required",
    )
    keys = {"aws_access_key_id": "fake", "aws_secret_access_key": "fake"}
    s3 = AWS.create_client("s3", "us-east-1", endpoint_url=url, verify=ca, config=config, **keys)
    return lambda: s3.put_object(Bucket="bucket", Key="key", Body=io.BytesIO(BODY))


each_client = pytest.mark.parametrize(
    "use", [use_requests, use_urllib, use_httpx, use_async_httpx, use_aiohttp, use_stripe, use_s3]
)


@pytest.fixture
def api(certificate):
    with Peer(Api, certificate).start() as server:
        yield server


def judge(ledger, server, send, *faults, **options):
    """Send once for each fault in one call, which ends with the last send's error."""

    def function():
        for server.fault in faults[:-1]:
            with contextlib.suppress(*REFUSALS):
                send()
        server.fault = faults[-1]
        send()

    options = options or {"nothing_done": [effectd.NotConnected, *REFUSALS]}
    error, report = call(ledger, function, **options)
    assert isinstance(error, REFUSALS)
    return report["outcome"]


@each_client
def test_success_before_a_refusal(plain, api, certificate, use):
    assert judge(plain, api, use(api.url, certificate), None, 429) == "unknown"
    assert len(api.actions) == 1


def test_success_before_a_decline(plain, api, certificate):
    send = use_requests(api.url, certificate)
    options = {"nothing_done": effectd.NotConnected, "declined": requests.HTTPError}
    assert judge(plain, api, send, None, 402, **options) == "unknown"
    assert judge(plain, api, send, 402, **options) == "failed"


@each_client
def test_refusal_before_a_refusal(plain, api, certificate, use):
    send = use(api.url, certificate)
    want = "no_effect" if sys.version_info >= (3, 12) else "unknown"
    assert judge(plain, api, send, 429, 429) == want
    assert judge(plain, api, use(api.url, certificate), 429, None, 429) == "unknown"


@each_client
def test_one_request_on_a_new_and_a_warm_connection(plain, api, certificate, use):
    send = use(api.url, certificate)
    assert [judge(plain, api, send, 429) for _ in range(2)] == ["no_effect"] * 2


@each_client
def test_requests_through_a_tunnel(plain, proxy, api, certificate, use):  # noqa: F811
    proxy.fault = "relay"
    assert judge(plain, api, use(api.url, certificate), 429) == "no_effect"
    assert len(proxy.actions) == 1
    assert judge(plain, api, use(api.url, certificate), None, 429) == "unknown"


@pytest.mark.parametrize("at", ["login", "sender", "recipients", "data"])
def test_mails_in_separate_sessions(plain, certificate, at):
    def send():
        with smtplib.SMTP(*server.server_address, timeout=PATIENCE) as smtp:
            smtp.starttls(context=ssl.create_default_context(cafile=certificate))
            smtp.login("shop", "fake")
            smtp.sendmail("shop@example.com", ["a@example.org", "b@example.org"], "Thank you.")

    with Peer(Smtp).start() as server:
        server.starttls_certificate, fault = certificate, {"at": at, "reply": 451}
        assert judge(plain, server, send, fault) == "no_effect"
        assert judge(plain, server, send, None, fault) == "unknown"


@pytest.mark.parametrize("at", ["sender", "recipients", "data"])
def test_mails_in_an_open_session(plain, at):
    def send():
        smtp.sendmail("shop@example.com", "a@example.org", "Thank you.")

    with Peer(Smtp).start() as server, smtplib.SMTP(*server.server_address) as smtp:
        fault = {"at": at, "reply": 451}
        assert judge(plain, server, send, fault) == "no_effect"
        assert judge(plain, server, send, None, fault) == "unknown"


@pytest.mark.parametrize("resets", [False, True])
def test_hangup_after_a_refused_hello(plain, resets):
    def send():
        with smtplib.SMTP(*server.server_address, timeout=PATIENCE) as smtp:
            smtp.sendmail("shop@example.com", "a@example.org", "Thank you.")

    def send_after_a_timeout():
        try:
            raise TimeoutError
        except TimeoutError:
            send()

    with Peer(Smtp).start() as server:
        fault = {"at": "hello", "reply": 421, "resets": resets}
        assert judge(plain, server, send, fault) == "no_effect"
        assert judge(plain, server, send_after_a_timeout, fault) == "unknown"
        assert judge(plain, server, send, None, fault) == "unknown"
        assert judge(plain, server, send, {"at": "data", "reply": 0}, fault) == "unknown"


def test_mail_in_a_session_that_has_ended(plain):
    def send():
        smtp.sendmail("shop@example.com", "a@example.org", "Thank you.")
        smtp.quit()

    with Peer(Smtp).start() as server, smtplib.SMTP(*server.server_address) as smtp:
        assert judge(plain, server, send, None, None) == "unknown"
