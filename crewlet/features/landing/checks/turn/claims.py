"""Takes an agent's `done` or `review` on an item only as a claim that its work is finished.

The item keeps its state. The node sets the claimed one once the work has passed its check, so that
no agent can close an item with failing work.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from crewlet.agents.calls.session import agent_session
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.turn_workspace import open_workspace
from crewlet.company import Company
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.runner import quoted_command
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.inputs import MovedBackInTurn, Stale
from crewlet.features.landing.checks.machine.landing import Move
from crewlet.features.landing.checks.machine.verdict import NO_ITEM, CheckNote
from crewlet.features.landing.checks.merging.by_hand import is_merged_or_deleted
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.people.items import CLOSED, assigner_of, is_work_of, may_reopen
from crewlet.features.landing.checks.people.views import work_of
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.gate import StateGate
from crewlet.features.work.tracker.lookup import item_of, read_item
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.context import fence_of
from crewlet.turns.contract.turn import Turn

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail

FINISHED: Final = ("review", "done")

WITHOUT_CHANGE: Final = " If no file has changed and no part is done, a person must accept it."


class ClaimGate(StateGate):
    """Implements the tracker's `StateGate`, which describes the methods."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def check_new(self, assignee: str, state: str) -> None:
        if state in FINISHED and assignee in _checked_workspaces(self._host.company()):
            raise _refusal("an item", state, assignee, "file it as todo or doing")

    async def is_claim(self, turn: Turn, key: str, state: str) -> bool:
        company = self._host.company()
        if state not in FINISHED or not (checked := _checked_workspaces(company)):
            return False
        item = await read_item(self._host.state_logs, key)
        if item is None:
            return False
        handle = turn.seat.handle
        merges = handle in checked and checked[handle].merges
        if merges and item_of(turn) == item.key and may_reopen(item, handle):
            return True  # the node has closed the item, and new work on it reopens it
        if item.state == state == "done":
            return False
        work = [one for one in await work_of(self._host, item) if one.is_unmerged]
        if state == "done" and item.assignee == handle and self._host.is_agent_or_program(handle):
            work = await self._without_merged_by_hand(item, handle, work)
            _refuse_over_colleagues(item.key, handle, work)
        is_own = handle in checked and is_work_of(item, handle)
        if is_own and not self._may_be_on_another_branch(turn, item, work):
            return True
        # This is no claim. So it is refused if it would finish the item without a due check.
        for author in _authors(item, work, company):
            if author in checked and (item.state != "review" or checked[author].merges):
                way = "reopen it first" if item.state in CLOSED else "comment on it instead"
                raise _refusal(item.key, state, author, way)
        return False

    async def _without_merged_by_hand(
        self, item: Detail, handle: str, work: list[Work]
    ) -> list[Work]:
        """Leave out the colleagues' branches that a person has merged or deleted with git."""
        theirs = [one.branch for one in work if _is_colleagues_passed_work(one, handle)]
        for landing in await LandingStore(self._host.store).of_item(item.id) if theirs else ():
            if landing.branch in theirs and await is_merged_or_deleted(self._host, landing):
                work = [one for one in work if one.branch != landing.branch]
        return work

    async def moved_back(self, turn: Turn, key: str) -> None:
        """Note the agent's move on each of its branches for the item, not only on this turn's."""
        handle = turn.seat.handle
        controllers = self._host.find(LandingControllers)
        if controllers is None or handle not in _checked_workspaces(self._host.company()):
            return
        controller = controllers.of(handle, fence_of(turn))
        item = await read_item(self._host.state_logs, key, stale=True)
        move = Move(
            key, handle, self._host.clock.now(), turn_key_of((await agent_session(turn)).log)
        )
        for landing in await controller.store.of_item(item.id) if item else []:
            # A closed pull request can be reopened.
            may_go_on = landing.is_open or landing.pull is not None
            if landing.seat == handle and may_go_on and landing.is_stopped_by_move_of(key):
                with suppress(Stale):  # a new assignee has taken the landing
                    await controller.apply(landing, MovedBackInTurn(move))

    async def closed(self, key: str) -> str:
        item = await read_item(self._host.state_logs, key, stale=True)
        work = await work_of(self._host, item) if item else []
        left = [one.branch for one in work if one.merges and one.is_unmerged]
        return sentences.closed_unmerged(key, left) if left else ""

    async def before_purge(self, item: Detail) -> None:
        from crewlet.features.landing.checks.lineage.purge import keep_objections  # slow to import

        await keep_objections(self._host, item.id, item.key)

    async def purged(self, item_id: str) -> None:
        await LandingStore(self._host.store).purge(item_id)

    def _may_be_on_another_branch(self, turn: Turn, item: Detail, work: Sequence[Work]) -> bool:
        """Whether the seat's work on the item may be on another branch than this turn's.

        That is so if a turn on the item is running now, or if the item has unmerged work elsewhere.
        """
        if item_of(turn) == item.key:
            return False
        if any(
            one.conversation == f"{TRACKER}:{item.key}" for one in self._host.turns.all_running()
        ):
            return True
        workspace = open_workspace(turn)
        return any(workspace is None or one.branch != workspace.branch for one in work)

    async def claim(self, turn: Turn, key: str, state: str | None) -> str:
        if (spec := _checked_workspaces(self._host.company()).get(turn.seat.handle)) is None:
            return ""
        await record_claim(self._host, turn, key, state)
        if state is None:
            return ""
        may_need_person = spec.merge != "off" and state == "done"
        return (
            f"Noted: {key} moves on once you have answered and your work has passed "
            f"{quoted_command(spec.check)}. Push what is not pushed yet before you answer, "
            "or this call lapses. "
            "Give the result as your answer, because this call posts no comment."
        ) + (WITHOUT_CHANGE if may_need_person else "")


