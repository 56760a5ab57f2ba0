"""The pytest fixture `effectd_node`. pytest loads this module if the package is installed."""

from collections.abc import Iterator

import pytest

from .testing import TemporaryNode, _run_node

__all__ = ["TemporaryNode", "effectd_node"]


@pytest.fixture
def effectd_node(monkeypatch: pytest.MonkeyPatch) -> Iterator[TemporaryNode]:
    """Give the test a ledger of its own, which `once`, `Client()` and child processes all use."""
    with _run_node() as node:
        # The test may change these with `monkeypatch` too, which must undo all changes in order.
        for name, value in node.environment.items():
            if value is None:
                monkeypatch.delenv(name, raising=False)
            else:
                monkeypatch.setenv(name, value)
        yield node
