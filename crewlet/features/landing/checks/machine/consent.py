"""Decides what the acts in a work's lineage mean for its merge. No I/O.

A no is wide: each act that is not harmless, anywhere in the lineage, makes the node ask. A yes is
narrow: it is for the acts that its giver was shown, and `automerge` flows only down.

Ada comments "Use tabs", and then sets `automerge`: her comment is now an instruction, and the work
may merge. If Bob comments afterwards, the node asks again.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.features.landing.checks.machine.acts import (
    HARMLESS,
    Act,
    in_order,
    is_in_view,
    is_later,
)

MAX_WORDS: Final = 30
"""How many objections a request to merge quotes, and how many instructions an agent is told."""


class Edge(Struct, frozen=True):
    """Work descends from the item or conversation `to`.

    With `carries_yes`, an `automerge` there covers the work. If an agent has moved an item below a
    goal or away from it, that holds only from `since` or until `until`.
    """

    to: str
    carries_yes: bool
    since: datetime | None = None
    until: datetime | None = None

    def carries(self, at: datetime) -> bool:
        """Whether an `automerge` of that time flows along it."""
        is_in_time = (self.since is None or self.since < at) and not (
            self.until and self.until <= at
        )
        return self.carries_yes and is_in_time


class Blocker(Struct, frozen=True):
    """The open item `key` blocks the item `of`, which is in the lineage.

    With `needs_person`, no agent may lift it.
    """

    key: str
    of: str
    is_own: bool
    needs_person: bool


class Lineage(Struct, frozen=True, kw_only=True):
    """All that bears on one branch. An `automerge` without the right is left out.

    - `roots` name the items and conversations whose work the branch has.
    - `links` lead from each item or conversation to those that it descends from.
    - `doubt` says why a person must decide in any case, or is empty.
    - `is_cut`: a part could not be read, so objections may be missing.
    - `waits_for_plan`: the work's own item waits for a yes to its plan.
    - `awaits_yes`: an approver's yes still waits in the mailbox of the seat that does the work.
    """

    acts: tuple[Act, ...] = ()
    roots: tuple[str, ...] = ()
    links: Mapping[str, Collection[Edge]] = {}
    blockers: tuple[Blocker, ...] = ()
    doubt: str = ""
    is_cut: bool = False
    awaits_yes: bool = False
    waits_for_plan: bool = False

    def above(self, ancestor: str, yes_at: datetime | None = None) -> set[str]:
        """Return the ancestor and all that it descends from.

        With `yes_at`, return only those whose `automerge` of that time would cover it.
        """
        found, unread = set(), [ancestor]
        while unread:
            if (name := unread.pop()) not in found:
                found.add(name)
                links = self.links.get(name, ())
                unread += (one.to for one in links if yes_at is None or one.carries(yes_at))
        return found

    def covers(self, automerge: Act, ancestor: str) -> bool:
        return automerge.ancestor in self.above(ancestor, automerge.at)


class Consent(Struct, frozen=True, kw_only=True):
    """What the acts in a lineage mean for the merge.

    - `acts` are all of them after the task, the oldest first.
    - `words` are the objections among them that still count.
    - `automerge` names who has set it, and `given_at` says when. Both are empty unless it is in
      force for all of the branch's work. Otherwise `unused` may have one that does not cover it.
    - `instructions` are objections that their writer's `automerge` has ended, from outside the
      work's own item and conversation. The agent must be told of them before the merge.
    - `has_unread`: an objection that `automerge` has ended still waits in the agent's mailbox.
    - `doubt` says why a person must decide, or is empty.
    """

    lineage: Lineage = Lineage()
    acts: tuple[Act, ...] = ()
    words: tuple[Act, ...] = ()
    automerge: str = ""
    given_at: datetime | None = None
    unused: Act | None = None
    instructions: tuple[Act, ...] = ()
    has_unread: bool = False
    doubt: str = ""

    def mode(self, merge: str) -> str:
        """Return `merge`, the seat's `workspace.merge`, but `auto` for `ask` with `automerge`."""
        return "auto" if merge == "ask" and self.automerge else merge

    def ending(self, yes: Act) -> Act | None:
        """Return an act that ends this yes to a commit, or None if the yes holds."""
        return next(iter(self.beyond(yes, self.acts)), None)

    def beyond(self, yes: Act, acts: Sequence[Act]) -> list[Act]:
        """Return those of the acts that the yes is not for: the later ones, and the unseen ones.

        Ada writes "stop" to the lead, and Bob then approves in a comment on the item. He has seen
        the item's earlier comments, but her message only if a request had quoted it.
        """
        written_yes = self._as_written(yes)
        shown = set(yes.shown or ())
        standing = {one.id for one in self.words}

        def is_unseen(one: Act) -> bool:
            is_givers = one.by == yes.by.removeprefix("operator ")
            is_seen = is_givers and bool(one.thread)
            if yes.is_own:
                is_seen = is_givers or (one.is_own and is_in_view(one, written_yes))
            return yes.shown is not None and one.id in standing and not is_seen

        unshown = (one for one in acts if one.effect not in HARMLESS and one.id not in shown)
        return [one for one in unshown if is_later(one, written_yes) or is_unseen(one)]

    def _as_written(self, yes: Act) -> Act:
        """Return the comment that is this yes, if any. Only it has the time on a forge."""
        comments = (one for one in self.acts if one.field and one.effect in ("yes", "answer"))
        if yes.position:
            return next((one for one in comments if one.position == yes.position), yes)
        own = [one for one in comments if one.by == yes.by and one.at <= yes.at]
        return own[-1] if own and yes.event_id else yes


