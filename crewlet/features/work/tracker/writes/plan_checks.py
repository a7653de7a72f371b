"""Refuses a write that a plan forbids because of who makes it, or of the seat that it names.

A person can ask for a plan on an item (`--plan`). The assignee then only proposes the work, in
turns with limited tools (`Author.limited`), and it begins once a person has accepted the proposal.

These checks need the company, which the tracker's commands do not have. Each raises Rejected.
"""

from contextlib import suppress

from msgspec import UNSET

from crewlet.features.work.tracker.gate import PlanGate
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.plans import PlanStatus
from crewlet.features.work.tracker.writes.commands import CreateItem, UpdateItem
from crewlet.features.work.tracker.writes.plans import check_not_finished
from crewlet.framework.domains.parts import LogAccess
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import LogRefusal


async def check_new(access: LogAccess, args: CreateItem) -> None:
    if args.plan:
        if args.state in ("done", "dropped"):
            raise Rejected("closed", f"an item that is {args.state} needs no plan")
        _check_can_plan(access, args.assignee or "", "give it to an `agent` or a `program`")
    if args.plan or access.by.limited:
        _check_can_plan(access, args.ask or "", "ask another")


async def check_change(access: LogAccess, args: UpdateItem) -> None:
    """Refuse a change of the plan flag, the assignee or the state that the item's plan forbids.

    Only the assignee of the plan's own item must be able to plan. A child item may go to any seat,
    because that seat gets no turn for it until the plan is accepted.
    """
    if args.plan is not UNSET:
        await _check_plan_flag(access, args)
    elif args.assignee and _why_cannot_plan(access, args.assignee):
        item = await read_item(access.service, args.key)
        if item and item.plan and item.plan.waits and item.plan.of == item.key:
            _check_can_plan(access, args.assignee, "give it to an `agent` or a `program`")
    # If the seat's work is checked, `review` or `done` only starts that check, and the tracker's
    # command never sees this state. So it must be refused here.
    if access.turn and args.state in ("review", "done") and await _waiting_plan(access, args.key):
        check_not_finished(args.key, args.state, access.by)


async def check_question(access: LogAccess, key: str, asked: str) -> None:
    if _why_cannot_plan(access, asked) and await _waiting_plan(access, key):
        _check_can_plan(access, asked, "ask another")


async def _check_plan_flag(access: LogAccess, args: UpdateItem) -> None:
    if (item := await read_item(access.service, args.key)) is None:
        return  # the write itself reports the unknown item
    if args.plan:
        seat = item.assignee if args.assignee is UNSET else args.assignee
        _check_can_plan(access, seat or "", "give it to an `agent` or a `program`")
    elif item.plan:
        goal = await read_item(access.service, item.plan.of) or item
        gate, caller = _gate_of(access), access.caller
        if not (gate and caller and await gate.may_accept(caller, goal.assignee or "")):
            raise Rejected("people_only", f"only an approver lets {item.key} begin without a plan")


async def _waiting_plan(access: LogAccess, key: str) -> PlanStatus | None:
    with suppress(LogRefusal):  # the write fails too, or the turn's start and the merge refuse it
        item = await read_item(access.service, key, stale=True)
        return item.plan if item and item.plan and item.plan.waits else None
    return None


def _gate_of(access: LogAccess) -> PlanGate | None:
    return next((one for one in access.provided if isinstance(one, PlanGate)), None)


def _why_cannot_plan(access: LogAccess, handle: str) -> str:
    return gate.why_unfit(handle) if handle and (gate := _gate_of(access)) else ""


def _check_can_plan(access: LogAccess, handle: str, advice: str) -> None:
    if why := _why_cannot_plan(access, handle):
        raise Rejected("cannot_plan", f"{why}; {advice}")
