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


@effectd.once("refund", key="{order_id}", check=lambda order_id, cents: effectd.Found("re_1"))
def refund(order_id: str, cents: int) -> str:
    return effectd.idempotency_key()


def find(order_id: str) -> effectd.Found[str] | type[effectd.NotFound]:
    return effectd.NotFound


effectd.once("pay", key="{order_id}", check=find, declined=[KeyError])
effectd.once("pay", key="{order_id}", check=lambda order_id: effectd.NotFound())


class Mailer:
    @effectd.once("mail", key="{to}", nothing_done=KeyError, check=lambda *_: effectd.Found())
    async def send(self, to: str) -> None: ...


async def keep_signatures() -> None:
    assert_type(refund("o", cents=1), str)
    assert_type(effectd.Found(1).value, int)
    refund("o", "1")  # type: ignore[arg-type]
    await Mailer().send(too="a")  # type: ignore[call-arg]
    effectd.once("mail")  # type: ignore[call-arg]
