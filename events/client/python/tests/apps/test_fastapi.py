"""FastAPI handlers with pydantic bodies and string annotations."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from typing import Annotated
from uuid import UUID, uuid4

import pytest
from fastapi import Depends, FastAPI
from fastapi.testclient import TestClient
from pydantic import BaseModel, Field

import effectd
from harness import PATIENCE


class Request(BaseModel):
    order_id: UUID
    amount: Decimal
    lines: set[int]


class Refund(BaseModel):
    refund_id: UUID = Field(alias="refundId")
    amount: Decimal


Database = Annotated[object, Depends(lambda: object())]
app = FastAPI()


@app.post("/sync")
@effectd.once("refund", key="{body.order_id}", ignore=["db"], wait=PATIENCE)
def refund(body: Request, db: Database) -> Refund:
    return Refund(refundId=uuid4(), amount=body.amount)


@app.post("/async")
@effectd.once("refund", key="{body.order_id}", ignore=["db"], wait=PATIENCE)
async def refund_async(body: Request, db: Database) -> Refund:
    return Refund(refundId=uuid4(), amount=body.amount)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_repeated_requests_get_one_refund(dev, flavor, backend):
    with TestClient(app, backend=backend) as client, ThreadPoolExecutor(8) as pool:

        def post(lines):
            body = {"order_id": str(UUID(int=7)), "amount": "14.00", "lines": lines}
            return client.post(f"/{flavor}", json=body).raise_for_status().json()

        # 0 and 8 collide in a small set, which then keeps their order.
        replies = list(pool.map(post, [[0, 8], [8, 0]] * 4))
        assert replies == [{"refundId": replies[0]["refundId"], "amount": "14.00"}] * 8
        with pytest.raises(effectd.Mismatch):
            post([1])
