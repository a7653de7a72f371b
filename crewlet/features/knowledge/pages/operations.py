"""Reads and writes of pages that first check their spaces and seats against the company."""

from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from crewlet.features.knowledge.pages import commands, names, questions
from crewlet.features.knowledge.pages.arguments import (
    Arguments,
    ChangePage,
    CreatePage,
    Followers,
    ListPages,
    SearchPages,
    SetSpace,
)
from crewlet.features.knowledge.pages.hooks import Guard, PageHooks, is_person
from crewlet.features.knowledge.pages.results import KnownNames, PageHits, PageList, PagePreview
from crewlet.framework.domains.parts import LogAccess
from crewlet.framework.domains.seats import handle_of, known_handle
from crewlet.storage.statelog.answers import Answer, Freshness, Written
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author


async def declare(access: LogAccess) -> None:
    """Write the spaces of the company file to the log of the pages."""
    for key in access.company.spaces:
        await _declare(access, key)


async def create(access: LogAccess, args: CreatePage) -> Written:
    args = _with_handles(access, args)
    space = await _writable_space(access, args.space or _default_space(access))
    new = PagePreview(space=space, title=args.title.strip(), is_top=not args.parent, body=args.body)
    for guard in _guards(access):
        await guard.check(access, new)
    return await access.write(commands.CREATE, replace(args, space=space))


async def change(access: LogAccess, args: ChangePage) -> Written:
    args = _with_handles(access, args)
    if args.space is not None:
        await _writable_space(access, args.space)
    if args.reviewed:
        await _check_reviewer(access)
    for guard in _guards(access):
        if (changed := await _preview(access, args)) is not None:
            await guard.check(access, changed)
    return await access.write(commands.CHANGE, args)


def _guards(access: LogAccess) -> list[Guard]:
    """Return the checks that other features make before a page is written.

    There are none for a `LogAccess` that a user's program has built itself.
    """
    hooks = (one for one in access.provided if isinstance(one, PageHooks))
    return [guard for one in hooks for guard in one.guards if guard.applies(access.company)]


async def _preview(access: LogAccess, args: ChangePage) -> PagePreview | None:
    """Return the page as the change would leave it, or None if the change would be rejected.

    No error is raised here. The write then gives the reason, or turns out to repeat an earlier one.
    """
    with suppress(Rejected):
        return (await access.service.read(questions.PREVIEW, args, surface="operator")).value
    return None


async def _check_reviewer(access: LogAccess) -> None:
    if not is_person(access.by):
        raise Rejected("forbidden", "only a person with a seat, or an admin, can review a page")


async def list_pages(access: LogAccess, args: ListPages) -> Answer[PageList]:
    await _check_readable(access, args.space)
    company = access.company
    by = access.by
    name = args.owner.removeprefix("@")
    owner = name and (known_handle(company, name, by) or name)
    answer = await access.read(questions.LIST, replace(args, owner=owner))
    if owner and not answer.value.pages and not args.after:
        # Raise for an unknown owner only now, so that a seat that has left can be named while it
        # owns pages.
        handle_of(company, name, by)
    return answer


async def search(access: LogAccess, args: SearchPages) -> Answer[PageHits]:
    await _check_readable(access, args.space)
    return await access.read(questions.SEARCH, args)


async def known_names(access: LogAccess, args: Arguments) -> Answer[Any]:
    """Return the names that an import needs: the spaces, the seats, and each role's seat."""
    answer: Answer[Any] = await access.read(questions.SPACE_KEYS, args)
    spaces = sorted({*answer.value, *access.company.spaces})
    seats = [seat.handle for seat in access.company.seats]
    named = (access.company.resolve(seat.name) for seat in access.company.seats)
    roles = {seat.name.lower(): seat.handle for seat in named if seat is not None}
    return replace(answer, value=KnownNames(spaces, _default_space(access), seats, roles))


async def _declare(access: LogAccess, key: str) -> None:
    area = access.company.spaces[key]
    space = SetSpace(key=key, unit=area.unit or "", lead=area.lead or "")
    await access.service.write(commands.SET_SPACE, space, by=Author(name="crewlet", role=SYSTEM))


async def _recorded_spaces(access: LogAccess) -> list[str]:
    answer = await access.service.read(
        questions.SPACE_KEYS, Arguments(), surface="rest", freshness=Freshness()
    )
    return answer.value


async def _writable_space(access: LogAccess, text: str) -> str:
    """Return the key of a space of the company file, and make sure that the log has it."""
    key = names.space_key(text)
    if key not in access.company.spaces:
        raise _unknown_space(access, text)
    # A write can arrive before `declare` has run for a new revision.
    if key not in await _recorded_spaces(access):
        await _declare(access, key)
    return key


async def _check_readable(access: LogAccess, text: str) -> None:
    """Reject a space that is neither in the company file nor in the log.

    A space that has left the company file keeps its pages, and they can still be read.
    """
    key = names.space_key(text)
    if key and key not in access.company.spaces and key not in await _recorded_spaces(access):
        raise _unknown_space(access, text)


def _unknown_space(access: LogAccess, text: str) -> Rejected:
    spaces = sorted(access.company.spaces)
    problem = f"there is no space {text!r}" if text else "name a space"
    return Rejected("unknown_space", f"{problem}; the spaces are {', '.join(spaces)}")


def _default_space(access: LogAccess) -> str:
    """Return the space for a page whose author names none, or ''.

    That is the space of the author's nearest unit, or else the company's own or only space.
    """
    company = access.company
    spaces = {key: area for key, area in company.spaces.items() if key != company.skill_space}
    outermost = [key for key, area in spaces.items() if not area.unit_path or len(spaces) == 1]
    return company.space_of(access.by.seat) or next(iter(outermost), "")


def _with_handles[Write: (CreatePage, ChangePage)](access: LogAccess, args: Write) -> Write:
    """Replace each name of a seat by its handle. A seat that has left can still be removed."""
    company = access.company
    by = access.by

    def handle(name: str) -> str:
        return handle_of(company, name.removeprefix("@"), by)

    if args.owner:
        args = replace(args, owner=handle(args.owner))
    if not (given := args.followers):
        return args
    followers = Followers(
        add=tuple(map(handle, given.add)),
        remove=tuple(known_handle(company, n.removeprefix("@"), by) or n for n in given.remove),
        set=given.set and tuple(map(handle, given.set)),
    )
    return replace(args, followers=followers)
