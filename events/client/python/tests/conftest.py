import os

import pytest

from harness import Bank, FakeLedger, Node, Project
from once_harness import OnceLedger
from peers import Http, Peer, forbid_lookups, make_certificate

pytest_plugins = ["effectd.pytest_plugin"]


@pytest.fixture(params=["sync", "async"])
def flavor(request):
    """Run the test with each client."""
    return request.param


@pytest.fixture
def ledger(flavor, monkeypatch):
    return FakeLedger(flavor, monkeypatch)


@pytest.fixture
def fake(flavor, monkeypatch):
    return OnceLedger(flavor, monkeypatch)


@pytest.fixture
def plain(monkeypatch):
    """Like `fake`, for a test that needs only one flavor."""
    return OnceLedger("sync", monkeypatch)


@pytest.fixture(scope="session")
def binary():
    path = os.environ.get("EFFECTD_TEST_BINARY")
    if not path:
        pytest.skip("needs the path of effectd in EFFECTD_TEST_BINARY")
    return path


@pytest.fixture
def dev(binary, request, monkeypatch):
    """The fixture `effectd_node`, with the binary under test."""
    monkeypatch.setattr("effectd.testing._find_binary", lambda: binary)
    return request.getfixturevalue("effectd_node")


@pytest.fixture
def project(binary, tmp_path, monkeypatch):
    """A node that the test can restart, and whose rules it can edit."""
    project = Project(binary, tmp_path / "effectd-data")
    for name in ("URL", "TOKEN", "TASK"):
        monkeypatch.delenv(f"EFFECTD_{name}", raising=False)
    monkeypatch.setenv("EFFECTD_DATA", str(project.data))
    project.start()
    yield project
    project.kill()


@pytest.fixture(scope="module")
def bank():
    with Bank() as bank:
        yield bank


@pytest.fixture(scope="module")
def node(binary, bank, tmp_path_factory):
    with Node(binary, tmp_path_factory.mktemp("node") / "data", bank.url) as node:
        yield node


@pytest.fixture
def up():
    with Peer(Http).start() as peer:
        yield peer


@pytest.fixture
def down():
    with Peer(Http) as peer:
        yield peer


@pytest.fixture(scope="session")
def certificate(tmp_path_factory):
    return make_certificate(tmp_path_factory.mktemp("tls"))


@pytest.fixture
def no_lookups(monkeypatch):
    forbid_lookups(monkeypatch)
