"""The verbs with which people list, add, decide and undo lessons."""

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Annotated, Any, Final, Literal, NamedTuple

from msgspec import Meta, Struct, structs

from actors.admin import Caller, Refused
from crewlet.features.knowledge.learning.lesson import (
    DRAFT,
    MAX_DRAFT,
    MAX_TEXT,
    Lesson,
    Source,
    State,
    Version,
    checked,
    checked_key,
    key_for,
    scoped,
)
from crewlet.features.knowledge.learning.lessons import Change, Lessons
from crewlet.framework.feature import Host
from crewlet.framework.operation import (
    ACT,
    MAX_QUOTED_CHARS,
    Done,
    Rows,
    Verbs,
    agent_of,
    the_handle,
)
from crewlet.framework.people import speaks_as_person
from crewlet.framework.todo import Todo


class Subject(NamedTuple):
    """What each verb of this module works on: the node, and the stored lessons."""

    host: Host
    lessons: Lessons


class LessonDone(Done, frozen=True, kw_only=True):
    """The result of an action. `active`: a version of the lesson holds afterwards.

    The note quotes that version. `root` names the conversation that it came from, if any, so that
    an erasure finds a stored copy of this result."""

    active: bool = False
    root: str = ""


VERBS: Final = Verbs[Subject]()

_ACT: Final[Mapping[str, Any]] = {"route": ACT, "people_only": True, "row": LessonDone}
_READ: Final[Mapping[str, Any]] = {"people_only": lambda company: False}
"""Options that close a route to viewers, as for a transcript. Turns may still use the verb."""


class ListLessons(Struct, frozen=True, forbid_unknown_fields=True):
    """Without `state`, the active and the proposed ones. `turn` lists the versions that a turn
    wrote, and `key` those of one lesson."""

    seat: str = ""
    state: Literal["", "active", "proposed", "rejected", "removed", "all"] = ""
    turn: str = ""
    key: str = ""


class OneLesson(Struct, frozen=True, forbid_unknown_fields=True):
    handle: str
    key: str


class AddLesson(Struct, frozen=True, forbid_unknown_fields=True):
    """With `version`, the lesson `key` must hold in that version."""

    handle: str
    text: str
    key: str = ""
    tool: str = ""
    skill: str = ""
    about: str = ""
    version: Annotated[int, Meta(ge=0)] = 0


class Reject(Struct, frozen=True, forbid_unknown_fields=True):
    """`id` is HANDLE/KEY. With `version`, a lesson or a proposal that has changed is refused."""

    id: str
    version: Annotated[int, Meta(ge=0)] = 0


class Accept(Reject, frozen=True):
    """`text` takes the place of the proposed one."""

    text: str = ""


class Undo(Struct, frozen=True, forbid_unknown_fields=True):
    """Exactly one of the first three. With `version`, a lesson that has changed is refused."""

    id: str = ""
    turn: str = ""
    conversation: str = ""
    version: Annotated[int, Meta(ge=0)] = 0


class LessonRow(Struct, frozen=True, kw_only=True):
    """One version. A proposal `replaces` that active text or, with `removes`, ends it."""

    id: str
    handle: str
    key: str
    state: State
    version: int
    text: str
    source: Source
    by: str
    at: datetime
    turn_id: str
    conversation: str
    quote: str
    tool: str
    skill: str
    about: str
    accepted_by: str
    rejected_by: str
    undone_by: str
    removes: bool
    draft: bool
    replaces: str
    seen: tuple[str, ...]


class LessonDetail(LessonRow, frozen=True, kw_only=True):
    """The open proposal, or else the version that holds. `versions` has all, newest first."""

    versions: tuple[LessonRow, ...]


def row_of(lesson: Lesson, one: Version) -> LessonRow:
    fields = {k: v for k, v in structs.asdict(one).items() if k in LessonRow.__struct_fields__}
    if one.undone_by:
        fields["state"] = "removed"
    replaces = lesson.active.text if one is lesson.proposal and lesson.active else ""
    fields |= {"id": lesson.id, "handle": lesson.handle, "key": lesson.key}
    return LessonRow(**fields, replaces=replaces, seen=lesson.seen)


def _all_versions(lesson: Lesson) -> Iterator[Version]:
    return filter(None, (lesson.proposal, *reversed(lesson.versions)))


def _current_versions(lesson: Lesson) -> Iterator[Version]:
    """Yield the open proposal, the active version, and the last version if it ended the lesson."""
    yield from filter(None, (lesson.proposal, lesson.active))
    last = lesson.versions[-1] if lesson.versions else None
    if last is not None and last is not lesson.active and not (last.undone_by and lesson.active):
        yield last


