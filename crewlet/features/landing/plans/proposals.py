"""Stores the answer of a turn that has planned as the text of its plan."""

from contextlib import suppress

from crewlet.common.redaction import redacted_for_storage
from crewlet.errors import StoreUnavailable
from crewlet.features.approvals.wording import fitted
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.plans import rules
from crewlet.features.landing.plans.requests import waiting_plans
from crewlet.features.outbound.ask_receipts import without_receipts
from crewlet.features.work.tracker.fields import MAX_TEXT_BYTES
from crewlet.features.work.tracker.queries import Show
from crewlet.features.work.tracker.reads.questions import SHOW
from crewlet.features.work.tracker.results import Detail
from crewlet.features.work.tracker.writes.commands import PROPOSE_PLAN, ProposePlan
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.turns.context import conversation_in
from crewlet.turns.contract.turn import Ack
from crewlet.turns.ending import Ending

_CUT = "\n[This is cut; the item has all.]\n"


async def propose(host: Host, ending: Ending) -> None:
    """Propose the turn's plan, unless it has failed or still waits for an answer.

    A repeat after a crash changes nothing. Raises LogRefusal and StoreUnavailable.
    """
    turn, seat = ending.turn, ending.turn.seat.handle
    if not isinstance(ending.outcome, Ack) or ending.goes_on:
        return
    plan = next((x for x in await waiting_plans(host) if x.id == ending.state.plan), None)
    if plan is None:
        return
    with suppress(Rejected):  # it was purged, or accepted meanwhile
        goal = (await host.state_logs.read(SHOW, Show(key=plan.key), surface="seat")).value
        is_on_goal = conversation_in(turn) in (f"{TRACKER}:{key}" for key in goal.all_keys)
        is_planner = is_on_goal and plan.assignee in ("", seat)
        if is_planner and await _has_asked(host, goal, seat, turn.turn_id, conversation_in(turn)):
            return
        turn_text = _turn_text(goal, seat, turn.turn_id, ending.outcome.answer or "")
        text = rules.text_after(plan, turn_text, turn.turn_id, is_planner=is_planner)
        if text is not None:
            by = Author(name=seat, role=SYSTEM, seat=seat, turn=turn.turn_id)
            proposal = ProposePlan(key=plan.key, text=text)
            if (await host.state_logs.write(PROPOSE_PLAN, proposal, by=by)).outcome == "unknown":
                raise StoreUnavailable(f"the broker did not confirm the plan of {plan.key}")


async def _has_asked(host: Host, goal: Detail, seat: str, turn_id: str, conversation: str) -> bool:
    """Whether the seat waits for the answer to a question, which will start a further turn."""
    own = (one for one in goal.comments if (one.by, one.turn) == (seat, turn_id))
    if any(one.ask and not one.answered_in for one in own):
        return True
    channels = (one.channel for one in await ChannelStore(host.store).all())
    return any((x.asker, x.asked_in) == (seat, conversation) for x in channels if x.state == "open")


def _turn_text(goal: Detail, seat: str, turn_id: str, answer: str) -> str:
    """Return the turn's answer, after its comments on the goal: a model may put its plan there."""
    answer = redacted_for_storage(without_receipts(answer)).replace("\0", "").strip()
    own = (x.text for x in goal.comments if (x.by, x.turn) == (seat, turn_id) and not x.ask)
    comments = [one for one in own if not answer or not (one.endswith(answer) or one in answer)]
    return fitted("\n\n".join([*comments, answer]).strip(), MAX_TEXT_BYTES, _CUT)
