"""Evidence that overrules what a function returns or raises (invariant O11)."""

import asyncio
import contextlib
import dataclasses
import http.client
import json
import pickle
import socket
import subprocess
import sys
import threading
import urllib.error
import urllib.request
import warnings
from collections import UserList
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from types import MappingProxyType, SimpleNamespace
from typing import Any

import httpx
import pytest

import effectd
from harness import PATIENCE
from once_harness import throw
from peers import Peer

pytestmark = pytest.mark.filterwarnings("ignore:.*effectd.once:RuntimeWarning")

Send = Callable[[str, str], Any]


class Statuses(BaseHTTPRequestHandler):
    """Answers /N with the status N, and hangs up for /lost. A redirect leads to /200."""

    protocol_version, wbufsize = "HTTP/1.1", -1

    def do_POST(self) -> None:
        self.close_connection = self.path == "/lost"
        if not self.close_connection:
            self.send_response(int(self.path[1:4]))
            self.send_header("Location", "/200")
            self.send_header("Content-Length", "0")
            self.end_headers()

    do_GET = do_DELETE = do_POST

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def url(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.setenv("no_proxy", "*")
    with Peer(Statuses).start() as peer:
        yield peer.url + "/"


def with_urllib(method: str, url: str) -> Any:
    try:
        return urllib.request.urlopen(urllib.request.Request(url, method=method), timeout=PATIENCE)
    except urllib.error.HTTPError as error:
        return error


def with_http_client(method: str, url: str) -> Any:
    _, _, address, path = url.split("/", 3)
    with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
        connection.request(method, f"/{path}")
        return connection.getresponse()


WARM = httpx.Client(follow_redirects=True, trust_env=False, verify=False)


def with_async_httpx(method: str, url: str) -> Any:
    async def send() -> httpx.Response:
        async with httpx.AsyncClient(follow_redirects=True, verify=False) as client:
            return await client.request(method, url)

    return asyncio.run(send())


CLIENTS = {"urllib": with_urllib, "httpx": WARM.request, "async httpx": with_async_httpx}
each_client = pytest.mark.parametrize("send", CLIENTS.values(), ids=CLIENTS.keys())


@dataclasses.dataclass
class Receipt:
    raw: object


def check_returned(ledger: Any, get: Callable[[], object], status: int) -> None:
    key = f"k{len(ledger.begun)}"
    if status < 300:
        ledger.once(key)(get)()
        assert ledger.outcomes[key] == "succeeded"
        return
    with pytest.raises(effectd.OutcomeUnknown, match=f"status {status}") as raised:
        ledger.once(key)(get)()
    assert raised.value.response is not None
    assert pickle.loads(pickle.dumps(raised.value)).response is None
    assert (ledger.outcomes[key], ledger.endings[key]) == ("unknown", "complete")
    assert f": HTTP {status}: " in ledger.finished[key]["error"]


@pytest.mark.parametrize("status", [200, 204, 304, 404, 503])
@pytest.mark.parametrize("send", [with_http_client, *CLIENTS.values()])
def test_returned_response(plain: Any, url: str, send: Send, status: int) -> None:
    check_returned(plain, lambda: send("POST", f"{url}{status}"), status)


class Slotted:
    __slots__ = ("__raw", "unset")

    def __init__(self, raw: object) -> None:
        self.__raw = raw


class SlottedChild(Slotted):
    pass


@pytest.mark.parametrize("status", [200, 503])
@pytest.mark.parametrize(
    "wrap",
    [
        *(lambda r: r, lambda r: ("id", {"r": [r]}), Receipt, lambda r: SimpleNamespace(r=r)),
        *(lambda r: SimpleNamespace(all=[{"r": r}]), Slotted, lambda r: [SlottedChild((r,))]),
        *(lambda r: {"a": r}.values(), lambda r: {"a": r}.items(), lambda r: {r: 1}.keys()),
        *(lambda r: MappingProxyType({"a": r}), lambda r: UserList([r])),
    ],
)
def test_wrapped_response(fake: Any, wrap: Callable[[object], object], status: int) -> None:
    def annotated() -> None:
        return wrap(httpx.Response(status))  # type: ignore[return-value]

    check_returned(fake, lambda: wrap(httpx.Response(status)), status)
    check_returned(fake, annotated, status)


@each_client
def test_response_in_nested_instances(plain: Any, url: str, send: Send) -> None:
    def nest(response: object) -> object:
        outer = SimpleNamespace(inner=Slotted([SimpleNamespace(r=response)]), module=sys)
        outer.cycle = outer
        return outer

    check_returned(plain, lambda: nest(send("POST", f"{url}503")), 503)
    earlier = send("POST", f"{url}503")  # as a client keeps it
    check_returned(plain, lambda: (send("POST", f"{url}200"), nest(earlier)), 200)


# Before Python 3.12, the sends of httpx are invisible.
OBSERVED = CLIENTS.values() if sys.version_info >= (3, 12) else [with_urllib]


@pytest.mark.parametrize("send", [None, with_http_client, *OBSERVED])
@pytest.mark.parametrize(
    ("awaited", "background", "want"),
    [
        ("", "POST", "unknown"),
        ("GET 200", "DELETE", "unknown"),
        ("POST 429", "POST", "unknown"),
        ("", "GET", "succeeded"),
        ("POST 200", "POST", "succeeded"),  # it may be telemetry
        ("POST 303", "POST", "succeeded"),
        ("socket", "POST", "succeeded"),
        ("POST lost", "GET", "succeeded"),
    ],
)
def test_unanswered_write(
    plain: Any, url: str, send: Send | None, awaited: str, background: str, want: str
) -> None:
    with contextlib.ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        silent = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        silent.settimeout(PATIENCE)
        host, port = silent.getsockname()

        def function() -> None:
            if awaited == "socket":
                with socket.create_connection((host, port)), silent.accept()[0]:
                    pass
            elif awaited:
                with contextlib.suppress(Exception):
                    (send or with_urllib)(awaited.split()[0], url + awaited.split()[1])
            if send:
                pool.submit(send, background, f"http://{host}:{port}/")
            else:
                connection = http.client.HTTPConnection(host, port)
                stack.enter_context(contextlib.closing(connection)).request(background, "/")
            stack.enter_context(silent.accept()[0]).recv(1)

        with contextlib.suppress(effectd.OutcomeUnknown):
            plain.once()(function)()
    assert plain.outcomes == {"k": want}
    if want == "unknown":
        assert plain.endings["k"] == "abandoned"


def test_own_value_with_a_status(plain: Any) -> None:
    @dataclasses.dataclass
    class PaymentResponse:
        status: int

    class BrokenResponse:
        status = headers = property(lambda _: 1 / 0)

    values = [{"status": 503, "headers": {}}, PaymentResponse(503), BrokenResponse()]
    for value in [*values, SimpleNamespace(status_code=503, headers={}), {"a": (550, "no")}, {}]:
        check_returned(plain, (lambda kept: lambda: kept)(value), 200)


def test_mail_that_some_recipients_have_refused(plain: Any) -> None:
    with pytest.raises(effectd.OutcomeUnknown, match="recipients"):
        plain.once()(lambda: {"nobody@example.org": (550, b"no such user")})()
    assert plain.outcomes == {"k": "unknown"}


def test_check_cannot_find_a_failed_response(fake: Any) -> None:
    reply = {"effect_id": "k", "state": "unknown", "advice": "ask_operator"}
    fake.script = [{"reply": reply}]
    with pytest.raises(effectd.OutcomeUnknown, match="status 404"):
        fake.once(check=lambda: effectd.Found(httpx.Response(404)))(lambda: None)()


@each_client
@pytest.mark.parametrize("status", [301, 302, 303])
def test_post_that_a_redirect_has_replaced(plain: Any, url: str, send: Send, status: int) -> None:
    functions = {
        "response": lambda: send("POST", f"{url}{status}"),
        "own": lambda: bool(send("POST", f"{url}{status}")),
        "read": lambda: send("GET", f"{url}{status}"),
    }
    for key, function in functions.items():
        with contextlib.suppress(effectd.OutcomeUnknown):
            plain.once(key)(function)()
    unknown = {key for key, outcome in plain.outcomes.items() if outcome == "unknown"}
    assert unknown == {301: {"response", "own"}, 302: {"response"}, 303: set()}[status]


FREES_KEY = {
    "POST 429": True,
    "POST 200": True,  # the body may be a refusal
    "POST 429, POST 429": True,
    "GET 200, POST 429": True,
    "GET 404, POST 200": True,
    "POST 202, GET 200": True,  # a poll
    "POST 200/oauth/token, POST 429": True,
    "POST 200, POST 429": False,
    "POST 200, POST 200": False,
    "DELETE 204, POST 400": False,
    "POST 200, GET 404": False,
    "POST lost, POST 429": False,
    "POST 503, POST 429": False,
    "POST 503": False,
}


def send_all(send: Send, url: str, requests: str, error: type[Exception]) -> None:
    for method, path in map(str.split, requests.split(", ")):
        with contextlib.suppress(Exception):
            send(method, url + path)
    raise error


@each_client
@pytest.mark.parametrize("error", [effectd.NothingDone, effectd.Declined, KeyError])
def test_earlier_request_overrules_any_claim(
    plain: Any, url: str, send: Send, error: type[Exception]
) -> None:
    def function(requests: str) -> None:
        send_all(send, url, requests, error)

    listed = [KeyError] if error is KeyError else []
    for requests in FREES_KEY:
        with pytest.raises(error):
            plain.once(requests, nothing_done=listed)(function)(requests)
    want = FREES_KEY.copy()
    if error is effectd.Declined:
        want |= {requests: False for requests in want if requests.endswith("429")}
    assert {key: outcome != "unknown" for key, outcome in plain.outcomes.items()} == want


IS_DECLINE = {
    "POST 402": True,
    "GET 200, POST 402": True,
    "POST 401, POST 200/oauth/token, POST 402": True,
    "POST 429, POST 402": True,
    "POST 402, GET 403": True,
    "GET 403, POST 200": True,
    "POST 401": False,
    "POST 403": False,
    "POST 429": False,
    "GET 403": False,
    "POST 403, GET 200": False,
}


@each_client
def test_observed_status_overrules_a_decline(plain: Any, url: str, send: Send) -> None:
    def function(requests: str) -> None:
        send_all(send, url, requests, effectd.Declined)

    for requests in IS_DECLINE:
        with pytest.raises(effectd.Declined):
            plain.once(requests)(function)(requests)
    assert plain.outcomes == {key: "failed" if ok else "unknown" for key, ok in IS_DECLINE.items()}


@pytest.mark.parametrize("error", [effectd.NothingDone, effectd.Declined])
def test_claim_after_two_requests(plain: Any, url: str, error: type[Exception]) -> None:
    protect = plain.once(nothing_done=effectd.NotConnected)
    with pytest.raises(error):
        protect(lambda: send_all(with_urllib, url, "GET 200, POST 402", error))()
    assert plain.outcomes == {"k": "unknown"}


@each_client
@pytest.mark.parametrize(
    ("path", "why"),
    [("301", "redirected with status 301"), ("503", "status 503"), ("lost", "was lost")],
)
def test_warning_names_the_open_request(
    plain: Any, url: str, send: Send, path: str, why: str
) -> None:
    requests = f"GET {path}{'' if path == 'lost' else '?secret'}, POST 402"
    with pytest.warns(RuntimeWarning, match=why) as caught, pytest.raises(effectd.Declined):
        plain.once()(lambda: send_all(send, url, requests, effectd.Declined))()
    assert "secret" not in str([str(warning.message) for warning in caught])


def test_only_a_failure_to_connect_suggests_the_listing(dev: Any, url: str, down: Peer) -> None:
    functions: dict[str, Callable[[], object]] = {
        "returned": lambda: with_urllib("POST", f"{url}503"),
        "redirected": lambda: with_urllib("POST", f"{url}301"),
        "overruled": lambda: send_all(with_urllib, url, "POST 200, POST 402", effectd.Declined),
        "bug": lambda: throw(KeyError),
        "second": lambda: (with_urllib("POST", f"{url}200"), with_urllib("POST", down.url)),
        "refused": lambda: with_urllib("POST", down.url),
    }
    for key, function in functions.items():
        protected = effectd.once(key, "k")(function)
        with warnings.catch_warnings(record=True) as caught, contextlib.suppress(Exception):
            warnings.simplefilter("always")
            protected()
        with pytest.raises(effectd.OutcomeUnknown) as repeat:
            protected()
        texts = [str([str(warning.message) for warning in caught]), str(repeat.value)]
        assert ["NotConnected" in text for text in texts] == [key == "refused"] * 2, key


def test_cause_overrules_a_claim(plain: Any) -> None:
    class LockTimeout(effectd.NothingDone):
        pass

    def status(code: int) -> Exception:
        request = httpx.Request("POST", "http://127.0.0.1")
        return httpx.HTTPStatusError("", request=request, response=httpx.Response(code))

    cases = [
        (effectd.NothingDone(), status(502), "unknown"),
        (effectd.NothingDone(), status(429), "no_effect"),
        (effectd.Declined(), status(429), "unknown"),
        (effectd.Declined(), status(402), "failed"),
        (effectd.NothingDone(), httpx.ConnectError(""), "no_effect"),
        (effectd.NothingDone(), Exception("grpc: received message larger than max"), "unknown"),
        (LockTimeout(), None, "no_effect"),
    ]
    for i, (error, error.__cause__, _) in enumerate(cases):
        with pytest.raises(type(error)):
            plain.once(f"k{i}", ignore="error")(throw)(error)
    assert list(plain.outcomes.values()) == [want for *_, want in cases]


def test_unfinished_future_overrules_a_claim(plain: Any) -> None:
    ended = threading.Event()
    protect = plain.once(nothing_done=KeyError)
    with ThreadPoolExecutor(1) as pool:
        with pytest.raises(KeyError):
            protect(lambda: pool.submit(ended.wait, PATIENCE) and throw(KeyError))()
        ended.set()
    assert (plain.outcomes, plain.endings) == ({"k": "unknown"}, {"k": "abandoned"})


def test_call_tells_an_enclosing_command(
    fake: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = [tmp_path / "other", tmp_path / "effectd-once-1"]
    for file in files:
        file.touch()
    calls = [{"name": "a"}, *({"marker": str(file)} for file in files)]
    monkeypatch.setenv("EFFECTD_ONCE_CALLS", json.dumps(calls))
    assert fake.once()(lambda: [file.name for file in tmp_path.iterdir()])() == ["other"]


def test_library_that_the_function_imports(dev: Any, url: str) -> None:
    """httpx imports its transport only with its first client."""
    program = f"""if True:
        import effectd, httpx
        @effectd.once("pay", "k")
        def pay():
            httpx.post("{url}503", verify=False)
            raise effectd.NothingDone
        for _ in range(2):
            try:
                pay()
            except Exception as error:
                print(type(error).__name__)
    """
    source = Path(effectd.__file__).parents[1]
    output = subprocess.check_output([sys.executable, "-c", program], cwd=source, text=True)
    assert output.split() == ["NothingDone", "OutcomeUnknown"]


def test_exit_code_frees_no_key_after_a_nested_call(binary: str, dev: Any) -> None:
    program = "import effectd; effectd.once('pay', 'k')(lambda: None)(); exit(75)"
    command = [binary, "once", "job", "k", "--nothing-done=75", "--", sys.executable, "-c", program]
    source = Path(effectd.__file__).parents[1]
    assert [subprocess.call(command, cwd=source) for _ in range(2)] == [75, 3]
