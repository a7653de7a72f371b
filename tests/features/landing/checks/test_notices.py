"""What the notice of a request to merge shows of people's objections."""

from asyncio import sleep
from uuid import UUID

import pytest
from msgspec.structs import replace

from crewlet.features.approvals.notify import NotifyHook
from crewlet.features.approvals.wording import fitted, notice
from crewlet.features.landing.checks.lineage import reader
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.transitions import with_quoted_objections
from crewlet.features.landing.checks.recording.recorder import Recorder
from tests.features.landing.checks.exploration import finding
from tests.features.landing.checks.test_acts import BOB, GOAL, on_board
from tests.features.landing.checks.test_controller import controller_of, offer


@pytest.mark.certifies(3001)
def test_a_long_comment_pushes_no_short_one_out_of_a_notice():
    async def test(board):
        landing = await offer(board.team)
        await board.say(GOAL, "Round the prices. " * 200)
        await board.say(GOAL, "Do not merge before Friday", BOB)
        consent = await read_consent(board.host, landing, exact=True)
        passed = inputs.Passed(finding("passed", "1"), "ask", in_turn=True, consent=consent)
        landing = await controller_of(board.team).apply(landing, passed)
        run = await board.host.runs.get("dev", landing.request)
        assert "Do not merge before Friday" in notice(run, run.request, in_conversation=True)

    on_board(test, "ask")


@pytest.mark.certifies(4421)
@pytest.mark.parametrize(("sentences", "fits_hook"), [(50, True), (320, False)])
def test_a_notice_offers_the_yes_only_with_each_quotation_whole(monkeypatch, sentences, fits_hook):
    text = "Round the prices. " * sentences + "Do not merge before Friday"
    sent = []

    async def notify(self, company, payload):
        sent.append(fitted(payload["text"]))
        return []

    async def test(board):
        landing = await offer(board.team)
        await board.say(GOAL, text, BOB)
        consent = await read_consent(board.host, landing, exact=True)
        passed = inputs.Passed(finding("passed", "1"), "ask", in_turn=True, consent=consent)
        landing = await controller_of(board.team).apply(landing, passed)
        assert len(landing.act_shown_at) == 1
        run = await board.host.runs.get("dev", landing.request)
        for in_conversation in (True, False):
            assert text in notice(run, run.request, in_conversation=in_conversation)
        await sleep(5)
        short = sent[-1]
        assert (text in short, "crewlet approve" in short) == (fits_hook, fits_hook)
        assert ("crewlet review" in short) != fits_hook

    monkeypatch.setattr(NotifyHook, "_notify", notify)
    on_board(test, "ask")


@pytest.mark.certifies(4421)
def test_each_quoted_objection_has_its_text_although_a_repeated_one_makes_room(monkeypatch):
    async def with_text(host, landing, act):
        return replace(act, text=f"said at {act.at}")

    async def test(board):
        landing = await offer(board.team)
        for second in range(30):
            await sleep(1)
            act = Act(effect="words", by="bob", at=board.host.clock.now(), operation="mention")
            for copy in range(2 if second == 29 else 1):
                said = replace(act, event_id=str(UUID(int=2 * second + copy)))
                await board.host.find(Recorder).record_on_item(landing.items[0].id, said)
        consent = await read_consent(board.host, landing, exact=True)
        quoted = with_quoted_objections(landing, consent.objections).quoted_objections
        assert [one.text for one in quoted] == [f"said at {one.at}" for one in quoted]
        assert len(quoted) == len(consent.objections) == 30

    monkeypatch.setattr(reader, "_with_text", with_text)
    on_board(test, "ask")
