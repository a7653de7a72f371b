"""What the tracker's verbs and tools do: check names against the company, then read or write.

`LogAccess` says who calls: a person, an assistant, or a seat's turn. A write's result may get a
`note`, which tells the caller of an effect that it may not expect.
"""

from contextlib import suppress
from typing import Final

from msgspec import UNSET
from msgspec.structs import asdict, replace

from crewlet.errors import StoreUnavailable
from crewlet.events.bodies import WorkItem
from crewlet.events.bodies.tasks import Giver
from crewlet.features.work.tracker.arguments import (
    Arguments,
    Comment,
    Create,
    ListEdit,
    Purge,
    Update,
)
from crewlet.features.work.tracker.attachments import attachments_of
from crewlet.features.work.tracker.colleagues import (
    check_project,
    default_project,
    mentioned,
    no_project,
)
from crewlet.features.work.tracker.conversations import ItemConversations
from crewlet.features.work.tracker.gate import UNFINISHED, StateGate
from crewlet.features.work.tracker.lookup import item_of, read_item
from crewlet.features.work.tracker.queries import (
    Changes,
    Filter,
    ItemHistory,
    ListItems,
    LoadOf,
    Show,
)
from crewlet.features.work.tracker.reads.questions import (
    CHANGES,
    HISTORY,
    LIST,
    LOAD,
    PROJECTS,
    SEARCH,
    SHOW,
)
from crewlet.features.work.tracker.results import (
    Detail,
    History,
    Listing,
    Load,
    Projects,
    ProjectSummary,
    ProjectView,
)
from crewlet.features.work.tracker.reviews import is_review
from crewlet.features.work.tracker.schema import STREAM, pack_position
from crewlet.features.work.tracker.writes import plan_checks
from crewlet.features.work.tracker.writes.commands import (
    ADD_COMMENT,
    CREATE,
    PURGE_ITEM,
    UPDATE,
    AddComment,
    CreateItem,
    UpdateItem,
)
from crewlet.features.work.tracker.writes.lineage import about_open_parts, for_new_item
from crewlet.framework.consent import consents_among
from crewlet.framework.domains.parts import LogAccess
from crewlet.framework.domains.seats import (
    handle_of,
    is_agent_or_program,
    is_person,
    known_handle,
    own_seat,
)
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.answers import Answer, Freshness, Written
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR, SEAT
from crewlet.storage.statelog.refusals import BadParams, LogRefusal
from crewlet.turns.context import runs_model
from crewlet.turns.contract.turn import state_of

STARTS_NO_TURN: Final = (
    "An item that you file for yourself does not wake you. Do it in this turn, or file its parts "
    "now: each wakes you on the item when it closes."
)
NO_WAKE_AT_CLOSING: Final = (
    "Its steps may wake you, but its closing will not, unless it is a part or a blocker of an item "
    "of yours. Promise no word of its end; people see that on the item."
)
WAITS_FOR_PLAN: Final = "It is a part of a plan, and begins only after a person's yes to that."


async def list_items(access: LogAccess, args: ListItems) -> Answer[Listing]:
    """List or search items. An unknown seat or project is an error only if nothing is found.

    So a seat that has left the company can be named for as long as it has items.
    """
    company = access.company
    by = access.by
    criteria = asdict(args)
    for flag, name in (("mine", "assignee"), ("asked_of_me", "asked_of")):
        if criteria.pop(flag):
            criteria[name] = own_seat(by)
        elif criteria[name]:
            criteria[name] = known_handle(company, criteria[name], by) or criteria[name]
    wanted = Filter(**criteria)
    answer = await access.read(SEARCH if wanted.text else LIST, wanted)
    if not answer.value.items and not wanted.after:
        for name in filter(None, (wanted.assignee, wanted.asked_of)):
            handle_of(company, name, by)
        if wanted.project:
            await _check_readable(access, wanted.project)
    return answer


async def show(access: LogAccess, args: Show) -> Answer[Detail]:
    return await access.read(SHOW, args)


async def history(access: LogAccess, args: ItemHistory) -> Answer[History]:
    return await access.read(HISTORY, args)


async def changes(access: LogAccess, args: Changes) -> Answer[History]:
    answer = await access.read(CHANGES, args)
    if args.project and not answer.value.changes and not args.since:
        await _check_readable(access, args.project)
    return answer


async def load(access: LogAccess, args: LoadOf) -> Answer[Load]:
    answer = await access.read(LOAD, args)
    if args.project and not answer.value.seats:
        await _check_readable(access, args.project)
    areas = access.company.projects.values()
    projects = [ProjectView(area.key, area.unit or None, area.lead or None) for area in areas]
    return replace(answer, value=replace(answer.value, projects=projects))


