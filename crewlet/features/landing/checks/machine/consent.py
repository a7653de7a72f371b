"""Decides from people's acts whether work may merge without asking them again. No I/O.

The acts come from the work's lineage: its own item or chat, the goals above it, and each item or
chat from which an agent filed it. There are three rules:

- Each act that is not known to be harmless is an objection, and makes the node ask.
- An approval covers only the objections that its giver was shown.
- `automerge`, an approval in advance, covers its item and that item's parts, but no goal above.

For example, Ada comments "Use tabs", and then sets `automerge`. Her comment is now an instruction,
and the work may merge. If Bob comments afterwards, the node asks again.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.features.landing.checks.machine.acts import (
    HARMLESS_EFFECTS,
    Act,
    could_commenter_see,
    is_later,
    sorted_by_time,
)

MAX_QUOTED_ACTS: Final = 30
"""How many objections a request to merge quotes, and how many instructions an agent is told."""


class Edge(Struct, frozen=True):
    """A link to the item or conversation `to`, from which the work descends.

    With `carries_automerge`, an `automerge` there covers the work. If an agent has moved an item
    below a goal or away from it, that holds only from `since` or until `until`.
    """

    to: str
    carries_automerge: bool
    since: datetime | None = None
    until: datetime | None = None

    def carries(self, at: datetime) -> bool:
        """Whether an `automerge` that was set on `to` at that time covers the work."""
        is_in_time = (self.since is None or self.since < at) and not (
            self.until and self.until <= at
        )
        return self.carries_automerge and is_in_time


class Blocker(Struct, frozen=True):
    """The open item `key` blocks the item `of`, which is in the lineage.

    With `needs_person`, no agent may lift it.
    """

    key: str
    of: str
    is_own: bool
    needs_person: bool


class Lineage(Struct, frozen=True, kw_only=True):
    """The items and conversations behind one branch, and people's `acts` in them.

    An `automerge` is left out if its giver may not approve the work.

    - `roots` name the items and conversations whose work the branch has.
    - `links` lead from each item or conversation to those that it descends from.
    - `why_needs_person` says why a person must decide in any case, or is empty.
    - `is_cut`: a part could not be read, so objections may be missing.
    - `waits_for_plan`: the work's own item waits for the approval of its plan.
    - `has_unread_approval`: an approval still waits in the mailbox of the seat that does the work.
    """

    acts: tuple[Act, ...] = ()
    roots: tuple[str, ...] = ()
    links: Mapping[str, Collection[Edge]] = {}
    blockers: tuple[Blocker, ...] = ()
    why_needs_person: str = ""
    is_cut: bool = False
    has_unread_approval: bool = False
    waits_for_plan: bool = False

    def with_ancestors(self, ancestor: str, automerge_at: datetime | None = None) -> set[str]:
        """Return the ancestor and all that it descends from.

        With `automerge_at`, return only those whose `automerge` of that time would cover it.
        """
        found, unread = set(), [ancestor]
        while unread:
            if (name := unread.pop()) not in found:
                found.add(name)
                links = self.links.get(name, ())
                unread += (
                    one.to for one in links if automerge_at is None or one.carries(automerge_at)
                )
        return found

    def covers(self, automerge: Act, ancestor: str) -> bool:
        return automerge.ancestor in self.with_ancestors(ancestor, automerge.at)


class Consent(Struct, frozen=True, kw_only=True):
    """What the acts in a lineage mean for the merge.

    - `acts` are all acts but those that only describe the work, the oldest first.
    - `objections` are the objections among them that still count.
    - `automerge` names who has set it, and `automerge_at` says when. Both are empty unless it is in
      force for all of the branch's work. Otherwise `unused_automerge` may have one that does not
      cover it.
    - `instructions` are objections that their writer's `automerge` has ended, from outside the
      work's own item and conversation. The agent must be told of them before the merge.
    - `has_unread`: an objection that `automerge` has ended still waits in the agent's mailbox.
    - `why_needs_person` says why a person must decide, or is empty.
    """

    lineage: Lineage = Lineage()
    acts: tuple[Act, ...] = ()
    objections: tuple[Act, ...] = ()
    automerge: str = ""
    automerge_at: datetime | None = None
    unused_automerge: Act | None = None
    instructions: tuple[Act, ...] = ()
    has_unread: bool = False
    why_needs_person: str = ""

    def mode(self, merge: str) -> str:
        """Return `merge`, the seat's `workspace.merge`, but `auto` for `ask` with `automerge`."""
        return "auto" if merge == "ask" and self.automerge else merge

    def act_that_voids(self, approval: Act) -> Act | None:
        """Return an act that voids this approval of a commit, or None if the approval holds."""
        return next(iter(self.not_covered_by(approval, self.acts)), None)

    def not_covered_by(self, approval: Act, acts: Sequence[Act]) -> list[Act]:
        """Return the acts that came after the approval, or that its giver was not shown.

        Ada writes "stop" to the lead, and Bob then approves in a comment on the item. He has seen
        the item's earlier comments, but her message only if a request had quoted it.
        """
        written = self._as_written(approval)
        shown = set(approval.shown_act_ids or ())
        still_counting = {one.id for one in self.objections}
        in_tracker = (one for one in self.acts if one.is_own and one.field and not one.thread)
        own_yeses = (one for one in in_tracker if (one.effect, one.by) == ("yes", approval.by))
        earlier_yeses = [one for one in own_yeses if not is_later(one, written)]

        def could_read(one: Act) -> bool:
            """What they could read at a yes in the tracker, they know on the forge too."""
            comments = (written, *(yes for yes in earlier_yeses if not is_later(one, yes)))
            there = (comment for comment in comments if self._is_in_place_of(one, comment))
            return any(could_commenter_see(one, comment) for comment in there)

        def is_unseen(one: Act) -> bool:
            is_by_approver = one.by == approval.by.removeprefix("operator ")
            # The approver knows their own acts on the forge (`thread`). If the approval is on the
            # work itself (`is_own`), they know all their acts, and those they could read there.
            is_seen = is_by_approver and bool(one.thread)
            if approval.is_own:
                is_seen = is_by_approver or (one.is_own and could_read(one))
            return approval.shown_act_ids is not None and one.id in still_counting and not is_seen

        unshown = (
            one for one in acts if one.effect not in HARMLESS_EFFECTS and one.id not in shown
        )
        return [one for one in unshown if is_later(one, written) or is_unseen(one)]

    def _is_in_place_of(self, one: Act, approval: Act) -> bool:
        """Whether the act is on the item, or in the chat or thread, where the approval was given.

        One branch may have the work of several items and of a chat.
        """
        if approval.ancestor:
            is_in_thread = bool(one.thread) and one.thread == approval.thread
            return is_in_thread or one.ancestor == approval.ancestor
        # An approval in a chat is not in the lineage, and has no position in the tracker.
        is_in_chat = not (approval.position or all(map(is_item, self.lineage.roots)))
        return not (is_in_chat and is_item(one.ancestor))

    def _as_written(self, approval: Act) -> Act:
        """Return the comment that gave the approval, if any. Only it has the forge's time."""
        # An act with a `field` is in the tracker's history. An "answer" approves another request.
        comments = (one for one in self.acts if one.field and one.effect in ("yes", "answer"))
        if approval.position:
            return next((one for one in comments if one.position == approval.position), approval)
        own = [one for one in comments if one.by == approval.by and one.at <= approval.at]
        return own[-1] if own and approval.event_id else approval


