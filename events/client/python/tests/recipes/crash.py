"""Runs an agent in a child process that is killed as soon as its payment has succeeded."""

import multiprocessing
import os
import signal

import effectd
import invoices
from harness import PATIENCE

# The scripted model spells the invoice differently in the second process.
SPELLINGS = ("INV-117", " inv-117")


def crash_and_resume(agent, recipe, tmp_path, name, stable=True):
    """Call agent(spelling) in a process that is killed, and again in a new process.

    Each test passes its own name as the run and account. Unless stable is true, the step depends on
    the model's output. The result is the agent's final output.
    """

    def payment(invoice):
        request = {**invoices.payment(invoice), "run": name, "timeout": PATIENCE}
        request["payload"] = {**request["payload"], "account": name}
        return request if stable else {**request, "step": f"pay-{invoice}"}

    def kill(result):
        assert isinstance(result, effectd.Settled)
        os.kill(os.getpid(), signal.SIGKILL)

    def child(spelling, report):
        recipe.payment, recipe.report = payment, report
        (tmp_path / "output").write_text(agent(spelling))

    # Forking saves importing the framework again. The children share no state except files.
    runs = zip(SPELLINGS, (kill, invoices.report), (-signal.SIGKILL, 0), strict=True)
    for spelling, report, exit_code in runs:
        process = multiprocessing.get_context("fork").Process(target=child, args=(spelling, report))
        process.start()
        process.join(PATIENCE)
        process.kill()
        assert process.exitcode == exit_code
    return (tmp_path / "output").read_text()