def turn_key_of(log: ConversationLog) -> str:
    """Return a key of the running turn, equal in all its attempts."""
    return f"{log.id}:{log.start}"


async def record_claim(host: Host, turn: Turn, key: str, state: str | None) -> None:
    """Keep a claim for the turn's next answer, or with None take it back."""
    # Imported here, so that loading this module does not load the tracker.
    from crewlet.features.landing.checks.turn.reading import reading_progress

    log = (await agent_session(turn)).log
    note = CheckNote.of(log)
    if state is None:
        if note.claims.pop(key, None):
            note.set_back.add(key)  # unlike `taken_back`, only items that this turn had claimed
        note.progress_at_claim.pop(key, None)
        note.taken_back.add(key)
    else:
        note.claims[key] = state
        note.progress_at_claim[key] = await reading_progress(host, turn, log, key)
        note.taken_back.discard(NO_ITEM)  # the key of a claim outside the tracker
        note.is_answered = False
    await log.write(note.row())


def _checked_workspaces(company: Company) -> Mapping[str, WorkspaceSpec]:
    """Return the workspaces of the seats whose work is checked, by handle."""
    specs = company.workspaces.items()
    return {handle: one for handle, one in specs if one.check and has_checkout(company, handle)}


def has_checkout(company: Company, handle: str) -> bool:
    """Whether the seat's turns get a git checkout. A model without workspace tools gets none."""
    spec = company.workspaces.get(handle)
    seat = company.seat(handle)
    if spec is None or seat is None or not spec.repo:
        return False
    handler = company.handler_of(seat)
    if handler is not None and (handler.agent or handler.program):
        return spec.tools != "none"
    return handler is None or not handler.openai


def can_fix_failures(company: Company, handle: str) -> bool:
    """Whether the seat's handler can read a failure, as a model or a program does."""
    seat = company.seat(handle)
    handler = None if seat is None else company.handler_of(seat)
    return handler is not None and bool(handler.agent or handler.program)


def _authors(item: Detail, work: Sequence[Work], company: Company) -> list[str]:
    """Return the seats whose check the item must pass before it is finished.

    That is its assignee. If an agent has reassigned the item, or it has no assignee, it is also
    each seat with unmerged work on it. So an agent cannot escape the check by passing the item on.
    """
    assigner = company.seat(assigner_of(item))
    is_by_agent = not item.assignee or (assigner is not None and assigner.is_agent)
    return [item.assignee or "", *(one.seat for one in work if is_by_agent)]


def _is_colleagues_passed_work(work: Work, handle: str) -> bool:
    """Whether this is another seat's work that has passed its check and could be merged."""
    return work.seat != handle and work.merges and work.verdict == "passed"


def _refuse_over_colleagues(key: str, handle: str, work: Sequence[Work]) -> None:
    """Refuse `done` while a colleague's passed work on the item is unmerged.

    Only the assignee's branch would be merged, and the colleague's would be left behind.
    """
    for one in work:
        if _is_colleagues_passed_work(one, handle):
            why = f"{key} has passed work of {one.seat} on {one.branch}, which is not merged"
            # A new assignee would go on with this seat's branch, if there is one.
            way = f"if you have pushed nothing, assign it to {one.seat}; else set it to review"
            raise Rejected("unchecked", f"{why}; {way}")


def _refusal(name: str, state: str, author: str, way: str) -> Rejected:
    """Return the refusal of a state that only a check may set. `way` says what to do instead."""
    rule = f"{name} becomes {state} only through the check of {author}'s work on it"
    return Rejected("unchecked", f"{rule}; {way}")
