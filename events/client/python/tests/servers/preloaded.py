"""A WSGI application that gunicorn imports before it forks, and before gevent patches anything."""

import os

import effectd

client = effectd.Client()


@effectd.once("greet", "{name}")
def greet(name: str) -> str:
    return name


if os.environ["WARM_UP"]:
    greet("master")
    client.call("ledger.status")


def app(environ, start_response):
    name = greet(environ["PATH_INFO"][1:])
    effect = client.call("effect.get", {"run_id": "once:greet", "causal_id": name})
    start_response("200 OK", [])
    return [f"{effect['causal_id']} {effect['outcome']}".encode()]
