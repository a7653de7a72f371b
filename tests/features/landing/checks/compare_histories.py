"""Plays the generated histories on a release and on this code, and counts the differences.

python -m tests.features.landing.checks.compare_histories CHECKOUT [SEEDS]

Each side uses its own `Play`. It fails if this code merges what the release did not, or if the
advised step does not merge work that now waits longer.
"""

import json
import os
import subprocess
import sys
from collections import Counter

PLAY = """
import json, sys
from tests.features.landing.checks.history import Play

for merge, has_forge, is_late, acts in json.load(sys.stdin):
    play = Play(merge, has_forge=has_forge, is_late=is_late)
    done = 0
    while done < len(acts) and not play.is_merged:
        play.do(acts[done])
        done += 1
    print(done if play.is_merged else 0)
"""


def histories(seeds):
    from tests.features.landing.checks.test_histories import acts_after_a_stop, acts_of

    for merge in ("ask", "auto"):
        for seed in range(seeds):
            kinds = {"push": acts_of(seed, False), "forge": acts_of(seed, True)}
            if seed < seeds * 0.3:
                kinds["stop"] = acts_after_a_stop(seed, is_eager=False)
                kinds["eager"] = acts_after_a_stop(seed, is_eager=True)
            for kind, acts in kinds.items():
                acts = ", ".join([*acts, "rest"]).split(", ")
                yield kind, (merge, kind != "push", seed % 2, acts)


def played(checkout, cases):
    """Return after how many acts each history has merged, or 0."""
    done = subprocess.run(
        [sys.executable, "-B", "-c", PLAY],
        cwd=checkout,
        env={**os.environ, "PYTHONPATH": checkout},
        input=json.dumps(cases),
        text=True,
        stdout=subprocess.PIPE,
        check=True,
    )
    return [int(line) for line in done.stdout.split()]


def outcome(case, before):
    from tests.features.landing.checks.history import Play
    from tests.features.landing.checks.test_histories import follow_the_hint

    merge, has_forge, is_late, acts = case
    play = Play(merge, has_forge=has_forge, is_late=is_late)
    now = next((done for done, act in enumerate(acts, 1) if play.do(act) or play.is_merged), 0)
    if now and (not before or now < before):
        return "WIDER"
    follow_the_hint(play)
    if now == before:
        return "same"
    if not play.is_merged and play.requests:  # no person has written, so only the request advises
        play.do("approve")
        play.do("rest")
    if play.is_merged:
        return "longer"
    # Later acts have undone the work, as by a commit that fails.
    return "STUCK" if play.landing.state in ("waiting", "submitted") else "longer, then undone"


def main(checkout, seeds="2000"):
    kinds, cases = zip(*histories(int(seeds)), strict=True)
    counts = Counter()
    for kind, case, before in zip(kinds, cases, played(checkout, cases), strict=True):
        counts[case[0], kind, result := outcome(case, before)] += 1
        counts[case[0], kind, "merged before"] += bool(before)
        if result.isupper():
            print(result, before, case)
    for key, count in sorted(counts.items()):
        print(*key, count, sep="\t")
    return any(key[2].isupper() for key in counts)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
