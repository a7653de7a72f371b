"""A handler as a small program. Its `repr` is Python, so that a finding can become an example."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from typing import Any

from msgspec import Struct
from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

ALWAYS = 1000
"""`Effect.fails` of a call that never works."""


class Node(Struct, frozen=True, repr_omit_defaults=True):
    pass


# -- what a step's function does ------------------------------------------------------------------


class Effect(Node):
    """A call of a service with the step's key. Its first `fails` calls raise Declined."""

    fails: int = 0


class Charge(Node):
    """`turn.call_tool`. Two of the same amount have equal arguments."""

    amount: int


class Ask(Node):
    """`turn.ask`. The colleague answers after `takes_s`, and the handler files that in a step."""

    takes_s: float = 0


class Agent(Node):
    """An adapter. With an `amount`, its model first has that charged."""

    amount: int = 0


type Call = Effect | Charge | Ask | Agent


# -- statements -----------------------------------------------------------------------------------


class Step(Node):
    """Makes its calls in order, and returns their results or else the value `shape` of SHAPES."""

    name: str
    calls: tuple[Call, ...] = (Effect(),)
    shape: str = ""
    undo: bool = False


class Loop(Node):
    times: int
    body: Block


class Try(Node):
    """`catches` is `Declined`, `Exception` or empty. Each also catches a group of such errors."""

    body: Block
    catches: str = ""
    fallback: Block = ()
    final: Block = ()


class Together(Node):
    """`how` is `gather`, `gather all` (with `return_exceptions`) or `group` (a TaskGroup)."""

    how: str
    branches: tuple[Block, ...]


class Run(Node):
    """`Suspend`, until a worker reports a result."""

    name: str


class Approval(Run):
    """A tool call that needs a person's yes. Its arguments are equal in all tasks.

    `by` is `step`, `handler` (outside steps) or `agent` (an adapter in a step). With `sleep_s`, a
    sleep runs beside it, and with `is_pair` a second such call.
    """

    sleep_s: float = 0
    by: str = "step"
    is_pair: bool = False

    @property
    def calls(self) -> tuple[str, ...]:
        return (self.name, f"{self.name}b") if self.is_pair else (self.name,)


class Wait(Node):
    """Goes on with `then` if the signal is "yes", and else with `otherwise`."""

    name: str
    timeout_s: float | None = None
    then: Block = ()
    otherwise: Block = ()


class Sleep(Node):
    name: str
    seconds: float


class Consult(Node):
    """Each colleague answers after its seconds. With None, its turn fails for good."""

    name: str
    colleagues: tuple[tuple[str, float | None], ...]


class Race(Node):
    """`asyncio.wait` for the first racer to end, also with an error. Its step of `then` follows.

    The handler works for `thinks_s` before that step. It cancels the losers only with `cancels`.
    """

    racers: tuple[Step | Wait | Sleep, ...]
    then: tuple[Step, ...]
    cancels: bool = False
    thinks_s: float = 0


type Statement = Step | Loop | Try | Together | Race | Run | Wait | Sleep | Consult
type Block = tuple[Statement, ...]


def statements(block: Block, suffix: str = "") -> Iterator[tuple[str, Statement]]:
    """Yield each statement that has a name, with the indices of its loops after that name."""
    for one in block:
        match one:
            case Loop():
                for index in range(one.times):
                    yield from statements(one.body, f"{suffix}.{index}")
            case Try():
                yield from statements(one.body + one.fallback + one.final, suffix)
            case Together():
                yield from statements(sum(one.branches, ()), suffix)
            case Race():
                yield from statements(one.racers + one.then, suffix)
            case _:
                yield one.name + suffix, one
                if isinstance(one, Wait):
                    yield from statements(one.then + one.otherwise, suffix)


class Declined(Exception):
    """Like the errors of many clients, it cannot be made again from its `args`."""

    def __init__(self, call: str, *, code: int) -> None:
        super().__init__(f"{call} was declined")
        self.code = code


# -- typed values ---------------------------------------------------------------------------------


class Tier(Enum):
    GOLD = "gold"


@dataclass
class Line:
    price: Decimal
    at: datetime
    tier: Tier


class Parcel(Struct, rename="camel"):
    weight_g: int = 0


class Plain(BaseModel):
    total_usd: int = 0


class Discounted(Plain):
    percent: int = 0


class Aliased(BaseModel):
    total_usd: int = Field(0, alias="totalUsd")


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel)
    total_usd: int


class Renamed(BaseModel):
    total_usd: int = Field(0, serialization_alias="total")


class Hidden(BaseModel):
    total_usd: int = Field(0, exclude=True)


class Loose(BaseModel):
    data: Any = None


_NOON = datetime(2027, 1, 1, 12, tzinfo=UTC)

SHAPES: dict[str, tuple[Any, object]] = {
    "tuple": (tuple[int, str], (450, "a")),
    "set": (set[int], {450}),
    "bytes": (bytes, b"\xff\x00"),
    "keys": (dict[int, float], {450: 0.1}),
    "dataclasses": (list[Line], [Line(Decimal("4.50"), _NOON, Tier.GOLD)]),
    "struct": (Parcel, Parcel(450)),
    "model": (Plain, Plain(total_usd=450)),
    "alias": (Aliased, Aliased(totalUsd=450)),
    "generated aliases": (list[Camel], [Camel(totalUsd=450)]),
    "alias for writing": (Renamed, Renamed(total_usd=450)),
    "subclass": (Plain, Discounted(total_usd=450, percent=10)),
    "excluded field": (Hidden, Hidden(total_usd=450)),
    "untyped field": (Loose, Loose(data=(450, _NOON))),
}
"""A `type=` and a value of that type, by name."""

LOSSY = {"subclass", "excluded field", "untyped field"}
"""JSON does not hold these, so their step may fail the task."""
