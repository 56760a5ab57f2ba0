"""`once` against a real node."""

import multiprocessing
import os
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

import effectd
from harness import PATIENCE
from once_harness import once


def test_life_of_a_key(dev, binary, flavor):
    errors, keys, found = [effectd.NothingDone, effectd.Declined, TimeoutError], [], {}

    def find(order, cents):
        return found.get(effectd.idempotency_key())

    @once(flavor, "refund", "{order}", check=find, wait=PATIENCE)
    def refund(order: str, cents: int) -> float:
        keys.append(effectd.idempotency_key())
        raise errors[len(keys) - 1]

    for cents, error in zip(
        (1, 1, 2, 2, 3), (*errors, effectd.OutcomeUnknown, effectd.Mismatch), strict=True
    ):
        with pytest.raises(error):
            refund("a#2", cents)
    assert keys[0] == keys[1] != keys[2]
    found[keys[2]] = effectd.Found(2.0)
    assert refund("a#2", 2) == 2
    found.clear()
    assert repr(refund("a#2", 2)) == "2.0"

    # The command in the error settles the effect.
    errors.append(TimeoutError)
    with pytest.raises(TimeoutError):
        refund("b", 1)
    with pytest.raises(effectd.OutcomeUnknown) as raised:
        refund("b", 1)
    command = str(raised.value).split("`")[1].replace("OUTCOME", "succeeded").split()
    command = ["dashboard" if word == "TEXT" else word for word in command]
    subprocess.run([binary, *command[1:], "--data", dev.data], check=True, timeout=PATIENCE)
    with pytest.raises(effectd.AlreadyDone):
        refund("b", 1)


@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
def test_processes_threads_and_loops_share_keys(dev, tmp_path, monkeypatch):
    log = tmp_path / "log"

    def send(n):  # without an annotation, even None must be stored
        with log.open("a") as file:
            file.write(f"{n}\n")
        return n or None

    functions = [once(flavor, "send", "{n}", wait=PATIENCE)(send) for flavor in ("sync", "async")]

    def send_all(count):
        with ThreadPoolExecutor(4) as pool:
            for values in pool.map(lambda f: [f(n) for n in range(count)], functions * 2):
                assert values == [None, *range(1, count)]

    with socket.socket() as proxy:  # refuses every connection
        proxy.bind(("127.0.0.1", 0))
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "")
        send_all(2)  # the children inherit open connections and idle threads
        fork = multiprocessing.get_context("fork")
        children = [fork.Process(target=send_all, args=(10,), daemon=True) for _ in range(2)]
        for child in children:
            child.start()
        send_all(10)
        for child in children:
            child.join(PATIENCE)
            assert child.exitcode == 0
    assert sorted(log.read_text().split()) == list("0123456789")


def test_node_for_unittest(binary, monkeypatch):
    monkeypatch.setattr("effectd.testing._find_binary", lambda: binary)
    monkeypatch.setenv("EFFECTD_DATA", "elsewhere")
    before = dict(os.environ)
    with effectd.testing.node() as node:
        assert effectd.once("send", "k")(lambda: 1)() == 1
        assert (node.data / "operations/send.yaml").exists()
    assert dict(os.environ) == before
    assert not node.data.exists()


@pytest.mark.parametrize("size", [80_000, 3_000_000])
def test_large_argument_is_named(dev, size):
    with pytest.raises(effectd.EffectdError, match=r'record_too_large.*ignore=\["html"\]'):
        effectd.once("mail", "{to}")(lambda to, html: pytest.fail("ran"))("anna", "x" * size)
