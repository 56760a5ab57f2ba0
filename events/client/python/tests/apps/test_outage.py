"""NotConnected with real HTTP clients, each of which keeps its connections and retries once."""

import asyncio
import contextlib
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

import aiohttp
import botocore.config
import httpx
import pytest
import requests
import stripe
import urllib3

import effectd
from harness import PATIENCE
from peers import NO_HOST, Http, Peer
from test_libraries import AWS, call, with_aiohttp

pytestmark = pytest.mark.filterwarnings("ignore:.*the outcome is unknown, because:RuntimeWarning")


@pytest.fixture(autouse=True)
def offline(monkeypatch, no_lookups):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr(stripe, "enable_telemetry", False)
    monkeypatch.setattr(stripe, "ca_bundle_path", stripe.ca_bundle_path)
    monkeypatch.setattr(stripe.HTTPClient, "INITIAL_DELAY", 0)
    monkeypatch.setattr("botocore.retryhandler.delay_exponential", lambda *_, **__: 0)


def twice(send):
    def retry(text):
        with contextlib.suppress(Exception):
            return send(text)
        return send(text)

    return retry


def in_loop(send):
    loop = asyncio.new_event_loop()
    return lambda text: loop.run_until_complete(send(text))


def use_requests(url, ca, timeout):
    session, retry = requests.Session(), urllib3.Retry(1, allowed_methods=None)
    session.mount(url, requests.adapters.HTTPAdapter(max_retries=retry))
    return lambda text: session.post(url, text, verify=ca, timeout=timeout)


def use_urllib3(url, ca, timeout):
    pool = urllib3.PoolManager(ca_certs=ca, retries=urllib3.Retry(1, allowed_methods=None))
    return lambda text: pool.request("POST", url, body=text, timeout=timeout)


def httpx_options(ca, timeout):
    tls = urllib3.util.create_urllib3_context()
    tls.load_verify_locations(ca)
    return {"verify": tls, "timeout": timeout, "follow_redirects": True}


def use_httpx(url, ca, timeout):
    client = httpx.Client(**httpx_options(ca, timeout))
    return twice(lambda text: client.post(url, content=text))


def use_async_httpx(url, ca, timeout):
    client = httpx.AsyncClient(**httpx_options(ca, timeout))
    return twice(in_loop(lambda text: client.post(url, content=text)))


def stripe_refunds(url, ca, timeout, transport):
    stripe.ca_bundle_path = ca
    options = {"http_client": transport(timeout=timeout), "max_network_retries": 1}
    return stripe.StripeClient("sk_test_fake", base_addresses={"api": url}, **options).v1.refunds


def use_stripe(url, ca, timeout):
    refunds = stripe_refunds(url, ca, timeout, stripe.RequestsClient)
    return lambda text: refunds.create({"charge": text})


def use_async_stripe(url, ca, timeout):
    refunds = stripe_refunds(url, ca, timeout, stripe.HTTPXClient)
    return in_loop(lambda text: refunds.create_async({"charge": text}))


def use_botocore(url, ca, timeout):
    config = botocore.config.Config(
        connect_timeout=timeout, retries={"max_attempts": 1}, defaults_mode="legacy"
    )
    keys = {"aws_access_key_id": "fake", "aws_secret_access_key": "fake"}
    sqs = AWS.create_client("sqs", "us-east-1", endpoint_url=url, verify=ca, config=config, **keys)
    return lambda text: sqs.send_message(QueueUrl=f"{url}/1/queue", MessageBody=text)


CLIENTS = [use_requests, use_httpx, use_async_httpx, use_stripe, use_async_stripe, use_botocore]
each_client = pytest.mark.parametrize("use", [*CLIENTS, use_urllib3])
HTTPX_CLIENTS = [use_httpx, use_async_httpx, use_async_stripe]  # observed from Python 3.12 on
OBSERVED = [use for use in CLIENTS if sys.version_info >= (3, 12) or use not in HTTPX_CLIENTS]
each_observed_client = pytest.mark.parametrize("use", [*OBSERVED, use_urllib3])


@pytest.fixture(params=["http", "https"])
def peer(request, certificate):
    with Peer(Http, certificate if request.param == "https" else None) as peer:
        yield peer


def judge(ledger, send):
    """Return the outcome of a call, and its group."""
    error, report = call(ledger, lambda: send("pay"), nothing_done=effectd.NotConnected)
    assert isinstance(error, effectd.NotConnected) == (report["outcome"] == "no_effect")
    return report["outcome"], report["error"].partition(": ")[0]


@each_observed_client
def test_service_acts_and_dies_on_a_warm_connection(plain, peer, certificate, use):
    send = use(peer.start().url, certificate, PATIENCE)
    send("warm")
    peer.fault = "die"
    assert judge(plain, send) == ("unknown", "ConnectionRefusedError+sent")
    (first_port, _), (second_port, _) = peer.actions
    assert first_port == second_port
    assert judge(plain, send) == ("no_effect", "ConnectionRefusedError")


@each_client
def test_redirect_to_a_closed_port(plain, peer, down, certificate, use):
    peer.start().fault = down.url
    outcome, group = judge(plain, use(peer.url, certificate, PATIENCE))
    assert (outcome, group.endswith("+sent")) == ("unknown", True)


@each_client
def test_thread_without_the_context(plain, peer, certificate, use):
    peer.start().fault = "die"
    send = use(peer.url, certificate, PATIENCE)
    with ThreadPoolExecutor() as pool:
        got = judge(plain, lambda text: pool.submit(send, text).result())
    assert got == ("unknown", "ConnectionRefusedError")


def test_aiohttp_is_observed_only_to_overrule_a_listing(plain, up):
    up.fault, send = "die", twice(lambda _: asyncio.run(with_aiohttp(up.url, PATIENCE)))
    _, report = call(plain, lambda: send("pay"), nothing_done=aiohttp.ClientConnectorError)
    assert report["outcome"] == "unknown"
    assert judge(plain, send) == ("unknown", "ConnectionRefusedError")


@each_observed_client
def test_other_failures_to_connect(plain, certificate, use):
    send = use(f"http://{NO_HOST}", certificate, PATIENCE)
    assert judge(plain, send) == ("no_effect", "gaierror")
    with Peer(Http, certificate).start() as untrusted:
        send = use(untrusted.url, requests.certs.where(), PATIENCE)
        assert judge(plain, send) == ("no_effect", "SSLCertVerificationError")
    # The first handshake stalls, and Linux then ignores connections because the backlog is full.
    for backlog in (8, 0):
        with socket.create_server(("127.0.0.1", 0), backlog=backlog) as silent:
            send = use(f"https://127.0.0.1:{silent.getsockname()[1]}", certificate, 0.2)
            assert judge(plain, send) == ("no_effect", "TimeoutError")
