"""The simulated log really delays, loses and goes stale, and the mailboxes survive it."""

from msgspec.structs import replace

from actors.simulation.fault_plan import Decision, Plan, plan
from actors.simulation.run import run
from crewlet.testing.simulated.campaign import rules_of
from crewlet.testing.simulated.environment import MemoryEnvironment
from crewlet.testing.simulated.quiet import quiet

KNOBS = replace(
    plan(1).knobs, nodes=2, seats=3, publish_rate=6.0, turn_s=0.3, long_turn_chance=0.0,
    linger_s=0.0, poison_chance=0.0, nak_chance=0.3,
)  # fmt: skip


def seen(*decisions: Decision):
    played = Plan(1, "swarm", KNOBS, decisions)
    with quiet():
        outcome = run(played, MemoryEnvironment, rules=rules_of(played), faults_s=15.0)
    assert outcome.violations == ()
    return outcome.seen


def test_a_cut_loses_announcements_and_writes_of_attempts():
    up = [Decision(3.0 + 3 * n, "cut", node, 1.5, text="up") for n in range(3) for node in (0, 1)]
    events = seen(*up, Decision(12.0, "cut", 0, 2.0, text="down"))
    assert events["announcements_caught_up"] and events["attempts_lost"] and events["stale_read"]


def test_the_next_owner_skips_a_message_whose_purge_was_lost():
    lose = [Decision(3.0 + n / 10, "redeliver", -1, 0.0, float(n % 3)) for n in range(60)]
    moves = [Decision(9.0, "move", node, 0.0, float(seat)) for node in (0, 1) for seat in range(3)]
    events = seen(*lose, *moves)
    assert events["purge_lost"]
    assert events["seat_handed_over"]
    assert not events["skipped_by_the_ledger"], "the record of what is settled comes first"
