"""Episodes, signals and reflection: what is asked, how often, and what becomes of the answer."""

import asyncio
import json

import pytest

from crewlet import topics
from crewlet.events import Event, Trace
from crewlet.events.bodies import TurnCompleted
from crewlet.features.approvals.notify import Notifier
from crewlet.features.knowledge.learning import episodes
from crewlet.turn import Turn
from tests.doubles import Answer, Failure

from .school import COMPANY, REFLECTING, REVIEWED, attend, calls, remember, text_of

pytestmark = pytest.mark.certifies(160)

CORRECTION = "No, crashes always get the label kind/bug."
FAILS = calls(("fetch", {"fail": True, "result": "no such branch: master"}))


def lesson(key="crash", text="Label crashes kind/bug.", quote="always get the label", **more):
    return json.dumps({"lesson": {"key": key, "text": text, "quote": quote, **more}})


async def correct(school, answer, words=CORRECTION, issue=7):
    school.small.script = [answer]
    await school.say("@octo-dev label it", by="stranger", issue=issue)
    await school.say(f"@octo-dev {words}", issue=issue)


def test_a_correction_becomes_a_lesson_and_its_request_has_no_word_of_the_stranger():
    async def test(school):
        school.small.script = [f"```json\n{lesson()}\n```"]
        reads = calls(("fetch", {"result": "STRANGE result"}), ("STRANGE_tool", {}))
        about = {"issue": 7, "opener": "stranger", "title": "STRANGE title"}
        await school.say("@octo-dev STRANGE words", by="stranger", **about)
        await school.say(f"> STRANGE words\n\n@octo-dev {CORRECTION}", reads, "STRANGE", **about)
        (request,) = school.small.seen
        assert CORRECTION in text_of(request) and "STRANGE" not in json.dumps(request.body)
        assert "fetch" in text_of(request) and not request.tools
        assert request.body["max_completion_tokens"] == 400
        assert "Label crashes kind/bug." in await school.prompt()
        (row,) = await school.ask("lesson.ls")
        (spend,) = await school.bodies("auxiliary_spend")
        assert (spend["purpose"], spend["turn_id"]) == ("reflection", row["turn_id"])
        assert row["quote"] == "always get the label"
        signals = [one["signals"] for one in await school.bodies("episode_written")]
        assert signals == [[], ["correction"], []]
        assert await school.values("persist_decider_completed", "decision") == ["active"]
        assert await school.values("reflection_completed", "skipped") == [""]
        (week,) = await school.ask("lesson.stats")
        assert (week["turns"], week["corrections"], week["reflections"]) == (3, 1, 1)
        assert week["reflection_usd"] == pytest.approx(spend["spend"]["cost_usd"], abs=1e-6)

    attend(test, REFLECTING)


def test_code_drops_bad_answers_and_a_replacement_waits():
    async def test(school):
        answers = [
            (lesson(quote="words that were never written"), "dropped"),
            (lesson(quote="e"), "dropped"),
            (lesson(tool="no_such_*"), "dropped"),
            (lesson(text="x" * 501), "dropped"),
            ("I think so.", "dropped"),
            ('{"lesson": null}', "none"),
            (lesson(), "active"),
            (lesson(key="same-text"), "dropped"),
            (lesson(text="Label crashes otherwise."), "proposed"),
        ]
        for issue, (answer, _) in enumerate(answers, 1):
            await correct(school, answer, issue=issue)
        decisions = await school.values("persist_decider_completed", "decision")
        assert decisions == [decision for _, decision in answers]
        assert "otherwise" not in await school.prompt()
        await school.ask("lesson.reject", id="dev/crash")
        await school.ask("lesson.undo", id="dev/crash")
        await correct(school, lesson(text="Back again."), issue=50)
        assert await school.lessons() == []

    attend(test, REFLECTING)