def consent_of(lineage: Lineage) -> Consent:
    """Decide which objections still count, and whether `automerge` is in force.

    It is in force if no objection came after it, and if it covers all of the branch's work.
    """
    automerges = [one for one in lineage.acts if one.effect in ("automerge", "lapsed")]
    acts = in_order([one for one in lineage.acts if not _is_task(one, automerges, lineage)])
    objections = [one for one in acts if one.is_objection]
    turned_off = [one for one in objections if one.effect == "off"]
    valid_automerges = [
        one for one in acts if one.effect == "automerge" and not _any_later(turned_off, one)
    ]
    yeses = [one for one in acts if one.effect == "goal_yes"]
    plan_yeses = [one for one in acts if one.effect == "plan_yes"]
    roots = _roots_to_cover(lineage)

    still_counting, ended = [], []
    for one in (one for one in objections if not _is_accepted(one, plan_yeses)):
        if valid_automerges and _is_ended(one, valid_automerges, roots, lineage):
            ended.append(one)
        elif not any(_is_answered(one, yes) for yes in yeses):
            still_counting.append(one)

    unopposed = [one for one in valid_automerges if not _any_later(objections, one)]
    covering = [[one for one in unopposed if lineage.covers(one, piece)] for piece in roots]
    in_force = in_order([one[-1] for one in covering]) if all(covering) else ()
    unused = [*(one for one in acts if one.effect == "lapsed"), *unopposed]
    instructions = [one for one in ended if not one.is_own and one.effect in ("words", "no")]
    return Consent(
        lineage=lineage,
        acts=acts,
        words=tuple(still_counting),
        automerge=in_force[-1].by if in_force else "",
        given_at=in_force[-1].at if in_force else None,
        unused=unused[-1] if unused and not in_force else None,
        instructions=tuple(instructions[-MAX_WORDS:]),
        has_unread=any(one.is_unread for one in ended),
        doubt=lineage.doubt or _doubt(lineage, still_counting, instructions),
    )


def _doubt(lineage: Lineage, standing: Sequence[Act], to_tell: Sequence[Act]) -> str:
    for blocker in (one for one in lineage.blockers if not one.is_own):
        return f"{blocker.of} waits for {blocker.key}, so a person decides."
    for act in (one for one in standing if one.is_own and one.thread and not one.position):
        return f"{act.by} has commented, and may have the right to push, so a person decides."
    if len(to_tell) > MAX_WORDS:
        told = f"Its agent is told at most {MAX_WORDS} instructions"
        return f"{told}, and there are more, so a person decides."
    return ""


def _is_task(act: Act, automerges: Sequence[Act], lineage: Lineage) -> bool:
    """Whether the act only describes the work. A no never does, nor any act after a yes for it."""
    if not act.is_task or act.effect in ("no", "brake"):
        return False
    in_force = (one for one in automerges if one.lapsed_at is None or act.at <= one.lapsed_at)
    return not any(is_later(act, one) and lineage.covers(one, act.ancestor) for one in in_force)


def _is_answered(act: Act, goal_yes: Act) -> bool:
    """Whether the act is an earlier one that the giver of a yes on a goal could read there."""
    is_earlier = act.ancestor == goal_yes.ancestor and not is_later(act, goal_yes)
    return is_earlier and is_in_view(act, goal_yes)


def _is_accepted(act: Act, plan_yeses: Sequence[Act]) -> bool:
    """Whether the act has shaped a plan that its own author has since accepted."""
    own = (one for one in plan_yeses if (one.by, one.ancestor) == (act.by, act.ancestor))
    return act.is_of_plan and any(not is_later(act, one) for one in own)


def _roots_to_cover(lineage: Lineage) -> list[str]:
    """Return the roots that `automerge` must each cover.

    A conversation is none if another root was filed or asked for there. An item always is, so a
    part's `automerge` does not cover work on its goal.
    """
    filed_in = {link.to for root in lineage.roots for link in _filing_links(root, lineage)}
    return [root for root in lineage.roots if is_item(root) or root not in filed_in]


def _filing_links(ancestor: str, lineage: Lineage) -> list[Edge]:
    links = (link for name in lineage.above(ancestor) for link in lineage.links.get(name, ()))
    return [link for link in links if link.carries_yes and link.to != ancestor]


def _is_ended(act: Act, automerges: Sequence[Act], roots: Sequence[str], lineage: Lineage) -> bool:
    """Whether `automerge` ends the objection, for each piece of work that it bears on."""
    ending = [one for one in automerges if _may_end(one, act, lineage)]
    affected = [piece for piece in roots if act.ancestor in lineage.above(piece)] or roots
    return all(any(lineage.covers(one, piece) for one in ending) for piece in affected)


def _may_end(automerge: Act, act: Act, lineage: Lineage) -> bool:
    """Whether the act is its giver's own earlier one, or a brake, on its own item or one above.

    A no sticks to its item, so only `automerge` on that item ends it.
    """
    if is_later(act, automerge) or (act.by != automerge.by and act.effect != "brake"):
        return False
    if act.ancestor == automerge.ancestor:
        return True
    # A part's turn may have changed its goal. Each then descends from the other.
    is_wider = act.ancestor in lineage.above(automerge.ancestor)
    is_narrower = lineage.covers(automerge, act.ancestor)
    return is_wider and not is_narrower and not (act.effect == "no" and is_item(act.ancestor))


def _any_later(acts: Sequence[Act], other: Act) -> bool:
    return any(is_later(one, other) for one in acts)


def name_of_item(id: str) -> str:
    return f"item {id}"


def is_item(ancestor: str) -> bool:
    return ancestor.startswith(name_of_item(""))
