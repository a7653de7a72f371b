"""Compaction of long turns, against a model that refuses what a real one would."""

import asyncio
import json

import pytest

from crewlet.agents.conversation.compaction import NO_SUMMARY, REMOVED, SUMMARISE, transcript
from crewlet.events import types
from crewlet.turn import Ack, Nak
from tests.agents.handlers.model_server import calls, raw, status, text
from tests.agents.loop.rig import Rig, costing, events

pytestmark = [pytest.mark.slow, pytest.mark.certifies(333)]

TOO_LONG = raw({"error": {"message": "too many", "code": "context_length_exceeded"}}, 400)


class Model:
    """Writes a comment, reads `rounds` times and replies. Four bytes make a token."""

    def __init__(self, rounds: int, arguments: dict, context: int, summary=None) -> None:
        self.script = [calls(("comment", {"text": "my first words"}))]
        self.script += [calls(("look", {"n": n, **arguments})) for n in range(rounds)]
        self.context, self.summary = context, summary or [text("we looked around")]
        self.refused = self.summaries = 0

    def __call__(self, request):
        tokens = len(json.dumps(request, separators=(",", ":"))) // 4
        if tokens > self.context:
            self.refused += 1
            return TOO_LONG
        if request["messages"][0]["content"] == SUMMARISE:
            self.summaries += 1
            found = self.summary.pop(0) if len(self.summary) > 1 else self.summary[0]
            return costing(found, tokens) if found.status_code == 200 else found
        waiting = []
        for message in request["messages"]:
            if message["role"] == "tool":
                waiting.remove(message["tool_call_id"])
            else:
                assert not waiting, "a call was parted from its result"
                waiting = [call["id"] for call in message.get("tool_calls", ())]
        return costing(self.script.pop(0) if self.script else text("done"), tokens)


def test_old_results_become_one_line_and_the_last_four_rounds_stay(monkeypatch) -> None:
    model = Model(12, {"size": 4000}, 12_000)
    rig = Rig(monkeypatch, model, context=12_000)
    assert rig.run() == Ack("done")
    assert (model.refused, model.summaries) == (0, 0)
    first = next(one for one in rig.models.seen if REMOVED in json.dumps(one))
    results = [one["content"] for one in first["messages"] if one["role"] == "tool"]
    assert [len(one) > 4000 for one in results[1:]] == [False] * (len(results) - 5) + [True] * 4


def test_a_summary_keeps_the_mail_the_notes_and_the_writes(monkeypatch) -> None:
    model = Model(30, {"query": "q" * 2000}, 10_000)
    rig = Rig(monkeypatch, model, context=10_000)

    async def then(node) -> None:
        await asyncio.sleep(1.5)
        await node.one("seat.tell", handle="dev", text="use main")
        await asyncio.sleep(60)
        spent = await events(node, types.AUXILIARY_SPEND)
        assert [one["purpose"] for one in spent] == ["compact"] * model.summaries

    assert rig.run(then, text="fix the build") == Ack("done")
    assert model.refused == 0 and 2 <= model.summaries <= 3
    for kept in ("we looked around", "fix the build", "use main", '"my first words"}: succeeded'):
        assert rig.read().count(kept) == 1, kept


@pytest.mark.parametrize("arguments", [{"size": 7000}, {"query": "q" * 7000}])
def test_a_context_smaller_than_stated_is_learned_from_the_refusal(monkeypatch, arguments) -> None:
    model = Model(6, arguments, 5000)
    rig = Rig(monkeypatch, model)
    assert rig.run() == Ack("done") and model.refused
    assert rig.names == ["comment"] + ["look"] * 6


def test_mail_beyond_the_context_is_a_dead_letter_after_one_request(monkeypatch) -> None:
    rig = Rig(monkeypatch, Model(0, {}, 2000))
    outcome = rig.run(text="x" * 20_000)
    assert isinstance(outcome, Nak) and not outcome.retry and len(rig.models.seen) == 1


@pytest.mark.parametrize(("code", "kept"), [(503, "we looked around"), (400, NO_SUMMARY)])
def test_a_summary_waits_for_an_outage_and_is_skipped_if_refused(monkeypatch, code, kept) -> None:
    model = Model(16, {"query": "q" * 2000}, 10_000, [status(code, "no"), text("we looked around")])
    rig = Rig(monkeypatch, model, context=10_000)
    assert rig.run() == Ack("done")
    assert kept in rig.read() and "my first words" in rig.read()


def test_a_transcript_cuts_the_longest_messages_first() -> None:
    messages = [{"role": "tool", "content": "é" * n} for n in (5, 9000, 20, 5000)]
    lines = transcript(messages, 1000).splitlines()
    assert sum(len(line.encode()) for line in lines) in range(990, 1001)
    assert (lines[0].count("é"), lines[2].count("é")) == (5, 20)
