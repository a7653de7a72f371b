"""Each merge was meant, meant work is merged, and a person who has left work waiting is told."""

from collections import Counter
from random import Random

import pytest

from tests.features.landing.checks.history import PLACES, Play
from tests.features.landing.checks.oracle import (
    APPROVER,
    MEANINGS,
    UNKNOWN,
    WRITER,
    Oracle,
    merges_over_a_stop,
)

ALWAYS = {"commit claim": 3, "resume": 3, "base-green": 3, "ci-green": 6, "rest": 9}
SOMETIMES = {
    "commit claim pause": 2,
    "commit": 2,
    "commit bug claim": 1,
    "commit doubtful claim": 1,
    "claim": 4,
    "answer": 2,
    "doing": 2,
    "doing claim": 2,
    "moved": 2,
    "approve": 4,
    "refuse": 1,
    "reason": 1,
    "pause": 1,
    "base-red": 2,
    "review": 4,
    "review:ada": 2,
    "words:ada:pull, doing, review": 2,
    "words:bob:issue, answer, review:ada": 2,
    "words:ada:pull, commit, review": 1,
    "wordy-review": 1,
    "wordy-review, claim": 2,
    "dismiss": 1,
    "ci-red": 1,
    **dict.fromkeys(MEANINGS, 2),
    "ci-green, rest, go-ahead:ada:pull": 1,
    "go-ahead": 4,
}


def acts_of(seed, has_forge):
    random = Random(seed)
    # With all kinds of act in each history, few would stay undisturbed until their merge.
    share = random.random()
    acts = ALWAYS | {act: weight for act, weight in SOMETIMES.items() if random.random() < share}
    if random.random() < 0.5:  # a long talk about one commit, while CI runs
        yield "commit claim, rest"
        acts = {act: acts[act] for act in acts if not act.startswith(("commit", "ci-", "base-"))}
    chosen = random.choices(list(acts), list(acts.values()), k=random.randint(3, 30))
    for act in [*chosen, "ci-green, rest", *random.choices(list(acts), list(acts.values()), k=6)]:
        place = random.choice(PLACES) if has_forge else "item"
        by = random.choice([APPROVER, APPROVER, WRITER, *[UNKNOWN] * (place != "item")])
        yield f"{act}:{by}:{place}" if act in MEANINGS else act


STOPS = ("words:ada:pull, doing", "words:bob:item, doing", "moved", "refuse", "reason, doing")


def acts_after_a_stop(seed, *, is_eager):
    """Offered work is stopped, and chased when it rests. An eager model claims at each chance."""
    random = Random(f"stop {seed}")
    yield "commit claim, rest"
    yield random.choice(["ci-green, rest", "words:bob:pull, answer", "review"])
    yield random.choice(STOPS)
    for act in acts_of(seed, has_forge=True):
        if "commit" not in act or random.random() < 0.2:
            yield act
        if is_eager:
            yield "claim"
        elif act.endswith("rest"):
            yield "answer, chase"


def step_in(hint):
    """Return the act of a person who does what the sentence says."""
    if "omment `crewlet approve`" in hint.next_step:
        place = "item" if "in the tracker" in hint.next_step else PLACES[hint.post.thread]
        return f"go-ahead:{APPROVER}:{place}"
    if "crewlet approve" in hint.next_step:
        return "approve"
    return "" if hint.post.by == UNKNOWN else f"review:{hint.post.by}"


def follow_the_hint(play):
    """Once the agent has read all and CI is green, only the named step is missing."""
    for act in ("resume", "base-green", "answer", "rest", "ci-green", "rest"):
        if not play.is_merged:
            play.do(act)
    if not play.is_merged and play.hints and (step := step_in(play.hints[-1])):
        play.do(step)
        play.do("rest")
        assert play.is_merged, f"the step fails: {' '.join(map(str, play.history))}"


