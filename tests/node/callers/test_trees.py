"""Seeded trees of questions, with hand-offs and kills. The scripts alone give the right answers."""

import asyncio
import itertools
import random
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field

import pytest

from actors import failpoints
from actors.admin import Refused
from actors.ports import BrokerError
from crewlet import Abandon, Ack, Nak
from crewlet.errors import CrewletError, TaskFailed
from crewlet.turn import state_of
from tests.node.callers.office import NODE, Office, ask, reply

SEATS = ("lead", "dev", "qa")
STEPS = (
    "before_turn",
    "after_channel_opened",
    "after_request_published",
    "after_effect",
    "after_answer_kept",
    "before_complete",
    "after_complete_before_ack",
    "after_answer_published",
    "after_channel_closed",
)
FAILURES = {"abandon": Abandon("no"), "dead_letter": Nak("no", retry=False)}
TURN = ContextVar("turn")


@dataclass
class Script:
    """A seat asks the questions of each round at once, and then ends as `end` says.

    `early` also answers beside its first questions. `flaky` fails once after them.
    """

    name: str
    seat: str
    end: str
    parent: Script | None
    rounds: list = field(default_factory=list)

    @property
    def questions(self):
        return list(itertools.chain(*self.rounds))

    def words(self, heard):
        parts = map(heard, self.questions)
        return f"{self.name}({' '.join(parts)})"

    def expected(self):
        if self.end in FAILURES or self.seat == "away":
            return "failed"
        return "" if self.end == "silent" else self.words(Script.expected)


class Trees(Office):
    def __init__(self, seed):
        super().__init__()
        self.random = random.Random(seed)
        self.has_absentee = seed % 50 == 19  # its hour is costly, also in virtual time
        self.heard = {}
        self.events = {}
        self.has_failed = set()
        self.chat = [self.grow("lead", 0, None, ["answer", "flaky"]) for _ in range(2)]
        self.single = self.grow("dev", 0, None, ["answer", "early", *FAILURES])
        self.steps = itertools.count()
        at = self.random.sample(range(8 * len(self.scripts)), 4)
        self.faults = dict(zip(at, [self.kill, self.stop] * 2, strict=True))
        self.starting = []

    def grow(self, seat, depth, parent, ends):
        pick = self.random
        script = Script(f"q{len(self.scripts)}", seat, pick.choice(ends), parent)
        self.scripts[script.name] = script
        others = [one for one in (*SEATS, *["away"] * self.has_absentee) if one != seat]
        ends = ["answer", "answer", "answer", "flaky", "early", "silent", *FAILURES]
        while depth < 3 and script.end != "silent" and (not depth or pick.random() < 0.4):
            depth += 1  # a question after a reply is one deeper
            seats = pick.choices(others, k=pick.randint(1, 2))
            script.rounds.append([self.grow(one, depth, script, ends) for one in seats])
        return script

    def place_of(self, event):
        """The script that an event is for, and the number of the round that follows it."""
        if event.type != "a2a_message":
            return self.scripts[event.body], 0
        asked = self.scripts[event.metadata["question"]]
        rounds = [[one.name for one in each] for each in asked.parent.rounds]
        return asked.parent, next(at for at, names in enumerate(rounds, 1) if asked.name in names)

    def has_heard(self, questions):
        return all(one.name in self.heard for one in questions)

    async def around(self, call, turn):
        TURN.set(turn)
        self.events |= {event.id: event for event in turn.events}
        script, round = self.place_of(turn.events[0])
        if round == len(script.rounds) and script.end in (*FAILURES, "silent"):
            return FAILURES.get(script.end, Ack())
        outcome = await call(turn)
        if script.end == "flaky" and script.name not in self.has_failed:
            self.has_failed.add(script.name)
            return Nak("once")
        return outcome

    async def choose(self, asked):
        await asyncio.sleep(self.random.uniform(0, 2))
        events = [self.events[id] for id in state_of(TURN.get()).session.log.state.event_ids]
        for event in (one for one in events if one.type == "a2a_message"):
            failed = event.metadata.get("failed") or event.body.startswith("given up")
            self.heard[event.metadata["question"]] = "failed" if failed else event.body
        calls = []
        for script, round in map(self.place_of, events):
            if self.has_heard(itertools.chain(*script.rounds[:round])):
                calls += [ask(one.seat, one.name) for one in [*script.rounds, []][round]]
        if script.end == "early" and calls and not round:
            return [*calls, reply("I have asked.")]
        shared = self.chat if any(script is one for one in self.chat) else [script]
        ready = [one for one in shared if self.has_heard(one.questions)]
        words = " ".join(one.words(lambda each: self.heard[each.name]) for one in ready)
        return calls or words or "Noted."

    def reached(self, step):
        if step not in STEPS or NODE.get() not in self.nodes:
            return
        if fault := self.faults.get(next(self.steps)):
            fault(NODE.get())
            self.starting.append(asyncio.create_task(self.start()))

    async def on_a_node(self, act):
        """Repeat a call whose node has ended."""
        while True:
            with suppress(BrokerError, CrewletError, Refused):
                if self.nodes:
                    return await act()
            await asyncio.sleep(1)

    async def call(self, script):
        async def once():
            chat = "" if script is self.single else "c"
            node = self.random.choice(list(self.nodes))
            try:
                return await node.request(
                    script.seat, script.name, id=script.name, conversation=chat, timeout_s=86400
                )
            except TaskFailed as failure:
                return failure.outcome

        await asyncio.sleep(self.random.choice([0, 0, 3]))
        return await self.on_a_node(once)

    async def pause(self):
        seat = self.random.choice(SEATS)
        for verb in ("seat.pause", "seat.resume"):
            await asyncio.sleep(self.random.uniform(0, 20))
            await self.on_a_node(lambda verb=verb: self.verb(verb, handle=seat))

    async def story(self):
        await self.verb("seat.pause", handle="away")
        await self.start()
        roots = [*self.chat, self.single]
        async with asyncio.timeout(8 * 3600):
            *answers, _ = await asyncio.gather(*map(self.call, roots), self.pause())
            assert await asyncio.gather(*map(self.call, roots)) == answers
        self.faults = {}
        assert self.starting or self.has_absentee, "no node was ended"
        await asyncio.gather(*self.starting)
        return answers


@pytest.mark.parametrize(
    "seed",
    [
        *range(2),
        *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 40)),
        *(pytest.param(seed, marks=pytest.mark.campaign) for seed in range(40, 300)),
    ],
)
@pytest.mark.certifies(1703)
def test_each_caller_gets_its_scripts_answer_or_a_named_failure(seed, monkeypatch):
    trees = Trees(seed)
    monkeypatch.setattr(failpoints, "_armed", dict.fromkeys(STEPS))
    monkeypatch.setattr(failpoints, "_hit", trees.reached)
    *in_chat, alone = trees.play(trees.story, seed)
    first, second = (one.expected() for one in trees.chat)
    assert in_chat[0] in (first, f"{first} {second}")
    assert in_chat[1] in (second, f"{first} {second}")
    single = trees.single
    assert alone == (single.end if single.end in FAILURES else single.expected())
