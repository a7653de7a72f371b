"""The company's people, kept on a state log.

A record holds only the arguments of its command. Each node computes the effects with rules.py when
it applies the record.
"""

from collections.abc import Callable
from typing import Any, Final

import msgspec
from msgspec import Struct

from crewlet.features.people.identity import arguments, rows, rules
from crewlet.features.people.identity.rules import Effect
from crewlet.framework.operation import Nothing
from crewlet.framework.people import Person
from crewlet.storage.statelog.domain import (
    Applied,
    Command,
    Domain,
    Draft,
    Question,
    StoredRecord,
    Tables,
    Unchanged,
    WriteContext,
)

NAME: Final = "iam"
MAX_TRAIL: Final = 100_000
"""How many entries the audit trail keeps."""

SCOPE: Final = ("people",)
"""The one scope of all records.

The rules concern several people at once: no two may have the same seat, and one admin must remain.
"""

type Rule = Callable[[Tables, Any, str], list[Effect]]

_KINDS: Final[dict[str, tuple[type[Struct], Rule]]] = {
    "add": (arguments.AddPerson, rules.add),
    "set": (arguments.ChangePerson, rules.change),
    "remove": (arguments.OfPerson, rules.remove),
    "epoch": (arguments.EndAll, rules.end_all),
    "adopt": (arguments.Adopt, rules.adopt),
    "sign_in": (arguments.SignIn, rules.sign_in),
}
"""For each kind of record, the type of its arguments and the rule that computes its effects."""


def _scope(tables: Tables, args: object) -> tuple[str, ...]:
    return SCOPE


def _command(kind: str) -> Command[Any]:
    """Build the command of one kind. It writes a record only if the rule finds an effect."""
    args_type, rule = _KINDS[kind]

    def decide(tables: Tables, args: Any, context: WriteContext) -> Draft | Unchanged:
        effects = [] if _is_barred(tables, args) else rule(tables, args, context.op_id)
        if effects or _ends_adoption(tables, args):
            return Draft(kind=kind, id=getattr(args, "login", "") or "all", scope=SCOPE, body=args)
        return Unchanged(_result(tables, args))

    return Command(NAME, kind, args_type, _scope, decide)


def apply(tables: Tables, stored: StoredRecord) -> Applied:
    """Apply one record: save or delete the people that it affects, and add to the audit trail."""
    record = stored.record
    args_type, rule = _KINDS[record.kind]
    args = msgspec.json.decode(record.body, type=args_type)
    for effect in rule(tables, args, record.op):
        if effect.after is not None:
            rows.save(tables, effect.after)
        elif effect.before is not None:
            tables.execute("DELETE FROM person WHERE login = ?", (effect.login,))
        else:  # it concerns all people: a new epoch ends their tokens and sessions
            tables.execute("UPDATE person SET epoch = epoch + 1")
        _add_to_trail(tables, effect, stored)
    if _ends_adoption(tables, args):
        tables.execute("INSERT INTO adopted VALUES (?)", (str(stored.position),))
    return Applied(_result(tables, args))


def _is_barred(tables: Tables, args: object) -> bool:
    """Whether this is the sign-in of a person who was removed while they were disabled.

    They must not join again as a new person. Only the writer checks this, and not `apply`, because
    a record that is already stored must keep its effect.
    """
    if not isinstance(args, arguments.SignIn) or rows.find(tables, "email", args.email):
        return False
    return rows.left_disabled(tables, args.email, args.subject)


def _ends_adoption(tables: Tables, args: object) -> bool:
    """Whether this is the last of the records that add people for the company's human seats."""
    return isinstance(args, arguments.Adopt) and args.last and not rows.is_adopted(tables)


def _add_to_trail(tables: Tables, effect: Effect, stored: StoredRecord) -> None:
    (number,) = tables.all("SELECT coalesce(max(number), 0) + 1 FROM trail")[0]
    changes = msgspec.json.encode(effect.changes()).decode()
    who = (stored.record.by.name, effect.login)
    values = (number, stored.at_us, effect.act, *who, changes, str(stored.position))
    tables.execute("INSERT INTO trail VALUES (?, ?, ?, ?, ?, ?, ?)", values)
    rows.trim_trail(tables, number - MAX_TRAIL)


def _result(tables: Tables, args: object) -> dict[str, Any]:
    """Return the writer's answer: the person that the command names, as they are now."""
    named = isinstance(args, arguments.OfPerson | arguments.EndAll)
    login = (getattr(args, "login", "") or "") if named else ""
    person = rows.find(tables, "login", login)
    return {"login": login} if person is None else msgspec.structs.asdict(person)


ADD: Final = _command("add")
CHANGE: Final = _command("set")
REMOVE: Final = _command("remove")
END_ALL: Final = _command("epoch")
ADOPT: Final = _command("adopt")
SIGN_IN: Final = _command("sign_in")

FIND: Final = Question(
    NAME, "find", arguments.Find, arguments.Found, _scope, rows.look_up, point=True, light=True
)
GET: Final = Question(
    NAME, "get", arguments.OfPerson, Person, _scope, rows.get, point=True, light=True
)
LIST: Final = Question(
    NAME, "list", arguments.ListPeople, arguments.PeoplePage, _scope, rows.list_people
)
SEATS: Final = Question(NAME, "seats", Nothing, arguments.HeldSeats, _scope, rows.held_seats)
TRAIL: Final = Question(
    NAME, "trail", arguments.ListTrail, arguments.TrailPage, _scope, rows.list_trail
)

IDENTITY: Final = Domain(
    name=NAME,
    stream="CREWLET_IAM_LOG",
    version=1,
    max_record_bytes=128 * 1024,
    schema=rows.SCHEMA,
    apply=apply,
    commands=(ADD, CHANGE, REMOVE, END_ALL, ADOPT, SIGN_IN),
    questions=(FIND, GET, LIST, SEATS, TRAIL),
)
