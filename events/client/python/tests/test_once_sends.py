"""What a failure to connect, or a mail server's reply, proves (invariant O10)."""

import contextlib
import functools
import multiprocessing
import re
import smtplib
import socket
import subprocess
import sys
import urllib.request
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path
from urllib.error import URLError

import httpx
import pytest

import effectd
from harness import PATIENCE
from once_harness import load_cases, throw
from peers import NO_HOST, Http, Peer, Smtp

pytestmark = [
    pytest.mark.usefixtures("no_lookups"),
    pytest.mark.filterwarnings("ignore:.*the outcome is unknown, because:RuntimeWarning"),
]


def post(url):
    urllib.request.urlopen(url, b"", PATIENCE).close()


def run(ledger, function, **options):
    """Return the exception of a call, and its report."""
    with pytest.raises(Exception) as raised:  # noqa: PT011
        ledger.once(**(options or {"nothing_done": effectd.NotConnected}))(function)()
    return raised.value, ledger.finished["k"]


@pytest.mark.parametrize("case", load_cases("once_sends"), ids=lambda case: case["name"])
def test_send_case(case, fake, up, down, certificate):
    def take(step, previous):
        match step:
            case "refused" | "no_host":
                post(down.url if step == "refused" else f"http://{NO_HOST}")
            case "bad_certificate":
                with Peer(Http, certificate).start() as untrusted:
                    post(untrusted.url)
            case "answered" | "lost" | "redirected":
                up.fault = {"lost": "lose", "redirected": down.url}.get(step)
                post(up.url)
            case "unobserved":
                socket.create_connection(down.server_address)
            case "nested":
                effectd.once("inner", "inner")(lambda: None)()
            case _:
                raise KeyError from {"wrap": previous, "other": None}[step]

    def function():
        for step in case["steps"]:
            try:
                take(step, errors[-1])
            except Exception as error:
                errors.append(error)
        raise errors[-1]

    errors, listed = [None], case["listed"]
    options = {"not_connected": {}, "none": {"nothing_done": ()}}.get(listed, {listed: URLError})
    error, report = run(fake, function, **options)
    assert report["outcome"] == case["outcome"]
    if "sent" in case:
        assert re.match(r"\w+\+sent: " if case["sent"] else r"\w+: ", report["error"])
    if (listed, case["outcome"]) == ("not_connected", "no_effect"):
        assert isinstance(error, effectd.NotConnected)
        error = error.__cause__
    assert error is errors[-1]


def send_mail(port, timeout=PATIENCE):
    with smtplib.SMTP("127.0.0.1", port, "test", PATIENCE) as smtp:
        smtp.login("user", "password")
        smtp.sock.settimeout(timeout)
        smtp.sendmail("a@example.org", ["b@example.org", "c@example.org"], "hello")
        if smtp.docmd("QUIT")[0] == 221:  # `with` raises for a reply, but not for a hangup
            smtp.close()


@pytest.mark.parametrize("case", load_cases("once_codes", "smtp"), ids=lambda case: case["name"])
def test_smtp_case(case, plain):
    with Peer(Smtp).start() as server:
        server.fault = case["smtp"]
        error, _ = run(plain, lambda: send_mail(server.port))
        is_exact = case["listed"] == "declined"
        listed = {case["listed"]: type(error) if is_exact else smtplib.SMTPException}
        _, report = run(plain, lambda: send_mail(server.port), **listed)
    assert report["outcome"] == case["outcome"]


def test_smtp_timeout(plain):
    with Peer(Smtp).start() as server:
        server.fault = {"at": "data", "reply": None}
        listed = [smtplib.SMTPException, effectd.NotConnected]
        _, report = run(plain, lambda: send_mail(server.port, 0.2), nothing_done=listed)
    assert report["outcome"] == "unknown"


def test_smtp_refusal_counts_only_before_a_mail(plain, down):
    assert run(plain, lambda: send_mail(down.port))[1]["outcome"] == "no_effect"
    with Peer(Smtp).start() as server:
        _, report = run(plain, lambda: [send_mail(peer.port) for peer in (server, down)])
    assert report["outcome"] == "unknown"
    assert report["error"].startswith("ConnectionRefusedError+sent: ")


