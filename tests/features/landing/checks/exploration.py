"""Walks through all rows that the inputs of a landing can reach, and prints their table.

python -m tests.features.landing.checks.exploration > docs/internals/landing.md
"""

from collections import defaultdict
from contextlib import suppress
from datetime import timedelta
from functools import cache
from typing import NamedTuple, get_args

from msgspec.structs import replace

from crewlet.events.bodies import WorkItem
from crewlet.features.landing.checks.machine import inputs, pull_inputs, rules
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.consent import Lineage, consent_of, name_of_item
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import (
    NEVER,
    Hold,
    Item,
    Landing,
    LastTurn,
    Move,
    State,
    new_landing,
)
from crewlet.features.landing.checks.machine.pull import Comparison, Job, PullRequest
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.turns.contract.branch import FileChange
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import Origin

ITEM = Item("ENG-1", "id-1")
ANCESTOR = name_of_item(ITEM.id)
SOURCE = LastTurn(
    origin=Origin(turn_id="t", work_item=WorkItem(backend="tracker", id=ITEM.key)),
    conversation="tracker:ENG-1",
)
HOLD = Hold("unread", "dev to read the news on ENG-1")
START = replace(new_landing("app", "dev", "crewlet/dev/eng-1"), last_turn=SOURCE, base="main")

HEAD = """\
# The states of a landing

A landing is one branch on its way to the base ([ADR 32](adr/0032-landing.md)).
`python -m tests.features.landing.checks.exploration` prints this page,
by giving each input to each landing that
[rules.py](../../crewlet/features/landing/checks/machine/rules.py) can reach.

[reason.py](../../crewlet/features/landing/checks/machine/reason.py) has
[the rule](../reference/consent.md#the-rule) that allows a merge.
The landing's `claimed_commit` is the commit that was called finished.
Its `approval` says who approved which commit, and when.

## The way to the base

The diagram leaves out new commits, failures and refusals, which can come in any state.

{forward}

## The ways out of `submitted`

The [rules of a pull request](../reference/pull-requests.md) decide here.

{submitted}

## Each change of state without a pull request

An effect in brackets depends on other fields of the row.

| Input | From | To | Effects |
|---|---|---|---|
"""


def work(head):
    return replace(START.work, head=head, files=(FileChange("a.txt", 1, 0),))


def finding(verdict, head, **more):
    return CheckResult(verdict=verdict, head=head, text="Checked.", **more)


def answered(claim=None, base="main", **more):
    items = () if claim is None else (replace(ITEM, claimed_state=claim),)
    claiming = "new" if claim else "kept"
    return inputs.Answered(last_turn=SOURCE, base=base, items=items, claim=claiming, **more)


def decided(landing, answer, text="", **other):
    verdict = Verdict(answer=answer, at=NEVER, by="ada", text=text)
    run_id = landing.request if landing.state == "waiting" else ""
    return replace(inputs.Decided(landing.head, landing.base, verdict, run_id), **other)


def having(*acts):
    """What these acts mean, all on the work's own item."""
    own = tuple(replace(one, is_own=True, where="on ENG-1", ancestor=ANCESTOR) for one in acts)
    return consent_of(Lineage(acts=own, roots=(ANCESTOR,)))


def inputs_for(landing):
    """Yield each input with its name in the table."""
    yield "a new commit", inputs.Pushed(work("new"), (ITEM,))
    if not landing.head:
        return
    yield "another's commit", inputs.Pushed(work("new"), in_turn=False)
    yield "a replay", inputs.Replayed(landing.head, work("new"), ())
    yield "words are read", inputs.ItemRead(ITEM.key, 0, had_updates=True)
    yield "an answer", answered()
    for claim in ("done", "review", ""):
        yield "an answer", answered(claim)
    yield "another base", answered("done", base="other")
    yield from _checks(landing)
    yield from _reviews(landing)
    yield "a later comment", inputs.ActsRead(having(Act(effect="words", by="ada", at=NEVER)))
    yield "the item is moved back", inputs.MovedBack(Move(ITEM.key, "ada", NEVER))
    yield "a hold", inputs.Held(HOLD)
    if landing.state == "held":
        yield "no turn takes up a reply", inputs.Stranded(())
    yield "yes", decided(landing, "yes")
    yield "an outdated yes", decided(landing, "yes", head="other")
    yield "an outdated yes", decided(landing, "yes", base="other")
    yield "no, or expiry", decided(landing, "no")
    yield "a reason", decided(landing, "no", "Add VAT")
    yield "the item is closed or taken away", inputs.Withdrawn((ITEM.key,))
    yield "a yes to work that was set aside", inputs.Restored(landing.head)
    yield "a new assignee", inputs.Reassigned("other")
    yield "the repository refuses", inputs.PushRefused(landing.head, "Refused.")
    if landing.state in ("held", "waiting", "declined", "approved"):
        yield "the base has it", inputs.Merged(finding("merged", landing.head), landing.in_turn)


