"""Decides when a person is asked about a plan, and which answer becomes its text. No I/O."""

from collections.abc import Set

from crewlet.company import Company
from crewlet.features.approvals.approvals import run_id_of
from crewlet.features.work.tracker import plans
from crewlet.features.work.tracker.fields import MAX_TEXT_BYTES
from crewlet.features.work.tracker.reads.plans import WaitingPlan
from crewlet.framework.domains.seats import is_agent, is_person


def request_id(plan: WaitingPlan) -> str:
    """Return the id of the request for the plan as it is now. Each change gives another."""
    return run_id_of("approval", plan.id, str(plan.position), *(one.key for one in plan.items))


def asker_of(plan: WaitingPlan, company: Company) -> str:
    """Return the agent in whose name its approvers are asked, or '' if the plan has none."""
    seats = (plan.assignee, plan.stage.by, *(one.assignee for one in plan.items))
    return next((one for one in seats if is_agent(company, one)), "")


def is_due(plan: WaitingPlan, company: Company, running: Set[str]) -> bool:
    """Whether a person must be asked now. `running` has the ids of this node's turns.

    A turn that has changed the plan may file more, so the request waits for its end.
    """
    if not running.isdisjoint(plan.changing_turns):
        return False
    # No agent writes the plan of a person's item, so its parts are the whole plan.
    is_unanswered = plan.stage.name == plans.ASKED or plan.position > plan.stage.position
    is_persons = is_person(company, plan.assignee) and len(plan.items) > 1 and is_unanswered
    return plan.state == "proposed" or is_persons


def text_after(plan: WaitingPlan, turn_text: str, turn_id: str, *, is_planner: bool) -> str | None:
    """Return the plan's text after a turn that wrote `turn_text`. None if it proposes nothing.

    `is_planner`: the turn was the assignee's, on the goal itself. If it has changed no part, it may
    only have replied to a comment. So its text is added to the existing plan, and does not replace
    it.
    """
    has_changed = turn_id in plan.changing_turns
    if plan.has_begun:
        return turn_text if has_changed or (is_planner and plan.state == "drafting") else None
    if not is_planner:
        return None
    if plan.stage.name != plans.PROPOSED:
        return turn_text if turn_text or plan.changing_turns else None
    if plan.changing_turns:
        return turn_text or plan.text
    if turn_text in plan.text:
        return None
    both = f"{plan.text}\n\n{turn_text}".lstrip()
    return both if len(both.encode()) <= MAX_TEXT_BYTES else turn_text