def test_a_note_and_the_reason_of_a_refusal_are_corrections():
    async def test(school):
        await school.send("merge", calls(("merge", {"pr": "STRANGE"})))
        (row,) = await school.ask("todo")
        await school.ask("run.answer", handle="dev", run_id=row["id"], text="no: never on Fridays")
        await asyncio.sleep(10)
        school.main.script = [calls(("fetch", {"takes_s": 5})), "Done."]
        await school.node.send("dev", "STRANGE task")
        await asyncio.sleep(2)
        await school.ask("seat.tell", handle="dev", text="use the branch main")
        await asyncio.sleep(20)
        refusal, note = map(text_of, school.small.seen)
        assert "merge: never on Fridays" in refusal and "use the branch main" in note
        assert "STRANGE" not in refusal + note

    attend(test, REFLECTING)


def test_a_recovery_and_a_failure_make_proposals():
    async def test(school):
        school.small.script = [
            lesson("branch", "Use main.", "no such branch", tool="fetch"),
            lesson("stop", "Give up early.", "no such branch"),
        ]
        await school.send("read", FAILS, calls(("fetch", {"result": "main it is"})))
        await school.send("read it", FAILS, FAILS, FAILS)
        assert await school.lessons() == [("proposed", "Use main."), ("proposed", "Give up early.")]
        assert await school.values("reflection_completed", "signal") == ["recovery", "failure"]
        assert "main it is" in text_of(school.small.seen[0])
        assert "read it" in text_of(school.small.seen[1])

    attend(test, REFLECTING)


@pytest.mark.certifies(161)
def test_turns_that_a_guard_ends_are_recorded_and_reflected_on():
    async def test(school):
        await school.send("stall", FAILS, FAILS, FAILS)
        await school.send("stall after a write", calls(("label", {})), FAILS, FAILS, FAILS)
        rounds = [calls(("fetch", {"result": str(number)})) for number in range(7)]
        await school.send("rounds", *rounds, "<tool_call>")
        guards = await school.values("turn.guard_breach", "guard")
        assert guards == ["stall", "stall", "max_iter"]
        rows = await school.ask("seat.episodes", handle="dev")
        assert [(row["outcome"], row["signals"]) for row in rows] == [
            (outcome, ["failure"]) for outcome in ("nak", "abandon", "nak")
        ]
        assert await school.values("reflection_completed", "skipped") == ["off"] * 3

    attend(test)


@pytest.mark.certifies(161)
def test_a_question_at_the_delegation_limit_is_a_guard_breach():
    def asks_the_other(asked):
        if len(asked.messages) > 1:
            return "Done."
        other = "triage" if "handle dev" in asked.system else "dev"
        return calls(("a2a_ask", {"handle": other, "brief": "you do it"}))

    async def test(school):
        school.main.script = [asks_the_other]
        await school.node.send("dev", "go")
        await asyncio.sleep(60)
        assert await school.values("turn.guard_breach", "guard") == ["depth_cap"]

    attend(test, COMPANY)


def test_turns_without_a_signal_cost_nothing_and_corrections_stop_at_the_cap(monkeypatch):
    monkeypatch.setattr(episodes, "MAX_EPISODES", 30)

    async def test(school):
        for number in range(100):
            await school.node.send("dev", f"task {number}")
        await asyncio.sleep(60)
        assert len(school.main.seen) == 100 and school.small.seen == []
        store = school.node.parts.broker.store
        assert len(await store.list(episodes.MEMORY, "dev.episodes.")) == 30
        for number in range(31):
            await school.say(f"@octo-dev not {number}", issue=7)
        assert len(school.small.seen) == 20
        assert await school.values("reflection_completed", "skipped") == [""] * 20 + ["cap"] * 10

    attend(test, REFLECTING)


