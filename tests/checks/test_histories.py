"""Each merge has a reason, and work with a reason is merged. The oracle reads only the history."""

from collections import Counter
from random import Random

import pytest

from tests.checks.history import ACTS, ON_FORGE, Play

pytestmark = pytest.mark.quick

HISTORIES = 300
ALWAYS = ("commit claim", "commit claim pause", "resume", "base-green", "ci-green", "rest")
COMMENTS = ("comment", "issue-comment", "wordy-review")


class Oracle:
    """The rule as docs/reference/checks.md states it."""

    def __init__(self, history, merge, *, has_forge):
        self.history = history
        self.merge = merge
        self.has_forge = has_forge

    def last(self, *words):
        return max((at for at, word in enumerate(self.history) if word in words), default=-1)

    def stands(self, word, *ends):
        """Whether it has happened, and none of `ends` since."""
        return self.last(word) >= max(self.last(*ends), 0)

    @property
    def passes(self):
        if self.stands("bug", "commit") or self.stands("base-red", "base-green"):
            return False
        return not self.has_forge or self.stands("ci-green", "ci-red", "commit")

    @property
    def is_read(self):
        return self.stands("turn", *COMMENTS)

    @property
    def reason(self):
        ends = ("commit", "no", "reason", *COMMENTS)
        is_claimed = self.stands("claim", "commit", *COMMENTS)
        if self.stands("yes", *ends):
            return "yes"
        if self.stands("review", "dismiss", *ends) and self.is_read:
            return "review"
        if self.stands("wordy-review", "review", "dismiss", *ends) and is_claimed:
            return "review and claim"
        if self.merge != "auto" or not is_claimed or self.stands("doubtful", "commit"):
            return ""
        was_taken_back = self.stands("review", "commit", "dismiss")
        was_decided = self.last("asked", "yes", "no", "reason", "wordy-review") >= 0
        return "" if was_decided or was_taken_back else "claim"

    @property
    def may_merge(self):
        is_paused = self.reason == "claim" and self.stands("pause", "resume")
        return self.passes and bool(self.reason) and not is_paused

    @property
    def needs_no_person(self):
        """Whether the node saw a review before a comment ended it depends on its reads."""
        if self.reason == "claim":
            return "review" not in self.history[: self.last(*COMMENTS) + 1]
        if self.reason == "review and claim":
            return self.stands("wordy-review", "asked")
        return bool(self.reason)

    @property
    def must_merge(self):
        """On a forge, the agent first answers each comment and each reason."""
        waits_for_agent = self.has_forge and not self.stands("turn", "reason", *COMMENTS)
        return self.may_merge and self.needs_no_person and not waits_for_agent


def played(seed, merge, has_forge):
    """Return the reason of the history's merge, or ''."""
    acts = ACTS | (ON_FORGE if has_forge else {})
    random = Random(seed)
    # With all kinds of act in each history, few would stay undisturbed until their merge.
    share = random.random()
    acts = {act: acts[act] for act in acts if act in ALWAYS or random.random() < share}
    chosen = random.choices(list(acts), list(acts.values()), k=40)
    return judged(chosen, merge, has_forge, f"seed {seed}")


def judged(acts, merge, has_forge, name="fixed"):
    play = Play(merge, has_forge=has_forge)
    for act in [*acts, "rest"]:
        for part in act.split(", "):
            if "merged" not in play.history:
                play.do(part)
    for at, word in enumerate(play.history):
        oracle = Oracle(play.history[:at], merge, has_forge=has_forge)
        story = f"{name}: {' '.join(oracle.history)} -> {word}"
        if word == "asked":
            assert not oracle.needs_no_person, story
        elif word == "rest":
            assert not oracle.must_merge, story
        elif word == "merged":
            assert oracle.may_merge, story
            was_paused = oracle.reason == "claim" and oracle.stands("pause", "claim")
            return "claim before a pause" if was_paused else oracle.reason
    return ""


@pytest.mark.certifies(1310, 1311, 1313, 1314, 1315, 1316)
@pytest.mark.parametrize("has_forge", [False, True], ids=["push", "forge"])
@pytest.mark.parametrize("merge", ["ask", "auto"])
def test_work_is_merged_if_and_only_if_it_has_a_reason(merge, has_forge):
    reasons = Counter(played(seed, merge, has_forge) for seed in range(HISTORIES))
    expected = [
        "",
        "yes",
        *["claim", "claim before a pause"] * (merge == "auto"),
        *["review", "review and claim"] * has_forge,
    ]
    assert all(reasons[one] for one in expected), reasons


@pytest.mark.certifies(1313, 1315)
@pytest.mark.parametrize(
    "acts",
    ["yes, comment, claim", "wordy-review, rest, answer"],
    ids=["comment", "condition"],
)
def test_a_yes_that_words_have_put_in_doubt_merges_nothing_once_they_are_read(acts):
    """Random histories seldom get this far."""
    assert judged(["commit claim, rest, ci-green, rest", acts], "ask", has_forge=True) == ""
