"""Models as the arguments and the results of `once`."""

import pytest
from pydantic import BaseModel, Field


class Serialized(BaseModel):
    refund_id: str = Field(serialization_alias="refundId")


class Optional(BaseModel):
    refund_id: str = Field("", serialization_alias="refundId")


class Both(BaseModel):
    refund_id: str = Field(validation_alias="id", serialization_alias="refundId")
    user: int = 2**63


class Outer(BaseModel):
    refunds: list[Serialized]


@pytest.mark.parametrize(
    "value",
    [
        Serialized(refund_id="re_1"),
        Optional(refund_id="re_1"),
        Both(id="re_1"),
        Outer(refunds=[Serialized(refund_id="re_1")]),
    ],
    ids=type,
)
def test_repeat_rebuilds_a_model_with_aliases(plain, value):
    @plain.once()
    def refund() -> type(value):
        return value

    assert refund() == refund() == value


def test_argument_keeps_its_aliases(plain):
    plain.once()(lambda refund: None)(Both(id="re_1"))
    assert plain.begun[0]["payload"] == {"refund": {"refundId": "re_1", "user": str(2**63)}}