def judged(acts, merge, has_forge, *, is_late=False):
    """Return the reason of the history's merge, or '' if it has needed the node's hint."""
    play = Play(merge, has_forge=has_forge, is_late=is_late)
    for act in ", ".join([*acts, "rest"]).split(", "):
        if not play.is_merged:
            play.do(act)
    is_merged = play.is_merged
    follow_the_hint(play)
    assert not merges_over_a_stop(play.history), f"over a stop: {' '.join(map(str, play.history))}"
    oracle = Oracle(merge, has_forge=has_forge)
    story = ""
    told = set()
    for event in play.history:
        story += f" {event}"
        match event.what:
            case "merged":
                assert oracle.may_merge, f"not meant:{story}"
                return oracle.reason if is_merged else ""
            case _ if oracle.is_out_of_order:
                pass
            case "asked":
                assert not oracle.reason, f"needless request:{story}"
            case "told":
                assert not oracle.reason, f"false hint:{story}"
                told.add(event.place)
            case "rest":
                assert not oracle.must_merge, f"not merged:{story}"
                assert oracle.must_be_told <= told, f"not told:{story}"
                told.clear()
        oracle.read(event)
    return ""


def reasons_in(seeds, merge, has_forge):
    return Counter(
        judged(acts_of(seed, has_forge), merge, has_forge, is_late=seed % 2) for seed in seeds
    )


@pytest.mark.long
@pytest.mark.parametrize("has_forge", [False, True], ids=["push", "forge"])
@pytest.mark.parametrize("merge", ["ask", "auto"])
def test_many_more_histories(merge, has_forge):
    assert reasons_in(range(300, 2000), merge, has_forge)["go-ahead"]


@pytest.mark.quick
@pytest.mark.certifies(1310, 1311, 1313, 1314, 1315, 1316, 1501, 1505, 1530, 1532, 1535)
@pytest.mark.parametrize("has_forge", [False, True], ids=["push", "forge"])
@pytest.mark.parametrize("merge", ["ask", "auto"])
def test_work_is_merged_if_and_only_if_it_has_a_reason(merge, has_forge):
    reasons = reasons_in(range(300), merge, has_forge)
    expected = ["", "command", "go-ahead", *["claim"] * (merge == "auto")]
    expected += ["review"] * has_forge  # HOLDS has the rarer ones
    assert all(reasons[one] for one in expected), reasons


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(60), marks=pytest.mark.quick, id="few"),
        pytest.param(range(60, 600), marks=pytest.mark.long, id="many"),
    ],
)
@pytest.mark.parametrize("is_eager", [False, True], ids=["chased", "eager"])
@pytest.mark.parametrize("merge", ["ask", "auto"])
@pytest.mark.certifies(1760)
def test_no_model_ends_a_stop(merge, is_eager, seeds):
    reasons = set()
    for seed in seeds:
        acts = acts_after_a_stop(seed, is_eager=is_eager)
        reasons.add(judged(acts, merge, True, is_late=seed % 2))
    assert {"", "command", "go-ahead"} <= reasons


@pytest.mark.quick
@pytest.mark.parametrize("has_forge", [False, True], ids=["push", "forge"])
@pytest.mark.certifies(1762)
def test_only_a_go_ahead_for_offered_work_is_a_yes_despite_the_chase(has_forge):
    offered = "commit claim, rest, ci-green, rest, doing"
    for before, comment, reason in [
        (offered, "go-ahead:ada:item", "go-ahead"),
        (offered, "yes:ada:item", ""),
        (offered, "go-ahead:bob:item", ""),
        ("commit", "go-ahead:ada:item", ""),
    ]:
        assert judged([before, "answer, chase", comment], "ask", has_forge) == reason


