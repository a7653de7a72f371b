"""The verb `todo`: the questions and the failed work that wait for a person."""

from __future__ import annotations

from typing import Final

from actors.admin import Caller
from crewlet import topics
from crewlet.broker.queue.decode import conversation_identity
from crewlet.features.operation import Nothing, Rows, Verbs
from crewlet.features.todo import Todo
from crewlet.node import dead_letters
from crewlet.node.parts import NodeParts
from crewlet.turns.runs.state_machine import Run, RunState

FAILED_SHOWN: Final = 100

VERBS: Final = Verbs[NodeParts]()


@VERBS.add("todo", Nothing, route="GET /todo", about="What waits for a person", row=Todo)
async def todo(node: NodeParts, args: Nothing, caller: Caller) -> Rows:
    """Questions come first, the oldest first; then features' rows and the newest dead letters."""
    asking = (run for run in await node.runs.all() if run.state is RunState.ASKING)
    for row in sorted(map(_question, asking), key=lambda row: row.since):
        yield row
    for waiting in node.features.todo:
        for row in await waiting():
            yield row
    for letter in await node.broker.dead_letters(FAILED_SHOWN):
        event = dead_letters.event_of(letter)
        yield Todo(
            kind="failed",
            id=letter.id,
            handle=topics.handle_of(letter.mailbox.topic) or "",
            conversation="" if event is None else conversation_identity(event),
            since=letter.at,
            text=letter.reason,
            event_type="" if event is None else event.type,
        )


def _question(run: Run) -> Todo:
    request, question = run.request, run.question
    return Todo(
        kind="question" if request is None else request.kind,
        id=run.run_id,
        handle=run.handle,
        conversation=run.origin.conversation_identity,
        since=run.opened_at if question is None else question.at,
        text="" if question is None else question.text,
        turn_id=run.origin.turn_id,
        tool="" if request is None else request.tool,
        arguments="" if request is None else request.arguments,
        people=run.of,
    )
