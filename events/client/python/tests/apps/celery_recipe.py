"""The manual's recipe for Celery, as it is written there."""

import re
import socket
from pathlib import Path

socket.getfqdn = lambda *_: "shop.test"  # avoids a name lookup

MANUAL = Path(__file__).parents[5] / "docs/reference/once.md"
(RECIPE,) = re.findall(r"^# tasks\.py\n(.*?)^```", MANUAL.read_text(), re.DOTALL | re.MULTILINE)
exec(compile(RECIPE, "tasks.py", "exec"))
