"""Finds changes to an issue or a pull request, such as a new label, that may object to a merge.

A person can object without writing a comment: they add the label "do not merge", or change the
title. The forge lists such changes in the issue's timeline. Each entry that is not listed as
harmless is copied to the item as a comment, and so makes the node ask before it merges. No I/O.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Final

from crewlet.features.landing.forge import timeline
from crewlet.features.landing.forge.markup import printable
from crewlet.features.landing.polling.deliveries import Delivery
from crewlet.features.landing.polling.other_posts import ENTRY
from crewlet.sources import fields
from crewlet.sources.fields import Payload

RENAMINGS: Final = ("renamed", "change_title")
_LABELS: Final = {"labeled": "Added", "unlabeled": "Removed"}


def objections_among(
    vendor: str,
    history: Sequence[Delivery],
    filed_at: float,
    hands_over: Callable[[Payload], object],
    own_titles: Collection[str],
) -> list[Delivery]:
    """Return the entries in the timelines of an issue and its pull request that may object.

    These are left out:

    - kinds of entry that are harmless, or that other code deals with (timeline.py);
    - entries that hand the issue to an agent, as a label can. `hands_over` returns a
      true value for their payload;
    - the issue's entries up to the first of those, or from before its item was filed (`filed_at`,
      by the forge's clock), because they describe the work and cannot object to it;
    - a new title of the issue, because the issue's edit already reports it;
    - a new title of the pull request that is among `own_titles`, which the node has set.
    """
    entries = [one for one in history if one.event == ENTRY]
    of_issue = [one for one in entries if "issue" in one.payload]
    hand_overs = (one.at for one in of_issue if hands_over(one.payload))
    handed_over_at = min(hand_overs, default=0.0)

    def may_object(one: Delivery) -> bool:
        kind = one.payload["kind"]
        counts_as_objection = timeline.kind_of(vendor, kind).meaning == "words"
        if not counts_as_objection:
            return False
        is_on_pull_request = "issue" not in one.payload
        if is_on_pull_request:
            is_renamed_by_node = kind in RENAMINGS and _title_in(one) in own_titles
            return not is_renamed_by_node
        is_before_work = one.at <= handed_over_at or one.at < filed_at
        return not (is_before_work or kind in RENAMINGS or hands_over(one.payload))

    return [*filter(may_object, entries)]


def renamers_among(history: Sequence[Delivery], since: float) -> dict[str, float]:
    """Return when each person last changed the thread's title after `since`, by login."""
    return {
        fields.name(one.payload, "sender", "login"): one.at
        for one in history
        if one.event == ENTRY and one.payload["kind"] in RENAMINGS and one.at > since
    }


def text_of(one: Delivery, number: int, *, is_collaborator: bool) -> str:
    """Describe the entry for a comment, such as `Added the label "wip" on #7.`

    Only a writer's title is quoted, because the agent may read the description.
    """
    kind = one.payload["kind"]
    if verb := _LABELS.get(one.payload["event"]):
        what = f'{verb} the label "{fields.short(one.payload, "label", "name")}"'
    elif kind in RENAMINGS:
        what = (
            f'Changed the title to "{_title_in(one)}"' if is_collaborator else "Changed the title"
        )
    else:
        what = f"Made the change `{kind}`"
    return " ".join(printable(f"{what} on #{number}.").split())


def _title_in(one: Delivery) -> str:
    """Return the new title of a renaming, from GitHub's field or else from Gitea's."""
    return fields.short(one.payload, "rename", "to") or fields.short(one.payload, "new_title")
