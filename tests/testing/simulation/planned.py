"""Fault plans for situations that the profiles rarely reach. The seed decides everything else."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Final

from msgspec.structs import replace

from actors.simulation.fault_plan import PROFILES, Decision, Knobs, Plan, plan
from actors.simulation.run import Outcome, run
from crewlet.testing.simulated.campaign import Task, play, rules_of
from crewlet.testing.simulated.environment import MemoryEnvironment
from crewlet.testing.simulated.quiet import quiet

_STEADY: Final = {
    "nodes": 3, "seats": 6, "publish_rate": 3.0, "nak_chance": 0.0, "defer_chance": 0.0,
    "poison_chance": 0.0, "corrupt_chance": 0.0,
}  # fmt: skip


def busy(seed: int, faults_s: float) -> Plan:
    """Turns fail and defer in batches of several conversations, seats are held meanwhile, and nodes
    are killed between a completion and its ack."""
    chance, knobs = _begin(
        "busy", seed, turn_s=0.3, nak_chance=0.15, defer_chance=0.15, linger_s=0.5, max_batch=8,
        keys=4, poison_chance=0.02,
    )  # fmt: skip
    happens = [
        Decision(float(t), "failpoint", chance.randrange(3), 1.0, 1.0, "after_complete_before_ack")
        for t in range(10, int(faults_s), 10)
    ]
    happens += [
        Decision(t + chance.random(), "hold", -1, 1.0, float(chance.randrange(6)))
        for t in range(2, int(faults_s))
    ]
    return _planned(seed, knobs, happens)


def braked(seed: int, faults_s: float) -> Plan:
    """No faults, but seats with messages are held for a while."""
    chance, knobs = _begin("braked", seed, turn_s=0.05, max_batch=3)
    happens = [
        Decision(t + chance.random(), "hold", -1, chance.uniform(4.0, 12.0), float(t % 6))
        for t in range(8, int(faults_s))
    ]
    return _planned(seed, knobs, happens)


def zombies(seed: int, faults_s: float) -> Plan:
    """Links are slow, and nodes pause beyond their session. Their held-back writes go out when they
    resume."""
    chance, knobs = _begin("zombies", seed, seats=12, long_turn_chance=0.4, hold_back=6)
    slow = [Decision(0.5, "slow", node, faults_s, 200.0) for node in range(3)]
    stopped = [
        Decision(float(t), "pause", chance.randrange(3), chance.uniform(20.5, 26.0), 0.0)
        for t in range(8, int(faults_s), 8)
    ]
    return _planned(seed, knobs, [*slow, *stopped])


def stops(seed: int, faults_s: float) -> Plan:
    """Nodes pause for longer than a renewal allows turns, some right after a restart."""
    chance, knobs = _begin("stops", seed, turn_s=0.05, max_batch=1)
    happens: list[Decision] = []
    for t in range(2, int(faults_s), 10):
        for node in range(3):
            calls, at = float(chance.randrange(25)), t + chance.uniform(0.0, 5.0)
            length_s = chance.uniform(6.5, 12.0)
            if chance.random() < 0.7:
                happens.append(Decision(at, "crash", node, 1.0))
                at, length_s = at + 1.0 + chance.uniform(0.0, 0.01), chance.uniform(2.0, 6.0)
            happens.append(Decision(at, "pause", node, length_s, calls))
    return _planned(seed, replace(knobs, shuffle=True), happens)


def reborn(seed: int, faults_s: float) -> Plan:
    """Nodes are killed, and pause just after the next process has asked for its session."""
    chance, knobs = _begin("reborn", seed, turn_s=0.05, max_batch=1)
    happens: list[Decision] = []
    for t in range(2, int(faults_s), 4):
        node, begun = chance.randrange(3), t + 1.0 + chance.uniform(0.002, 0.008)
        happens.append(Decision(float(t), "crash", node, 1.0))
        happens.append(Decision(begun, "pause", node, chance.uniform(3.0, 5.5), 0.0))
    return _planned(seed, knobs, happens)


def moved(seed: int, faults_s: float) -> Plan:
    """Seats move five times a second, so a new owner reads soon after its predecessor's purge."""
    chance, knobs = _begin("moved", seed, seats=3, publish_rate=4.0, turn_s=0.8, linger_s=0.0)
    moves = [
        Decision(n / 5, "move", chance.randrange(3), 0.0, float(chance.randrange(3)))
        for n in range(5, int(faults_s * 5))
    ]
    return _planned(seed, replace(knobs, long_turn_chance=0.0), moves)


def unheard(seed: int, faults_s: float) -> Plan:
    """Requests take effect, but replies are lost for about as long as a client retries."""
    chance, knobs = _begin("unheard", seed, turn_s=0.05, max_batch=3)
    cuts = [
        Decision(t + chance.uniform(0.0, 5.0), "cut", chance.randrange(3),
                 chance.uniform(4.5, 7.5), text="down")
        for t in range(1, int(faults_s), 6)
    ]  # fmt: skip
    return _planned(seed, knobs, cuts)


def severed(seed: int, faults_s: float) -> Plan:
    """Nodes are cut off with several conversations fetched. Most turns fail, so the next one is
    ready to start without a request to the broker."""
    _, knobs = _begin(
        "severed", seed, seats=3, turn_s=1.5, nak_chance=0.9, keys=8, max_batch=8, linger_s=0.5
    )
    cuts = [
        Decision(float(t), "cut", node, 14.0, text="both")
        for t in range(10, int(faults_s), 25)
        for node in range(3)
    ]
    return _planned(seed, knobs, cuts)


