import os

import pytest

from harness import Bank, FakeLedger, Node


@pytest.fixture(params=["sync", "async"])
def flavor(request):
    """Run the test with each client."""
    return request.param


@pytest.fixture
def ledger(flavor, monkeypatch):
    return FakeLedger(flavor, monkeypatch)


@pytest.fixture(scope="module")
def bank():
    with Bank() as bank:
        yield bank


@pytest.fixture(scope="module")
def node(bank, tmp_path_factory):
    binary = os.environ.get("EFFECTD_TEST_BINARY")
    if not binary:
        pytest.skip("needs the path of effectd in EFFECTD_TEST_BINARY")
    with Node(binary, tmp_path_factory.mktemp("node") / "data", bank.url) as node:
        yield node
