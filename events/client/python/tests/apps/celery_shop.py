"""A Celery application whose worker is killed where the order's name specifies."""

import os
import signal
import time
from pathlib import Path

from celery import Celery
from celery.signals import worker_init

import effectd

app = Celery("celery_shop")
app.conf.update(task_acks_late=True, task_reject_on_worker_lost=True, worker_lost_wait=1)


def find_refund(order):
    return effectd.Found(f"re_{order}") if order in Path("refunds").read_text().split() else None


def kill_if(order, point):
    if order == point and not Path(point).exists():
        Path(point).touch()
        os.kill(os.getpid(), signal.SIGKILL)


@app.task(
    autoretry_for=[effectd.TryLater],
    max_retries=None,
    retry_backoff=True,
    acks_late=True,
    reject_on_worker_lost=True,
    retry_backoff_max=2,
)
@effectd.once("refund", key="{order}", check=find_refund, wait=1)
def refund(order: str) -> str:
    kill_if(order, "before-refund")
    with open("refunds", "a") as refunds:
        refunds.write(f"{order}\n")
    kill_if(order, "after-refund")
    while order.startswith("held") and not Path("node-is-down").exists():
        time.sleep(0.05)
    return f"re_{order}"


@app.task
def cancel(order):
    refund_id = refund(order)
    kill_if(order, "before-ack")
    return refund_id


@worker_init.connect
def connect_before_fork(**_):
    refund("parent")
