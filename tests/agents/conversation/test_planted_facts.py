"""Seeded conversations in which each utterance has a fact of its own."""

import asyncio
import random

import pytest

from crewlet.agents.calls import execution
from crewlet.errors import StoreUnavailable
from tests.agents.conversation.talks import DAY_S, GAP, HOUR_S, LOOK_S, call, play
from tests.agents.loop.rig import unfenced
from tests.doubles import Failure

HEADER_BYTES = 700
"""More than the node adds to one utterance: its heading, its fence and the answer "Noted"."""


class Play:
    """Each step is one way to speak, or one mishap. `facts` says who stated each fact."""

    def __init__(self, talk, seed, place, bound):
        self.talk, self.place, self.bound = talk, place, bound
        self.say = getattr(talk, place)
        self.random = random.Random(seed)
        self.sizes = self.random.choice([[0, 100], [0, 1500], [1500, 1800]])
        self.facts, self.crashes = {}, []
        self.bytes = self.paused_s = 0

    def text(self, by):
        fact = f"fact-{len(self.facts)}."
        self.facts[fact] = by
        text = "wörd " * (self.random.choice(self.sizes) // 6) + fact
        # A person's words are repeated after a fence.
        self.bytes += HEADER_BYTES + len(text.encode()) * (2 if by == "person" else 1)
        return text

    async def message(self):
        await self.say(self.text("person"), self.text("seat"))

    async def stranger(self):
        if self.place == "on_github":
            await self.say(self.text("stranger"), by="ann")
        else:
            await self.say(f"> {self.text('stranger')}\n\n{self.text('person')}")

    async def note(self):
        await self.say(self.text("person"), call("look", size=7000))
        await self.random.choice([self.talk.tell, self.say])(self.text("person"))

    async def question(self):
        await self.say(self.text("person"), call("ask_person", question=self.text("seat")))
        runs = await self.talk.scene.ask("run.ls")
        is_parked = any(one["state"] == "asking" for one in runs)
        await (self.talk.answer if is_parked else self.say)(self.text("person"))

    async def refusal(self):
        await self.say(self.text("person"), call("merge", why=self.text("seat")))
        await self.talk.answer(f"no, {self.text('person')}")

    async def colleague(self):
        self.talk.colleague = self.text("stranger")
        await self.say(self.text("person"), call("a2a_ask", handle="ops", brief=self.text("seat")))

    async def stop(self):
        await self.say(self.text("person"), call("look"))
        await self.talk.stop()

    async def abandon(self):
        comment = call("comment", text=self.text("seat"))
        await self.say(self.text("person"), comment, *[call("no_such_tool")] * 3)

    async def crash(self):
        self.crashes.append(self.random.choice(["after_write_called", "after_write_recorded"]))
        await self.say(self.text("person"), call("comment", text=self.text("seat")))

    async def long_work(self):
        self.talk.summary = self.random.choice(["They talked.", Failure(400, "content_filter")])
        steps = (call("look", query=f"{n}" * (self.bound // 2)) for n in range(8))
        await self.say(self.text("person"), *steps)
        await asyncio.sleep(8 * LOOK_S)

    async def hand_off(self):
        seconds = self.random.choice([0, 2 * HOUR_S, 3 * DAY_S])
        self.paused_s += seconds
        # The next node has no copy of the tracker, so that log must not be old enough for a trim.
        is_too_late = self.place == "comment" and self.paused_s > 6.5 * DAY_S
        await self.talk.pause(0 if is_too_late else seconds)

    def reached(self, step):
        if step in self.crashes:
            self.crashes.remove(step)
            raise StoreUnavailable(step)

    async def run(self, rounds):
        if self.place == "comment":
            await self.talk.file(self.text("person"))
        steps = [self.message, self.stranger, self.note, self.question, self.refusal, self.stop]
        steps += [self.colleague, self.abandon, self.crash, self.long_work, *[self.hand_off] * 3]
        for number, step in enumerate(self.random.sample(steps * rounds, len(steps) * rounds)):
            await step()
            await asyncio.sleep(4 * LOOK_S)
            assert not self.talk.steps and not self.crashes, step.__name__
            self.bytes += HEADER_BYTES
            await self.say(f"Probe {number}.")
            assert f"Probe {number}." in self.talk.last
            self.check(self.talk.last)

    def check(self, request):
        missing = [fact for fact in self.facts if fact not in request]
        assert not missing or (self.bytes > self.bound and GAP in request), missing
        orders = unfenced(request)
        for fact, by in self.facts.items():
            assert by != "stranger" or fact not in orders
            if by == "person" and fact in request:
                assert fact in orders


def conversation(seed, rounds, monkeypatch):
    async def test(talk):
        played = Play(talk, seed, place, bound=context)  # a quarter, at four bytes a token
        monkeypatch.setattr(execution, "reached", played.reached)
        await played.run(rounds)
        assert talk.summaries

    place = ("chat", "on_github", "comment")[seed % 3]
    context = (64_000, 12_000)[seed % 2]
    play(test, context=context, project=place == "comment")


@pytest.mark.certifies(1900, 1901, 1902, 1903)
@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(n, marks=pytest.mark.slow) for n in range(2, 13))]
)
def test_each_fact_is_in_the_next_request_or_the_gap_is_named(seed, monkeypatch):
    conversation(seed, 1, monkeypatch)


@pytest.mark.campaign
@pytest.mark.parametrize("seed", range(100, 130))
def test_longer_conversations(seed, monkeypatch):
    conversation(seed, 3, monkeypatch)
