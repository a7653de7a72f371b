"""Judges what a run observed. No I/O."""

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import accumulate

from crewlet.storage.statelog.position import NEVER, Offset
from crewlet.testing.statelog.linearizability import Undecided, check
from tests.chaos.state_logs.seen import Effect, Seen

Finding = tuple[str, str]


def judge(seen: Seen) -> dict[str, list[str]]:
    """The violations by kind; empty in a good run."""
    found: dict[str, list[str]] = {}
    for rule in (_histories, _reads, _real_time, _digests, _writes, _numbers, _wakes):
        for kind, text in rule(seen):
            found.setdefault(kind, []).append(text)
    return found


def _histories(seen: Seen) -> Iterator[Finding]:
    try:
        for finding in check(seen.calls):
            yield "not linearizable", str(finding)
    except Undecided as error:
        yield "undecided", str(error)


def _reads(seen: Seen) -> Iterator[Finding]:
    """At every level, an answer is what the final history has at the position that it names."""
    changes: dict[str, list[Effect]] = defaultdict(list)
    for effect in sorted(seen.effects, key=lambda effect: effect.offset):
        changes[effect.key].append(effect)
    for read in seen.reads:
        if read.level != read.asked:
            yield "other level", str(read)
        if read.at_least is not None and read.offset < read.at_least:
            yield "older than min_position", str(read)
        count = bisect_right(changes[read.key], read.offset, key=lambda effect: effect.offset)
        value = changes[read.key][count - 1].value if count else None
        if read.value != value:
            yield "not a prefix", f"{read}; the history has {value!r} there"


def _real_time(seen: Seen) -> Iterator[Finding]:
    """A linearizable answer includes the acknowledged writes of its whole log."""
    for log in {read.log for read in seen.reads}:
        acks = sorted((w.acked, w.offsets[0]) for w in seen.writes if w.log == log and w.offsets)
        highest = [NEVER, *accumulate((offset for _, offset in acks), max)]
        for read in seen.reads:
            if (read.log, read.level) == (log, "linearizable"):
                needed = highest[bisect_left(acks, read.began, key=lambda ack: ack[0])]
                if read.offset < needed:
                    yield "not linearizable", f"{read} lacks the acknowledged write at {needed}"


def _digests(seen: Seen) -> Iterator[Finding]:
    for log, offset, digests in seen.digests:
        if len(set(digests.values())) > 1:
            yield "different digests", f"{log} at {offset}: {digests}"


def _writes(seen: Seen) -> Iterator[Finding]:
    """Each applied write has its effect, and each other effect belongs to an open write."""
    left = {(effect.log, effect.offset, effect.tag) for effect in seen.effects if effect.tag}
    for write in seen.writes:
        if len(set(write.offsets)) > 1:
            yield "took effect twice", str(write)
        for offset in set(write.offsets):
            if (write.log, offset, write.tag) not in left:
                yield "acknowledged write missing", str(write)
            left.discard((write.log, offset, write.tag))
    may = Counter(write.tag for write in seen.writes if write.outcome == "open")
    for log, offset, tag in sorted(left):
        may[tag] -= 1
        if may[tag] < 0:
            writes = [write for write in seen.writes if write.tag == tag]
            refused = any(write.outcome == "no_effect" for write in writes)
            kind = "refused write took effect" if refused else "took effect twice"
            yield kind, f"{tag} at {log} {offset}: {writes[-3:]}"


def _numbers(seen: Seen) -> Iterator[Finding]:
    for number, key in enumerate(seen.item_keys, 1):
        if key != f"ENG-{number}":
            yield "gap in the item numbers", f"item {number} in the log's order is {key}"
            return


def completed_turns(seen: Seen) -> dict[Offset, list[str]]:
    """The completed turns by the position of the assignment that woke them."""
    turns: dict[Offset, list[str]] = defaultdict(list)
    for woken in seen.woken:
        if woken.turn in seen.completed:
            turns[woken.trigger].append(woken.turn)
    return turns


def _wakes(seen: Seen) -> Iterator[Finding]:
    seats = {e.offset: e.value for e in seen.effects if e.key.startswith("assignee") and not e.tag}
    turns = completed_turns(seen)
    for offset, seat in seats.items():
        if len(turns[offset]) != 1:
            kind = "woken twice" if turns[offset] else "not woken"
            yield kind, f"{seat} by the assignment at {offset}: {turns[offset]}"
    for woken in seen.woken:
        if woken.seen < woken.trigger or not woken.seat == woken.assignee == seats.get(
            woken.trigger
        ):
            yield "turn did not see its change", str(woken)
