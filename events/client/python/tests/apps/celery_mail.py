"""The manual's recipe for Celery, with Django's mail."""

import os

from celery import Celery
from django.conf import settings
from django.core.mail import DNS_NAME, send_mail

import effectd
from celery_recipe import OnceTask

settings.configure(EMAIL_HOST="127.0.0.1", EMAIL_PORT=int(os.environ.get("SMTP_PORT", 0)))
DNS_NAME._fqdn = "test"  # avoids a name lookup

app = Celery("celery_mail")
task = app.task(base=OnceTask)


@task
@effectd.once("receipt", key="{order}", nothing_done=effectd.NotConnected, wait=0)
def send_receipt(order: str) -> None:
    send_mail(order, "Thank you.", "shop@example.org", ["anna@example.org"])


@task
@effectd.once("reminder", key="{order}", wait=0)
def send_reminder(order: str) -> None:
    send_mail(order, "Please pay.", "shop@example.org", ["anna@example.org"])
