"""Reminds people of the agents' questions on tracker items that they have not answered."""

from datetime import datetime
from typing import Final

from crewlet.features.approvals.notify import Notifier
from crewlet.features.approvals.reminders import wait_after
from crewlet.features.landing.stalls import questions, survey
from crewlet.features.work.tracker.reads.progress import OpenItem
from crewlet.features.work.tracker.results import OpenQuestion
from crewlet.framework.feature import Host
from crewlet.framework.todo import command_of

MAX_AT_ONCE: Final = 5
"""The most reminders in one round, so that a slow `notify` delays no alarm for long."""

type Reminded = dict[str, tuple[int, datetime]]
"""For each open question with a reminder: the count of its notices, and the time of the last."""


async def remind(host: Host, before: Reminded) -> Reminded:
    """Send the reminders that are due, and return the new state in place of `before`.

    A reminder counts as sent if it has reached anybody. Raises one of `survey.UNREADABLE`, but only
    before it sends any.
    """
    if not (remind_s := host.company().approvals.remind_s):
        return before
    now = host.clock.now()
    after: Reminded = {}
    due = []
    for open_item in (await survey.open_items(host)).items:
        for question in questions.for_people(open_item, host.company()):
            key = f"{open_item.id} {question.comment}"
            asked = open_item.asking(question.comment)
            notices, at = before.get(key, (1, asked.at if asked else now))
            if key in before:
                after[key] = before[key]
            if at + wait_after(notices, remind_s) <= now:
                due.append((key, open_item, question, notices))
    for key, open_item, question, notices in due[:MAX_AT_ONCE]:
        errors = await host.use(Notifier).question(
            question.by, open_item.item.key, [question.ask], _text(open_item, question), notices
        )
        if not all(errors):  # an empty error means that a notice was delivered
            after[key] = (notices + 1, now)
    return after


def _text(open_item: OpenItem, question: OpenQuestion) -> str:
    item = open_item.item
    text, options = open_item.questions[question.comment]
    lines = [f"Reminder: {question.by} asks {question.ask} on {item.key}: {item.title}", text]
    if options:
        lines.append(f"Options: {' | '.join(options)}")
    return "\n".join([*lines, f"`{command_of('question', item.key)}`"])
