"""The evidence of test_once_evidence.py, with the other HTTP libraries."""

import asyncio
from typing import Any

import aiohttp
import httpx2
import pydantic
import pytest
import requests
import urllib3

import effectd
import test_once_evidence as evidence
from test_once_evidence import Send, pytestmark, url  # noqa: F401


def with_aiohttp(method: str, address: str) -> Any:
    async def send() -> aiohttp.ClientResponse:
        async with aiohttp.ClientSession() as session, session.request(method, address) as response:
            return response

    return asyncio.run(send())


def with_httpx2(method: str, address: str) -> Any:
    return httpx2.request(method, address, follow_redirects=True, verify=False)


each_client = pytest.mark.parametrize(
    "send", [requests.request, urllib3.request, with_aiohttp, with_httpx2]
)


@each_client
@pytest.mark.parametrize("status", [200, 404, 503])
def test_returned_response(plain: Any, url: str, send: Send, status: int) -> None:  # noqa: F811
    evidence.test_returned_response(plain, url, send, status)


@each_client
def test_earlier_request(plain: Any, url: str, send: Send) -> None:  # noqa: F811
    evidence.test_earlier_request_overrules_any_claim(plain, url, send, effectd.NothingDone)


@pytest.mark.parametrize("send", [requests.request, with_aiohttp, with_httpx2])
@pytest.mark.parametrize("status", [301, 302, 303])
def test_redirect(plain: Any, url: str, send: Send, status: int) -> None:  # noqa: F811
    evidence.test_post_that_a_redirect_has_replaced(plain, url, send, status)


@each_client
@pytest.mark.parametrize("status", [200, 503])
def test_response_in_a_model(plain: Any, url: str, send: Send, status: int) -> None:  # noqa: F811
    class Batch(pydantic.BaseModel, extra="allow"):
        parts: list[Any] = []

    def post() -> Any:
        return send("POST", f"{url}{status}")

    evidence.check_returned(plain, lambda: Batch(parts=[post()]), status)
    evidence.check_returned(plain, lambda: Batch(parts=[Batch(extra=post())]), status)


@each_client
@pytest.mark.parametrize(("awaited", "want"), [("GET 200", "unknown"), ("POST 200", "succeeded")])
def test_unanswered_write(plain: Any, url: str, send: Send, awaited: str, want: str) -> None:  # noqa: F811
    evidence.test_unanswered_write(plain, url, send, awaited, "POST", want)
