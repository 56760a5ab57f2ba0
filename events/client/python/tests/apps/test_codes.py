"""What the errors of grpcio and pycurl prove."""

import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import h2.config
import h2.connection
import h2.events
import pycurl
import pytest

import effectd
from harness import PATIENCE
from once_harness import load_cases, throw
from peers import Peer
from service import Service
from test_libraries import AppError, call, listable, unwrapped, with_cause, with_context
from test_once_sends import post


def outcomes(ledger, send, option="nothing_done"):
    """Return the outcomes if every class of the error, or a wrapper, is listed."""
    error, _ = call(ledger, send)
    options = {"nothing_done": [effectd.NotConnected], "declined": []}
    options[option] += [AppError, *listable(error)]
    wraps = (unwrapped, with_cause, with_context)
    return {call(ledger, send, wrap, **options)[1]["outcome"] for wrap in wraps}


@pytest.fixture
def rpc(flavor):
    """Return a function that starts a server with a handler, and returns a call to it."""
    servers = []

    def start(handle, timeout=PATIENCE):
        def serve():
            method = grpc.unary_unary_rpc_method_handler(lambda _, context: handle(context, server))
            handler = grpc.method_handlers_generic_handler("Bank", {"Pay": method})
            servers.append(server := grpc.server(ThreadPoolExecutor(1), [handler]))
            port = server.add_insecure_port("127.0.0.1:0")
            server.start()
            return f"ipv4:127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]

        def send():
            with grpc.insecure_channel(*serve()) as channel:
                channel.unary_unary("/Bank/Pay")(b"", timeout=timeout)

        async def send_async():
            async with grpc.aio.insecure_channel(*serve()) as channel:
                await channel.unary_unary("/Bank/Pay")(b"", timeout=timeout)

        return send if flavor == "sync" else send_async

    yield start
    for server in servers:
        server.stop(0)


@pytest.mark.parametrize("case", load_cases("once_codes", "grpc"), ids=lambda case: case["name"])
def test_grpc_case(case, plain, rpc):
    (code,) = [code for code in grpc.StatusCode if code.value[0] == case["grpc"]]
    send = rpc(lambda context, _: context.abort(code, "no"))
    assert outcomes(plain, send, case["listed"]) == {case["outcome"]}


def stall(context, _):
    ended = threading.Event()
    if context.add_callback(ended.set):
        ended.wait(PATIENCE)


def test_grpc_response_is_lost(plain, rpc):
    assert outcomes(plain, rpc(stall, 0.2)) == {"unknown"}
    assert outcomes(plain, rpc(lambda _, server: server.stop(0))) == {"unknown"}
    assert outcomes(plain, rpc(lambda *_: bytes(5 << 20))) == {"unknown"}  # too large


class Intermediary(socketserver.BaseRequestHandler):
    """Answers a call with the HTTP status in `fault`, or else resets its stream."""

    def handle(self) -> None:
        http = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        http.initiate_connection()
        while data := self.request.recv(65536):
            for event in http.receive_data(data):
                if isinstance(event, h2.events.StreamEnded) and self.server.fault:
                    http.send_headers(event.stream_id, [(":status", self.server.fault)], True)
                elif isinstance(event, h2.events.StreamEnded):
                    http.reset_stream(event.stream_id, 12)  # INADEQUATE_SECURITY
            self.request.sendall(http.data_to_send())


@pytest.mark.parametrize("fault", ["401", "403", None])
def test_code_that_grpc_makes_up(plain, fault):
    def send():
        options = [("grpc.enable_http_proxy", 0)]
        with grpc.insecure_channel(f"ipv4:127.0.0.1:{proxy.port}", options) as channel:
            channel.unary_unary("/Bank/Pay")(b"", timeout=PATIENCE)

    with Peer(Intermediary).start() as proxy:
        proxy.fault = fault
        assert call(plain, send)[0].code().name in ("UNAUTHENTICATED", "PERMISSION_DENIED")
        assert outcomes(plain, send) == {"unknown"}


def test_code_of_an_interceptor(plain):
    error = grpc.aio.AioRpcError(grpc.StatusCode.INVALID_ARGUMENT, None, None, "bad receipt")
    assert outcomes(plain, lambda: throw(error)) == {"unknown"}


def with_curl(url, timeout=PATIENCE, handle=None):
    handle = handle or pycurl.Curl()
    options = {"URL": url, "POSTFIELDS": "pay", "TIMEOUT_MS": int(timeout * 1000), "PROXY": ""}
    for name, value in {**options, "FOLLOWLOCATION": 1, "FAILONERROR": 1}.items():
        handle.setopt(getattr(pycurl, name), value)
    handle.perform_rb()


@pytest.mark.parametrize("case", load_cases("once_codes", "curl"), ids=lambda case: case["name"])
def test_curl_case(case, plain):
    assert outcomes(plain, lambda: throw(pycurl.error(case["curl"], ""))) == {case["outcome"]}


@pytest.mark.parametrize(
    "fault", ["timeout", "reset", "close", "not HTTP", "cut off", "redirect to nowhere", 500]
)
def test_curl_response_is_lost(plain, fault):
    with Service() as service:
        service.script, timeout = [fault], 0.2 if fault == "timeout" else PATIENCE
        assert outcomes(plain, lambda: with_curl(service.url, timeout)) == {"unknown"}


def test_curl_refusal_counts_unless_it_is_a_resend(plain, up):
    with_curl(up.url, handle=(warm := pycurl.Curl()))
    up.fault = "die"
    for want in ("unknown", "no_effect"):
        error, report = call(
            plain, lambda: with_curl(up.url, handle=warm), nothing_done=pycurl.error
        )
        assert (error.args[0], report["outcome"]) == (pycurl.E_COULDNT_CONNECT, want)


def test_curl_refusal_after_an_observed_send(plain, up, down, no_lookups):
    with pytest.warns(RuntimeWarning, match="already sent"):
        _, report = call(
            plain, lambda: post(up.url) or with_curl(down.url), nothing_done=pycurl.error
        )
    assert report["outcome"] == "unknown"
