"""A typed value comes back equal or is refused: as a step's value, a task's text and its answer."""

import dataclasses
import enum
import json
import math
import uuid
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Any
from zoneinfo import ZoneInfo

import msgspec
import pytest
from pydantic import BaseModel, ConfigDict, Field, Json, SecretStr, computed_field
from pydantic.alias_generators import to_camel

from crewlet.common.task_arguments import task_text
from crewlet.errors import NodeRefused, StepFailed
from crewlet.turns.contract.outcomes import Unusable, outcome_of
from crewlet.turns.contract.step import Steps, run_step_blocking, without_loop

if TYPE_CHECKING:
    from fractions import Fraction

pytestmark = pytest.mark.certifies(3750)


class Aliased(BaseModel):
    refunded_usd: int = Field(0, alias="refundedUsd")


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, extra="forbid", strict=True)
    paid_at: datetime
    parts: tuple[Aliased, ...]

    @computed_field
    def count(self) -> int:
        return len(self.parts)


class Nested(BaseModel):
    inner: Aliased


class WrittenOtherwise(BaseModel):
    model_config = ConfigDict(serialize_by_alias=True)
    amount: int = Field(0, serialization_alias="Amount")


class ReadOtherwise(BaseModel):
    amount: int = Field(0, validation_alias="Amount")


class Embedded(BaseModel):
    body: Json[list[int]]


class Login(BaseModel):
    token: SecretStr


class Hidden(BaseModel):
    amount: int = Field(0, exclude=True)


class Loose(BaseModel):
    data: Any = None
    rate: float | None = None


class Colour(enum.Enum):
    RED = "red"


@dataclasses.dataclass
class Order:
    price: Decimal
    pair: tuple[int, str]
    tags: frozenset[str]
    by_number: dict[int, date]
    raw: bytes
    colour: Colour
    wait: timedelta
    refund: Aliased


@dataclasses.dataclass
class Base:
    data: Any = None
    rate: float = 0.0


@dataclasses.dataclass
class Derived(Base):
    more: int = 0


class Renamed(msgspec.Struct, rename="camel"):
    order_id: uuid.UUID
    at: datetime


@dataclasses.dataclass
class Unresolved:
    share: Fraction | None = None


REFUND = Aliased(refundedUsd=450)
NOON = datetime(2026, 10, 25, 12, tzinfo=ZoneInfo("Europe/Berlin"))
ORDER = Order(
    Decimal("0.10"), (1, "a"), frozenset("ab"), {7: NOON.date()}, b"\xff", Colour.RED,
    timedelta(days=1), REFUND,
)  # fmt: skip
MODELS = [
    REFUND,
    Camel(paidAt=NOON, parts=(REFUND,)),
    Nested(inner=REFUND),
    WrittenOtherwise(amount=3),
    Embedded(body="[1]"),
]
LOST = [
    (Login(token="hunter2"), "`Login.token` is a secret"),
    (Hidden(amount=3), "`Hidden.amount` would have another value"),
    (Loose(data=("hunter2",)), "`Loose.data` would change from tuple to list"),
    (Loose(data={1: "hunter2"}), "`Loose.data` would have other keys"),
    (Loose(rate=math.inf), "`Loose.rate` is NaN or infinite"),
    (Base(rate=math.nan), "`Base.rate` is NaN or infinite"),
    (Base(data={"hunter2": Decimal(1)}), "`Base.data[...]` would change from Decimal to str"),
]


def step(function, shape):
    return run_step_blocking(Steps("desk", {"e": ["t"]}), without_loop, "pay", function, shape, "")


@pytest.mark.parametrize(
    ("value", "shape"),
    [
        *((one, type(one)) for one in (*MODELS, ORDER, ReadOtherwise(Amount=3), Decimal("1.10"))),
        (Renamed(uuid.UUID(int=1), NOON), Renamed),
        ([REFUND, None], list[Aliased | None]),
        ({1: (REFUND, 2)}, dict[int, tuple[Aliased, int]]),
        ({date(2026, 1, 1)}, set[date]),
    ],
)
def test_a_steps_typed_value_comes_back_equal(value, shape):
    assert step(lambda key: value, shape) == value


def test_a_time_in_the_repeated_hour_is_the_same_instant():
    repeated = NOON.replace(hour=2, fold=1)
    assert step(lambda key: repeated, datetime).timestamp() == repeated.timestamp()


@pytest.mark.parametrize("value", MODELS)
def test_a_model_reads_itself_from_a_text_and_from_an_answer(value):
    assert type(value).model_validate_json(task_text(value)) == value
    assert type(value).model_validate_json(outcome_of(value).answer) == value


def test_the_keys_of_a_model_do_not_depend_on_its_values():
    assert json.loads(task_text([Nested(inner=Aliased())])) == [{"inner": {"refundedUsd": 0}}]


@pytest.mark.parametrize(
    ("value", "shape", "why"),
    [
        *((one, type(one), why) for one, why in LOST),
        (Derived(more=1), Base, "from Derived to Base"),
        ([math.nan], list[float], "NaN"),
        ({"at": NOON}, dict[str, Any], "from datetime to str"),
        (Login(token="hunter2"), None, "is a secret"),
    ],
)
def test_a_step_whose_value_would_change_fails_and_names_the_part(value, shape, why):
    with pytest.raises(StepFailed, match="the step 'pay'") as caught:
        step(lambda key: value, shape)
    assert why in str(caught.value) and "hunter2" not in str(caught.value)


def test_the_advice_for_a_dict_that_would_change_works():
    with pytest.raises(StepFailed, match="without `type=`"):
        step(lambda key: {"at": NOON}, dict)
    assert step(lambda key: {"at": NOON}, None) == {"at": NOON.isoformat()}


@pytest.mark.parametrize(
    ("value", "why"), [*LOST, (ReadOtherwise(Amount=3), "`ReadOtherwise.amount`")]
)
def test_a_text_or_answer_that_would_change_is_refused(value, why):
    with pytest.raises(NodeRefused) as caught:
        task_text({"inside": [value]} if "secret" not in why else value)
    outcome = outcome_of(value)
    assert isinstance(outcome, Unusable)
    for text in (str(caught.value), outcome.reason):
        assert why in text and "hunter2" not in text
        assert "such as a dict" in text


@pytest.mark.parametrize(
    ("value", "shape", "expected"),
    [
        ({"refundedUsd": 450}, Aliased, REFUND),
        ({"refunded_usd": 450}, Aliased, REFUND),
        ([[1, 2]], list[tuple[int, int]], [(1, 2)]),
        (REFUND, None, {"refunded_usd": 450}),
        ((math.nan, {1: 2}), None, [None, {"1": 2}]),
    ],
)
def test_a_value_of_another_type_is_converted(value, shape, expected):
    assert step(lambda key: value, shape) == expected


@pytest.mark.parametrize("value", [Unresolved(), Base(rate=None)])
def test_a_dataclass_that_its_annotations_do_not_describe_is_sent_as_it_is(value):
    assert json.loads(task_text(value)) == dataclasses.asdict(value)


@pytest.mark.parametrize("shape", [Unresolved, Aliased | Login])
def test_a_type_that_cannot_be_decoded_is_refused_before_the_effect(shape):
    effects = []
    with pytest.raises(TypeError, match="cannot be decoded into type="):
        step(effects.append, shape)
    assert not effects
