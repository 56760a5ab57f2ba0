import asyncio
import json
import uuid

import pytest
from agents import (
    Agent,
    Model,
    ModelResponse,
    RunContextWrapper,
    Runner,
    SQLiteSession,
    Usage,
    function_tool,
)
from openai.types.responses import (
    ResponseFunctionToolCall,
    ResponseOutputMessage,
    ResponseOutputText,
)

import effectd
import openai_agent
from crash import crash_and_resume


class ScriptedModel(Model):
    """Calls the tool with a new call id, and then repeats the tool's result."""

    def __init__(self, spelling):
        self.spelling = spelling

    async def get_response(self, system_instructions, input, *_, **__):
        if input[-1].get("type") == "function_call_output":
            text = ResponseOutputText(type="output_text", text=input[-1]["output"], annotations=[])
            item = ResponseOutputMessage(
                type="message", id="m", role="assistant", status="completed", content=[text]
            )
        else:
            item = ResponseFunctionToolCall(
                type="function_call",
                call_id=uuid.uuid4().hex,
                name="pay_invoice",
                arguments=json.dumps({"invoice": self.spelling}),
            )
        return ModelResponse(output=[item], usage=Usage(), response_id=None)

    def stream_response(self, *_, **__):
        raise NotImplementedError


@pytest.mark.parametrize(
    ("name", "stable", "charges"),
    [("model-is-called-again", True, 1), ("unstable-step-pays-twice", False, 2)],
)
def test_kill_after_payment(node, bank, tmp_path, name, stable, charges):
    def session():
        return SQLiteSession("conversation-1", tmp_path / "sessions.db")

    async def agent(spelling):
        async with effectd.AsyncClient(node.url, node.token) as client:
            model = ScriptedModel(spelling)
            return await openai_agent.run(model, client, session(), "Pay invoice 117.")

    output = crash_and_resume(lambda s: asyncio.run(agent(s)), openai_agent, tmp_path, name, stable)
    assert output.startswith(f"succeeded, reference ch_{name}")
    assert bank.charges.count(name) == charges
    # The session has both prompts, but no trace of the tool call in the killed process.
    items = [item.get("role") or item["type"] for item in asyncio.run(session().get_items())]
    assert items == ["user", "user", "function_call", "function_call_output", "assistant"]


def test_once_as_a_tool(dev):
    paid = []

    @function_tool
    @effectd.once("pay", key="{invoice}", ignore=["context"])
    async def pay_invoice(context: RunContextWrapper, invoice: str) -> str:
        """Pay an invoice."""
        paid.append(invoice)
        if invoice == "lost":
            raise TimeoutError
        return f"payment {len(paid)}"

    def ask(invoice):
        agent = Agent(name="clerk", model=ScriptedModel(invoice), tools=[pay_invoice])
        return asyncio.run(Runner.run(agent, "Pay the invoice.")).final_output

    assert pay_invoice.description == "Pay an invoice."
    assert pay_invoice.params_json_schema["required"] == ["invoice"]
    assert ask("117") == ask("117") == "payment 1"
    ask("lost")
    assert "do not use another key" in ask("lost")
    assert paid == ["117", "lost"]