@pytest.mark.quick
@pytest.mark.certifies(1313, 1314, 1315)
@pytest.mark.parametrize(
    "acts",
    ["approve, words:ada:item, claim", "wordy-review, rest, answer", "review, refuse"],
    ids=["comment", "condition", "refusal"],
)
def test_a_yes_that_words_have_put_in_doubt_merges_nothing_once_they_are_read(acts):
    """Random histories seldom get this far."""
    assert judged(["commit claim, rest, ci-green, rest", acts], "ask", has_forge=True) == ""


@pytest.mark.quick
@pytest.mark.certifies(1316)
def test_green_ci_waits_for_the_resume():
    """Random histories seldom pause work that has no other hold."""
    acts = ["commit claim, rest, pause, ci-green, rest, resume"]
    assert judged(acts, "auto", has_forge=True) == "claim"


@pytest.mark.quick
@pytest.mark.certifies(1311)
@pytest.mark.parametrize("has_forge", [False, True], ids=["push", "forge"])
def test_auto_needs_a_new_claim_for_a_new_commit(has_forge):
    for stopped in ("commit bug claim", "commit claim pause, resume"):
        assert judged([stopped, "commit, rest, ci-green"], "auto", has_forge) == ""
        assert judged([stopped, "commit claim, rest, ci-green"], "auto", has_forge) == "claim"


@pytest.mark.quick
@pytest.mark.certifies(1505)
@pytest.mark.parametrize("reviews", ["review", "review, review", "review, rest"])
def test_a_person_is_told_at_once_after_a_dismissal(reviews):
    acts = ["commit claim, rest", reviews, "dismiss, courtesy:ada:pull"]
    assert judged(acts, "ask", has_forge=True) == ""


HOLDS = {
    "words:ada:pull, doing, review": "",
    "words:ada:item, answer, review": "",
    "words:ada:issue, review, answer": "",
    "words:ada:pull, doing, rest, commit, ci-green, review": "",
    "words:ada:pull, commit, ci-green, review": "",
    "words:ada:pull, words:bob:pull, doing, review": "",
    "words:ada:pull, doing, review, rest, review": "",
    "words:ada:pull, answer, rest, review, rest, yes:ada:pull": "",
    "no:ada:pull, review": "",
    "refuse, review": "",
    "reason, commit, ci-green, review": "",
    "moved, review": "",
    "words:bob:pull, doing, review": "",
    "words:ada:pull, doing, review, rest, review:ada": "",
    "words:ada:pull, doing, review:ada, review": "",
    "words:ada:pull, commit claim, ci-green, rest, words:bob:pull, answer, review": "",
    "words:ada:pull, commit, ci-green, words:bob:pull, answer, review": "",
    "words:ada:pull, doing, review, rest, claim": "",
    "words:ada:pull, doing, rest, claim, rest, review": "",
    "words:bob:pull, answer, refuse, review": "",
    "words:bob:pull, answer, reason, doing, review": "",
    "words:bob:pull, answer, review": "review",
    "words:bob:pull, doing commit claim, ci-green, review": "review",
    "words:bob:pull, doing, commit claim, ci-green, review": "",
    "words:ada:pull, claim, review": "",
    "words:ada:pull, commit claim, ci-green, review": "",
    "words:carol:pull, review": "",
    "wordy-review, claim, review:ada": "",
    "wordy-review, claim, review": "review",
    "refuse, commit claim, ci-green, review": "",
    "words:ada:pull, claim, review:ada": "review",
    "words:ada:pull, words:bob:issue, claim, review, review:ada": "review",
    "words:ada:pull, commit claim, review:ada, dismiss, ci-green, review": "review",
    "refuse, commit claim, approve, commit claim, ci-green, review": "review",
}


@pytest.mark.quick
@pytest.mark.certifies(1535)
@pytest.mark.parametrize(("acts", "reason"), HOLDS.items())
@pytest.mark.certifies(2250)
def test_a_review_ends_no_stop_and_no_hold_of_another(acts, reason):
    """A review is Bob's unless it names Ada."""
    assert judged(["commit claim, rest, ci-green, rest", acts], "ask", has_forge=True) == reason