async def _lessons_of(subject: Subject, seat: str) -> list[Lesson]:
    """Return the lessons of `seat`, or if it is '', those of all agents that have a memory."""
    company = subject.host.company()
    seats = [agent_of(company, seat)] if seat else company.agents()
    handles = [one.handle for one in seats if seat or one.handle in company.remembering]
    return [row for handle in handles for row in await subject.lessons.of_seat(handle)]


@VERBS.add("lesson.ls", ListLessons, route="GET /lessons", about="Lessons", row=LessonRow, **_READ)
async def ls(subject: Subject, args: ListLessons, caller: Caller) -> Rows:
    history = bool(args.turn or args.key)
    wanted = args.state or ("all" if history else "")
    for lesson in await _lessons_of(subject, args.seat):
        for one in _all_versions(lesson) if history else _current_versions(lesson):
            row = row_of(lesson, one)
            is_chosen = args.turn in ("", row.turn_id) and args.key in ("", row.key)
            is_open = row.state in ("active", "proposed")
            if is_chosen and (wanted in ("all", row.state) if wanted else is_open):
                yield row


@VERBS.add(
    "lesson.show",
    OneLesson,
    route="GET /lessons/{handle}/{key}",
    about="A lesson with its versions",
    row=LessonDetail,
    **_READ,
)
async def show(subject: Subject, args: OneLesson, caller: Caller) -> Rows:
    lesson = await _find(subject, f"{args.handle}/{args.key}")
    fields = structs.asdict(row_of(lesson, next(_current_versions(lesson))))
    yield LessonDetail(
        **fields, versions=tuple(row_of(lesson, one) for one in _all_versions(lesson))
    )


async def _find(subject: Subject, id: str) -> Lesson:
    handle, slash, key = id.partition("/")
    if not slash:
        raise Refused("bad_args", "the id of a lesson is HANDLE/KEY", exit=2)
    agent_of(subject.host.company(), handle)
    for row in await subject.lessons.of_seat(handle):
        if row.key == key:
            return row
    remedy = f"`crewlet lesson ls --seat {handle}` lists its lessons"
    raise Refused("unknown_lesson", f"{handle} has no lesson {key[:MAX_QUOTED_CHARS]!r}; {remedy}")


def teacher(host: Host, handle: str, caller: Caller) -> str:
    """Return the caller's name, or raise Refused if they may not teach this seat.

    The same people may do so as with a line `remember:`.
    """
    company = host.company()
    agent_of(company, handle)
    if not speaks_as_person(caller, iam=company.iam):
        raise Refused("forbidden", f"only a person with a seat, or an admin, may teach {handle}")
    return caller.person or caller.user


async def _apply_change(subject: Subject, handle: str, key: str, change: Change, by: str) -> Done:
    """Apply `change` to a lesson. Return a result that quotes the version which holds now."""
    row, changed = await subject.lessons.change(handle, key, change, by)
    note = f"active: {row.active.text}" if row.active else "not active"
    node = subject.host.node_id
    root = row.active.root_at(handle) if row.active else ""
    return LessonDone(
        target=row.id, node=node, changed=changed, note=note, active=bool(row.active), root=root
    )


def _seat_in_id(args: Reject | Undo) -> str:
    return args.id.partition("/")[0]


@VERBS.add(
    "lesson.add",
    AddLesson,
    target=the_handle,
    about="Teach a seat a lesson",
    counts_as="harmless",
    **_ACT,
)
async def add(subject: Subject, args: AddLesson, caller: Caller) -> Rows:
    host = subject.host
    handle = args.handle
    by = teacher(host, handle, caller)
    text = checked("text", args.text, MAX_TEXT)
    if handle not in host.company().remembering:
        raise Refused("not_so", f"{handle} reads no lessons; give its role `memory: true`")
    new = Version(state="active", text=text, source="person", at=host.clock.now(), by=by)
    new = scoped(new, args.tool, args.skill, args.about)
    key = checked_key(args.key or key_for(text + "".join(new.scope)))
    active = [row.active for row in await subject.lessons.of_seat(handle) if row.active]
    # Of two lessons that disagree, the later one wins. So an existing lesson is written again, to
    # make it the latest, unless it is the latest already.
    latest = max(active, key=lambda one: one.at, default=new)
    again = latest.source != "person" or not new.says_the_same(latest)

    def written(row: Lesson) -> Lesson:
        _expect_active(row, args.version)
        return row.written(new, again=again)

    yield await _apply_change(subject, handle, key, written, by)


def _expect_active(row: Lesson, version: int) -> None:
    """Refuse unless the active text has this version. 0 stands for any."""
    if version not in (0, row.active and row.active.version):
        raise Refused("conflict", f"the lesson {row.id} has changed; read it again")