async def list_projects(access: LogAccess, args: Arguments) -> Answer[Projects]:
    """Return the projects of the company file, and those that have left it and had items."""
    answer = await access.read(PROJECTS, args)
    found = {one.key: one for one in answer.value.projects}
    for key, area in access.company.projects.items():
        counts = (found[key].open, found[key].closed) if key in found else (0, 0)
        found[key] = ProjectSummary(key, area.unit or None, area.lead or None, *counts)
    return replace(answer, value=Projects([found[key] for key in sorted(found)]))


async def create(access: LogAccess, args: Create) -> Written:
    """File an item. Without a project, it goes to its parent's or to the author's default one."""
    company = access.company
    by = access.by
    checked = CreateItem(**asdict(args))
    if args.project:
        check_project(company, args.project)
    elif not args.parent:
        checked.project = default_project(company, by)
        if not checked.project:
            raise no_project(company)
    checked.assignee = args.assignee and handle_of(company, args.assignee, by)
    checked.ask = args.ask and _addressee(access, args.ask)
    checked.followers = tuple(handle_of(company, name, by) for name in args.followers)
    checked.mentions = mentioned(company, (args.body, args.question))
    if checked.budget_usd is not None:
        await _check_may_budget(access)
    if gate := _gate_of(access):
        gate.check_new(checked.assignee or by.seat, checked.state)
    await plan_checks.check_new(access, checked)
    giver = await _automerge_giver(access, checked, checked.assignee or "")
    if access.turn is not None:
        checked.turns_plan = state_of(access.turn).plan
        # Store what this turn works on as the item's origin, because a person's objection there
        # must hold the new item's merge too.
        await consents_among(access.provided).before_filing(access.turn)
    written = await (await for_new_item(access, checked)).write(CREATE, checked)
    written = await _with_automerge(access, written, giver)
    await _take_if_free(access, args.parent)
    if written.result.get("waits_for_plan") and not checked.plan:
        written = _with_note(written, WAITS_FOR_PLAN)
    elif _is_model(access) and checked.state in UNFINISHED:
        written = _with_note(written, _note_about_wakes(checked, by.seat))
    return _note_written_item(access, written)


def _note_about_wakes(item: CreateItem, author: str) -> str:
    """Return a note for a model that may wrongly expect its new item to wake it, or ''."""
    if item.assignee == author:
        return "" if item.blocked_by else STARTS_NO_TURN
    return "" if item.parent else NO_WAKE_AT_CLOSING


async def update(access: LogAccess, args: Update) -> Written:
    """Change an item. A seat's change of state may first have to pass a check."""
    company = access.company
    by = access.by
    checked = UpdateItem(**asdict(args))
    if args.project is not UNSET:
        check_project(company, args.project)
    if args.assignee:
        checked.assignee = handle_of(company, args.assignee, by)
    if edit := args.followers:
        checked.followers = ListEdit(
            add=tuple(handle_of(company, name, by) for name in edit.add),
            remove=tuple(known_handle(company, name, by) or name for name in edit.remove),
            set=edit.set and tuple(handle_of(company, name, by) for name in edit.set),
        )
    checked.mentions = mentioned(company, (args.body or "", args.comment))
    if checked.budget_usd is not UNSET:
        await _check_may_budget(access)
    await plan_checks.check_change(access, checked)
    giver = await _automerge_giver(access, checked, checked.assignee or "", args.key)
    checked.turns_plan = state_of(access.turn).plan if access.turn else ""
    # As in `create`, store the origin of a turn's move, or of its change of another item.
    if access.turn is not None and (args.parent or item_of(access.turn) != args.key.upper()):
        await consents_among(access.provided).before_filing(access.turn)
    written = await _with_automerge(access, await _write_or_claim(access, checked), giver)
    await _take_if_free(access, args.parent or None)
    if written.result.get("waits_for_plan") and checked.plan is UNSET and not access.by.limited:
        written = _with_note(written, WAITS_FOR_PLAN if access.turn or args.parent else "")
    if args.state == "done" and access.turn is None:
        for gate in (one for one in access.provided if isinstance(one, StateGate)):
            # The change is made already, so a failure here must not fail the call.
            with suppress(LogRefusal, StoreUnavailable):
                written = _with_note(written, await gate.closed(args.key))
    if args.state == "dropped" and access.turn is None:
        with suppress(LogRefusal, StoreUnavailable):
            written = _with_note(written, await about_open_parts(access, args.key))
    return _note_written_item(access, written)


async def _take_if_free(access: LogAccess, parent: str | None) -> None:
    """Assign the item `parent` to the model that adds a part to it, if it has no assignee.

    Otherwise no seat would be woken when its parts have closed.
    """
    if parent and _is_model(access):
        # If this fails, the report lists the parent as unassigned once its parts have closed.
        with suppress(Rejected, BadParams, LogRefusal):
            take = UpdateItem(key=parent, take=True, by_model=True)
            await access.service.write(UPDATE, take, by=access.by)


