"""Adds learning to a node: a seat's lessons, the records of its past turns, and reflection."""

from functools import partial

from crewlet.features.approvals.notify import Notifier
from crewlet.features.knowledge.learning import stats, verbs
from crewlet.features.knowledge.learning.auxiliary import Auxiliary
from crewlet.features.knowledge.learning.episodes import Episodes
from crewlet.features.knowledge.learning.erasure import MemoryEraser
from crewlet.features.knowledge.learning.in_turn import TurnLessons
from crewlet.features.knowledge.learning.lessons import Lessons, erase_memory
from crewlet.features.knowledge.learning.opening import Opening
from crewlet.features.knowledge.learning.reflection import Reflection
from crewlet.features.knowledge.learning.reminder import reminders
from crewlet.framework.feature import Host, Parts
from crewlet.turns.hooks import TurnHooks


async def setup(host: Host) -> Parts:
    lessons = Lessons(host)
    opening = Opening(host)
    auxiliary = Auxiliary(host)
    in_turn = TurnLessons(host, lessons)
    episodes = Episodes(host)
    subject = verbs.Subject(host, lessons)
    opening.parts.append(in_turn.part)
    hooks = TurnHooks(prepare=(in_turn.learn_from_people,))
    return Parts(
        verbs=verbs.VERBS.bound(subject) | stats.VERBS.bound(host),
        tools=(in_turn, episodes),
        reflectors=(Reflection(host, lessons, episodes, auxiliary),),
        chores=(reminders(host, lessons, host.use(Notifier)),),
        briefing=(opening.told,),
        hooks=hooks.only_for(lambda company, handle: handle in company.remembering),
        todo=(partial(verbs.waiting, subject),),
        holdings=(partial(_holdings, lessons),),
        erasers=(MemoryEraser(host, lessons, episodes),),
        retire=(partial(erase_memory, host.store),),
        provides=(lessons, opening, auxiliary, in_turn),
    )


async def _holdings(lessons: Lessons, handle: str) -> dict[str, int]:
    """Count the seat's active and proposed lessons."""
    rows = await lessons.of_seat(handle)
    return {"lesson": sum(1 for row in rows if row.active or row.proposal)}