def _reviews(landing):
    """test_reviewer_rules.py follows a verdict through the other states."""
    if (
        landing.state in ("pushed", "held", "failed")
        and landing.claimed_states
        and not landing.approved_by
    ):
        passed = inputs.Passed(finding("passed", landing.head), "auto", True, reviewer="critic")
        yield "a pass with a `reviewer`", passed
    if landing.open_review:
        yield (
            "the reviewer's no",
            inputs.Reviewed(replace(landing.agent_review, verdict="no"), rounds=1),
        )


def _checks(landing):
    passed = finding("passed", landing.head)
    for in_turn in (True, False):
        for merge in ("off", "ask", "auto"):
            yield f"a pass, `{merge}`", inputs.Passed(passed, merge, in_turn)
        yield "a pass, with `forge`", inputs.Passed(passed, "auto", in_turn, has_forge=True)
        yield "a pass with a hold", inputs.Passed(passed, "auto", in_turn, HOLD)
        yield (
            "a pass with a doubt",
            inputs.Passed(replace(passed, doubt="Odd."), "auto", in_turn),
        )
        yield "an outdated pass", inputs.Passed(finding("passed", "other"), "auto", in_turn)
        for mender in ("agent", "node", "person"):
            failed = finding(
                "failed", landing.head, reason="check" if mender == "agent" else "base"
            )
            yield f"a failure, for the {mender}", inputs.Failed(failed, mender, in_turn)
    yield "no change", inputs.Unchanged(finding("unchanged", landing.head), "auto")


class Past(NamedTuple):
    """What has happened, as the inputs and effects alone say it."""

    has_yes: bool = False
    was_asked: bool = False
    has_news: bool = False


class Step(NamedTuple):
    name: str
    old: Landing
    given: inputs.Input
    new: Landing
    past: Past

    @property
    def effects(self):
        return [type(effect).__name__ for effect in self.new.effects]


_ENDS_YES = {"a new commit", "another's commit", "another base", "no, or expiry", "a reason"}
_ENDS_YES |= {"a later comment", "the item is moved back", "no turn takes up a reply"}
_ENDS_YES |= {"the item is closed or taken away", "a new assignee", "the repository refuses"}


def _after(past, name, given, new):
    if new.state == "merged":
        return Past()
    is_claim = isinstance(given, inputs.Answered) and bool(given.items)
    has_news = past.has_news or name == "words are read" or (new.state == "held" and "hold" in name)
    return Past(
        has_yes=name == "yes" or (past.has_yes and name not in _ENDS_YES),
        was_asked=past.was_asked or new.state == "waiting" or isinstance(given, inputs.Decided),
        has_news=has_news and not is_claim and name != "yes",
    )


def _plain(landing):
    """Rules only compare names and texts, so one of each stands for all."""
    check = landing.check and finding(
        landing.check.verdict, "head" if landing.check.head == landing.head else ""
    )
    return replace(
        landing,
        work=Work(
            seat="dev", branch=landing.branch, head="head", files=landing.work.files, check=check
        ),
        claimed_commit="head" if landing.is_claimed else "",
        approval=landing.approval and replace(landing.approval, commit="head", overridden_hold=""),
        acts=(),  # these count only with a pull request, objections or `automerge`
        refused=(),
        earlier_passes=(),
        quoted_objections=None,
        request_reason="",
        reason="",
        base="main",
        starts=(),
        merges=(),
        last_turn=replace(landing.last_turn, verdict=""),
        hold=landing.hold and HOLD,
        why_needs_person=landing.why_needs_person and "Odd.",
        why_auto_asks="" if landing.why_needs_person else landing.why_auto_asks and "Asked.",
        request=landing.request and "request",
        answered_request="request"
        if landing.request and landing.answered_request == landing.request
        else "",
        requests=int(bool(landing.why_needs_person or landing.why_auto_asks)),
        fixer=landing.fixer if landing.state == "failed" else "agent",
        send_backs=0,
        agent_review=landing.open_review,
        rejections=0,
        rechecks=0,
        effects=(),
    )