def _is_model(access: LogAccess) -> bool:
    """Whether a model or an agent program makes this call, in a turn."""
    if (turn := access.turn) is None:
        return False
    return is_agent_or_program(access.company, turn.seat.handle, runs_model(turn))


def _gate_of(access: LogAccess) -> StateGate | None:
    """Return the gate that checks a seat's changes of state, such as to `done`.

    None if there is no gate, or if the call is not from a turn: people's changes are not checked.
    """
    gates = (one for one in access.provided if isinstance(one, StateGate))
    return None if access.turn is None else next(gates, None)


async def _write_or_claim(access: LogAccess, args: UpdateItem) -> Written:
    """Write an update, but keep back a new state that must first pass a check.

    When an agent sets its item to `done`, the gate may put that off, as when the item's branch must
    pass its check first. The other fields are then written now, and the state is handed to the
    gate.
    """
    if (gate := _gate_of(access)) is None or access.turn is None or args.state is UNSET:
        return await _write_update(access, args)
    claimed = args.state if await gate.is_claim(access.turn, args.key, args.state) else None
    # The comment is dropped too, because it would report a result that no check has seen.
    if claimed:
        mentions = mentioned(access.company, (args.body or "",))
        args = replace(args, state=UNSET, comment="", mentions=mentions)
    written = await _write_update(access, args)
    key = written.result.get("key", args.key)
    if args.state in UNFINISHED:
        await gate.moved_back(access.turn, key)
    note = await gate.claim(access.turn, key, claimed)  # `claimed` is None if no state is kept back
    return _with_note(written, note)


async def _write_update(access: LogAccess, args: UpdateItem) -> Written:
    if _is_model(access):
        return await access.write(UPDATE, replace(args, by_model=True))
    return await access.write(UPDATE, args)


async def comment(access: LogAccess, args: Comment) -> Written:
    checked = AddComment(**asdict(args), mentions=mentioned(access.company, (args.text,)))
    checked.ask = args.ask and _addressee(access, args.ask)
    await plan_checks.check_question(access, checked.key, checked.ask or "")
    giver = await _automerge_giver(access, checked, "", args.key)
    return await _with_automerge(access, await _write_comment(access, checked), giver)


async def _automerge_giver(
    access: LogAccess, args: CreateItem | UpdateItem | AddComment, assignee: str, key: str = ""
) -> Giver | None:
    """Return the approver who sets `automerge` with this write, or None if it is not set.

    This is called before the write, so that nothing is written if `automerge` is refused.
    """
    if not args.automerge:
        return None
    if access.caller is None or access.turn is not None:
        raise Rejected("people_only", "only an approver sets automerge")
    return await consents_among(access.provided).giver(access.caller, handle=assignee, key=key)


async def _with_automerge(access: LogAccess, written: Written, giver: Giver | None) -> Written:
    """Record the `automerge` of `giver` on the item, once the write is known to have succeeded."""
    if giver is None:
        return written
    if written.outcome not in ("applied", "unchanged"):
        return _with_note(written, "automerge is not set; run `crewlet automerge KEY`")
    position = (
        pack_position(written.position) if written.outcome == "applied" and written.position else 0
    )
    await consents_among(access.provided).automerge_item(written.result["key"], giver, position)
    return replace(written, result={**written.result, "automerge": giver.name})


async def _write_comment(access: LogAccess, checked: AddComment) -> Written:
    """Add a comment. If the question that it should answer stays open, say so in a note."""
    if await _is_reply(access, checked):
        return await access.write(ADD_COMMENT, replace(checked, replies=True))
    await _check_not_asked(access, checked)
    if person := await _protected_addressee(access, checked):
        plain = await access.write(ADD_COMMENT, replace(checked, answers=None, choice=""))
        note = f"added as a comment; the question stays open until {person} answers it"
        return _with_note(_note_written_item(access, plain), note)
    written = _note_written_item(access, await access.write(ADD_COMMENT, checked))
    if checked.answers and not checked.choice and (options := await _open_options(access, checked)):
        note = f"the question stays open until `choice` is one of: {', '.join(options)}"
        return _with_note(written, note)
    return written


def _with_note(written: Written, note: str) -> Written:
    return replace(written, result={**written.result, "note": note}) if note else written


async def _check_not_asked(access: LogAccess, args: AddComment) -> None:
    """Refuse a model's question if it has asked the same one, and that is still open."""
    if args.ask and _is_model(access):
        item = await _read_stale(access, Show(key=args.key))
        if item and item.has_open_question(access.by.seat, args.ask, args.text):
            why = f"you have asked {args.ask} this already; the answer will wake you"
            raise Rejected("invalid", why)


