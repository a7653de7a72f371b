"""Typed dispatch, precedence, bounds and fairness."""

import logging

import pytest
from msgspec import Struct

from actors.system import Actor, Address, AsyncioSystemBase, handles

from .stage import Diary, Do, Say, Urgent, rest, stage


class Other(Struct, frozen=True):
    pass


class Unprintable:
    def __str__(self) -> str:
        raise RuntimeError("formatted")

    __repr__ = __str__


def test_a_subclass_overrides_and_adds_handlers():
    class Louder(Diary):
        def on_say(self, message: Say, sender: Address) -> None:
            self.diary.append(message.text.upper())

        @handles(Other)
        def on_other(self, message: Other, sender: Address) -> None:
            self.diary.append("other")

    diary: list[object] = []

    async def play(system: AsyncioSystemBase) -> None:
        louder = system.spawn(Louder, diary)
        system.tell(louder, Say("hey"))
        system.tell(louder, Other())
        await rest()

    stage(play)
    assert diary == ["started", "HEY", "other", "stopped"]
    assert Other not in Diary.handlers


def test_dispatch_matches_the_exact_type():
    class Special(Say, frozen=True):
        pass

    diary: list[object] = []

    async def play(system: AsyncioSystemBase) -> None:
        system.tell(system.spawn(Diary, diary), Special("x"))
        await rest()

    assert stage(play).dead_letters == {"unhandled": 1}
    assert diary == ["started", "stopped"]


def test_receive_message_dispatches_and_does_not_raise():
    reports = []

    class Picky(Actor):
        @handles(Say)
        def on_say(self, message: Say, sender: Address) -> None:
            raise ValueError(message.text)

        @handles(Do)
        def on_do(self, message: Do, sender: Address) -> None:
            reports.append(self)

    async def play(system: AsyncioSystemBase) -> None:
        address = system.spawn(Picky)
        system.tell(address, Do(print))
        await rest()
        reports[0].receiveMessage(Say("x"), address)
        await rest()
        assert system.tree()[0].restarts == 1

    stage(play)


def test_urgent_messages_go_first_and_ignore_the_mailbox_bound():
    diary: list[object] = []

    async def play(system: AsyncioSystemBase) -> None:
        actor = system.spawn(Diary, diary)
        await rest()
        for n in range(5):
            system.tell(actor, Say(str(n)))
        system.tell(actor, Urgent("now"))
        system.tell(actor, Urgent("then"))
        await rest()

    system = stage(play, mailbox_bound=3)
    assert diary == ["started", "now", "then", "0", "1", "2", "stopped"]
    assert system.dead_letters == {"full": 2}


def test_urgent_messages_keep_their_order_across_a_restart():
    diary: list[object] = []

    async def play(system: AsyncioSystemBase) -> None:
        actor = system.spawn(Diary, diary)
        system.tell(actor, Do(lambda me: 1 / 0))
        system.tell(actor, Say("mail"))
        await rest()
        system.tell(actor, Urgent("hold"))
        system.tell(actor, Urgent("lift"))
        import asyncio

        await asyncio.sleep(1)

    stage(play)
    assert diary == ["started", "stopped", "started", "hold", "lift", "mail", "stopped"]


def test_the_next_actor_runs_after_sixteen_messages():
    diary: list[object] = []

    async def play(system: AsyncioSystemBase) -> None:
        first, second = system.spawn(Diary, diary), system.spawn(Diary, diary)
        await rest()
        for _ in range(20):
            system.tell(first, Say("first"))
        system.tell(second, Say("second"))
        await rest()

    stage(play)
    assert diary[2:].index("second") == 16


def test_a_message_flood_does_not_block_the_loop():
    """An actor that sends to itself forever does not starve other tasks."""

    class Busy(Actor):
        @handles(Say)
        def on_say(self, message: Say, sender: Address) -> None:
            self.tell(self.me, message)

    async def play(system: AsyncioSystemBase) -> None:
        import asyncio

        system.tell(system.spawn(Busy), Say())
        for _ in range(3):
            await asyncio.sleep(0)

    stage(play)


def test_messages_are_never_formatted(caplog: pytest.LogCaptureFixture):
    caplog.set_level(logging.DEBUG)
    seen = []

    async def play(system: AsyncioSystemBase) -> None:
        system.on_dead_letter = lambda letter: seen.append(letter.reason)
        actor = system.spawn(Diary, [])
        system.tell(actor, Unprintable())
        await rest()
        await system.stop(actor, 1)
        system.tell(actor, Unprintable())

    stage(play)
    assert seen == ["unhandled", "gone"]
    assert "Unprintable" in {getattr(record, "kind", "") for record in caplog.records}


def test_an_exception_in_the_dead_letter_hook_is_contained():
    async def play(system: AsyncioSystemBase) -> None:
        system.on_dead_letter = lambda letter: 1 / 0
        actor = system.spawn(Diary, [])
        system.tell(actor, Other())
        assert await system.aask(actor, Do(lambda me: "well"), 1) == "well"

    stage(play)


def test_addresses_are_ordered_hashable_and_not_picklable():
    import copy
    import pickle

    async def play(system: AsyncioSystemBase) -> None:
        first, second = system.spawn(Diary, []), system.spawn(Diary, [])
        assert first != second and first == first and first < second
        assert {first: 1}[copy.deepcopy(first)] == 1
        with pytest.raises(TypeError, match="does not leave its process"):
            pickle.dumps(first)

    stage(play)


def test_aask_returns_one_reply_or_times_out():
    class Twice(Actor):
        @handles(Say)
        def on_say(self, message: Say, sender: Address) -> None:
            self.tell(sender, "one")
            self.tell(sender, "two")

    async def play(system: AsyncioSystemBase) -> None:
        actor = system.spawn(Twice)
        assert await system.aask(actor, Say(), 1) == "one"
        with pytest.raises(TimeoutError):
            await system.aask(actor, Other(), 30)

    assert stage(play).dead_letters == {"gone": 1, "unhandled": 1}
