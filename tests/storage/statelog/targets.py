"""For each mutant of the state log: its invariant, and the faults that expose it."""

from typing import NamedTuple

from crewlet.testing.statelog.simulation.run import play


class Target(NamedTuple):
    invariant: str
    faults: str
    seeds: int = 40


TARGETS = {
    "a-reader-joins-a-flying-barrier": Target("linearizable", "polling polling polling"),
    "stream-info-instead-of-a-barrier": Target("linearizable", "leader_change leader_change", 120),
    "a-base-is-ignored": Target("lost_update", "careless"),
    "a-dropped-record-moves-neither-number": Target(
        "progress", "eviction eviction eviction late_request", 120
    ),
    "the-checkpoint-commits-alone": Target("prefix", "disk_errors crash"),
    "the-ledger-expires-by-the-wall-clock": Target("digest", "time_jump time_jump disk_loss"),
    "the-floor-follows-the-purge": Target("purge", "late_ack"),
    "an-unknown-floor-is-none": Target("floor", "store_outage store_outage"),
    "a-snapshot-takes-the-live-position": Target("prefix", "disk_loss disk_loss disk_loss"),
    "neighbours-of-a-retained-record-apply": Target("prefix", "old_build"),
    "the-lag-is-from-before-the-wait": Target("lag", "slow_node"),
    "the-second-holder-gets-no-floor": Target(
        "session", "disk_errors disk_errors disk_errors", 400
    ),
}


def violations(target):
    """Yield the first violation of each seed that has one."""
    for seed in range(target.seeds):
        yield from play(seed, "statelog", only=target.faults.split()).violations
