"""Runs in a copy of this directory, with the wheel of the release build installed."""

import importlib.metadata
import json
import subprocess
import sys
from pathlib import Path

import pytest

import effectd
import shop


def test_package():
    assert (Path(effectd.__file__).parent / "py.typed").is_file()
    assert Path(effectd.__file__).is_relative_to(sys.prefix)
    assert "anyio>=4" in importlib.metadata.requires("effectd")


def test_two_commands(tmp_path):
    def run_shop():
        command = [sys.executable, shop.__file__]
        return subprocess.run(command, cwd=tmp_path, env={}, capture_output=True, text=True)

    assert "effectd dev" in run_shop().stderr
    command = [
        Path(sys.prefix, "bin/effectd"),
        "dev",
        "--json",
        "--listen=127.0.0.1:0",
        "--console=127.0.0.1:0",
    ]
    for want in ("refunded 1400\nemailed anna@example.org\n", ""):
        with subprocess.Popen(
            command, cwd=tmp_path, env={"HOME": tmp_path}, stdout=subprocess.PIPE
        ) as node:
            try:
                assert "api_url" in json.loads(node.stdout.readline())
                result = run_shop()
            finally:
                node.terminate()
                node.communicate()
        assert (result.stdout, result.stderr) == (want, "")


@pytest.mark.parametrize("cents", [1, 2])
def test_each_test_has_its_own_ledger(effectd_node, capsys, cents):
    assert shop.refund("7", cents) == shop.refund("7", cents) == "re_7"
    assert capsys.readouterr().out == f"refunded {cents}\n"
