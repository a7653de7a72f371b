"""The steps of a script for the queue, and how hypothesis draws a script."""

from typing import Any, Final, Literal

from hypothesis import strategies as st
from msgspec import Struct

SEATS: Final = 2
QUEUES: Final = 2
KEYS: Final = "xyz"
REASONS: Final = ("run", "provider")
BACK_S: Final = 0.2
"""The backoff after a failure, and the length of a deferral."""

PASS_S: Final = 0.3

type Said = Literal["nothing", "ack", "nak", "defer", "raise"]


class Idle(Struct, frozen=True):
    """Do nothing. Hypothesis shrinks other steps to this one."""


class Send(Struct, frozen=True):
    """Publish an event. Equal numbers mean the same event."""

    seat: int
    number: int
    key: str
    at: int
    who: int


class Say(Struct, frozen=True):
    """End the seat's longest-running handler with this outcome."""

    seat: int
    said: Said


class Hold(Struct, frozen=True):
    seat: int
    who: int
    reason: str


class Lift(Struct, frozen=True):
    seat: int
    who: int
    reason: str


class Quiesce(Struct, frozen=True):
    seat: int
    who: int


class Unquiesce(Struct, frozen=True):
    seat: int
    who: int


class Detach(Struct, frozen=True):
    seat: int
    who: int


class Subscribe(Struct, frozen=True):
    """Subscribe unless another queue is attached: which of two gets a message is undefined."""

    seat: int
    who: int


class Restart(Struct, frozen=True):
    """Stop and start the queue, which cancels its running handlers."""

    who: int


class RestartBroker(Struct, frozen=True):
    """Kill and restart the broker. The queues reconnect automatically."""


class LetGo(Struct, frozen=True):
    """Lift all holds and attach all seats. Every script ends with this step."""


class PassTime(Struct, frozen=True):
    times: int


type Step = (
    Idle | Send | Say | Hold | Lift | Quiesce | Unquiesce | Detach | Subscribe | Restart
    | RestartBroker | LetGo | PassTime
)  # fmt: skip

type Script = tuple[Step, ...]

_seat = {"seat": st.integers(0, SEATS - 1)}
_who = {"who": st.integers(0, QUEUES - 1)}
_both = _seat | _who
_reason = {"reason": st.sampled_from(REASONS)}
_said: list[Said] = ["ack", "nothing", "nak", "defer", "raise", "nak", "defer"]

_KINDS: Final[dict[type[Any], tuple[int, st.SearchStrategy[Any]]]] = {
    Idle: (1, st.builds(Idle)),
    Send: (
        12,
        st.builds(
            Send,
            number=st.integers(0, 60),
            key=st.sampled_from(KEYS),
            at=st.integers(0, 9),
            **_both,
        ),
    ),
    Say: (12, st.builds(Say, said=st.sampled_from(_said), **_seat)),
    Hold: (2, st.builds(Hold, **_both, **_reason)),
    Lift: (2, st.builds(Lift, **_both, **_reason)),
    Quiesce: (2, st.builds(Quiesce, **_both)),
    Unquiesce: (3, st.builds(Unquiesce, **_both)),
    Detach: (2, st.builds(Detach, **_both)),
    Subscribe: (4, st.builds(Subscribe, **_both)),
    Restart: (1, st.builds(Restart, **_who)),
    PassTime: (3, st.builds(PassTime, times=st.integers(1, 2))),
}


def steps() -> st.SearchStrategy[Step]:
    """Draw one step. The first kind is the simplest."""
    weighted = [kind for kind, (weight, _) in _KINDS.items() for _ in range(weight)]
    return st.sampled_from(weighted).flatmap(lambda kind: _KINDS[kind][1])


def scripts(length: int) -> st.SearchStrategy[Script]:
    """Draw scripts of `length` steps. Broker kills are rare because each takes 0.5 s."""
    drawn = st.lists(steps(), min_size=length, max_size=length)
    killed = st.lists(st.integers(0, length - 1), max_size=1)
    return st.tuples(drawn, st.integers(0, 4), killed).map(_with_kills)


def _with_kills(drawn: tuple[list[Step], int, list[int]]) -> Script:
    script, chance, at = drawn
    if chance == 4:
        for index in at:
            script[index] = RestartBroker()
    return tuple(script)
