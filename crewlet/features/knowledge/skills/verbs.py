"""The verbs with which people list, read, write, draft and promote skills."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Annotated, Any, Final

from msgspec import Meta, Struct

from actors.admin import Caller
from crewlet.features.knowledge.skills.rows import SkillRow, SkillText
from crewlet.framework.domains.calls import author_of
from crewlet.framework.operation import ACT, Done, Rows, Verbs

if TYPE_CHECKING:
    from crewlet.features.knowledge.skills.service import Service

type Subject = Callable[[], Service]

VERBS: Final = Verbs[Subject]()

MAX_TURNS: Final = 5

type Name = Annotated[str, Meta(min_length=1, max_length=200)]


class ListSkills(Struct, frozen=True, forbid_unknown_fields=True):
    """With `seat`, only that seat's skills and loads."""

    seat: str = ""


class OneSkill(Struct, frozen=True, forbid_unknown_fields=True):
    name: Name


class OneFile(OneSkill, frozen=True):
    """`file` is a path in the skill's folder."""

    file: Name = "SKILL.md"


class PutFile(OneFile, frozen=True):
    text: str = ""


class Draft(OneSkill, frozen=True):
    turns: Annotated[tuple[Name, ...], Meta(min_length=1, max_length=MAX_TURNS)]


def _its_name(args: OneSkill) -> str:
    return args.name


_ACT: Final[Mapping[str, Any]] = {"target": _its_name, "people_only": True, "row": Done}


@VERBS.add("skill.ls", ListSkills, route="GET /skills", about="Skills", row=SkillRow)
async def ls(skills: Subject, args: ListSkills, caller: Caller) -> Rows:
    for row in await skills().listing.rows(args.seat):
        yield row


@VERBS.add("skill.show", OneFile, route="GET /skills/{name}", about="A skill's text", row=SkillText)
async def show(skills: Subject, args: OneFile, caller: Caller) -> Rows:
    yield await skills().listing.text(args.name, args.file)


@VERBS.add("skill.put", PutFile, counts_as="harmless", **_ACT)
async def put(skills: Subject, args: PutFile, caller: Caller) -> Rows:
    host = skills().host
    by = author_of(host.company(), caller)
    action = await skills().editor.put(by, args.name, args.file, args.text, "imported")
    yield Done(target=args.name, node=host.node_id, changed=action != "unchanged", note=action)


@VERBS.add(
    "skill.promote",
    OneSkill,
    route=ACT,
    about="Give a skill to all seats",
    counts_as="harmless",
    **_ACT,
)
async def promote(skills: Subject, args: OneSkill, caller: Caller) -> Rows:
    host = skills().host
    changed = await skills().editor.promote(author_of(host.company(), caller), args.name)
    yield Done(target=args.name, node=host.node_id, changed=changed, note="all seats have it")


@VERBS.add(
    "skill.draft", Draft, route=ACT, about="Draft a skill from turns", counts_as="harmless", **_ACT
)
async def draft(skills: Subject, args: Draft, caller: Caller) -> Rows:
    row = await skills().drafts.from_turns(args.name, args.turns, caller)
    note = f"read it with `crewlet lesson show {row.id}`, then `lesson accept` or `lesson reject`"
    yield Done(target=row.id, node=skills().host.node_id, changed=True, note=note)
