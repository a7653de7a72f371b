"""Faults in channels, where each question must get exactly one answer, in order."""

import itertools
from typing import Any

from msgspec.structs import replace

from crewlet.broker.queue import decode
from crewlet.features.delegation.a2a import ask as asking
from crewlet.features.delegation.a2a import awaited, maintenance_rules
from crewlet.features.delegation.a2a.channel import TRANSITIONS, AnswerStored
from crewlet.features.delegation.a2a.maintenance import ChannelMaintenance
from crewlet.features.delegation.a2a.replies import ReplyOutbox
from tests.mutants.catalogue.cases import colleagues
from tests.mutants.mutant import Patches, Tier

TIER = Tier("a2a")


@TIER.fault(
    colleagues("maintenance.py::test_an_answer_is_sent_once_and_only_after_its_turn_completes"),
    lines=(215,),
)
def answer_goes_out_before_its_turn_completes(patch: Patches) -> None:
    """The reply is sent before its turn completes, so a turn that lost its seat also answers."""
    keep = ReplyOutbox.keep

    async def at_once(outbox: ReplyOutbox, finished: Any) -> str:
        found = await keep(outbox, finished)
        await outbox.send(finished.handle, finished.messages)
        return found

    patch.set(ReplyOutbox, "keep", at_once)


@TIER.fault(
    colleagues("channel.py::test_an_answer_of_an_earlier_epoch_never_replaces_a_later_one"),
    colleagues("channel.py::test_a_channel_only_moves_forward_and_closes_once"),
    lines=(215,),
)
def last_writer_of_an_answer_wins(patch: Patches) -> None:
    """The last write wins, so a former owner's answer replaces that of the seat's new owner."""

    def owe(channel: Any, given: AnswerStored) -> Any:
        return replace(channel, reply=given.reply)

    patch.item(TRANSITIONS, ("answered", AnswerStored), owe)  # type: ignore[arg-type]


@TIER.fault(
    colleagues("ask.py::test_a_turn_that_runs_again_asks_the_same_question_once"),
    lines=(215,),
)
def each_run_of_a_turn_asks_anew(patch: Patches) -> None:
    """Each channel gets a new id, so a repeated turn asks its question a second time."""
    count = itertools.count()

    def fresh(asker: str, work_key: str, target: str, ordinal: int) -> str:
        return f"a2a-{next(count):012x}"

    patch.set(asking, "channel_id", fresh)


@TIER.fault(
    colleagues(
        "asks_that_fail.py::test_a_question_that_becomes_a_dead_letter_wakes_the_asker_once"
    ),
    lines=(219,),
)
def dead_question_is_not_reported(patch: Patches) -> None:
    """A question becomes a dead letter, and the asking seat is told only after the 1 h timeout."""

    async def none(sweep: ChannelMaintenance) -> dict[str, str]:
        return {}

    patch.set(ChannelMaintenance, "_dead_letter_reasons", none)


@TIER.fault(
    colleagues("channel.py::test_an_answer_is_refused_with_the_reason"),
    lines=(216,),
)
def a_closed_channel_swallows_answers(patch: Patches) -> None:
    """A closed channel silently accepts a late answer, so its sender assumes that it was read."""

    def swallow(channel: Any, given: AnswerStored) -> Any:
        return channel

    patch.item(TRANSITIONS, ("closed", AnswerStored), swallow)  # type: ignore[arg-type]


DURING_ITEMS = (
    "tests/node/callers/test_busy_colleagues.py::"
    "test_a_chats_question_is_answered_before_the_first_item_ends"
)


@TIER.fault(DURING_ITEMS, lines=(1983,))
def chats_question_waits_behind_items(patch: Patches) -> None:
    """A chat's question does not take the place for chat."""
    patch.set(decode, "MAY_BE_FOR_CHAT", frozenset())


@TIER.fault(colleagues("maintenance.py::test_a_question_in_the_mailbox_has_a_day"), lines=(1984,))
def queued_question_expires(patch: Patches) -> None:
    """A question expires after an hour in the mailbox."""
    patch.set(maintenance_rules, "IDLE_WHILE_QUEUED", maintenance_rules.IDLE)


@TIER.fault(
    "tests/node/callers/test_awaited_requests.py::"
    "test_a_chat_and_its_task_have_their_own_requests_and_no_others",
    lines=(1980,),
)
def chat_hides_a_colleagues_request(patch: Patches) -> None:
    """A chat finds only the requests of its own seat."""
    patch.set(awaited, "request_id", lambda channel_id: channel_id)