@VERBS.add(
    "lesson.accept",
    Accept,
    target=_seat_in_id,
    about="Accept a proposed lesson",
    counts_as="harmless",
    **_ACT,
)
async def accept(subject: Subject, args: Accept, caller: Caller) -> Rows:
    (host, lessons) = subject
    row = await _find(subject, args.id)
    by = teacher(host, row.handle, caller)
    proposal = row.open_proposal(args.version)
    if not proposal.draft:
        text = checked("text", args.text, MAX_TEXT, required=False)
    elif lessons.drafts is None or len(text := args.text or proposal.text) > MAX_DRAFT:
        why = f"a draft needs `skill_space`, and has at most {MAX_DRAFT:,} characters"
        raise Refused("not_so", why)
    else:
        await lessons.drafts.accept_draft(row, structs.replace(proposal, text=text), by)

    def accepted(row: Lesson) -> Lesson:
        return row.accepted(by, host.clock.now(), proposal.version, text)

    done = await _apply_change(subject, row.handle, row.key, accepted, by)
    for key in proposal.supersedes:
        await _remove(subject, row.handle, key, by)
    yield structs.replace(done, note="the skill is written") if proposal.draft else done


@VERBS.add(
    "lesson.reject",
    Reject,
    target=_seat_in_id,
    about="Reject a proposed lesson",
    counts_as="harmless",
    **_ACT,
)
async def reject(subject: Subject, args: Reject, caller: Caller) -> Rows:
    row = await _find(subject, args.id)
    now = subject.host.clock.now()
    by = teacher(subject.host, row.handle, caller)
    yield await _apply_change(
        subject, row.handle, row.key, lambda row: row.rejected(by, now, args.version), by
    )


@VERBS.add(
    "lesson.rm", Reject, target=_seat_in_id, about="Remove a lesson", counts_as="harmless", **_ACT
)
async def remove(subject: Subject, args: Reject, caller: Caller) -> Rows:
    row = await _find(subject, args.id)
    by = teacher(subject.host, row.handle, caller)
    yield await _remove(subject, row.handle, row.key, by, args.version)


async def _remove(subject: Subject, handle: str, key: str, by: str, version: int = 0) -> Done:
    def removed(row: Lesson) -> Lesson:
        _expect_active(row, version)
        text = row.active.text if row.active else ""
        now = subject.host.clock.now()
        return row.written(Version(state="removed", text=text, source="person", at=now, by=by))

    return await _apply_change(subject, handle, key, removed, by)


@VERBS.add(
    "lesson.undo",
    Undo,
    target=_seat_in_id,
    about="Take back the last change of a lesson, or all that a turn or a conversation taught",
    counts_as="harmless",
    **_ACT,
)
async def undo(subject: Subject, args: Undo, caller: Caller) -> Rows:
    if sum(map(bool, (args.id, args.turn, args.conversation))) != 1:
        raise Refused("bad_args", "give exactly one of ID, --turn and --conversation", exit=2)
    host = subject.host
    by = caller.person or caller.user
    now = subject.host.clock.now()

    def is_chosen(one: Version) -> bool:
        return one.turn_id == args.turn if args.turn else one.conversation == args.conversation

    def undone(row: Lesson) -> Lesson:
        _expect_active(row, args.version)
        return row.latest_undone(by, now) if args.id else row.undone(by, now, is_chosen)

    rows = [await _find(subject, args.id)] if args.id else await _lessons_of(subject, "")
    if not (rows := [row for row in rows if undone(row) != row]):
        remedy = "see `crewlet lesson ls --state all`; `lesson reject` ends a proposal"
        raise Refused("not_so", f"there is nothing to undo; {remedy}")
    for row in rows:  # check the right for each seat before anything is changed
        teacher(host, row.handle, caller)
    for row in rows:
        yield await _apply_change(subject, row.handle, row.key, undone, by)


def _proposal_text(row: Lesson, one: Version) -> str:
    """Return the inbox's text for a proposal: all that a person must know to accept it.

    The text of a skill's draft is left out.
    """
    if one.draft:
        return f"A draft of the skill {row.key.removeprefix(DRAFT)}"
    if one.removes:
        return f"Forget: {one.text}"
    remarks = [f"only for {part}" for part in one.scope if part]
    remarks += [f"replaces: {row.active.text}"] if row.active else []
    return f"{one.text} ({'; '.join(remarks)})" if remarks else one.text


async def waiting(subject: Subject) -> list[Todo]:
    """The open proposals, as rows of the inbox."""
    company = subject.host.company()
    return [
        Todo(
            kind="lesson",
            id=row.id,
            handle=row.handle,
            conversation=one.conversation,
            since=one.at,
            text=_proposal_text(row, one),
            turn_id=one.turn_id,
            people=company.approvers_of(row.handle),
            version=one.version,
        )
        for row in (await subject.lessons.proposals() if company.remembering else ())
        if (one := row.proposal) is not None and row.handle in company.remembering
    ]
