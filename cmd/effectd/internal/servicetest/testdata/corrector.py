"""Reads one correction from each line, submits it once, and prints its result."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor

import effectd


def correct(client: effectd.Client, line: str) -> None:
    request = json.loads(line)
    answer: dict[str, object] = {"step": request["step"]}
    try:
        result = client.do(**request, timeout=3)
        answer |= {
            "kind": type(result).__name__.lower(),
            "next": result.next,
            "fate": result.fate,
        }
        if isinstance(result, effectd.Refused):
            answer |= {"code": result.code, "mismatch": result.mismatch}
    except Exception as error:  # noqa: BLE001 (the test reports it)
        is_expected = isinstance(error, effectd.NoAnswer | effectd.Unreachable)
        answer |= {"kind": "error" if is_expected else "failure", "next": repr(error)}
    sys.stdout.write(json.dumps(answer) + "\n")
    sys.stdout.flush()


with effectd.Client() as producer, ThreadPoolExecutor(32) as pool:
    for text in sys.stdin:
        pool.submit(correct, producer, text)