@pytest.mark.parametrize("listed", [httpx.ConnectError, effectd.NotConnected])
def test_retry_loop_around_httpx(plain, up, listed):
    def function():
        with contextlib.suppress(httpx.TransportError):
            client.post(up.url)
        client.post(up.url)

    with httpx.Client(verify=False, timeout=PATIENCE) as client:
        client.post(up.url)
        up.fault = "die"
        assert run(plain, function, nothing_done=listed)[1]["outcome"] == "unknown"
        want = "no_effect" if sys.version_info >= (3, 12) else "unknown"
        assert run(plain, function, nothing_done=listed)[1]["outcome"] == want


@pytest.mark.parametrize("listed", [URLError, effectd.NotConnected])
def test_thread_without_the_context(plain, down, listed):
    def function():
        with contextlib.suppress(URLError):
            post(down.url)
        pool.submit(post, down.url).result()

    with ThreadPoolExecutor() as pool, pytest.warns(RuntimeWarning, match="could not be observed"):
        _, report = run(plain, function, nothing_done=listed)
    assert report["outcome"] == "unknown"
    assert re.match("ConnectionRefusedError: .*URLError.*could not be observed", report["error"])


@pytest.mark.parametrize(
    ("first", "then", "want"),
    [
        ("refused", "refused", "no_effect"),
        ("refused", "wrapper", "no_effect"),
        ("refused", "program", "unknown"),
        ("refused", "bug", "unknown"),
        ("bug", "refused", "no_effect"),
        ("timeout", "refused", "unknown"),
    ],
)
def test_failure_inside_a_handler(plain, down, first, then, want):
    def wrap():
        raise ConnectionError

    def function():
        try:
            steps[first]()
        except Exception:
            steps[then]()

    steps = {
        "refused": lambda: post(down.url),
        "wrapper": wrap,
        "program": lambda: subprocess.check_call("false"),
        "bug": {}.popitem,
        "timeout": lambda: throw(TimeoutError),
    }
    assert run(plain, function)[1]["outcome"] == want


def test_raising_not_connected_proves_nothing(plain):
    assert run(plain, lambda: throw(effectd.NotConnected))[1]["outcome"] == "unknown"


def test_request_to_the_node_is_not_a_send(dev, down):
    inner = effectd.once("inner", "k")(lambda: None)
    inner()
    outer = effectd.once("outer", "k", nothing_done=effectd.NotConnected)
    with pytest.raises(effectd.NotConnected):
        outer(lambda: inner() or post(down.url))()


def test_unknown_call_names_the_option(dev, down):
    function = effectd.once("send", "k")(lambda: post(down.url))
    with pytest.raises(URLError):
        function()
    with pytest.raises(effectd.OutcomeUnknown, match=r"nothing_done=effectd\.NotConnected") as hint:
        function()
    assert "makes one request. Load data before it, and notify after it." in str(hint.value)


def test_long_delay_names_the_remedy(plain, monkeypatch):
    effect = {"effect_id": "k", "state": "admitted", "advice": "wait", "held_by": "retry_after"}
    effect |= {"held_until": "2100-01-01T00:00:00Z", "held_detail": "effectd resume --operation a"}
    monkeypatch.setattr("effectd._once.transport.post", lambda *_: httpx.Response(200, json=effect))
    with pytest.raises(effectd.InProgress, match=r"same key; effectd resume --operation a$"):
        plain.once(wait=0)(lambda: None)()


def notify(url, n):
    effectd.once("notify", f"{n}", nothing_done=effectd.NotConnected)(lambda: post(url))()


@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_outage_under_multiprocessing(dev, down, method):
    work = functools.partial(notify, down.url)
    with pytest.raises(effectd.NotConnected):
        work("parent")
    with ProcessPoolExecutor(2, multiprocessing.get_context(method)) as pool:
        for future in [pool.submit(work, n) for n in range(8)]:
            assert isinstance(future.exception(PATIENCE), effectd.NotConnected)
        down.start()
        list(pool.map(work, [*range(8)] * 2))
    assert len(down.actions) == 8


def test_observers_are_installed_only_when_a_function_runs():
    program = """if True:
        import sys
        hooks = ("sys.addaudithook", "sys.monitoring.register_callback")
        sys.addaudithook(lambda event, _: event in hooks and print(event))
        import effectd, httpx
        effectd.once("b", "k", nothing_done=httpx.ConnectError)(lambda: None)
        print("defined")
        effectd._once.observers.install()
    """
    source = Path(effectd.__file__).parents[1]
    output = subprocess.check_output([sys.executable, "-c", program], cwd=source, text=True)
    assert output.split()[:2] == ["defined", "sys.addaudithook"]
