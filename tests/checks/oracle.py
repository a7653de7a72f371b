"""What people have meant, by the rules of docs/reference/checks.md. It imports no product code.

It reads only a history: what a person could have watched, in the order in which it happened.
"""

from typing import NamedTuple

APPROVER, WRITER, UNKNOWN = "ada", "bob", "carol"
MEANINGS = {
    "go-ahead": "LGTM, merge it",
    "yes": "Yes.",
    "yes-please": "Yes please",
    "no": "no",
    "courtesy": "Thanks!",
    "words": "Wait until Friday",
    "question": "Should we hold this?",
}
"""A question is words with a question mark."""

REFUSAL = "(refusal)"
COMMANDS = ("approve", "refuse", "reason", "moved")
NEED_A_CLAIM = ("wordy-review", "held-review")
SHORT = MEANINGS.keys() - {"words", "question"}


class Event(NamedTuple):
    """A comment has one of MEANINGS, and the `place` item, issue or pull."""

    what: str
    by: str = ""
    place: str = ""

    def __str__(self):
        return ":".join(filter(None, self))


def merges_over_a_stop(history):
    """The user's own rule, which knows nothing of claims or of who wrote what.

    Work that was refused or set back on its pull request merges only after an approver's later
    yes that is no review. So does work over a "Wait" there, unless its writer has approved."""
    has_pull = is_stopped = False
    waiting = set()
    for what, by, _ in history:
        match what:
            case "opened":
                has_pull = True
            case "refuse" | "reason" | "moved" | "took-no":
                is_stopped = has_pull
            case "words" | "question" if has_pull:
                waiting.add(by)
            case "review" | "wordy-review":
                waiting.discard(by)
            case "approve" | "took-yes":
                is_stopped, waiting = False, set()
            case "merged":
                return is_stopped or bool(waiting)
    return False


