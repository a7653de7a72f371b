"""What the outside world has seen of one task, and what it has been told. It knows no node."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from tests.explorers.steps.program import Block


@dataclass
class Sent:
    """A signal, a run's result, or a person's answer to a call.

    `counts` is None if the call broke off without a reply.
    """

    value: str
    counts: bool | None = None


@dataclass
class World:
    """A call is named after its step and its place there, such as `step3#0`."""

    id: str
    program: Block
    keys: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    """The different keys with which each effect was made. A service ignores a repeated key."""
    declined: Counter[str] = field(default_factory=Counter)
    """How often each call has failed."""
    sent: dict[str, list[Sent]] = field(default_factory=lambda: defaultdict(list))
    """By the name of the wait or the run."""
    reached: dict[str, float] = field(default_factory=dict)
    """When a handler first came to each wait."""
    values: dict[str, str] = field(default_factory=dict)
    """What each step and wait has given the handler, in the order of the first time."""
    running: set[str] = field(default_factory=set)
    """The steps whose function has begun, and which have given the handler no value or error."""
    called: dict[str, list[object]] = field(default_factory=lambda: defaultdict(list))
    """For each step with an `undo`, the attempts that have come to it before a confirmed cancel."""
    interrupted: set[str] = field(default_factory=set)
    """The steps that have begun again although an earlier call may have had no end."""
    answers: int = 0
    """How often the handler has come to its end."""
    cancel_sent: bool = False
    cancel_confirmed: bool = False
    ended_by_cancel: bool = False
    """A call of `cancel` has replied that the task has ended as cancelled."""
    undone: list[str] = field(default_factory=list)
    begins: list[str] = field(default_factory=list)
    """Each call of a step's function, and as `undo NAME` each of its undo, in their order."""
    repeats: list[str] = field(default_factory=list)
    """The steps whose function the node has called itself, in order to undo them."""
    wrong: list[str] = field(default_factory=list)
    """Faults that show at once, such as a sleep that ends early."""

    @property
    def text(self) -> str:
        return f"the text of {self.id}"

    @property
    def effects(self) -> Counter[str]:
        return Counter({name: len(keys) for name, keys in self.keys.items()})

    def make(self, effect: str, key: str) -> int:
        """Make an effect, unless it was made with this key. Return its number among its like."""
        if key not in self.keys[effect]:
            self.keys[effect].append(key)
        return self.keys[effect].index(key)

    def got(self, name: str, value: object) -> None:
        """Note that the step or wait `name` has returned `value` to a handler."""
        self.running.discard(name)
        if (first := self.values.setdefault(name, repr(value))) != repr(value):
            self.wrong.append(f"{name} has returned {first}, and later {value!r}")
