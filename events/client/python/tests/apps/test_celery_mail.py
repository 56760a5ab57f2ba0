"""Celery sends Django's mail to Mailpit, which is down at first."""

import contextlib
import time
from pathlib import Path

import httpx
import pytest

import celery_mail
from harness import PATIENCE, wait_until
from peers import reserve_port

MAILPIT = Path(__file__).parents[5] / "bin/services/conda/bin/mailpit"


@pytest.fixture
def ports():
    with reserve_port() as smtp, reserve_port() as api:
        yield smtp.getsockname()[1], api.getsockname()[1]


def read_subjects(port):
    with contextlib.suppress(httpx.ConnectError):
        url = f"http://127.0.0.1:{port}/api/v1/messages?limit=999"
        page = httpx.get(url, timeout=PATIENCE, trust_env=False).json()
        return sorted(message["Subject"] for message in page["messages"])


def test_outage_of_a_minute(project, ports, start, start_worker, monkeypatch, tmp_path):
    """Receipts list NotConnected, and need nobody. Reminders finish once they are settled."""
    smtp, api = ports
    monkeypatch.setenv("SMTP_PORT", str(smtp))
    start_worker("celery_mail")
    receipts, reminders = [f"receipt-{n}" for n in range(100)], [f"due-{n}" for n in range(58)]
    jobs = [celery_mail.send_receipt.delay(order) for order in receipts]
    jobs += [celery_mail.send_reminder.delay(order) for order in reminders]
    wait_until(lambda: all(job.state == "RETRY" for job in jobs))
    time.sleep(60)
    flags = "--database mail.db --disable-version-check --smtp-disable-rdns"
    start(MAILPIT, f"--smtp 127.0.0.1:{smtp} --listen 127.0.0.1:{api} {flags}")
    wait_until(lambda: read_subjects(api))

    evidence = ["--source=mail log", "--reference=checked", "--yes"]
    by_hand = ["--run-id=once:reminder", "--step", reminders.pop()]
    project.cli("settle", *by_hand, "--outcome=succeeded", *evidence)
    group = project.cli("list", "--state=unknown", "--exception=ConnectionRefusedError", "--csv")
    assert len(group.splitlines()) == 1 + 57
    assert "receipt" not in group
    (tmp_path / "group.csv").write_text(group)
    project.cli("settle", "--from", tmp_path / "group.csv", "--outcome=no_effect", *evidence)

    for job in jobs:
        wait_until(job.ready)  # `get` alone takes a second for each job
        job.get(PATIENCE)
    assert read_subjects(api) == sorted(receipts + reminders)
