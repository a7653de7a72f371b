"""Plays what an agent, people, CI and the base do against the rules of a landing. No git.

`Play` feeds the rules as the turn, the lander and the follower do. Its `history` has one word for
each thing that a person could have watched.
"""

from contextlib import suppress
from datetime import UTC, datetime, timedelta

from msgspec.structs import replace

from crewlet.features.checks.machine import inputs, pull_inputs, rules, stored
from crewlet.features.checks.machine.pull import Comparison, Job, PullRequest, Review
from crewlet.features.checks.machine.pull_rules import is_read
from crewlet.features.checks.machine.row import Ask
from crewlet.features.checks.machine.yes import Remark
from crewlet.turns.runs.request import Verdict
from tests.checks.exploration import HOLD, ITEM, START, answered, finding, work

ACTS = {
    "commit claim": 5,
    "commit claim pause": 1,
    "commit": 2,
    "commit bug claim": 1,
    "commit doubtful claim": 1,
    "claim": 4,
    "answer": 2,
    "yes": 4,
    "no": 1,
    "reason": 1,
    "comment": 3,
    "pause": 1,
    "resume": 3,
    "base-red": 2,
    "base-green": 4,
    "rest": 6,
}
ON_FORGE = {
    "review": 4,
    "wordy-review": 1,
    "wordy-review, claim": 2,
    "dismiss": 1,
    "issue-comment": 2,
    "ci-green": 6,
    "ci-red": 1,
}


class Play:
    def __init__(self, merge, *, has_forge):
        self.merge = merge
        self.has_forge = has_forge
        self.history = []
        self.row = START
        self.now = datetime(2027, 1, 1, tzinfo=UTC)
        self.commit = []
        self.base = "base-green"
        self.ci = "running"
        self.is_paused = False
        self.remarks = []
        self.uncopied = []
        self.read = 0
        self.reviews = ()

    def do(self, act):
        """An act that is impossible or refused leaves no word in the history."""
        self.now += timedelta(minutes=1)
        if act.split()[0] in ("commit", "claim", "answer"):
            self._turn(act.split())
        elif act == "rest":
            self._rest()
        elif act not in ON_FORGE or (self.row.pull and self.row.pull.state == "open"):
            with suppress(inputs.Stale):
                self._outside(act)
                self.history.append(act)

    def _outside(self, act):
        number = len(self.history)
        remark = Remark(by="ada", position=len(self.remarks) + 1, at=self.now)
        match act:
            case "yes" | "no" | "reason":
                text = "Add VAT" if act == "reason" else ""
                verdict = Verdict(answer="no" if text else act, by="ada", at=self.now, text=text)
                self._give(inputs.Decided(self.row.head, "main", verdict, heard=len(self.remarks)))
            case "comment":
                self.remarks.append(remark)
            case "issue-comment":
                self.uncopied.append(remark)
            case "review" | "wordy-review":
                commit = self.row.head
                self.reviews = (
                    Review(by="bob", commit=commit, approves=True, id=number, at=self.now),
                )
                if act == "wordy-review":
                    self.uncopied.append(replace(remark, review=number))
            case "dismiss":
                self.reviews = ()
            case "pause" | "resume":
                self.is_paused = act == "pause"
            case "base-red" | "base-green":
                self.base = f"{act}-{number}"
            case "ci-green" | "ci-red":
                self.ci = act.removeprefix("ci-")

    def _give(self, given):
        row = rules.step(self.row, given)
        self.history += ["asked"] * row.effects.count(Ask())
        self.row = stored.decode(stored.encode(replace(row, effects=())))

    def _poll(self):
        for one in self.uncopied:
            self.remarks.append(replace(one, position=len(self.remarks) + 1, is_copied=True))
        self.uncopied = []

    @property
    def _hold(self):
        return HOLD if self.read < len(self.remarks) and self.row.claims else None

    def _turn(self, words):
        if self.is_paused or not (self.commit or "commit" in words):
            return
        self._poll()
        self.history += ["turn", *words]
        self._give(inputs.Read(ITEM.key, len(self.remarks), self.read < len(self.remarks)))
        self.read = len(self.remarks)
        self.is_paused = "pause" in words  # during the check
        if "commit" in words:
            self.commit = words
            self.ci = "running"
            self._give(inputs.Pushed(work(f"c{len(self.history)}"), (ITEM,)))
        if "claim" in words or self.row.state in ("pushed", "failed", "held"):
            self._give(answered("done" if "claim" in words else None))
            self._check(in_turn=True)

    def _check(self, *, in_turn):
        head = self.row.head
        if "red" in self.base or "bug" in self.commit:
            reason = "base" if "red" in self.base else "check"
            self._give(inputs.Failed(finding("failed", head, reason=reason), "person", in_turn))
            return
        if not (self.row.pull and self.row.pull.state == "open"):
            self._give(inputs.Remarked(tuple(self.remarks)))
        found = finding("passed", head, base=self.base, doubt="Odd." * ("doubtful" in self.commit))
        passed = inputs.Passed(found, self.merge, in_turn, self._hold, submits=self.has_forge)
        self._give(replace(passed, is_paused=self.is_paused))
        if self.row.state == "approved" and self.row.in_turn == in_turn:
            self._merged()

    def _merged(self):
        assert self.row.check.base == self.base
        assert self.row.reason
        self.history.append("merged")

    def _rest(self):
        """The node does all that it can do without a turn."""
        self._poll()
        for _ in range(7):
            row = self.row
            self.now += timedelta(seconds=31)
            if row.state == "waiting" and self._hold:
                self._give(inputs.Held(HOLD))
            elif self._is_for_lander():
                self._check(in_turn=False)
            elif row.has_pull and is_read(row):
                self._follow()
            if "merged" in self.history:
                return
        self.history.append("rest")

    def _is_for_lander(self):
        row = self.row
        if row.state == "failed":
            return row.check.reason == "base" and "green" in self.base
        return row.state == "approved" or (row.state == "held" and not self._hold)

    def _follow(self):
        row = self.row
        found = PullRequest(number=1, head=row.head, base="main")
        if row.pull.state == "wanted":
            self._give(pull_inputs.Opened(found))
        seen = pull_inputs.Seen(
            at=self.now,
            found=found,
            base=self.base,
            jobs=(Job(name="test", state=self.ci),),
            reviews=self.reviews,
            remarks=tuple(self.remarks),
            is_checked=row.work.verdict == "passed" and row.check.base == self.base,
            is_paused=self.is_paused,
            hold=self._hold,
            doubt="It is discussed." * any(one.review for one in self.remarks),
        )
        self._give(seen)
        match self.row.pull.due:
            case "fetch":
                compared = Comparison(head=row.head, base=self.base)
                self._give(pull_inputs.Fetched(row.head, row.work, compared))
            case "check":
                self._check(in_turn=False)
            case "merge":
                self._merged()