def consent_of(lineage: Lineage) -> Consent:
    """Decide which objections still count, and whether `automerge` is in force.

    It is in force if no objection came after it, and if it covers all of the branch's work.
    """
    # "lapsed" is an `automerge` whose item was closed, and "off" is `automerge --off`.
    automerges = [one for one in lineage.acts if one.effect in ("automerge", "lapsed")]
    acts = sorted_by_time(
        [one for one in lineage.acts if not _only_describes_work(one, automerges, lineage)]
    )
    objections = [one for one in acts if one.is_objection]
    turned_off = [one for one in objections if one.effect == "off"]
    valid_automerges = [
        one for one in acts if one.effect == "automerge" and not _any_later(turned_off, one)
    ]
    goal_approvals = [one for one in acts if one.effect == "goal_yes"]
    plan_approvals = [one for one in acts if one.effect == "plan_yes"]
    roots = _roots_to_cover(lineage)

    still_counting, ended = [], []
    for one in (one for one in objections if not _is_accepted(one, plan_approvals)):
        if valid_automerges and _is_ended(one, valid_automerges, roots, lineage):
            ended.append(one)
        elif not any(_is_answered(one, approval) for approval in goal_approvals):
            still_counting.append(one)

    # Each root needs an `automerge` that covers it, with no objection after it.
    unopposed = [one for one in valid_automerges if not _any_later(objections, one)]
    covering = [[one for one in unopposed if lineage.covers(one, root)] for root in roots]
    in_force = sorted_by_time([one[-1] for one in covering]) if all(covering) else ()
    unused = [*(one for one in acts if one.effect == "lapsed"), *unopposed]
    # "words" is the effect of any act that is not known to be harmless, such as a comment.
    instructions = [one for one in ended if not one.is_own and one.effect in ("words", "no")]
    return Consent(
        lineage=lineage,
        acts=acts,
        objections=tuple(still_counting),
        automerge=in_force[-1].by if in_force else "",
        automerge_at=in_force[-1].at if in_force else None,
        unused_automerge=unused[-1] if unused and not in_force else None,
        instructions=tuple(instructions[-MAX_QUOTED_ACTS:]),
        has_unread=any(one.is_unread for one in ended),
        why_needs_person=lineage.why_needs_person
        or _why_needs_person(lineage, still_counting, instructions),
    )


