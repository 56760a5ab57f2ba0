"""How `once` finds its node (invariant O7)."""

import json
import unittest
import warnings

import pytest

import effectd

pytestmark = pytest.mark.filterwarnings("ignore:.*the project's own ledger")


@pytest.fixture(autouse=True)
def unconfigured(plain, monkeypatch, tmp_path):
    monkeypatch.delenv("EFFECTD_URL")
    monkeypatch.delenv("EFFECTD_TOKEN")
    monkeypatch.chdir(tmp_path)


def write_node(project, port, **members):
    data = project / "effectd-data"
    data.mkdir(parents=True, exist_ok=True)
    info = {"api_url": f"http://127.0.0.1:{port}", "data": str(data), "ledger_id": "a", **members}
    (data / "node.json").write_text(json.dumps(info))
    (data / "token").write_text("secret\n")


def test_process_keeps_the_nearest_directory(plain, monkeypatch, tmp_path):
    write_node(tmp_path, 1)
    write_node(tmp_path / "app", 2)
    (tmp_path / "app/src").mkdir()
    function = plain.once()(lambda: None)
    for directory in (tmp_path / "app/src", tmp_path):
        monkeypatch.chdir(directory)
        function()
        assert ":2/" in plain.urls[-1]
    monkeypatch.setenv("EFFECTD_DATA", "effectd-data")
    function()
    assert ":1/" in plain.urls[-1]


@pytest.mark.parametrize(
    "fault", ["no effectd-data", "a copy of", "has stopped", "connection refused"]
)
def test_no_node_names_dev(plain, tmp_path, fault):
    if fault == "a copy of":
        write_node(tmp_path, 1, data=str(tmp_path))
    if fault == "has stopped":
        write_node(tmp_path, 1, pid=2**30)  # above the largest process ID
    if fault == "connection refused":
        write_node(tmp_path, 1)
        plain.absent_until = 99
    with pytest.raises(effectd.Unreachable, match=f"{fault}.*EFFECTD_DATA.*`effectd dev`"):
        plain.once()(lambda: pytest.fail("ran"))()
    assert plain.now <= 2


def test_process_waits_for_a_node_that_it_has_reached(plain, tmp_path):
    write_node(tmp_path, 1)
    function = plain.once("{n}")(lambda n: None)
    function(1)
    (tmp_path / "effectd-data/node.json").unlink()
    with pytest.raises(effectd.Unreachable, match=r"call again with the same key[^`]*$"):
        function(2)
    assert plain.now == pytest.approx(30)


def test_warning_for_the_ledger_of_the_project(plain, tmp_path, monkeypatch):
    write_node(tmp_path, 1)
    function = plain.once()(lambda: None)
    warnings.simplefilter("error")
    with pytest.raises(RuntimeWarning, match="the project's own ledger"):
        function()
    assert plain.begun == []

    monkeypatch.delenv("PYTEST_CURRENT_TEST")
    function()
    with pytest.warns(RuntimeWarning, match=r"effectd\.testing\.node"):
        unittest.FunctionTestCase(function).debug()
    monkeypatch.setenv("EFFECTD_DATA", "effectd-data")
    unittest.FunctionTestCase(function).debug()


def test_report_follows_a_new_port_but_not_a_new_ledger(plain, tmp_path):
    write_node(tmp_path, 1)
    plain.once("moved")(lambda: write_node(tmp_path, 2))()
    assert plain.urls[-1].endswith(":2/v1/effect.finish")
    with pytest.warns(RuntimeWarning, match="was replaced"):
        plain.once("replaced")(lambda: write_node(tmp_path, 2, ledger_id="b"))()
    assert plain.outcomes == {"moved": "succeeded"}


@pytest.mark.parametrize(("scheme", "port"), [("http", 1), ("https", 2)])
def test_console_is_used_only_to_avoid_tls(plain, tmp_path, scheme, port):
    write_node(
        tmp_path, 1, api_url=f"{scheme}://127.0.0.1:1", console_local_url="http://127.0.0.1:2"
    )
    plain.once()(lambda: None)()
    assert f":{port}/" in plain.urls[-1]
