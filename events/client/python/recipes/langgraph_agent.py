"""A LangGraph agent that pays each invoice at most once."""

from langchain_core.tools import tool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition

import effectd
from invoices import payment, report


def build_graph(model, client: effectd.Client, checkpointer):
    @tool
    def pay_invoice(invoice: str) -> str:
        """Pay an invoice by its number. Calling this again never pays twice."""
        request = payment(invoice)
        if request is None:
            return "There is no such invoice."
        return report(client.do(**request))  # an exception stops the run, which can be resumed

    def call_model(state: MessagesState):
        return {"messages": [model.bind_tools([pay_invoice]).invoke(state["messages"])]}

    graph = StateGraph(MessagesState)
    graph.add_node("model", call_model)
    graph.add_node("tools", ToolNode([pay_invoice]))
    graph.add_edge(START, "model")
    graph.add_conditional_edges("model", tools_condition)
    graph.add_edge("tools", "model")
    return graph.compile(checkpointer=checkpointer)


def run(graph, thread: str, prompt: str, durability: str = "sync") -> str:
    """Resume the thread if it was interrupted, and otherwise send the prompt."""
    config = {"configurable": {"thread_id": thread}}
    start = None if graph.get_state(config).tasks else {"messages": [("user", prompt)]}
    return graph.invoke(start, config, durability=durability)["messages"][-1].content