def worn(seed: int, faults_s: float) -> Plan:
    """Half of the messages always fail, and a node is killed every two seconds."""
    chance, knobs = _begin("worn", seed, poison_chance=0.5, turn_s=1.0, publish_rate=0.5)
    kills = [
        Decision(t + chance.uniform(0.0, 2.0), "crash", chance.randrange(3), 0.5)
        for t in range(10, int(faults_s), 2)
    ]
    return _planned(seed, knobs, kills)


def buried(seed: int, faults_s: float) -> Plan:
    """Half of the messages always fail, and nodes are killed right after storing a dead letter."""
    chance, knobs = _begin("buried", seed, poison_chance=0.5, turn_s=0.05, publish_rate=1.0)
    kills = [
        Decision(t + chance.random(), "failpoint", node, 1.0, 1.0, "after_dlq")
        for t in range(15, int(faults_s), 15)
        for node in range(3)
    ]
    return _planned(seed, knobs, kills)


def commanded(seed: int, faults_s: float) -> Plan:
    """Frequent commands for seats that are held, quiesced, moved or in a long turn."""
    chance, knobs = _begin("commanded", seed, long_turn_chance=0.5, command_rate=2.0)
    brakes = ("hold", "quiesce", "move")
    happens = [
        Decision(t + chance.random(), chance.choice(brakes), chance.randrange(3),
                 chance.uniform(2.0, 20.0), float(chance.randrange(6)))
        for t in range(1, int(faults_s), 2)
    ]  # fmt: skip
    return _planned(seed, knobs, happens)


def belated(seed: int, faults_s: float) -> Plan:
    """A swizzle begins just before the calm, so some of its cuts are due afterwards."""
    _, knobs = _begin("belated", seed, turn_s=0.05, poison_chance=0.5)
    return _planned(seed, knobs, [Decision(faults_s - 0.1, "swizzle", -1, 25.0)])


def restarting(seed: int, faults_s: float) -> Plan:
    """The broker is still down, with retries due, when the calm begins."""
    _, knobs = _begin("restarting", seed, turn_s=0.05, poison_chance=0.5)
    return _planned(seed, knobs, [Decision(faults_s - 1.0, "broker_restart", -1, 3.0)])


def undone(seed: int, faults_s: float) -> Plan:
    """Dead letters are common. The broker is killed and undoes purges, and a node dies with it."""
    chance, knobs = _begin("undone", seed, poison_chance=0.5, turn_s=0.05, publish_rate=0.5)
    happens: list[Decision] = []
    for t in range(10, int(faults_s), 6):
        happens.append(Decision(float(t), "broker_restart", -1, 0.2))
        happens.append(Decision(float(t), "crash", chance.randrange(3), 0.5))
    return _planned(seed, knobs, happens)


def overwritten(seed: int, faults_s: float) -> Plan:
    """A node pauses beyond its session while its turns fail. It resumes just before its successors
    are killed, so its late writes of attempts are the last."""
    chance, knobs = _begin(
        "overwritten", seed, seats=12, poison_chance=0.5, turn_s=1.0, hold_back=6, linger_s=0.0
    )
    happens = [Decision(0.5, "slow", 0, faults_s, 200.0)]
    at = chance.uniform(10.0, 15.0)
    happens.append(Decision(at, "pause", 0, 35.0, 0.0))
    happens += [Decision(at + 35.0, "crash", node, 2.0) for node in (1, 2)]
    return _planned(seed, knobs, happens)


PLANS: Final[Mapping[str, Callable[[int, float], Plan]]] = {
    "braked": braked,
    "busy": busy,
    "zombies": zombies,
    "stops": stops,
    "reborn": reborn,
    "moved": moved,
    "unheard": unheard,
    "severed": severed,
    "worn": worn,
    "buried": buried,
    "commanded": commanded,
    "belated": belated,
    "restarting": restarting,
    "undone": undone,
    "overwritten": overwritten,
}


def planned(name: str, seed: int, faults_s: float) -> Plan:
    """The plan of that name, or of the profile of that name."""
    if name in PLANS:
        return PLANS[name](seed, faults_s)
    profile = next(one for one in (*PROFILES, "concurrent") if one == name)
    return plan(seed, profile, faults_s=faults_s)


def played(name: str, seed: int, faults_s: float) -> Outcome:
    """`default` is a seed as `crewlet simulate` plays it, with all its drills.

    `backlog` is one of `--profile concurrent`, whose drills also build a backlog.
    """
    if name in ("default", "backlog"):
        return play(Task(seed, "swarm" if name == "default" else "concurrent", faults_s))
    this = planned(name, seed, faults_s)
    with quiet():
        return run(this, MemoryEnvironment, rules=rules_of(this), faults_s=faults_s)


def _begin(name: str, seed: int, **knobs: float) -> tuple[Random, Knobs]:
    chance = Random(f"{name} {seed}")
    return chance, replace(plan(seed).knobs, **{**_STEADY, **knobs})


def _planned(seed: int, knobs: Knobs, happens: list[Decision]) -> Plan:
    return Plan(seed, "swarm", knobs, tuple(sorted(happens, key=lambda one: one.t)))