async def _protected_addressee(access: LogAccess, args: AddComment) -> str:
    """Return who was asked the open question that this seat may not answer for them, or ''.

    Only a question to a person, or a review asked of another seat, is protected like this.
    """
    if not args.answers or access.by.role != SEAT:
        return ""
    show = Show(key=args.key, comments=1, comments_before=args.answers + 1)
    for one in (await access.read(SHOW, show)).value.comments:
        if one.number == args.answers and not one.answered_in:
            is_anothers_review = is_review(one) and one.ask != access.by.seat
            return one.ask if is_anothers_review or is_person(access.company, one.ask) else ""
    return ""


async def _is_reply(access: LogAccess, args: AddComment) -> bool:
    """Whether this is a person's plain comment on an agent's item that mentions no one else.

    Such a comment answers the agent's open question, as a reply in a chat does.
    """
    by = access.by
    is_from_person_with_seat = by.role == OPERATOR and by.seat and not by.assistant
    if not is_from_person_with_seat or args.ask or args.answers:
        return False
    item = await _read_stale(access, Show(key=args.key, comments=1))
    assignee = item.assignee if item and item.assignee else ""
    return is_agent_or_program(access.company, assignee) and set(args.mentions) <= {assignee}


async def _open_options(access: LogAccess, args: Comment) -> tuple[str, ...]:
    """Return the choices of the question that the comment answers, if it is still open."""
    after = (args.answers or 0) + 1
    item = await _read_stale(access, Show(key=args.key, comments=1, comments_before=after))
    questions = [one for one in item.comments if not one.answered_in] if item else []
    return questions[0].options if questions else ()


async def _read_stale(access: LogAccess, args: Show) -> Detail | None:
    """Read an item without waiting for the newest state. Return None if it cannot be read.

    This serves checks beside a write, which must not fail because of them.
    """
    freshness = Freshness(level="stale", min_position=access.service.floors.of(STREAM))
    try:
        return (await access.service.read(SHOW, args, surface="rest", freshness=freshness)).value
    except LogRefusal, Rejected:
        return None


async def purge(access: LogAccess, args: Purge) -> Written:
    """Delete an item for good, with its attachments and the agents' conversations about it.

    The attachments go first, while the item still names them, so that an interrupted purge can be
    repeated.
    """
    if attachments := attachments_of(access):
        with suppress(Rejected):  # the write says why
            await attachments.purge(access, args)
    item = await read_item(access.service, args.key)
    gates = [one for one in access.provided if isinstance(one, StateGate)]
    if item is not None:
        for gate in gates:
            await gate.before_purge(item)
    try:
        written = await access.write(PURGE_ITEM, args)
    except Rejected as refusal:
        if refusal.details.get("purged"):  # an earlier purge may have been cut before its erasure
            await _erase_conversations(access, {args.key.upper()})
        raise
    if item is not None and written.outcome != "unknown":
        await _erase_conversations(access, set(item.all_keys))  # each key has had its own
        for gate in gates:
            await gate.purged(item.id)
    return written


async def _erase_conversations(access: LogAccess, keys: set[str]) -> None:
    for conversations in (one for one in access.provided if isinstance(one, ItemConversations)):
        for key in sorted(keys):
            await conversations.erase(key, access.by.name)


def _note_written_item(access: LogAccess, written: Written) -> Written:
    """Note in the turn's state that it has written to this item, and return `written`.

    A turn that no item woke is charged to the item that it wrote to, if there is only one.
    """
    if access.turn is not None and written.outcome == "applied":
        key = written.result["key"]
        item = WorkItem(backend=TRACKER, id=key, key=key, project=key.rpartition("-")[0])
        state_of(access.turn).written_to.add(item)
    return written


async def _check_may_budget(access: LogAccess) -> None:
    if access.by.role == SEAT:
        raise Rejected("people_only", "only a person sets the budget of an item")


async def _check_readable(access: LogAccess, key: str) -> None:
    """Refuse a project that is neither in the company file nor has ever had an item."""
    if key not in access.company.projects:
        recorded = (await access.read(PROJECTS, Arguments())).value.projects
        if all(one.key != key for one in recorded):
            check_project(access.company, key)


def _addressee(access: LogAccess, name: str) -> str:
    """Return the handle of the seat that a question is for. A seat may not ask itself."""
    handle = handle_of(access.company, name, access.by)
    # A script or an assistant acts in a person's name, and may have a question for that person.
    if handle == access.by.seat and access.by.role != OPERATOR:
        raise Rejected("invalid", f"{handle} is your own seat: ask a colleague")
    return handle
