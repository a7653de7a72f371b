"""Declares a verb: one operation of a node, such as `seat.pause`, with its arguments.

One declaration serves the node's socket, the command line, HTTP and an operator's assistant. The
argument structs that several verbs share are here too.
"""

from collections.abc import AsyncGenerator, Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, Literal

from msgspec import UNSET, Struct, UnsetType

from actors.admin import Caller, Refused
from crewlet.company import Company, Seat
from crewlet.framework.people import Role
from crewlet.turns.runs.runs import Runs
from crewlet.turns.runs.state_machine import Run

MAX_QUOTED_CHARS: Final = 64
"""Maximum length of user input that an error repeats, in characters."""


MAX_LISTED_SEATS: Final = 20
"""Maximum number of seats that an error lists."""


ACT: Final = "POST /acts/{verb}"
"""The route of an action."""


type Rows = AsyncGenerator[object]


type Where = Literal["here", "owner", "node"]
"""The node that runs a verb: the one that received it, the owner of the seat `args.handle`, or
`args.node`."""


type CountsAs = Literal["harmless", "words", "recorded"]
"""What a person's use of a verb means for work that waits for its merge.

- `harmless`: nothing. The verb reads, pauses, gives a new task, or acts on something else.
- `words`: a possible objection, so the node asks before it merges. The dispatcher records the act
  on what the arguments name (node/verbs/words.py).
- `recorded`: the verb's own effect is the record, such as a comment, a message or a refusal.
"""


class Nothing(Struct, frozen=True, forbid_unknown_fields=True):
    """No arguments."""


class OfSeat(Struct, frozen=True, forbid_unknown_fields=True):
    """A verb about one seat."""

    handle: str


class Saying(Struct, frozen=True, forbid_unknown_fields=True):
    """A text for a run of a seat."""

    handle: str
    run_id: str
    text: str = ""


class Done(Struct, frozen=True, kw_only=True):
    """The result of an action. `changed` is false if the state was already as requested.

    `merge_effect` names the items whose merge the action has held or freed, if there are any."""

    target: str
    node: str
    changed: bool
    note: str = ""
    merge_effect: str | UnsetType = UNSET


@dataclass(frozen=True)
class Operation[R_co]:
    """One verb, for the node's socket, the command line, HTTP and an operator's assistant."""

    args: type[Struct]
    run: R_co
    target: Callable[[Any], str | None] | None = None
    """Set for an action: returns, from the arguments, the name of what the action acts on.

    If the function returns None, that is the node that runs the verb. That node records the action
    as `operator_acted`, with this name and no other argument.
    """
    counts_as: CountsAs | None = None
    """Each verb declares this, unless its route is a GET. One that does not counts as words."""
    where: Where = "here"
    singleton: str = ""
    """The singleton whose node runs the verb, in place of `where`."""
    follows: bool = False
    """An endless stream, which another node reads piece by piece."""
    or_here: bool = False
    """If the responsible node is silent, the receiving node does the part that any node can do."""
    people_only: bool | Callable[[Company], bool] = False
    """Refuse the verb to the processes of turns, and its route to viewers. A function decides for
    the company that runs."""
    as_turn: Callable[[Any], str] | None = None
    """Extracts the turn in whose name the verb acts. Another turn's process is refused."""
    title: Callable[[Any], str] | None = None
    """Returns the name to use in `operator_acted` and in a refusal, instead of the verb's."""
    inner: Callable[[Any], Operation[Any] | None] | None = None
    """Returns another verb that this one runs, or None. A turn is refused if either refuses it."""
    for_turns: str = "a person can run it in their own terminal"
    """The advice at the end of the error for a turn that is refused."""

    route: str = ""
    """A method and a path, such as `GET /seats/{handle}`, or ACT. HTTP serves no other verb."""
    role: Role | None = None
    """The least role for the route. By default an action needs an operator, and a read a viewer.
    Without `iam: true` there are no admins, and an operator may do what needs an admin."""
    about: str = ""
    row: Any = dict[str, Any]
    """The route's summary and the type of its rows, for the OpenAPI document."""
    sends_events: bool = False
    """The route sends each row as a server-sent event. `Last-Event-ID` is the argument `after`."""
    etag: str = ""
    """For a verb of a state log: the dotted path of the version in its reply."""
    body_bytes: int = 0
    """The limit of a request's body, if it is not the API's own."""

    tool: str = ""
    """The verb's description for an operator's assistant. With '', it is not offered as a read."""
    tool_args: Mapping[str, str] | None = None
    """The arguments that the assistant gets, each with its description. By default all."""

    reveals: bool = False
    """The answer is a new secret for the caller, so the API does not mask it."""

    def __post_init__(self) -> None:
        as_question = self.tool or self.route.startswith("GET ")
        if (as_question and self.acts) or (self.tool and self.people_only):
            raise ValueError(f"{self.run}: no action is a GET or a tool, and no tool is for people")

    @property
    def acts(self) -> bool:
        """Whether the verb is an action: it has a `target`, or a route that is not a GET."""
        return self.target is not None or self.route.partition(" ")[0] not in ("", "GET")

    @property
    def is_words(self) -> bool:
        """Whether the dispatcher records a call as a possible objection to a merge."""
        if self.counts_as is None:
            return not self.route.startswith("GET ")
        return self.counts_as == "words"

    def refuses_turns(self, company: Company, args: Any) -> bool:
        """Whether a process that a turn has started is refused this verb."""
        rule = self.people_only or self.role == "admin"
        if rule(company) if callable(rule) else rule:
            return True
        inner = self.inner and self.inner(args)
        return inner is not None and inner.refuses_turns(company, None)


