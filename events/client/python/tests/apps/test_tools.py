"""`once` in the tests of an application: Django's runner, mocks of httpx, and a frozen clock."""

import os
import socket
import subprocess
import sys
from datetime import date, datetime
from pathlib import Path

import httpx
import pytest
from freezegun import freeze_time

import effectd
from harness import PATIENCE
from once_harness import once

DJANGO_TESTS = """
import effectd
from django.test import SimpleTestCase

runs = []

@effectd.once("refund", key="{refund_id}")
def refund(refund_id):
    runs.append(refund_id)

class Isolated(SimpleTestCase):
    def setUp(self):
        self.enterContext(effectd.testing.node())
        runs.clear()

    def test_one(self):
        refund("1"), refund("1")
        self.assertEqual(runs, ["1"])

    test_two = test_one

class Careless(SimpleTestCase):
    def test_without_a_node(self):
        refund("2")
"""


@pytest.mark.parametrize(("case", "warns"), [("Isolated", False), ("Careless", True)])
def test_django(project, binary, tmp_path, case, warns):
    (tmp_path / "settings.py").write_text("")
    (tmp_path / "test_shop.py").write_text(DJANGO_TESTS)
    (tmp_path / "effectd").symlink_to(binary)
    source = Path(effectd.__file__).parents[1]
    run = subprocess.run(
        [sys.executable, "-m", "django", "test", "--settings=settings", f"test_shop.{case}"],
        cwd=tmp_path,
        env={"PATH": f"{tmp_path}{os.pathsep}{os.defpath}", "PYTHONPATH": source, "HOME": tmp_path},
        capture_output=True,
        text=True,
        timeout=PATIENCE,
    )
    assert run.returncode == 0, run.stderr
    assert ("test_shop.py:" in run.stderr and "own ledger" in run.stderr) == warns, run.stderr
    assert (project.data / "operations/refund.yaml").exists() == warns


def test_mock_of_httpx(dev, flavor, httpx_mock):
    httpx_mock.add_response(url="https://service.invalid/refunds", json={"id": "re_1"})

    @once(flavor, "refund", "k")
    def refund():
        return httpx.post("https://service.invalid/refunds").json()["id"]

    assert refund() == refund() == "re_1"
    assert len(httpx_mock.get_requests()) == 1


def test_frozen_clock(dev, flavor):
    @once(flavor, "report", "{day}")
    def report(day: date) -> datetime:
        return datetime.now()  # noqa: DTZ005

    with freeze_time("2020-01-01"):
        day = date.today()  # noqa: DTZ011
        assert report(day) == report(day)


def test_frozen_clock_without_a_node(flavor, monkeypatch):
    monkeypatch.setattr("effectd._once.claim.OUTAGE_TIME", 0.2)
    with socket.socket() as closed, freeze_time("2020-01-01"):
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("EFFECTD_URL", f"http://127.0.0.1:{closed.getsockname()[1]}")
        monkeypatch.setenv("EFFECTD_TOKEN", "secret")
        with pytest.raises(effectd.Unreachable):
            once(flavor, "send", "k")(lambda: pytest.fail("ran"))()
