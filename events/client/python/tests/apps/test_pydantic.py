"""Models as the arguments and the results of `once`."""

from datetime import datetime

import pytest
from pydantic import BaseModel, Field

import effectd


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


class Visit(BaseModel):
    at: datetime
    reminders: set[datetime]
    moved: dict[datetime, list[datetime]]


def visit(time):
    at = f"2026-03-01T{time}"
    return Visit(at=at, reminders={at}, moved={at: [at]})


def test_times_are_compared_as_instants(dev):
    runs = []
    book = effectd.once("book", "k")(lambda visit: runs.append(visit))
    for time in ("12:00:00.5+02:00", "05:00:00.5-05:00", "10:00:00.5Z"):
        book(visit(time))
    with pytest.raises(effectd.Mismatch):
        book(visit("12:00:00.5+03:00"))
    assert len(runs) == 1


@pytest.mark.parametrize("time", ["12:00:00+02:00", "10:00:00.5Z"])
def test_key_that_was_stored_with_its_zone_still_matches(dev, time):
    """A library before 0.8.0 sent the model as pydantic dumps it."""
    ends = {"done": [1], "unknown": [], "free": [2, None]}

    @effectd.once("book", "{key}", nothing_done=TypeError)
    def book(key, visit):
        return int(ends[key].pop())

    stored = visit(time).model_dump(mode="json")
    assert book("done", stored) == book("done", visit(time)) == 1
    for key, error in (("unknown", IndexError), ("free", TypeError)):
        with pytest.raises(error):
            book(key, stored)
    with pytest.raises(effectd.OutcomeUnknown):
        book("unknown", visit(time))
    assert book("free", visit(time)) == book("free", visit(time)) == 2
