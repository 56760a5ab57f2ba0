"""A WSGI application that gunicorn may import before it forks, and before gevent's patches."""

import contextlib
import http.client
import os

import effectd

client = effectd.Client()


@effectd.once("greet", "{name}")
def greet(name: str) -> str:
    return name


@effectd.once("notify", "{name}", nothing_done=effectd.NotConnected)
def notify(name: str) -> None:
    """An odd call sends a request before it is refused."""
    for port in ("UP", "DOWN") if int(name) % 2 else ("DOWN",):
        with contextlib.closing(http.client.HTTPConnection(os.environ[port])) as connection:
            connection.request("POST", "/")
            connection.getresponse().read()


if os.environ["WARM_UP"]:
    greet("master")
    client.call("ledger.status")


def app(environ, start_response):
    name = greet(environ["PATH_INFO"][1:])
    effect = client.call("effect.get", {"run_id": "once:greet", "causal_id": name})
    try:
        notify(name)
    except Exception as error:
        failure = type(error).__name__
    start_response("200 OK", [])
    return [f"{effect['causal_id']} {effect['outcome']} {failure}".encode()]