class Oracle:
    def __init__(self, merge, *, has_forge):
        self.merge = merge
        self.has_forge = has_forge
        self.is_paused = self.is_base_red = self.has_pull = self.is_asked = False
        self.is_offered = self.has_unread = self.is_sent_back = self.was_reviewed = False
        self.auto_asks = self.auto_may_ask = False
        self.questioned = set()
        self.unpolled = []
        self.stops = []
        """Who has written words, in order, with REFUSAL for each no or move."""
        self.opened_after = self.passed_after = 0
        self.is_out_of_order = self.is_chased = False
        self.objectors = set()
        self.is_stopped = False
        self._commit()

    def _commit(self):
        self.yes = ""
        self.is_claimed = self.has_passed = self.has_verdict = self.is_shown = False
        self.has_bug = self.is_doubtful = self.is_ci_green = self.is_commit_stopped = False
        self.has_new_words = self.has_words_since_yes = self.is_first_answer = False
        self.left_waiting = set()

    def _note_order(self, event):
        """A short comment depends on its neighbours. If the node gets them in another order, it
        may take it for words, and so ask once more. It must still merge nothing unmeant."""
        if event.what == "polled":
            self.unpolled = []
        elif event.place in ("pull", "issue") or "review" in event.what:
            self.unpolled.append(event.what)
        elif self.unpolled and (event.place or event.what in COMMANDS):
            self.is_out_of_order |= not SHORT.isdisjoint([event.what, *self.unpolled])

    def read(self, event):
        if event.what != "told":
            self._note_order(event)
        if event.what in MEANINGS:
            self._comment(event)
        else:
            self._of_agent(event.what)
            self._of_node(event.what)
            self._of_person(event.what, event.by)
            self._of_surroundings(event.what)

    def _of_agent(self, what):
        match what:
            case "turn":
                self.has_unread = self.is_sent_back = self.is_first_answer = False
            case "commit":
                self._commit()
            case "bug":
                self.has_bug = True
            case "doubtful":
                self.is_doubtful = True
            case "claim":
                self.is_claimed = not (self.is_stopped or self.is_commit_stopped)
                self.is_offered = True
            case "answer" | "offer" | "ask" | "colleague-asks":
                self.has_words_since_yes = True
                self.has_new_words |= what == "colleague-asks" or not self.is_first_answer
                if what in ("ask", "colleague-asks"):
                    self.questioned |= {APPROVER, WRITER, UNKNOWN}

    def _of_node(self, what):
        match what:
            case "passed":
                if not self.has_passed:
                    self.has_new_words, self.is_first_answer = False, True
                    self.passed_after = len(self.stops)
                self.has_passed = self.has_verdict = True
            case "failed":
                self.has_verdict = False
            case "opened":
                self.has_pull = True
                self.opened_after = len(self.stops)
            case "asked":
                self.is_asked = self.is_shown = self.auto_asks = True
                self.yes = ""  # that of an approval with words, which no claim has followed
            case "chase" | "chase-ended":
                self.is_chased = what == "chase"
            case "withdrawn":
                self.is_asked = False
        self.is_shown |= self.has_pull and self.has_passed

    def _of_person(self, what, by):
        match what:
            case "approve":
                self._yes("command", APPROVER)
            case "refuse" | "reason":
                self._no()
                self.has_verdict &= what == "refuse"
                self.is_sent_back |= what == "reason"
            case "review":
                self._review("held-review" if self._is_held_for(by) else what, by)
            case "wordy-review":
                self._words(Event("words", by, "pull"))
                self._review(what, by)
                self.has_words_since_yes = True
            case "dismiss" if "review" in self.yes:
                self.yes = ""
            case "moved":
                self.auto_may_ask |= self.was_reviewed
                self.auto_asks |= self.is_offered
                self.yes = ""
                self.is_offered = False
                self._stop()

    def _stop(self):
        self.is_claimed = False
        self.is_stopped |= self.has_pull
        self.is_commit_stopped |= self.has_pull and self.has_passed
        self.stops.append(REFUSAL)

    def _review(self, kind, by):
        self.objectors.discard(by)
        if not self.objectors:
            self._yes(kind, by)
            return
        self.was_reviewed = True
        self.questioned.discard(by)
        self.left_waiting = set() if self.has_unread else {"pull"}

    def _is_held_for(self, reviewer):
        on_pull = self.stops[min(self.opened_after, self.passed_after) :]
        return not self.is_offered or bool(set(on_pull) - {reviewer})

    def _of_surroundings(self, what):
        match what:
            case "pause" | "resume":
                self.is_paused = what == "pause"
            case "base-red" | "base-green":
                self.is_base_red = what == "base-red"
            case "ci-green" | "ci-red":
                self.is_ci_green = what == "ci-green"

    # -- comments -----------------------------------------------------------------------

    @property
    def waits(self):
        return self.has_verdict and (self.is_offered or self.is_shown)

    @property
    def has_yes(self):
        return bool(self.yes) and (self.is_claimed or self.yes not in NEED_A_CLAIM)

    def _is_quiet(self, person):
        has_words = self.has_words_since_yes if self.has_yes else self.has_new_words
        return not has_words and person not in self.questioned

    def effect_of(self, comment):
        meaning, by, _ = comment
        if meaning in ("words", "question") or not self.waits:
            return "words"
        if meaning == "go-ahead" and by == APPROVER:
            return "yes" if self.is_shown else "words"
        if not self._is_quiet(by) or (self.is_chased and by == APPROVER):
            return "words"
        if meaning in ("yes", "no") and by == APPROVER and self.is_asked:
            return meaning
        if meaning in ("yes", "yes-please") and not self.has_yes:
            return "words"
        return "words" if meaning == "no" else "courtesy"

    def _comment(self, comment):
        effect = self.effect_of(comment)
        if self.waits:
            self.left_waiting.add(comment.place)
        # The node judges it anew at each look, when the yes before it may have been replaced.
        if comment.by == UNKNOWN and effect == "courtesy" and self.has_yes and self.stops:
            self.is_out_of_order = True
        if effect == "yes":
            self._yes(comment.what, comment.by)
        elif effect == "no":
            self.stops.append(comment.by)
            self.objectors |= {comment.by} if self.has_pull else set()
            self._no()
        elif effect == "words":
            self._words(comment)
        if comment.what == "question":
            self.questioned |= {APPROVER, WRITER, UNKNOWN}
        self.questioned.discard(comment.by)

    def _words(self, comment):
        self.auto_asks |= bool(self.yes) or self.has_pull
        self.objectors |= {comment.by} if self.has_pull else set()
        self.auto_may_ask |= self.was_reviewed  # a new commit or a dismissal may have come between
        self.yes = ""
        self.has_new_words = True
        self.stops.append(comment.by)
        if comment.by != UNKNOWN:
            self.has_unread = True
            self.is_claimed = False

    def _yes(self, kind, by):
        if "review" in kind:
            self.was_reviewed = True
        else:
            self.auto_asks = True
            self.is_asked = self.is_stopped = False
            self.objectors = set()
        if "review" not in kind or not self.has_yes:  # a dismissal leaves the other
            self.yes = kind
        self.is_offered |= self.has_yes
        lacks_claim = kind == "held-review" and not self.is_claimed
        if self.yes == kind or not lacks_claim:  # or else only the earlier yes stands
            self.has_words_since_yes = False
        self.questioned.discard(by)
        self.left_waiting = {"pull"} if kind == "held-review" and not self.has_unread else set()

    def _no(self):
        self.yes = ""
        self.is_asked = False
        self.auto_asks = True
        self._stop()

    # -- the verdicts -------------------------------------------------------------------

    @property
    def reason(self):
        if self.yes:
            return self.yes if self.has_yes else ""
        is_plain = self.is_claimed and not (self.is_doubtful or self.auto_asks)
        return "claim" if self.merge == "auto" and is_plain else ""

    @property
    def may_merge(self):
        if self.has_bug or self.is_base_red or (self.has_forge and not self.is_ci_green):
            return False
        if self.reason == "review" and self.has_unread:
            return False
        return bool(self.reason) and not (self.reason == "claim" and self.is_paused)

    @property
    def needs_no_person(self):
        return bool(self.reason) and not (self.reason == "claim" and self.auto_may_ask)

    @property
    def must_merge(self):
        """On a forge, the agent first answers each comment and each reason."""
        waits_for_agent = self.has_forge and (self.has_unread or self.is_sent_back)
        return self.may_merge and self.needs_no_person and not waits_for_agent

    @property
    def must_be_told(self):
        """The places where a person has written, if the work now lacks a yes."""
        needs_yes = self.merge == "ask" or self.auto_asks or not self.is_offered
        lacks_yes = needs_yes and not self.has_yes
        return self.left_waiting if self.waits and self.is_shown and lacks_yes else set()
