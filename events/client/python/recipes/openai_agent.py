"""An agent for the OpenAI Agents SDK that pays each invoice at most once."""

from agents import Agent, RunContextWrapper, Runner, Session, function_tool

import effectd
from invoices import payment, report


# By default, the SDK reports an exception to the model as a failure. After NoAnswer the invoice may
# have been paid, so let the exception stop the run instead.
@function_tool(failure_error_function=None)
async def pay_invoice(wrapper: RunContextWrapper[effectd.AsyncClient], invoice: str) -> str:
    """Pay an invoice by its number. Calling this again never pays twice."""
    request = payment(invoice)
    if request is None:
        return "There is no such invoice."
    return report(await wrapper.context.do(**request))


async def run(model, client: effectd.AsyncClient, session: Session, prompt: str) -> str:
    """Run the agent. After a crash, call this again with the same session and prompt."""
    agent = Agent(name="Payables", instructions="Pay invoices.", model=model, tools=[pay_invoice])
    result = await Runner.run(agent, prompt, context=client, session=session)
    return result.final_output
