"""Faults in a turn's digest, in the attribution of its cost, and in dead letter replay."""

from collections.abc import Sequence

from msgspec.structs import replace

from crewlet.agents import prompt
from crewlet.events import Trace
from crewlet.node.tasks import dead_letters
from crewlet.turn import Turn
from crewlet.turns import build as build_turn
from crewlet.turns import runner as turn_run
from crewlet.turns.build import NOTHING, Charge
from crewlet.turns.context import AskOrigin
from crewlet.turns.messages import coalesce
from crewlet.turns.messages.coalesce import TO_YOU
from crewlet.turns.messages.constituent import Constituent
from tests.mutants.catalogue.cases import node, turns
from tests.mutants.mutant import Patches, Tier

TIER = Tier("turn-input")


@TIER.fault(
    turns("coalesce.py::test_a_digest_lists_earlier_messages_and_shows_the_last_in_full"),
    lines=(97,),
)
def digest_does_not_mark_addressed(patch: Patches) -> None:
    """The digest does not mark messages addressed to the seat, so a question to it is missed."""
    head = coalesce._head

    def plain(one: Constituent) -> str:
        return head(one).removesuffix(f" · {TO_YOU}")

    patch.set(coalesce, "_head", plain)


@TIER.fault(
    node("work_items.py::test_a_work_item_follows_a_question_its_answer_and_a_run"),
    lines=(167,),
)
def question_has_no_work_item(patch: Patches) -> None:
    """The cost of a question to another seat is not charged to the asker's work item."""
    asker_of = turn_run.asker_of

    def alone(turn: Turn, trace: Trace) -> AskOrigin:
        return replace(asker_of(turn, trace), work_item=None)

    patch.set(turn_run, "asker_of", alone)


@TIER.fault(
    node("work_items.py::test_a_work_item_follows_a_question_its_answer_and_a_run"),
    lines=(167,),
)
def resumed_turns_are_charged_anew(patch: Patches) -> None:
    """A turn that resumes from a long run is not charged to the same work as the original turn."""
    charge_of = build_turn.charge_of

    def anew(constituents: Sequence[Constituent]) -> Charge:
        charge = charge_of(constituents)
        return NOTHING if charge.basis == "resume" else charge

    patch.set(build_turn, "charge_of", anew)


@TIER.fault(
    node("replays.py::test_a_dead_letter_runs_although_the_ledger_holds_its_event"),
    lines=(180,),
)
def replays_leave_the_ledger_as_it_is(patch: Patches) -> None:
    """A replay keeps the ledger rows, so it reports success and its message is dropped as
    handled.
    """
    patch.set(dead_letters, "_blocking_keys", lambda letter, event: [])


FACTS = "tests/sources/test_event_facts.py::test_"


@TIER.fault(f"{FACTS}a_model_reads_the_facts_of_each_message_in_a_digest", lines=(1920,))
def a_digest_has_only_the_last_facts(patch: Patches) -> None:
    """The model reads why the last check failed, and nothing about the others."""
    patch.set(prompt, "_BESIDE_TEXT", ())
