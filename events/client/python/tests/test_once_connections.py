"""Which connections leave a call unknown, and which failures precede a request (invariant O10)."""

import asyncio
import contextlib
import http.client
import queue
import smtplib
import socket
import sys
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.pool import ThreadPool
from urllib.error import HTTPError

import httpx
import pytest

import effectd
from harness import PATIENCE, wait_until
from peers import Hangup, Http, Peer, Proxy, Smtp
from test_once_sends import post, run, send_mail

pytestmark = [
    pytest.mark.usefixtures("no_lookups"),
    pytest.mark.filterwarnings("ignore:.*the outcome is unknown, because:RuntimeWarning"),
]
REQUEST = b"POST / HTTP/1.1\r\nConnection: close\r\n\r\n"


def exchange(connection):
    connection.sendall(REQUEST)
    connection.recv(1)


def with_socket(peer):
    with socket.socket() as connection:
        connection.connect(peer.server_address)
        exchange(connection)


def with_create_connection(peer):
    with socket.create_connection(peer.server_address) as connection:
        exchange(connection)


def with_socket_of_http_client(peer):
    with contextlib.closing(http.client.HTTPConnection(*peer.server_address)) as connection:
        connection.connect()
        exchange(connection.sock)


def with_asyncio(peer):
    async def pay():
        reader, writer = await asyncio.open_connection(*peer.server_address)
        writer.write(REQUEST)
        await reader.read()
        writer.close()

    asyncio.run(pay())


def with_httpx(peer):
    httpx.post(peer.url, verify=False, timeout=PATIENCE)


def with_async_httpx(peer):
    async def pay():
        async with httpx.AsyncClient(verify=False, timeout=PATIENCE) as client:
            await client.post(peer.url)

    asyncio.run(pay())


def with_urllib(peer):
    post(peer.url)


CLIENTS = [
    *(with_create_connection, with_socket_of_http_client, with_asyncio),
    *(with_httpx, with_async_httpx, with_urllib),
]
each_client = pytest.mark.parametrize("pay", [with_socket, *CLIENTS])


def judge(ledger, *steps, **options):
    """Run the steps in one call, and return its outcome and its group."""
    _, report = run(ledger, lambda: [step() for step in steps], **options)
    return report["outcome"], report["error"].partition(": ")[0]


@each_client
def test_payment_before_a_closed_mail_port(plain, up, down, pay):
    got = judge(plain, lambda: pay(up), lambda: send_mail(down.port))
    assert (got, len(up.actions)) == (("unknown", "ConnectionRefusedError+sent"), 1)


@each_client
@pytest.mark.parametrize("at", ["greeting", "sender", "recipients", "data"])
def test_payment_before_a_deferred_mail(plain, up, pay, at):
    listed = [effectd.NotConnected, smtplib.SMTPException]
    with Peer(Smtp).start() as server:
        server.fault = {"at": at, "reply": 451}
        steps = [lambda: pay(up), lambda: send_mail(server.port)]
        assert judge(plain, *steps, nothing_done=listed)[0] == "unknown"
        assert judge(plain, steps[1], nothing_done=listed)[0] == "no_effect"


@pytest.mark.parametrize("pay", CLIENTS)
def test_connection_that_failed_is_not_a_send(plain, down, pay):
    def fail():
        with contextlib.suppress(OSError, httpx.ConnectError):
            pay(down)

    got = judge(plain, fail, fail, lambda: send_mail(down.port))
    assert got == ("no_effect", "ConnectionRefusedError")


def test_only_the_error_shows_that_a_raw_socket_failed(plain, up, down):
    steps, listed = [lambda: with_socket(up), lambda: with_socket(down)], ConnectionRefusedError
    assert judge(plain, *steps, nothing_done=listed) == ("unknown", "ConnectionRefusedError+sent")
    assert judge(plain, steps[1], nothing_done=listed) == ("no_effect", "ConnectionRefusedError")


def test_datagram_is_not_a_send(plain, down):
    with socket.socket(type=socket.SOCK_DGRAM) as metrics:
        metrics.bind(("127.0.0.1", 0))
        steps = [lambda: metrics.connect(metrics.getsockname()), lambda: send_mail(down.port)]
        assert judge(plain, *steps)[0] == "no_effect"


@each_client
def test_payment_in_a_warm_pool(plain, up, down, pay):
    def submit():
        wait_until(pool.submit(pay, up).done)  # unlike `result`, polling shows nothing

    with ThreadPoolExecutor(1) as pool:
        pool.submit(effectd.once("earlier", "earlier")(lambda: None)).result()
        assert judge(plain, submit, lambda: send_mail(down.port))[0] == "unknown"
        steps = [lambda: pool.submit(len, "").result(), lambda: send_mail(down.port)]
        assert judge(plain, *steps)[0] == "no_effect"


