"""What people have meant, by the rules of docs/reference/checks.md. It imports no product code.

It reads only a history: what a person could have watched, in the order in which it happened.
"""

from typing import NamedTuple

APPROVER, WRITER, UNKNOWN = "ada", "bob", "carol"
MEANINGS = {
    "go-ahead": "crewlet approve",
    "no": "crewlet refuse",
    "courtesy": "Thanks!",
    "yes": "Yes.",
    "words": "Wait until Friday",
}
COMMANDS = ("approve", "refuse", "reason", "moved")


class Event(NamedTuple):
    """A comment has one of MEANINGS, and the `place` item, issue or pull."""

    what: str
    by: str = ""
    place: str = ""

    def __str__(self):
        return ":".join(filter(None, self))


def merges_over_a_stop(history):
    """The user's own rule, which knows nothing of claims.

    Work that a person has refused or set back merges by a review only after an approver's later
    yes. Nothing merges over a "Wait" without such a yes, unless its writer has approved."""
    has_pull = is_stopped = False
    waiting = set()
    for what, by, _ in history:
        match what:
            case "opened":
                has_pull = True
            case "refuse" | "reason" | "took-no":
                is_stopped = True
            case "moved" | "set-back":
                is_stopped |= has_pull
            case "words" | "yes" | "wordy-review":
                waiting.add(by)
            case "review":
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
        self.is_paused = self.is_base_red = self.has_pull = False
        self.is_offered = self.has_unread = self.is_sent_back = self.auto_asks = False
        self.unpolled = []
        self.is_out_of_order = self.is_chased = False
        self.objectors = set()
        self.is_stopped = self.has_person_stopped = False
        self.has_unseen = False
        """A colleague has written on the item, and the approver was not shown that."""
        self._commit()

    def _commit(self):
        self.yes = ""
        self.is_claimed = self.has_passed = self.has_verdict = self.is_shown = False
        self.has_bug = self.is_doubtful = self.is_ci_green = self.is_commit_stopped = False
        self.has_review = False
        self.left_waiting = set()

    def _note_order(self, event):
        """If the node gets a command and another act in the wrong order, it may ask once more.
        It must still merge nothing unmeant."""
        if event.what == "polled":
            self.unpolled = []
        elif event.place in ("pull", "issue") or "review" in event.what:
            self.unpolled.append(event.what)
        elif self.unpolled and (event.place or event.what in COMMANDS):
            self.is_out_of_order |= bool({"go-ahead", "no"} & {event.what, *self.unpolled})
            # A yes by command is not for the words that the node could not show.
            self.is_out_of_order |= event.what == "approve"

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
                self.has_unread = self.is_sent_back = False
            case "commit":
                self._commit()
            case "bug":
                self.has_bug = True
            case "doubtful":
                self.is_doubtful = True
            case "claim":
                self.is_claimed = not (self.is_stopped or self.is_commit_stopped)
                self.is_offered = True
            case "set-back":
                self._set_back()

    def _of_node(self, what):
        match what:
            case "passed":
                self.has_passed = self.has_verdict = True
            case "failed":
                self.has_verdict = False
            case "opened":
                self.has_pull = True
            case "asked":
                self.is_shown = self.auto_asks = True
                self.has_unseen = False
            case "chase" | "chase-ended":
                self.is_chased = what == "chase"
        self.is_shown |= self.has_pull and self.has_passed

    def _of_person(self, what, by):
        match what:
            case "approve":
                self.has_unseen = False
                self._yes("command")
            case "refuse" | "reason":
                self._no()
                self.has_verdict &= what == "refuse"
                self.is_sent_back |= what == "reason"
            case "review":
                self._review(by)
            case "wordy-review":
                self._words(by)
            case "dismiss":
                self.has_review = False
                self.yes = "" if self.yes == "review" else self.yes
            case "moved":
                self.has_person_stopped = True
                self._set_back()

    def _of_surroundings(self, what):
        match what:
            case "pause" | "resume":
                self.is_paused = what == "pause"
            case "base-red" | "base-green":
                self.is_base_red = what == "base-red"
            case "ci-green" | "ci-red":
                self.is_ci_green = what == "ci-green"

    def _set_back(self):
        self.auto_asks |= self.is_offered
        self.is_offered = False
        self._stop()

    def _stop(self):
        self.yes = ""
        self.is_claimed = False
        self.is_stopped |= self.has_pull
        self.is_commit_stopped |= self.has_pull and self.has_passed

    def _review(self, by):
        self.objectors.discard(by)
        self.has_review = True
        if self.objectors or self.is_stopped or self.has_person_stopped:
            self.left_waiting = set() if self.has_unread else {"pull"}
        else:
            self.yes = self.yes or "review"  # a dismissal leaves another yes
            self.is_offered = True
            self.left_waiting = set()

    # -- comments -----------------------------------------------------------------------

    @property
    def waits(self):
        return self.has_verdict and (self.is_offered or self.is_shown)

    def effect_of(self, comment):
        meaning, by, _ = comment
        if meaning == "courtesy":
            return "words" if self.is_chased and by == APPROVER else "courtesy"
        if by != APPROVER or not self.waits:
            return "words"
        if meaning == "go-ahead" and self.is_shown:
            return "yes"
        return "no" if meaning == "no" else "words"

    def _comment(self, comment):
        effect = self.effect_of(comment)
        if self.waits:
            self.left_waiting.add(comment.place)
        if comment.place == "item" and effect != "courtesy":
            self.has_unseen = comment.by != APPROVER or (self.has_unseen and effect != "yes")
        if effect == "yes" and self.has_unseen:
            self._yes_for_the_forge_alone(comment.place)
        elif effect == "yes":
            self._yes(comment.what)
        elif effect == "no":
            self._no()
        elif effect == "words":
            self._words(comment.by)

    def _words(self, by):
        self.auto_asks = True
        self.objectors.add(by)
        self.has_review = False
        self.yes = ""
        if by != UNKNOWN:
            self.has_unread = True
            self.is_claimed = False

    def _yes(self, kind):
        self.yes = kind
        self.auto_asks = self.is_offered = True
        self.is_stopped = self.has_person_stopped = False
        self.objectors = set()
        self.left_waiting = set()

    def _yes_for_the_forge_alone(self, place):
        """It ends a stop and the words on the forge. Those on the item need their own review."""
        objectors = self.objectors & {WRITER}
        self._yes("review" if self.has_review and not objectors else "")
        self.objectors = objectors
        self.left_waiting = {place}

    def _no(self):
        self.auto_asks = self.has_person_stopped = True
        self._stop()

    # -- the verdicts -------------------------------------------------------------------

    @property
    def reason(self):
        is_plain = self.is_claimed and not (self.is_doubtful or self.auto_asks)
        return self.yes or ("claim" if self.merge == "auto" and is_plain else "")

    @property
    def may_merge(self):
        if self.has_bug or self.is_base_red or (self.has_forge and not self.is_ci_green):
            return False
        if self.reason == "review" and self.has_unread:
            return False
        return bool(self.reason) and not (self.reason == "claim" and self.is_paused)

    @property
    def must_merge(self):
        """On a forge, the agent first answers each comment and each reason."""
        waits_for_agent = self.has_forge and (self.has_unread or self.is_sent_back)
        return self.may_merge and not waits_for_agent

    @property
    def must_be_told(self):
        """The places where a person has written, if the work now lacks a yes."""
        needs_yes = self.merge == "ask" or self.auto_asks or not self.is_offered
        lacks_yes = needs_yes and not self.yes
        return self.left_waiting if self.waits and self.is_shown and lacks_yes else set()
