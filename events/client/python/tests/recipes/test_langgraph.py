import pickle
import threading
import uuid

import pytest
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, ToolMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langgraph.checkpoint.memory import InMemorySaver

import effectd
import langgraph_agent
from crash import crash_and_resume


class ScriptedModel(BaseChatModel):
    """Calls the tool with a new call id, and then repeats the tool's result."""

    spelling: str
    log: str

    @property
    def _llm_type(self):
        return "scripted"

    def bind_tools(self, tools):
        return self

    def _generate(self, messages, **_):
        if isinstance(messages[-1], ToolMessage):
            message = AIMessage(messages[-1].content)
        else:
            call = {"id": uuid.uuid4().hex, "name": "pay_invoice"}
            message = AIMessage("", tool_calls=[{**call, "args": {"invoice": self.spelling}}])
            with open(self.log, "a") as log:
                print(call["id"], file=log)
        return ChatResult(generations=[ChatGeneration(message=message)])


class FileSaver(InMemorySaver):
    """Survives a kill by logging its writes. conda-forge has none of the database checkpointers."""

    def __init__(self, directory):
        super().__init__()
        self.directory, self.lock = directory, threading.Lock()
        for file in sorted(directory.glob("*.write")):
            method, args = pickle.loads(file.read_bytes())
            getattr(InMemorySaver, method)(self, *args)

    def put(self, *args):
        return self.record("put", *args)

    def put_writes(self, config, writes, task_id, task_path=""):
        return self.record("put_writes", config, writes, task_id, task_path)

    def record(self, method, config, *args):
        keys = ("thread_id", "checkpoint_ns", "checkpoint_id")
        ids = {"configurable": {key: config["configurable"].get(key) for key in keys}}
        with self.lock:
            partial = self.directory / "partial"
            partial.write_bytes(pickle.dumps((method, (ids, *args))))
            partial.rename(self.directory / f"{len(list(self.directory.glob('*.write'))):04}.write")
            return getattr(InMemorySaver, method)(self, config, *args)


@pytest.mark.parametrize(
    ("name", "durability", "stable", "tool_calls", "charges"),
    [
        ("tool-call-is-replayed", "sync", True, 1, 1),
        ("model-is-called-again", "exit", True, 2, 1),
        ("unstable-step-pays-twice", "exit", False, 2, 2),
    ],
)
def test_kill_after_payment(node, bank, tmp_path, name, durability, stable, tool_calls, charges):
    def agent(spelling):
        model = ScriptedModel(spelling=spelling, log=str(tmp_path / "calls"))
        with effectd.Client(node.url, node.token) as client:
            graph = langgraph_agent.build_graph(model, client, FileSaver(tmp_path))
            return langgraph_agent.run(graph, "thread-1", "Pay invoice 117.", durability)

    output = crash_and_resume(agent, langgraph_agent, tmp_path, name, stable)
    assert output.startswith(f"succeeded, reference ch_{name}")
    assert len(set((tmp_path / "calls").read_text().split())) == tool_calls
    assert bank.charges.count(name) == charges