@cache
def steps():
    found = []
    seen = set()
    waiting = [(START, Past())]
    while waiting:
        landing, past = waiting.pop()
        for name, given in inputs_for(landing):
            try:
                new = rules.step(landing, given)
            except inputs.Stale:
                continue
            found.append(Step(name, landing, given, new, _after(past, name, given, new)))
            if new.has_pull:  # tests/features/landing/forge/test_rules.py goes on from here
                continue
            if (key := repr(reached := (_plain(new), found[-1].past))) not in seen:
                seen.add(key)
                waiting.append(reached)
    return found


def _label(one):
    if not isinstance(one.given, inputs.Passed) or one.given.merge == "off":
        return one.name
    if one.new.state == "approved" and one.old.approved_by:
        return "a pass after a yes"
    if not one.old.claimed_states:
        return "a pass without a claim"
    asks = one.given.merge == "auto" and one.new.state == "waiting"
    return "a pass, `auto`, that needs a person" if asks else one.name


def _forge_inputs(landing):
    """Yield each name with its inputs. The node reads a pull request twice before it acts."""
    found = PullRequest(number=1, head=landing.head, base=landing.base)

    def reads(state, **facts):
        jobs = (Job(name="test", state=state),)
        seen = pull_inputs.PullSnapshot(
            at=NEVER, pull_request=found, base="base", jobs=jobs, is_checked=True
        )
        return [replace(seen, at=NEVER + timedelta(minutes=one), **facts) for one in (0, 1)]

    yield "red CI", reads("red")
    yield "CI needs a person", reads("cancelled")
    yield "only a yes is missing", reads("green", why_needs_person="Odd.")
    yield "a hold", reads("green", hold=HOLD)
    yield "`forge` is removed", [pull_inputs.PullDetached()]
    for state in ("merged", "closed"):
        yield f"it is {state} on the forge", [pull_inputs.Ended(replace(found, state=state))]
    yield from ((name, [given]) for name, given in inputs_for(landing) if "a pass" not in name)


def ways_out_of_submitted():
    landing = next(one.new for one in steps() if one.new.has_pull and not one.new.approved_by)
    landing = rules.step(
        landing, pull_inputs.Opened(PullRequest(number=1, head=landing.head, base=landing.base))
    )
    compared = Comparison(head=landing.head, base="base")
    landing = rules.step(landing, pull_inputs.Fetched(landing.head, landing.work, compared))
    for name, sequence in _forge_inputs(landing):
        new = landing
        with suppress(inputs.Stale):
            for given in sequence:
                new = rules.step(new, given)
        yield "submitted", new.state, name.partition(", for")[0]


def _way_forward():
    for one in steps():
        is_first_pass = one.old.state == "pushed" and one.name.startswith("a pass")
        is_merge = (one.old.state, one.new.state) == ("approved", "merged")
        is_released = one.old.state == "held" and _label(one) in ("a pass, `ask`", "a pass, `auto`")
        if is_first_pass or is_merge or is_released or one.name == "yes":
            yield one.old.state, one.new.state, _label(one)


def _diagram(arrows):
    names = defaultdict(set)
    for old, new, name in arrows:
        if old != new:
            names[old, new].add(name.replace("`", ""))
    lines = (
        f"    {old} --> {new}: {'<br>'.join(sorted(names[old, new]))}" for old, new in sorted(names)
    )
    return "\n".join(["```mermaid", "stateDiagram-v2", "    direction LR", *lines, "```"])


def page():
    groups = defaultdict(list)
    for one in steps():
        if one.old.state != one.new.state:
            groups[_label(one), one.new.state].append(one)
    lines = []
    for (name, state), group in sorted(groups.items()):
        olds = {one.old.state for one in group}
        before = ", ".join(f"`{one}`" for one in get_args(State) if one in olds)
        sets = [set(one.effects) for one in group]
        always = set.intersection(*sets)
        effects = [*sorted(always), *(f"({one})" for one in sorted(set.union(*sets) - always))]
        lines.append(f"| {name} | {before} | `{state}` | {', '.join(effects)} |\n")
    head = HEAD.format(
        forward=_diagram(_way_forward()), submitted=_diagram(ways_out_of_submitted())
    )
    return head + "".join(lines)


if __name__ == "__main__":
    print(page(), end="")
