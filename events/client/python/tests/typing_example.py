"""Checked by mypy: the results are exhaustive, and wrong arguments are type errors."""

from typing_extensions import assert_never, assert_type

import effectd


async def pay(client: effectd.AsyncClient) -> None:
    result = await client.do(task="t", run="r", step="s", operation="o", payload={}, version=2)
    match result:
        case effectd.Settled(cost=cost):
            assert_type(cost, dict[str, int])
        case effectd.Waiting() | effectd.Unknown() | effectd.Refused() | effectd.Underway():
            pass
        case _:
            assert_never(result)
    await client.amend_task("t", budgets={"cents": "1"})  # type: ignore[dict-item]
    await client.amend_task("t", budget={})  # type: ignore[call-arg]
