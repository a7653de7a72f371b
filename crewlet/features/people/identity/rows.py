"""The tables of people and of the trail, and the questions that read them.

The trail is the history of changes to people and their roles.
"""

from typing import Final

import msgspec

from crewlet.features.people.identity.arguments import (
    Find,
    Found,
    HeldSeats,
    ListPeople,
    ListTrail,
    OfPerson,
    PeoplePage,
    TrailEntry,
    TrailPage,
)
from crewlet.framework.operation import Nothing
from crewlet.framework.people import Lookup, Person
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Rejected, Row, Tables

SCHEMA: Final = (
    """CREATE TABLE person (id TEXT NOT NULL, login TEXT PRIMARY KEY, role TEXT NOT NULL,
      seat TEXT NOT NULL, email TEXT NOT NULL, subject TEXT NOT NULL, state TEXT NOT NULL,
      epoch INTEGER NOT NULL) WITHOUT ROWID""",
    "CREATE INDEX person_by_seat ON person (seat)",
    "CREATE INDEX person_by_email ON person (email)",
    "CREATE INDEX person_by_subject ON person (subject)",
    "CREATE INDEX person_by_state ON person (state, role)",
    """CREATE TABLE trail (number INTEGER PRIMARY KEY, at INTEGER NOT NULL, act TEXT NOT NULL,
      author TEXT NOT NULL, login TEXT NOT NULL, changes TEXT NOT NULL, position TEXT NOT NULL)""",
    "CREATE INDEX trail_by_login ON trail (login, number)",
    # It has a row once the human seats have got their people.
    "CREATE TABLE adopted (position TEXT PRIMARY KEY) WITHOUT ROWID",
)

_PEOPLE: Final = "SELECT id, login, role, seat, email, subject, state, epoch FROM person"
_TRAIL: Final = "SELECT number, at, act, author, login, changes, position FROM trail"
_SEAT: Final = "json_extract(changes, '$.seat')"


def _person(row: Row) -> Person:
    return Person(**dict(zip(Person.__struct_fields__, row, strict=True)))


def find(tables: Tables, by: Lookup, value: str) -> Person | None:
    """Return the person whose field `by` has this value, or None.

    With `by="only"`, return the active person if there is exactly one.
    """
    if by == "only":
        found = tables.all(f"{_PEOPLE} WHERE state = 'active' LIMIT 2")
    else:
        found = tables.all(f"{_PEOPLE} WHERE {by} = ? LIMIT 1", (value,)) if value else []
    return _person(found[0]) if len(found) == 1 else None


def save(tables: Tables, person: Person) -> None:
    values = msgspec.structs.astuple(person)
    tables.execute("INSERT OR REPLACE INTO person VALUES (?, ?, ?, ?, ?, ?, ?, ?)", values)


def count(tables: Tables) -> int:
    return int(tables.all("SELECT count(*) FROM person")[0][0])


def has_other_admin(tables: Tables, login: str) -> bool:
    sql = "SELECT 1 FROM person WHERE state = 'active' AND role = 'admin' AND login != ? LIMIT 1"
    return tables.one(sql, (login,)) is not None


def is_adopted(tables: Tables) -> bool:
    """Whether people were already created for the human seats of the company file."""
    return tables.one("SELECT 1 FROM adopted") is not None


def look_up(tables: Tables, args: Find) -> Found:
    return Found(find(tables, args.by, args.value), is_adopted(tables))


def get(tables: Tables, args: OfPerson) -> Person:
    """Return the person with this login. Raises Rejected if there is none."""
    if (person := find(tables, "login", args.login)) is None:
        why = f"there is no person {args.login[:64]!r}; `crewlet iam ls` lists them"
        raise Rejected("not_found", why)
    return person


def list_people(tables: Tables, args: ListPeople) -> PeoplePage:
    sql = f"{_PEOPLE} WHERE login > ? ORDER BY login LIMIT ?"
    found = tables.all(sql, (args.after, args.limit + 1))
    people = [_person(row) for row in found[: args.limit]]
    return PeoplePage(people, people[-1].login if len(found) > args.limit else None)


def held_seats(tables: Tables, args: Nothing) -> HeldSeats:
    """Return the seats that any person has ever had, and those of active people now.

    Viewers do not count for the second list. The first relies on the trail, which never drops the
    first entry that gives a seat.
    """
    given = f"SELECT {_SEAT} FROM trail WHERE instr(changes, '\"seat\"')"  # noqa: S608
    ever = tables.all(f"SELECT seat FROM person UNION {given}")  # noqa: S608
    active = tables.all("SELECT seat FROM person WHERE state = 'active' AND role != 'viewer'")
    return HeldSeats(*([seat for (seat,) in found if seat] for found in (ever, active)))


def left_disabled(tables: Tables, email: str, subject: str) -> bool:
    """Whether a person with this address or account was disabled, and then removed."""
    of_logins = (
        "SELECT login, act, changes FROM trail WHERE login IN (SELECT login FROM trail WHERE"
        " json_extract(changes, '$.email') = ? OR json_extract(changes, '$.subject') = ?)"
        " ORDER BY number"
    )
    people: dict[str, dict[str, str]] = {}
    # By field and value, such as ("email", ADDRESS): was the last removed person with it disabled?
    barred: dict[tuple[str, str], bool] = {}
    for login, act, changes in tables.all(of_logins, (email or None, subject or None)):
        person = people.setdefault(login, {})
        person.update(msgspec.json.decode(changes))
        if act == "remove":
            del people[login]
            for name in ("email", "subject"):
                barred[name, person.get(name, "")] = person.get("state") == "disabled"
    asked = (("email", email), ("subject", subject))
    return any(barred.get(one) for one in asked if one[1])


def trim_trail(tables: Tables, number: int) -> None:
    """Delete the trail's entry `number`, unless it is the first to give its seat to a person.

    `held_seats` needs that entry.
    """
    found = tables.one(f"SELECT {_SEAT} FROM trail WHERE number = ?", (number,))  # noqa: S608
    earlier = f"SELECT 1 FROM trail WHERE number < ? AND {_SEAT} = ?"  # noqa: S608
    if found and (not found[0] or tables.one(earlier, (number, found[0]))):
        tables.execute("DELETE FROM trail WHERE number = ?", (number,))


def list_trail(tables: Tables, args: ListTrail) -> TrailPage:
    """Return a page of the trail, newest first, for one login or for all."""
    of_login = "login = ?2" if args.login else "?2 = ''"
    found = tables.all(
        f"{_TRAIL} WHERE number < ?1 AND {of_login} ORDER BY number DESC LIMIT ?3",
        (args.before or 2**63 - 1, args.login, args.limit + 1),
    )
    entries = [
        TrailEntry(
            number=number,
            at=moment(at_us),
            act=act,
            by=author,
            on=login,
            changes=msgspec.json.decode(changes),
            position=position,
        )
        for number, at_us, act, author, login, changes, position in found[: args.limit]
    ]
    return TrailPage(entries, entries[-1].number if len(found) > args.limit else None)
