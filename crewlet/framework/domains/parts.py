"""The types with which a domain, such as the tracker, declares its verbs and its tools.

A domain is one kind of data on a state log. `LogAccess` is what its functions get, to read and
write that log for one caller.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec import Struct

from actors.admin import Caller
from actors.ports import Clock
from crewlet.company import Company
from crewlet.framework.operation import Operation
from crewlet.storage.statelog.answers import Answer, Freshness, Surface, Written
from crewlet.storage.statelog.domain import Command, Domain, Question
from crewlet.storage.statelog.envelope import Author
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.contract.turn import Turn

BODY_BYTES: Final = 1024 * 1024


@dataclass(frozen=True, kw_only=True)
class LogAccess:
    """The state logs for one call of one caller. Without `op_id` each write gets a new one."""

    service: StateLogService
    company: Company
    by: Author
    surface: Surface = "operator"
    freshness: Freshness = field(default_factory=Freshness)
    op_id: str = ""
    turn: Turn | None = None
    """The turn that calls a seat's tool."""
    by_code: bool = False
    """Whether the handler's own code makes the call, and not its model."""
    only_item: str = ""
    """If the turn's item has a stranger's words, its key: the turn may use no other. Else ''."""
    caller: Caller | None = None
    """The caller of a verb."""
    provided: Sequence[object] = ()

    def use[R](self, kind: type[R]) -> R:
        """Return the object of this class that a feature `provides`."""
        return next(one for one in self.provided if isinstance(one, kind))

    @property
    def clock(self) -> Clock:
        return self.service.clock

    async def read[A: Struct, R](self, question: Question[A, R], args: A) -> Answer[R]:
        """Raises ReadRefused, Rejected and BadParams."""
        return await self.service.read(
            question, args, surface=self.surface, freshness=self.freshness
        )

    async def write[A: Struct](self, command: Command[A], args: A) -> Written:
        """Raises WriteRefused, Rejected and BadParams."""
        return await self.service.write(command, args, by=self.by, op_id=self.op_id)


type Run = Callable[[LogAccess, Any], Awaitable[Answer[Any] | Written]]


def read_verb(
    about: str, path: str, question: Question[Any, Any], run: Run | None = None, **options: Any
) -> Operation[Run]:
    """A verb with the arguments and the result of a question. By default it only asks that."""
    run = run or (lambda access, args: access.read(question, args))
    route = f"GET {path}"
    return Operation(question.args, run, route=route, about=about, row=question.result, **options)


def write_verb(about: str, route: str, command: Command[Any], **options: Any) -> Operation[Run]:
    """A verb that passes its arguments to a command."""

    async def run(access: LogAccess, args: Any) -> Written:
        return await access.write(command, args)

    return Operation(command.args, run, route=route, about=about, **options)


@dataclass(frozen=True, kw_only=True)
class DomainTool:
    """A tool for seats and for an operator's assistant.

    - `args` is the type of its arguments, and gives its JSON schema.
    - `clears` has the fields that the argument `clear` can erase, each with the value that does so.
    - `offers` has the arguments that the model loop shows to a model, each with a short
      description. If it is empty, all are shown.
    - `area` names an argument that is also shown if the company has several projects or spaces.
    - `item_argument` is set for a tool with which a turn hands in its own item; see `Tool`.
    - `verbatim` has the fields, at any depth, in which a seat's secrets are not masked.
    """

    name: str
    description: str
    args: type[Struct]
    run: Run
    writes: bool = False
    clears: Mapping[str, Any] = field(default_factory=dict, hash=False)
    offers: Mapping[str, str] = field(default_factory=dict, hash=False)
    area: str = ""
    item_argument: str = ""
    verbatim: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class DomainParts:
    """A domain together with its verbs and its tools.

    - `verbs` are by name. One that `acts` is a write, and any other is a read. The `row` of a read
      is the type of its value. The HTTP header `If-Match` becomes the argument `if_match`.
    - `declare` runs when the node starts and after each revision, with the system as its author.
    """

    domain: Domain
    verbs: Mapping[str, Operation[Run]] = field(default_factory=dict)
    tools: tuple[DomainTool, ...] = ()
    declare: Callable[[LogAccess], Awaitable[None]] | None = None

    def __post_init__(self) -> None:
        for name, verb in self.verbs.items():
            if verb.tool or verb.follows or verb.where != "here":
                raise ValueError(f"{name} cannot set `tool`, `follows` or `where`")