type AnyOperation = Operation[Callable[[Any, Caller], Rows]]

type Declared[S, A: Struct] = Callable[[S, A, Caller], Rows]


class Verbs[S]:
    """The verbs of one module: functions of a subject, the arguments and the caller."""

    def __init__(self) -> None:
        self._declared: dict[str, Operation[Any]] = {}

    def add[A: Struct](
        self, name: str, args: type[A], **options: Any
    ) -> Callable[[Declared[S, A]], Declared[S, A]]:
        """Declare the decorated function. `options` are the other fields of `Operation`."""

        def declare(run: Declared[S, A]) -> Declared[S, A]:
            self._declared[name] = Operation(args, run, **options)
            return run

        return declare

    def bound(self, subject: S) -> dict[str, AnyOperation]:
        """Return the declared verbs by name, each with `subject` as its first argument."""
        declared = self._declared.items()
        return {name: replace(one, run=partial(one.run, subject)) for name, one in declared}


def the_handle(args: Any) -> str:
    """Return the target of an action on a seat."""
    return str(args.handle)


SEAT_ACT: Final[Mapping[str, Any]] = {"target": the_handle, "where": "owner", "row": Done}
"""The options of an action on a seat, which the seat's owner runs."""


def the_node(args: Any) -> str:
    """Return the target of an action on the node that `args` names."""
    return str(args.node)


def this_node(args: Any) -> None:
    """The target of an action on the node that executes it."""


def agent_of(company: Company, handle: str) -> Seat:
    """Return the agent seat with this handle. Raises Refused for any other handle."""
    seat = company.seat(handle)
    if seat is not None and seat.is_agent:
        return seat
    known = ", ".join(seat.handle for seat in company.agents()[:MAX_LISTED_SEATS])
    if seat is not None:
        what = f"{handle} is a human seat, which runs no turns"
    else:
        what = f"there is no seat {handle[:MAX_QUOTED_CHARS]!r} in this company"
    raise Refused("unknown_seat", f"{what}; agent seats: {known} (`crewlet seats` shows all)")


async def run_of(company: Company, runs: Runs, handle: str, run_id: str) -> Run:
    """Return a run of an agent seat. Raises Refused if there is none."""
    agent_of(company, handle)  # raises Refused for any other handle
    if (run := await runs.find(handle, run_id)) is None:
        why = f"{handle} has no run {run_id[:MAX_QUOTED_CHARS]!r}; `crewlet run ls {handle}`"
        raise Refused("not_found", why)
    return run


class OfAnySeat(Struct, frozen=True, forbid_unknown_fields=True):
    """A listing for one seat, or for all if `handle` is empty."""

    handle: str = ""
