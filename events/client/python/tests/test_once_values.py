"""Keys, payloads and results of `once` (invariants O5 and O6)."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import itertools
import warnings
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import TYPE_CHECKING, Literal, NamedTuple, NewType, TypedDict
from uuid import UUID

import httpx
import pytest
from typing_extensions import Self

import effectd
from effectd._once.key import KeyTemplate
from once_harness import Ticket

if TYPE_CHECKING:
    from fractions import Fraction  # noqa: F401

    from once_harness import Ticket as Deferred

DAY, ID = date(2026, 3, 1), UUID(int=7)
NOON = datetime(2026, 3, 1, 12, tzinfo=timezone(timedelta(hours=2)))
OrderID = NewType("OrderID", UUID)
CIRCLE = []
CIRCLE.append(CIRCLE)


class Color(str, enum.Enum):
    RED = "red"


@dataclass(frozen=True)
class Line:
    price: Decimal
    parent: Line | None = None
    color: Color = field(init=False, default=Color.RED)


class Pair(NamedTuple):
    day: date


class Row(TypedDict):
    day: date


@dataclass
class Wrapped:
    ticket: Deferred


class SDKObject(dict):
    pass


@pytest.mark.parametrize("template", ["{a}:{b}", "{a}::{b}", "{a}x{b}", "{a}%:{b}", ":{a}x:x{b}:"])
def test_different_values_give_different_keys(template):
    parts = [":", "x", "%", "3A", "%3A"]
    texts = {"".join(p) for n in (1, 2) for p in itertools.product(parts, repeat=n)}
    key = KeyTemplate(template, ["a", "b"], False)
    assert len({key.fill({"a": a, "b": b}) for a in texts for b in texts}) == len(texts) ** 2


# A change to these keys would repeat actions that users have already performed.
@pytest.mark.parametrize(
    ("template", "value", "want"),
    [
        ("{a}", "x:/% é", "x:/% é"),
        ("order-{a}", ID, f"order-{ID}"),
        ("{a}", 0, "0"),
        ("{a}", Color.RED, "red"),
        ("{a.day}", Pair(DAY), "2026-03-01"),
        ("{a[0]}/{a[1]}/{a[2]}", ["a/b", "%2F", 7], "a%2Fb/%252F/7"),  # as in TypeScript
        ("{a[x]}:{a[y]}", {"x": "1:2", "y": "5%"}, "1%3A2:5%25"),
        ("{a}-to-{a}", "t-o", "t%2Do-to-t%2Do"),
        ("{{{a}}}", 1, "{1}"),
    ],
)
def test_key(plain, template, value, want):
    plain.once(template)(lambda a: None)(value)
    assert plain.begun[0]["key"] == want


@pytest.mark.parametrize(
    "value", [None, "", True, 1.0, NOON, [1], "a\n", "\ud800", "é" * 126], ids=type
)
def test_bad_key_names_the_parameter(plain, value):
    with pytest.raises(effectd.InvalidRequest, match=r"^order_id: "):
        plain.once("{order_id}")(lambda order_id: None)(value)
    assert plain.begun == []


@pytest.mark.parametrize(
    "value",
    [object(), b"", {1}, {1: 2}, 1e20, float("nan"), Decimal("NaN"), CIRCLE, Line],
    ids=type,
)
def test_bad_argument_names_the_parameter(plain, value):
    with pytest.raises(effectd.InvalidRequest, match=r"^lines\.0"):
        plain.once()(lambda lines: None)([value])
    assert plain.begun == []


BAD_OPTIONS = {
    "name": ["", "Refund", None],
    "key": ["", "a", "{}", "{0}", "{c}", "{a", "{a}{b}", "{a}1{b}", "{a:.2}", "{a!r}", len],
    "task": ["", 1],
    "wait": [-1, "1", float("nan")],
    "check": [1, asyncio.sleep],
    "ignore": ["c", 1, None, [1]],
    "declined": [Exception, TimeoutError, "KeyError", KeyError(), None],
    "nothing_done": [
        ConnectionError,
        TimeoutError,
        OSError,
        Exception,
        BaseException,
        KeyboardInterrupt,
        asyncio.TimeoutError,
        httpx.HTTPError,
        httpx.RemoteProtocolError,
        type("APIConnectionError", (Exception,), {}),
        [KeyError, OSError],
        "KeyError",
    ],
}


@pytest.mark.parametrize(("name", "value"), [(n, v) for n in BAD_OPTIONS for v in BAD_OPTIONS[n]])
def test_bad_option_is_refused_at_once(name, value):
    with pytest.raises(effectd.InvalidRequest, match=f"^{name}: "):
        effectd.once(**{"name": "n", "key": "{a}", name: value})(lambda a, b: None)


def test_generators_are_refused():
    def plain():
        yield

    async def asynchronous():
        yield

    for function in (plain, asynchronous, contextlib.contextmanager(plain)):
        with pytest.raises(TypeError, match="generator"):
            effectd.once("n", "k")(function)


def test_payload_does_not_depend_on_how_arguments_are_passed(plain):
    class Shop:
        @plain.once(ignore="db")
        def book(self, at, cls="economy", note=None, *rest, db=None, **extra): ...

        @plain.once()
        @classmethod
        def other(cls, **extra): ...

    line = Line(Decimal("1.50"))
    Shop().book(NOON, line=line)
    Shop().book(cls="economy", at=NOON.astimezone(timezone.utc), db=object(), line=line, x=None)
    Shop.other(at=NOON, line=line)
    want = {"at": "2026-03-01T10:00:00Z", "line": {"price": "1.50", "parent": None, "color": "red"}}
    assert [body["payload"] for body in plain.begun] == [{**want, "cls": "economy"}] * 2 + [want]


def test_large_integer_is_sent_as_text(plain):
    plain.once("{user}")(lambda user, others: None)(2**63, [2**53 - 1, -(2**53)])
    assert plain.begun[0]["key"] == str(2**63)
    assert plain.begun[0]["payload"] == {"user": str(2**63), "others": [2**53 - 1, str(-(2**53))]}


def test_two_functions_with_one_name(recwarn):
    for _ in range(2):
        effectd.once("twins", "sms/{a}")(lambda a: None)
    effectd.once("twins", "mail/{a}")(lambda a: None)
    assert recwarn.list == []
    with pytest.warns(RuntimeWarning, match="has the same name, 'twins'"):
        effectd.once("twins", "{b}")(lambda b: None)


def test_task(plain, monkeypatch):
    implicit = plain.once()(lambda: None)
    implicit()
    monkeypatch.setenv("EFFECTD_TASK", "march")
    implicit()
    plain.once(task="april")(lambda: None)()
    assert [body["task_id"] for body in plain.begun] == ["default", "march", "april"]


def returning(ledger, annotation, value):
    def function(db=None):
        return value

    function.__annotations__ = {"db": "Undefined", **({"return": annotation} if annotation else {})}
    return ledger.once()(function)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (None, None),
        (None, {"a": [1, False]}),
        ("None", None),
        ("Undefined", ""),
        ("Line | None", None),
        ("list[Line]", [Line(Decimal("1.50"), Line(Decimal(2)))]),
        ("tuple[OrderID, datetime]", (ID, NOON)),
        ("tuple[date, ...]", (DAY,)),
        ("dict[int, set[Color]]", {1: {Color.RED}}),
        ("Pair", Pair(DAY)),
        ("Row", {"day": DAY}),
        (Literal["a"], "a"),
        ("int | str", "1"),
        ("int", 2**53),
        (None, {"id": [-(2**64), str(2**64), 2**53 - 1]}),
        ("str | int", 2**64),
        ("Fraction | Deferred", Ticket(DAY)),
        ("list[Wrapped]", [Wrapped(Ticket(DAY))]),
        pytest.param("str", "x" * 8190, id="largest"),
    ],
)
def test_repeat_rebuilds_the_value(plain, annotation, value):
    assert returning(plain, annotation, value)() is value
    assert repr(returning(plain, annotation, "ran again")()) == repr(value)


def test_annotation_can_name_a_local_class(plain):
    @dataclass
    class Receipt:
        day: date

    @plain.once()
    def pay() -> Receipt:
        return Receipt(DAY)

    assert pay() == pay()


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (None, (1,)),
        (None, DAY),
        (None, {1: 2}),
        (None, object()),
        (None, CIRCLE),
        ("str | UUID", ID),
        ("str", 1),
        ("SDKObject", SDKObject()),
        ("str", "x" * 8191),
        ("str", "\ud800"),
        ("float", float("nan")),
    ],
    ids=type,
)
def test_value_that_would_not_come_back_is_still_a_success(plain, annotation, value):
    function = returning(plain, annotation, value)
    with pytest.warns(RuntimeWarning, match="AlreadyDone"):
        assert function() is value
    with pytest.raises(effectd.AlreadyDone):
        function()


def test_self_is_the_class_of_the_call(plain):
    @dataclass
    class Receipt:
        day: date

        @classmethod
        @plain.once("create")
        def create(cls) -> Self:
            return cls(DAY)

        @plain.once("copy")
        def copy(self) -> list[Self]:
            return [self]

    assert Receipt.create() == Receipt.create()
    assert Receipt(DAY).copy() == Receipt(DAY).copy()


def test_changed_annotation(plain):
    returning(plain, "str", "re_1")()
    with pytest.raises(effectd.AlreadyDone, match="annotation"):
        returning(plain, "Line", None)()


def test_warning_never_replaces_the_value(plain, caplog):
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert returning(plain, None, DAY)() == DAY
    assert "not stored" in caplog.text


def test_undefined_of_typescript_is_none(plain):
    done = {"effect_id": "e", "state": "settled", "advice": "done", "result": {"$undefined": True}}
    plain.script = [{"reply": done}]
    assert plain.once()(lambda: pytest.fail("ran"))() is None