@pytest.mark.parametrize("at", ["greeting", "sender"])
def test_payment_that_waits_in_a_pool(plain, up, at):
    with ThreadPoolExecutor(1) as pool, Peer(Smtp).start() as server:
        server.fault = {"at": at, "reply": 451}
        pool.submit((ended := threading.Event()).wait, PATIENCE)
        steps = [lambda: bool(pool.submit(post, up.url)), lambda: send_mail(server.port)]
        listed = [effectd.NotConnected, smtplib.SMTPException]
        outcome, _ = judge(plain, *steps, nothing_done=listed)
        ended.set()
    assert outcome == "unknown"


def test_payment_in_a_new_thread(plain, up, down):
    def start():
        urls = queue.SimpleQueue()
        (thread := threading.Thread(target=lambda: post(urls.get()))).start()
        urls.put(up.url)  # only now, because `start` waits for a thread
        wait_until(lambda: not thread.is_alive())

    assert judge(plain, start, lambda: send_mail(down.port))[0] == "unknown"


def test_payment_in_a_thread_that_the_function_waits_for(plain, up, down):
    def pay():
        wait_until(lambda: sys._current_frames()[caller].f_code.co_name == "wait")
        post(up.url)

    caller = threading.get_ident()
    with ThreadPool(1) as pool:
        assert judge(plain, lambda: pool.apply(pay), lambda: send_mail(down.port))[0] == "unknown"


def test_send_of_an_unrelated_thread(plain, up, down):
    turn, done = queue.SimpleQueue(), queue.SimpleQueue()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(lambda: [turn.get(), done.put(post(up.url))])
        steps = [lambda: turn.put(None), done.get, lambda: send_mail(down.port)]
        assert (judge(plain, *steps)[0], len(up.actions)) == ("no_effect", 1)


@pytest.mark.parametrize("reply", [421, 554, 0])
def test_failure_at_the_greeting(plain, reply):
    with Peer(Smtp).start() as server:
        server.fault = {"at": "greeting", "reply": reply}
        error, report = run(plain, lambda: send_mail(server.port))
    assert (type(error), report["outcome"]) == (effectd.NotConnected, "no_effect")


def test_failure_in_the_handshake(plain, up):
    with Peer(Hangup).start() as balancer:
        secure = f"https://127.0.0.1:{balancer.port}"
        assert judge(plain, lambda: post(secure))[0] == "no_effect"
        assert judge(plain, lambda: smtplib.SMTP_SSL(*balancer.server_address))[0] == "no_effect"
        assert judge(plain, lambda: post(up.url), lambda: post(secure))[0] == "unknown"
        assert judge(plain, lambda: post(balancer.url))[0] == "unknown"  # the request has left


@pytest.mark.parametrize("fault", [403, 503, "close", 200])
def test_failure_at_a_proxy(plain, up, down, monkeypatch, fault):
    def send():
        handler = urllib.request.ProxyHandler({"https": proxy.url})
        urllib.request.build_opener(handler).open(f"https://127.0.0.1:{down.port}", b"", PATIENCE)

    monkeypatch.setenv("no_proxy", "")
    with Peer(Proxy).start() as proxy:
        proxy.fault = fault
        outcome, group = judge(plain, send)
        assert (outcome, group.endswith("+sent"), len(proxy.actions)) == ("no_effect", False, 1)
        assert judge(plain, lambda: with_socket(up), send)[0] == "unknown"


@pytest.mark.parametrize("status", [429, 502, 503])
def test_report_has_the_status(plain, status):
    with Peer(Http).start() as service:
        service.fault = status
        error, report = run(plain, lambda: post(service.url))
    assert isinstance(error, HTTPError)
    assert report["error"].startswith(f"HTTPError+sent: HTTP {status}: ")


@pytest.mark.parametrize("at", ["recipients", "data"])
def test_report_has_the_reply(plain, at):
    with Peer(Smtp).start() as server:
        server.fault = {"at": at, "reply": 451}
        error, report = run(plain, lambda: send_mail(server.port))
    assert report["error"].startswith(f"{type(error).__name__}+sent: SMTP 451: ")


@pytest.mark.parametrize("at", ["sender", "recipients", "data"])
def test_request_for_a_login_is_not_a_decline(plain, at):
    with Peer(Smtp).start() as server:
        server.fault = {"at": at, "reply": 530}
        kind = type(run(plain, lambda: send_mail(server.port))[0])
        assert judge(plain, lambda: send_mail(server.port), declined=kind)[0] == "unknown"
        assert judge(plain, lambda: send_mail(server.port), nothing_done=kind)[0] == "no_effect"
