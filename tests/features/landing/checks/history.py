"""Plays what an agent, people, CI and the base do against the rules of a landing. No git.

`Play` feeds the rules as the mailbox, the turn, the lander and the follower do. Its `history` has
one event for each thing that a person could have watched.
"""

from datetime import UTC, datetime, timedelta

import msgspec
from msgspec.structs import replace

from crewlet.features.approvals.grammar import read_comment
from crewlet.features.landing.checks.machine import comment_rules, hint, inputs, pull_inputs, rules
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.advice import Audience
from crewlet.features.landing.checks.machine.comment_rules import AskedRequest, CommentContext
from crewlet.features.landing.checks.machine.landing import (
    Ask,
    HandledComment,
    Landing,
    Move,
    Record,
)
from crewlet.features.landing.checks.machine.pull import Comparison, Job, PullRequest, Review
from crewlet.features.landing.checks.machine.pull_rules import needs_full_read
from crewlet.features.landing.checks.machine.transitions import timestamped
from crewlet.turns.runs.request import Verdict
from tests.features.landing.checks.exploration import (
    ANCESTOR,
    HOLD,
    ITEM,
    SOURCE,
    START,
    answered,
    finding,
    having,
    work,
)
from tests.features.landing.checks.oracle import APPROVER, MEANINGS, UNKNOWN, WRITER, Event

PLACES = ("item", "pull", "issue")
TURNS = ("commit", "claim", "answer", "doing")
ON_FORGE = ("review", "wordy-review", "dismiss", "ci-green", "ci-red")


