"""Works out where work came from if no `Origin` is stored for it.

None is stored while no seat of the company merges, and the sweep erases those of closed work. The
origin is then derived from the tracker or from a colleague's question. If it cannot be, a person
decides.
"""

from crewlet.features.landing.checks.lineage.questions import questions_behind
from crewlet.features.landing.checks.storage.acts import Origin
from crewlet.features.work.tracker.reads.ancestry import TracedItem
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.turns.context import log_of_event


def filer_of(item: TracedItem) -> Origin | None:
    """Return the origin of `item`: the other item on which a turn was working when it filed it.

    Return None if there is none. The tracker does not record a turn's chat.
    """
    if not item.filed_on:
        return None
    conversation = f"{TRACKER}:{item.filed_on}"
    return Origin(seat=item.filing.by, conversation=conversation, at=item.filing.at)


async def asker_of(host: Host, task: str) -> Origin | None:
    """Return where the question behind a colleague's `task` came from, or None if that is lost.

    `task` names the conversation in which the colleague works on the question. The asker may have
    been asked in turn, so the chain is followed back to an item, or to a task outside any
    conversation.
    """
    async for question in questions_behind(host, task):
        if question.asked_in.startswith(f"{TRACKER}:"):
            return Origin(
                seat=question.asker, conversation=question.asked_in, at=question.opened_at
            )
        is_first_question_of_task = not question.asked_in and len(question.chain) == 1
        if is_first_question_of_task:
            conversation = log_of_event(question.work_key)
            return Origin(seat=question.asker, conversation=conversation, at=question.opened_at)
    return None
