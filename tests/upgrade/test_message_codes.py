"""The messages that the last release knew by their text get the metadata that decides today."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from crewlet import Node
from crewlet.agents.conversation.log_store import encoded
from crewlet.agents.conversation.memory.history import Metadata, metadata_of, user_message
from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.rows import Replaced, Said, Start, TurnSummary
from crewlet.agents.conversation.transcripts.search import log_keys, stored_spans
from crewlet.agents.conversation.transcripts.span import Span, raw
from crewlet.agents.models.scripted import ScriptedModel, standing_in
from crewlet.agents.prompt import LAST_ANSWER
from crewlet.agents.upgrade import with_metadata
from crewlet.broker.coordination.plain_archive import archive_of
from tests.upgrade.samples import message_codes

pytestmark = pytest.mark.certifies(4340)

NOW = datetime(2026, 1, 9, tzinfo=UTC)


async def metadata_in(node):
    """The metadata of the last turn's messages, by seat and conversation."""
    store, found = archive_of(node.broker.store), {}
    for key in await log_keys(store):
        spans = [span async for span in stored_spans(store, key)]
        state = LogState()
        rows = {position: row for span in spans for position, row in span.decoded()}
        for position in sorted(rows):
            state.apply(position, rows[position])
        found[key.partition(".")[0], spans[0].conversation] = [*map(metadata_of, state.messages)]
    return found


@pytest.mark.real
def test_a_turn_of_the_last_release_goes_on_and_its_logs_have_the_codes(tmp_path):
    data = message_codes.write(tmp_path, None)
    company = tmp_path / "company.yaml"
    model = ScriptedModel("It is open.")

    async def main():
        with standing_in(model):
            async with Node(company, data=data, web=False) as node:
                assert await node.answer("lead", "open") == "It is open."
                return await metadata_in(node)

    found = asyncio.run(main())
    assert model.requests[0].text.count(LAST_ANSWER) == 1

    def codes(conversation, handle="lead"):
        return [(one.code, one.failed) for one in found[handle, f"chat:{conversation}"] if one.code]

    assert codes("open") == [
        ("unreadable_call", False),
        ("question_result", True),
        ("last_answer", False),
    ]
    assert codes("long") == [("were_answered", False)]
    assert codes("asked") == [("question_result", False)]
    assert codes("tools", "qa") == [("description", False)]
    results = [(one.masked, one.interrupted) for one in found["qa", "chat:tools"]]
    assert [one for one in results if any(one)] == [(True, False), (False, True)]


def span_of(*rows):
    return Span(conversation="c", log_id="l", first=1, rows=raw(rows))


@pytest.mark.certifies(1903)
def test_a_summary_without_a_date_gets_that_of_the_oldest_turn_and_is_a_gap():
    oldest = NOW - timedelta(days=2)
    earlier = TurnSummary(at=oldest, event_ids=(), received="", writes=(), answer="")
    summary = Replaced(count=1, messages=(user_message("They talked", Metadata(kind="summary")),))
    span = span_of(encoded(Start(at=NOW, earlier=(earlier,))), encoded(summary))
    converted = with_metadata(span, NOW)
    (message,) = converted.decoded()[1][1].messages
    assert metadata_of(message) == Metadata(kind="summary", said_at=oldest, cut=True)
    assert with_metadata(converted, NOW) == converted


def test_a_strangers_copy_of_a_hint_and_an_unreadable_row_stay_as_they_are():
    copy = Said(message={"role": "user", "content": LAST_ANSWER})
    span = span_of(encoded(copy), b"[]", b'{"row": "message", "message": 7}', b"{")
    assert with_metadata(span, NOW) == span