def test_a_nearly_full_budget_or_a_failing_model_holds_no_seat():
    async def test(school):
        await correct(school, Failure(401, "bad key"), issue=1)
        await correct(school, Answer("{", cut=True), issue=2)
        await school.say("@octo-dev hi", Answer("Done.", usage=(1, 920_000)), issue=3)
        await school.say(f"@octo-dev {CORRECTION}", issue=3)
        assert await school.values("reflection_completed", "skipped") == ["model"] * 2 + ["budget"]
        assert len(school.small.seen) == 2 and await school.prompt()
        assert not await school.recorded("budget_exhausted") and not await school.ask("todo")

    attend(test, REFLECTING + "budget: {day: 1M tokens}\n")


def test_a_redelivery_makes_no_second_request():
    async def test(school):
        sent = []
        school.node.queue.add_listener(lambda topic, event: sent.append(event))
        await correct(school, lesson())
        first = [one for one in sent if one.type == TurnCompleted.TYPE][-1]
        await school.move("n2")
        body = TurnCompleted(turn=first.value("turn", Turn, None), answer="")
        again = Event.new(first.type, at=first.timestamp, trace=Trace.root(), body=body)
        await school.node.queue.publish(topics.reflect("dev"), again)
        await asyncio.sleep(10)
        assert await school.values("reflection_completed", "skipped") == ["", "duplicate"]
        assert len(school.small.seen) == 1
        assert len(await school.ask("seat.episodes", handle="dev")) == 2

    attend(test, REFLECTING)


def test_insiders_can_recall_an_episode_and_no_prompt_has_one():
    async def test(school):
        await school.say(
            "@octo-dev the uploads time out", *["Raised the limit."] * 2, by="stranger"
        )
        await school.send("order more coffee")
        assert "uploads" not in await school.prompt()
        assert "recall" not in school.main.seen[-1].tools
        await school.send("again?", calls(("recall", {"query": "upload timeouts ( OR *"})))
        assert "Raised the limit." in school.result and "coffee" not in school.result

    attend(test)


def test_a_seat_without_the_key_has_no_episode_and_no_recall():
    async def test(school):
        await correct(school, lesson())
        assert await school.node.parts.broker.store.list(episodes.MEMORY) == []
        assert "recall" not in school.main.seen[-1].tools and school.small.seen == []

    attend(test, COMPANY + "auxiliary_model: small\n")


@pytest.mark.parametrize("summary", ["A short summary.", Failure(401, "bad key")])
def test_the_auxiliary_model_summarises_and_compaction_is_published(summary):
    async def test(school):
        school.small.script = [summary]
        steps = [Answer("x" * 3000, calls=[("fetch", {"n": number})]) for number in range(6)]
        await school.send("work", *steps)
        requested = await school.bodies("compaction_requested")
        completed = await school.bodies("compaction_completed")
        assert len(requested) == len(completed) > 0 and completed[0]["summarised"]
        assert completed[0]["tokens_after"] < completed[0]["tokens_before"]
        assert school.small.seen and await school.values("agent_turn_completed", "outcome") == [
            "ack"
        ]
        assert ("A short summary." in text_of(school.main.seen[-1])) == isinstance(summary, str)

    company = REFLECTING.replace("{openai: main,", "{openai: main, context_tokens: 7000,")
    attend(test, company.replace("project: ENG\nspace: docs\n", ""))


def test_notify_hears_of_open_proposals_once_a_day(monkeypatch):
    notices = []

    async def run_command(self, company, payload):
        notices.append(payload)
        return ""

    async def test(school):
        await school.say("@octo-dev hi", remember("k", "STRANGE"), by="stranger")
        await asyncio.sleep(30)
        await school.move("n2")
        await asyncio.sleep(30)
        (notice,) = notices
        assert "dev proposes 1 lesson" in notice["text"] and "STRANGE" not in str(notice)

    monkeypatch.setattr(Notifier, "_run_command", run_command)
    monkeypatch.setattr("crewlet.features.knowledge.learning.reminder.CHECK_EVERY_S", 10.0)
    attend(test, REVIEWED + "notify: {command: [tell]}\n")
