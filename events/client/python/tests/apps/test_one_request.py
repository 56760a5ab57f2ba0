"""With each library of the manual's table: a payment, and then a mail that cannot be sent."""

import asyncio
import contextlib
import smtplib
import sys

import aiohttp
import botocore.exceptions
import httpx
import pytest
import stripe

import effectd
from harness import PATIENCE
from peers import Hangup, Peer, Proxy, Smtp
from service import Service
from test_libraries import LIBRARIES, call, with_botocore, with_stripe
from test_once_sends import send_mail
from test_outage import (  # noqa: F401
    CLIENTS,
    HTTPX_CLIENTS,
    each_observed_client,
    in_loop,
    judge,
    offline,
    peer,
    use_urllib3,
)

pytestmark = pytest.mark.filterwarnings("ignore:.*the outcome is unknown, because:RuntimeWarning")


def use_aiohttp(url, ca, timeout):
    async def send(text):
        sessions[:] = sessions or [aiohttp.ClientSession()]
        async with sessions[0].post(url, data=text, ssl=False) as response:
            await response.read()

    sessions = []
    return in_loop(send)


@pytest.mark.parametrize("is_warm", [False, True])
@pytest.mark.parametrize("use", [*CLIENTS, use_urllib3, use_aiohttp])
@pytest.mark.parametrize("fault", ["closed", 451])
def test_payment_and_receipt(plain, peer, certificate, use, is_warm, fault):  # noqa: F811
    pay = use(peer.start().url, certificate, PATIENCE)
    if is_warm:
        pay("warm")
    with Peer(Smtp) as mail:
        if fault != "closed":
            mail.start().fault = {"at": "sender", "reply": fault}
        listed = [effectd.NotConnected, smtplib.SMTPException]
        _, report = call(plain, lambda: [pay("pay"), send_mail(mail.port)], nothing_done=listed)
    assert len(peer.actions) == 1 + is_warm
    assert report["outcome"] == "unknown"


@pytest.mark.parametrize("library", LIBRARIES)
def test_other_client_that_failed_to_connect(plain, down, library):
    def send(_):
        with contextlib.suppress(Exception):
            asyncio.run(library(down.url, PATIENCE))  # a plain one raises before that
        send_mail(down.port)

    assert judge(plain, send) == ("no_effect", "ConnectionRefusedError")


@each_observed_client
def test_failure_in_the_handshake(plain, certificate, use):
    with Peer(Hangup).start() as balancer:
        send = use(f"https://127.0.0.1:{balancer.port}", certificate, PATIENCE)
        assert judge(plain, send)[0] == "no_effect"


@pytest.fixture
def proxy(monkeypatch):
    with Peer(Proxy).start() as proxy:
        monkeypatch.setenv("no_proxy", "")
        monkeypatch.setenv("NO_PROXY", "")
        monkeypatch.setenv("https_proxy", proxy.url)
        yield proxy


@pytest.mark.parametrize("fault", [403, 503, "close", 200])
@pytest.mark.parametrize("use", CLIENTS)
def test_failure_at_a_proxy(plain, proxy, down, certificate, use, fault):
    proxy.fault = fault
    outcome, _ = judge(plain, use(f"https://127.0.0.1:{down.port}", certificate, PATIENCE))
    is_observed = use not in HTTPX_CLIENTS or sys.version_info >= (3, 12)
    assert proxy.actions
    assert outcome == ("no_effect" if is_observed else "unknown")


@pytest.mark.parametrize("use", CLIENTS)
def test_send_through_a_tunnel(plain, proxy, peer, certificate, use):  # noqa: F811
    proxy.fault, peer.start().fault = "relay", "die"
    assert judge(plain, use(peer.url, certificate, PATIENCE))[0] == "unknown"
    assert (len(peer.actions), bool(proxy.actions)) == (1, bool(peer.certificate))


@pytest.mark.parametrize(("status", "want"), [(429, "no_effect"), (502, "unknown")])
@pytest.mark.parametrize(
    ("library", "listed"),
    [
        (with_stripe, stripe.RateLimitError),
        (with_botocore, botocore.exceptions.ClientError),
        (lambda url, _: httpx.post(url, verify=False).raise_for_status(), httpx.HTTPStatusError),
    ],
)
def test_classes_for_throttling(plain, library, listed, status, want):
    with Service() as service:
        service.script, listed = [status], [effectd.NotConnected, listed]
        _, report = call(plain, lambda: library(service.url, PATIENCE), nothing_done=listed)
    assert report["outcome"] == want
    assert f"+sent: HTTP {status}: " in report["error"]
