"""The manual's recipe delivers each mail once through an outage, in a real worker."""

import json
import re
import shutil
import socket

import pytest

import effectd
from celery_recipe import send_notice, send_receipt
from harness import PATIENCE, wait_until
from peers import Http, Peer, reserve_port

ORDERS = [f"order-{n:02}" for n in range(30)]
HAPROXY = """
defaults
    mode tcp
    timeout connect 5s
    timeout client 60s
    timeout server 60s
listen mail
    bind 127.0.0.1:%d
    server only 127.0.0.1:%d check inter 200ms rise 1
"""


@pytest.fixture
def api(certificate, monkeypatch):
    with Peer(Http, certificate) as server:
        monkeypatch.setenv("MAIL_URL", server.url)
        monkeypatch.setenv("REQUESTS_CA_BUNDLE", certificate)
        monkeypatch.setenv("no_proxy", "*")
        yield server


@pytest.fixture
def balance(start, tmp_path):
    """Return a function that puts HAProxy in front of a server, and returns its port."""

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(reserved.getsockname()) == 0

    def balance(server):
        (tmp_path / "haproxy.cfg").write_text(HAPROXY % (reserved.getsockname()[1], server.port))
        start(shutil.which("haproxy") or "/usr/sbin/haproxy", "-db -f haproxy.cfg")
        wait_until(is_listening)
        return reserved.getsockname()[1]

    with reserve_port() as reserved:
        yield balance


def submit(task, orders=ORDERS):
    return [task.delay(order, "anna@example.org") for order in orders]


def wait_for_retries(jobs, error):
    """Wait until each job has met the fault."""
    for job in jobs:
        wait_until(lambda job=job: job.state not in ("PENDING", "STARTED"))
        assert job.state == "RETRY", job.result
    wait_until(lambda: any(isinstance(job.result, error) for job in jobs))


def finish(jobs):
    for job in jobs:
        wait_until(job.ready)  # `get` alone takes a second for each job
        job.get(PATIENCE)


def read_mails(smtp):
    return sorted(re.search(rb"Receipt (\S+)", mail)[1].decode() for mail in smtp.actions)


def read_notices(api):
    return sorted(json.loads(body)["order"] for _, body in api.actions)


def test_mail_server_behind_haproxy(project, smtp, balance, start_worker, monkeypatch):
    monkeypatch.setenv("SMTP_ADDRESS", f"127.0.0.1:{balance(smtp)}")
    start_worker("celery_recipe")
    wait_for_retries(jobs := submit(send_receipt), effectd.NotConnected)
    smtp.start()
    finish(jobs)
    assert read_mails(smtp) == ORDERS


def test_api_behind_haproxy(project, api, balance, start_worker, monkeypatch):
    monkeypatch.setenv("MAIL_URL", f"https://127.0.0.1:{balance(api)}")
    start_worker("celery_recipe")
    wait_for_retries(jobs := submit(send_notice), effectd.NotConnected)
    api.start()
    finish(jobs)
    assert read_notices(api) == ORDERS


@pytest.mark.parametrize(
    ("at", "error"), [("greeting", effectd.NotConnected), ("hello", OSError), ("sender", OSError)]
)
def test_smtp_421(project, smtp, start_worker, at, error):
    smtp.start().fault = {"at": at, "reply": 421}
    start_worker("celery_recipe")
    wait_for_retries(jobs := submit(send_receipt), error)
    smtp.fault = None
    finish(jobs)
    assert read_mails(smtp) == ORDERS


def test_http_429(project, api, start_worker):
    api.start().fault = 429
    start_worker("celery_recipe")
    wait_for_retries(jobs := submit(send_notice), OSError)
    api.fault = None
    finish(jobs)
    assert read_notices(api) == ORDERS


@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
def test_redirect_is_not_a_delivery(project, api, monkeypatch, status):
    def answer(handler):
        handler.send_response(200)
        handler.send_header("Content-Length", "0")
        handler.end_headers()

    def redirect(handler):
        handler.rfile.read(int(handler.headers["Content-Length"]))
        handler.send_response(status)
        handler.send_header("Location", "/moved")
        handler.send_header("Content-Length", "0")
        handler.end_headers()

    monkeypatch.setattr(Http, "do_GET", answer, raising=False)
    monkeypatch.setattr(Http, "do_POST", redirect)
    api.start()
    with pytest.raises(OSError, match=str(status)):
        send_notice("order", "anna@example.org")
    with pytest.raises(effectd.OutcomeUnknown):
        send_notice("order", "anna@example.org")