def _why_needs_person(
    lineage: Lineage, still_counting: Sequence[Act], instructions: Sequence[Act]
) -> str:
    for blocker in (one for one in lineage.blockers if not one.is_own):
        return f"{blocker.of} waits for {blocker.key}, so a person decides."
    # An objection on the work's own forge thread that has no position in the tracker's log.
    for act in (one for one in still_counting if one.is_own and one.thread and not one.position):
        return f"{act.by} has commented, and may have the right to push, so a person decides."
    if len(instructions) > MAX_QUOTED_ACTS:
        told = f"Its agent is told at most {MAX_QUOTED_ACTS} instructions"
        return f"{told}, and there are more, so a person decides."
    return ""


def _only_describes_work(act: Act, automerges: Sequence[Act], lineage: Lineage) -> bool:
    """Whether the act came before an agent had the item, and so objects to nothing.

    A refusal, an agent's hold ("brake") and an act after `automerge` always count.
    """
    if not act.is_part_of_task or act.effect in ("no", "brake"):
        return False
    in_force = (one for one in automerges if one.lapsed_at is None or act.at <= one.lapsed_at)
    return not any(is_later(act, one) and lineage.covers(one, act.ancestor) for one in in_force)


def _is_answered(act: Act, goal_approval: Act) -> bool:
    """Whether the act came before the approval on a goal, and its giver could read it there."""
    is_earlier = act.ancestor == goal_approval.ancestor and not is_later(act, goal_approval)
    return is_earlier and could_commenter_see(act, goal_approval)


def _is_accepted(act: Act, plan_approvals: Sequence[Act]) -> bool:
    """Whether the act has shaped a plan that its own author has since accepted."""
    own = (one for one in plan_approvals if (one.by, one.ancestor) == (act.by, act.ancestor))
    return act.is_plan_feedback and any(not is_later(act, one) for one in own)


def _roots_to_cover(lineage: Lineage) -> list[str]:
    """Return the roots that `automerge` must each cover.

    A conversation is left out if another root was filed or asked for there, because covering that
    root is enough. An item is never left out, so a part's `automerge` does not cover work on its
    goal.
    """
    filed_in = {link.to for root in lineage.roots for link in _filing_links(root, lineage)}
    return [root for root in lineage.roots if is_item(root) or root not in filed_in]


def _filing_links(ancestor: str, lineage: Lineage) -> list[Edge]:
    links = (
        link for name in lineage.with_ancestors(ancestor) for link in lineage.links.get(name, ())
    )
    return [link for link in links if link.carries_automerge and link.to != ancestor]


def _is_ended(act: Act, automerges: Sequence[Act], roots: Sequence[str], lineage: Lineage) -> bool:
    """Whether `automerge` ends the objection, for each root that it bears on."""
    ending = [one for one in automerges if _may_end(one, act, lineage)]
    affected = [root for root in roots if act.ancestor in lineage.with_ancestors(root)] or roots
    return all(any(lineage.covers(one, root) for one in ending) for root in affected)


def _may_end(automerge: Act, act: Act, lineage: Lineage) -> bool:
    """Whether `automerge` can end this objection.

    The objection must be earlier, and be the giver's own or an agent's `hold`. It must be on the
    same item as `automerge`, or on one above. A refusal on an item is ended only by `automerge` on
    that very item.
    """
    if is_later(act, automerge) or (act.by != automerge.by and act.effect != "brake"):
        return False
    if act.ancestor == automerge.ancestor:
        return True
    # A part's turn may have changed its goal. Each then descends from the other.
    is_wider = act.ancestor in lineage.with_ancestors(automerge.ancestor)
    is_narrower = lineage.covers(automerge, act.ancestor)
    return is_wider and not is_narrower and not (act.effect == "no" and is_item(act.ancestor))


def _any_later(acts: Sequence[Act], other: Act) -> bool:
    return any(is_later(one, other) for one in acts)


def name_of_item(id: str) -> str:
    return f"item {id}"


def is_item(ancestor: str) -> bool:
    return ancestor.startswith(name_of_item(""))