class Play:
    """With `is_late`, the node reads the forge's posts only before a turn and at a rest."""

    def __init__(self, merge, *, has_forge, is_late=False):
        self.merge = merge
        self.has_forge = has_forge
        self.is_late = is_late
        self.history = []
        self.landing = START
        self.now = datetime(2027, 1, 1, tzinfo=UTC)
        self.commit = []
        self.base = "base-green"
        self.ci = "running"
        self.is_paused = self.is_merged = self.is_chased = False
        self.posts = []
        self.answers = set()
        self.uncopied = []
        self.read = 0
        self.reviews = ()
        self.requests = ()
        self.past_approvals = []
        self.hints = []

    def do(self, act):
        """An act that is impossible or refused leaves no event in the history."""
        self.now += timedelta(seconds=10)
        event = Event(*act.split(":"))
        if event.what.endswith("review") and not event.by:
            event = event._replace(by=WRITER)
        needs_pull = event.what in ON_FORGE or event.place in ("pull", "issue")
        if act.split()[0] in TURNS:
            self._turn(act.split())
        elif act == "rest":
            self._rest()
        elif act == "chase":
            self._chase()
        elif self._is_open or not needs_pull:
            # Its giver is first shown all that the node has read, unless the work is not ready.
            if act == "approve" and (self.landing.is_mergeable or self.landing.state == "approved"):
                self._give(inputs.RequestRefreshed(self._consent, shown_at=self.now))
            self.history.append(event)
            try:
                self._outside(event)
            except inputs.Stale:
                self.history.pop()
        if not self.is_late:
            self._poll()

    def _note(self, *words):
        self.history += map(Event, words)

    @property
    def _is_open(self):
        return self.landing.pull is not None and self.landing.pull.state == "open"

    def _outside(self, event):
        match what := event.what:
            case "approve" | "refuse" | "reason":
                answer = "yes" if what == "approve" else "no"
                text = "Add VAT" if what == "reason" else ""
                verdict = Verdict(answer=answer, by=APPROVER, at=self.now, text=text)
                self._give(inputs.Decided(self.landing.head, "main", verdict))
            case "review" | "wordy-review":
                self._review(event.by, has_words=what != "review")
            case "dismiss":
                self.past_approvals += self.reviews
                self.reviews = ()
            case "moved":
                if not self.landing.is_stopped_by_move_of(ITEM.key):
                    raise inputs.Stale("there is no work")
                self._give(inputs.MovedBack(Move(ITEM.key, APPROVER, self.now)))
            case "pause" | "resume":
                self.is_paused = what == "pause"
            case "base-red" | "base-green":
                self.base = f"{what}-{len(self.history)}"
            case "ci-green" | "ci-red":
                self.ci = what.removeprefix("ci-")
            case _:
                self.write(event.by, MEANINGS[event.what], PLACES.index(event.place))

    def _give(self, given):
        landing = timestamped(rules.step(self.landing, given), self.now)
        if self.requests and landing.state != "waiting":
            self.requests = ()
            self._note("withdrawn")
        if any(
            isinstance(one, Record) and one.check_result.verdict == "failed"
            for one in landing.effects
        ):
            self._note("failed")
        if Ask() in landing.effects:
            self.requests = (
                AskedRequest(run_id=landing.request, approvers=(APPROVER,), since=self.now),
            )
            self._note("asked")
        if landing.is_proposed:
            self._end_chase()
        self.landing = msgspec.json.decode(
            msgspec.json.encode(replace(landing, effects=())), type=Landing
        )

    # -- the thread ---------------------------------------------------------------------

    def write(self, by, text, place):
        read = read_comment(text, ("dev", "crewlet"), ITEM.key)
        post = Act(effect="words", by=by, at=self.now, thread=place, parsed=read)
        if self.is_chased and by == APPROVER:
            self.answers.add(self.now)
            self._end_chase()
        (self.uncopied.append if place else self._add)(post)

    def _review(self, by, *, has_words):
        id = len(self.history)
        review = Review(by=by, commit=self.landing.head, approves=True, id=id, at=self.now)
        self.reviews = (*(one for one in self.reviews if one.by != by), review)
        post = Act(effect="words", by=by, at=self.now, thread=PLACES.index("pull"), review=id)
        approval = replace(
            post, effect="courtesy" if has_words else "yes", commit=self.landing.head
        )
        self.uncopied += [approval, *[post] * has_words]

    def _poll(self):
        self._note(*["polled"] * bool(self.uncopied))
        while self.uncopied:
            self._add(replace(self.uncopied.pop(0), read_at=self.now))

    def _add(self, post):
        meaning = post.parsed.meaning if post.parsed else "words"
        if not (post.commit or post.by == UNKNOWN):
            post = replace(post, position=len(self.posts) + 1, field="comment")
        elif meaning == "courtesy":
            post = replace(post, effect="courtesy")
        self.posts.append(post)
        if post.position and meaning != "words" and self.landing.passed:
            self._take(post)

    def _take(self, post):
        landing = self.landing
        taken = HandledComment(
            post.position, self._judged(post).handled_as, f"event-{post.position}"
        )
        decided = None
        if taken.effect in ("yes", "no"):
            verdict = Verdict(answer=taken.effect, at=post.at, by=post.by, event_id=taken.event_id)
            run_id = (
                landing.request
                if comment_rules.answers_request(landing, self._thread, post)
                else ""
            )
            decided = inputs.Decided(landing.head, landing.base, verdict, run_id)
        try:
            self._give(inputs.CommentHandled(taken, decided))
        except inputs.Stale:
            self._give(inputs.CommentHandled(replace(taken, effect="words")))
            return
        if decided and (taken.effect == "yes" or self.landing.refused_at == post.at):
            self.history.append(Event(f"took-{taken.effect}", post.by))

    @property
    def _thread(self):
        return CommentContext(approvers=[APPROVER], requests=self.requests, merge=self.merge)

    def _judged(self, post):
        is_asked = post.at in self.answers
        return (
            comment_rules.with_effect_on_merge(self.landing, self._thread, post, is_asked=is_asked)
            if post.field
            else post
        )

    @property
    def _consent(self):
        return having(*map(self._judged, self.posts))

    @property
    def _has_unread(self):
        return any(
            one.position > self.read and one.handled_as == "words" for one in self._consent.acts
        )

    @property
    def _hold(self):
        return HOLD if self.landing.claimed_states and self._has_unread else None

    # -- the node -----------------------------------------------------------------------

    def _turn(self, words):
        if self.is_paused or not (self.commit or "commit" in words):
            return
        self._poll()
        turn = f"turn-{len(self.history)}"
        self._note("turn", *["set-back"] * ("doing" in words and "claim" not in words))
        self._note(*(one for one in words if one != "answer"))
        if "doing" in words:
            self._give(inputs.MovedBackInTurn(Move(ITEM.key, "dev", self.now, turn)))
        self._give(inputs.ItemRead(ITEM.key, len(self.posts), self._has_unread))
        self.read = len(self.posts)
        self.is_paused = "pause" in words  # during the check
        if "commit" in words:
            self.commit = words
            self.ci = "running"
            self._give(inputs.Pushed(work(f"c{len(self.history)}"), (ITEM,)))
        if {"claim", "doing"} & {*words} or self.landing.state in ("pushed", "failed", "held"):
            source = replace(SOURCE, turn_key=turn, origin=replace(SOURCE.origin, turn_id=turn))
            self._give(replace(answered("done" if "claim" in words else None), last_turn=source))
            self._check(in_turn=True)

    def _chase(self):
        """The node's question to the approver. Its reminder to the agent is only a further turn."""
        self._poll()
        if self.landing.state == "passed" and not (self.landing.is_proposed or self.is_paused):
            self.is_chased = True
            self._note("chase")

    def _end_chase(self):
        self._note(*["chase-ended"] * self.is_chased)
        self.is_chased = False

    def _check(self, *, in_turn):
        head = self.landing.head
        if "red" in self.base or "bug" in self.commit:
            reason = "base" if "red" in self.base else "check"
            self._give(inputs.Failed(finding("failed", head, reason=reason), "person", in_turn))
            return
        found = finding("passed", head, base=self.base, doubt="Odd." * ("doubtful" in self.commit))
        passed = inputs.Passed(found, self.merge, in_turn, self._hold, has_forge=self.has_forge)
        passed = replace(passed, consent=self._consent)
        self._note("passed")
        self._give(replace(passed, is_paused=self.is_paused))
        if self.landing.state == "approved" and self.landing.in_turn == in_turn:
            self._merged()

    def _merged(self):
        assert self.landing.check.base == self.base
        assert self.landing.reason
        self.is_merged = True
        self._note("merged")

    def _rest(self):
        """The node does all that it can do without a turn."""
        self._poll()
        for _ in range(8):
            landing = self.landing
            self.now += timedelta(seconds=31)
            if landing.state == "waiting" and self._hold:
                self._give(inputs.Held(HOLD))
            elif self._is_for_lander():
                self._check(in_turn=False)
            elif landing.has_pull and needs_full_read(landing):
                self._follow()
            if self.is_merged:
                return
            if replace(self.landing, changed_at=landing.changed_at) == landing:
                break
        situation = hint.Situation(
            consent=self._consent, merge=self.merge, now=self.now, ancestor=ANCESTOR
        )
        self.hints = hint.hints(self.landing, situation, Audience([APPROVER]))
        self.history += [Event("told", place=PLACES[one.post.thread]) for one in self.hints]
        self._note("rest")

    def _is_for_lander(self):
        landing = self.landing
        if landing.state == "failed":
            return landing.check.reason == "base" and "green" in self.base
        return landing.state == "approved" or (landing.state == "held" and not self._hold)

    def _follow(self):
        landing = self.landing
        found = PullRequest(number=PLACES.index("pull"), head=landing.head, base="main")
        if landing.pull.state == "wanted":
            if landing.state != "submitted":
                return
            self._note("opened")
            self._give(pull_inputs.Opening(self.now))
            self._give(pull_inputs.Opened(found))
        approvals = [
            Act(effect="courtesy", by=one.by, at=one.at, review=one.id, commit=one.commit)
            for one in self.reviews
        ]
        seen = pull_inputs.PullSnapshot(
            at=self.now,
            pull_request=found,
            base=self.base,
            jobs=(Job(name="test", state=self.ci),),
            reviews=self.reviews,
            past_approvals=tuple(self.past_approvals),
            consent=having(*self._consent.acts, *approvals),
            is_checked=landing.work.verdict == "passed" and landing.check.base == self.base,
            is_paused=self.is_paused,
            hold=self._hold,
        )
        self._give(seen)
        match self.landing.pull.due:
            case "fetch":
                compared = Comparison(head=landing.head, base=self.base)
                self._give(pull_inputs.Fetched(landing.head, landing.work, compared))
            case "check":
                self._check(in_turn=False)
            case "merge":
                self._merged()
