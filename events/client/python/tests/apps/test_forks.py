"""httpx2 is judged like httpx, and a copy of a client under an unknown name frees no more keys."""

import asyncio
import contextlib
import importlib
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import httpx
import pytest
import requests

import effectd
from effectd._once import responses
from harness import PATIENCE
from test_libraries import AppError, call, with_cause
from test_outage import in_loop, offline  # noqa: F401
from test_retries import IS_MONITORED, LOSSES, judge

pytestmark = pytest.mark.filterwarnings("ignore:.*the outcome is unknown, because:RuntimeWarning")

COPIED = ("httpx", "httpcore", "requests", "urllib3")
Post = Callable[[str], Any]


@pytest.fixture(scope="module", autouse=True)
def copies(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Install each of COPIED again, with the prefix "copied_"."""
    root, names = tmp_path_factory.mktemp("copies"), re.compile(rf"\b({'|'.join(COPIED)})\b")
    for name in COPIED:
        source = Path(importlib.import_module(name).__path__[0])
        for file in source.rglob("*.py"):
            copy = root / f"copied_{name}" / file.relative_to(source)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(names.sub(r"copied_\1", file.read_text("utf-8")), "utf-8")
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(root)
        yield


@pytest.fixture(params=["httpx", "httpx2", "copied_httpx"])
def library(request: pytest.FixtureRequest) -> ModuleType:
    return importlib.import_module(request.param)


@pytest.fixture
def post(library: ModuleType, flavor: str) -> Post:
    """A client that keeps its connections."""
    options = {"verify": False, "timeout": PATIENCE, "follow_redirects": True}
    if flavor == "sync":
        return library.Client(**options).post
    return in_loop(library.AsyncClient(**options).post)


def is_tested(library: ModuleType) -> bool:
    return library.__name__ != "copied_httpx"


def retry(post: Post, first: str, second: str) -> None:
    with contextlib.suppress(Exception):
        post(first)
    post(second).raise_for_status()


def test_outage(plain: Any, down: Any, library: ModuleType, post: Post) -> None:
    want = "no_effect" if IS_MONITORED and is_tested(library) else "unknown"
    for listed in (effectd.NotConnected, library.ConnectError):
        _, report = call(plain, lambda: post(down.url), nothing_done=listed)
        assert report["outcome"] == want, listed
    _, report = call(plain, lambda: post(down.url), with_cause, nothing_done=AppError)
    assert report["outcome"] == "unknown"  # that listing names no connection error


@pytest.mark.parametrize("is_warm", [False, True])
@pytest.mark.parametrize("listed", ["NotConnected", "ConnectError", "AppError"])
def test_outage_after_a_lost_response(
    plain: Any, up: Any, down: Any, library: ModuleType, post: Post, listed: str, is_warm: bool
) -> None:
    if is_warm:
        post(up.url)
    up.fault = "lose"
    kinds = {"NotConnected": effectd.NotConnected, "ConnectError": library.ConnectError}
    listing = [kinds.get(listed, AppError), AppError]
    _, report = call(plain, lambda: retry(post, up.url, down.url), with_cause, nothing_done=listing)
    assert (len(up.actions), report["outcome"]) == (1 + is_warm, "unknown")


@pytest.mark.parametrize("first", [*(LOSSES if IS_MONITORED else []), 429])
def test_refusal_of_a_retry(plain: Any, library: ModuleType, post: Post, first: object) -> None:
    listed = [library.ConnectError, AppError]
    outcome = judge(plain, [first, 429], lambda url: retry(post, url, url), nothing_done=listed)
    assert outcome == ("no_effect" if first == 429 else "unknown")


@pytest.mark.parametrize("first", [200, 429])
def test_second_request(plain: Any, library: ModuleType, post: Post, first: int) -> None:
    is_free = first == 429 and IS_MONITORED and is_tested(library)
    outcome = judge(plain, [first, 429], lambda url: retry(post, url, url))
    assert outcome == ("no_effect" if is_free else "unknown")


@pytest.mark.parametrize("name", ["httpx2", "copied_httpx", "copied_requests"])
def test_response_shows_the_redirect(
    plain: Any, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    options = {"follow_redirects": True} if "httpx" in name else {}

    def send(url: str) -> None:
        _response = importlib.import_module(name).post(url, verify=False, **options)
        raise AppError

    monkeypatch.setattr(responses, "_mark_open_request", lambda: None)
    assert judge(plain, ["redirect", 429], send, nothing_done=AppError) == "unknown"
    assert judge(plain, [429], send, nothing_done=AppError) == "no_effect"


def test_failed_read_of_asyncio_is_no_lost_response(plain: Any) -> None:
    async def send() -> None:
        reader = asyncio.StreamReader()
        reader.set_exception(EOFError())
        with contextlib.suppress(EOFError):
            await reader.read()
        raise AppError

    _, report = call(plain, send, nothing_done=[effectd.NotConnected, AppError])
    assert report["outcome"] == "no_effect"


def refuse(url: str) -> None:
    httpx.post(url, verify=False)
    raise AppError


def _send_request(url: str, attempts: int = 3) -> None:
    refuse(url)


def _request(url: str) -> None:
    history = [{"status": 200}]
    refuse(url)
    history.clear()


def urlopen(url: str, history: tuple[object, ...] = ({"status": 200},)) -> None:
    refuse(url)


def resolve_redirects(url: str) -> None:
    refuse(url)


class OrderResponse:
    @property
    def history(self) -> None:
        pytest.fail("a property of the application was evaluated")

    status = headers = history


def keep_order(url: str) -> None:
    _order = OrderResponse()
    refuse(url)


class StreamReader:
    def read(stream) -> None:  # the receiver can have any name
        raise EOFError


def read_to_the_end(url: str) -> None:
    with contextlib.suppress(EOFError):
        StreamReader().read()
    refuse(url)


@pytest.mark.parametrize(
    "send", [_send_request, _request, urlopen, resolve_redirects, keep_order, read_to_the_end]
)
def test_namesake_in_an_application_is_no_fork(plain: Any, send: Post) -> None:
    assert judge(plain, [402], send) == "no_effect"


def test_own_connection_class_is_no_fork(plain: Any, down: Any) -> None:
    class HTTPConnection:
        def _connect(self) -> None:
            requests.post(down.url)

    _, report = call(plain, lambda: HTTPConnection()._connect(), nothing_done=effectd.NotConnected)
    assert report["outcome"] == "no_effect"


@pytest.mark.parametrize("name", ["HTTPError", "RequestError", "TransportError", "NetworkError"])
def test_general_class_of_httpx2_is_refused(name: str) -> None:
    with pytest.raises(effectd.InvalidRequest, match="after the service has acted"):
        effectd.once("n", "k", nothing_done=getattr(importlib.import_module("httpx2"), name))(call)
