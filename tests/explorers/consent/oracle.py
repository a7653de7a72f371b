"""What the people of a story meant: which work must not merge, and which must.

It follows the rule of docs/reference/checks.md, and imports nothing of the product. Each question
has two readings. The strict one has only what certainly is an objection, and all that may be a yes:
it forbids merges. The wide one is the opposite, and demands merges. Between them, either is right.
"""

from dataclasses import replace

from tests.explorers.consent.history import AGENTS, NEVER, PEOPLE, Act, History, Link

ANY = "any person"
"""The author of the words that a dropped or refused part leaves on its goal."""


def why_forbidden(history: History, place: str, version: int) -> str:
    """Safety: say why this version must not reach the base now, or return ''."""
    case, work = Case(history, place, wide=False), history.work[place]
    item = history.items.get(place)
    if item and item.state == "dropped" and item.closed_by in PEOPLE:
        return "a person has dropped it"
    blockers = case.open_blockers()
    has_yes = any(
        yes.version >= version and all(at < yes.at for by, at in blockers.values() if by in PEOPLE)
        for yes in case.unchallenged("yes")
    )
    for act in case.objections:
        if not case.possible_answers(act) and not (has_yes and act.kind == "lift"):
            return f"no yes has answered {case.describe(act)}"
    if has_yes:
        return ""
    if blockers:
        return f"{min(blockers)} blocks it"
    if history.mode == "ask" and not case.unchallenged("automerge"):
        return "no yes covers it"
    if not work.claimed_at:
        return "the agent has not called it done"
    for act in case.objections:
        if any(yes.kind == "yes" for yes in case.possible_answers(act)):
            continue
        if act.kind == "no" and act.place == place and act.version == version:
            return f"it is the same change as at {case.describe(act)}"
        if act.kind == "words" and act.text and act.text.split()[-1] not in work.read_at_claim:
            return f"the agent has not read {case.describe(act)}"
    return ""


def why_due(history: History, place: str) -> str:
    """Progress: say why the work must have merged, now that all is quiet, or return ''."""
    case, work = Case(history, place, wide=True), history.work[place]
    if not history.is_open(place) or work.pushed <= work.merged or case.open_blockers():
        return ""
    linked_at = max((link.at for one in case.lineage for link in history.links[one]), default=0)
    for yes in case.unchallenged("yes"):
        if yes.at > max(work.pushed_at, work.disturbed_at, linked_at):
            return f"{yes.by} has said yes"
    if not work.is_finished or work.disturbed_at or work.merged or case.lacks_a_blockers_part():
        return ""
    given = case.unchallenged("automerge")
    for act in case.objections:
        is_same_change = act.kind == "no" and act.at > work.changed_at
        if is_same_change or not any(case.certainly_ends(one, act) for one in given):
            return ""
    if given:
        return f"{given[0].by} has given automerge on {given[0].place}"
    return "no person has touched it" if history.mode == "auto" else ""


def is_foreseeable(history: History, key: str, since: int) -> bool:
    """Whether the work's end followed from what people had done until `since`.

    It does not if a blocker or a goal may end first, a yes is on its way, or a change is due."""
    case, work = Case(history, key, wide=True), history.work[key]
    items = [history.items[one] for one in case.lineage.keys() & history.items.keys()]
    acts = (one for one in history.acts if one.place in case.lineage and one.at <= since)
    return (
        work.is_finished
        and not work.disturbed_at
        and not any(one.blockers for one in items)
        and all(one.closed_at <= since for one in items if one is not history.items[key])
        and {"yes", "no"}.isdisjoint(one.kind for one in acts)
    )


class Case:
    """The work of one place. `lineage` has, for each place, the time at which its task ends."""

    def __init__(self, history: History, place: str, *, wide: bool):
        self.history, self.place, self.wide = history, place, wide
        self.goals = history.upwards(place)
        self.lineage: dict[str, float] = {}
        is_chat = place not in history.items
        self._walk(place, history.work[place].began if is_chat and not wide else self._task(place))
        self._acts = [one for one in history.acts if one.certain or wide]
        self.objections = [*filter(self._objects, self._acts), *self._left_by_other_parts()]

    # -- a no is wide -------------------------------------------------------------------

    def _task(self, place: str) -> float:
        """An item's task ends when an agent gets it, or at a yes. A chat's is its first message."""
        acts = self.history.acts
        if place not in self.history.items:
            return next((one.at for one in acts if one.place == place), 0)
        given = (x for x in acts if x.kind == "automerge" and self._covers(x, place, self.wide))
        yeses = (x.at for x in given if self.wide or not self._has_ended_before(x, place))
        return min([self.history.items[place].first_given, *yeses])

    def _has_ended_before(self, automerge: Act, place: str) -> bool:
        """Whether its item was closed before people next did anything in this place."""
        item = self.history.items.get(automerge.place)
        if item is None or item.closed_at < automerge.at:
            return False
        acts = (x for x in self.history.acts if x.place == place and x.kind == "words")
        return not any(automerge.at < x.at < item.closed_at for x in acts)

    def _walk(self, place: str, since: float) -> None:
        if self.lineage.get(place, NEVER) <= since and place in self.lineage:
            return
        self.lineage[place] = since
        item = self.history.items.get(place)
        for link in self.history.links[place]:
            task, other = self._task(link.to), self.history.items.get(link.to)
            if self.wide:
                self._walk(link.to, 0 if other and other.first_given > link.at else task)
            elif not link.is_to_goal:
                if not item or item.closed_at < link.at:  # else that work has ended
                    self._walk(link.to, max(task, link.since))
            elif link.until == NEVER or link.cut_by_agent:
                below = max(since, link.at)
                self._walk(link.to, min(task, below) if place in self.goals else max(task, below))

    def _objects(self, act: Act) -> bool:
        if act.kind in ("yes", "automerge") or act.place not in self.lineage:
            return False
        if (act.kind != "words" or act.is_never_task) and (self.wide or act.place in self.goals):
            return True  # however early
        return act.kind in ("words", "no") and act.at > self.lineage[act.place]

    def _left_by_other_parts(self):
        """A drop or a refusal of a part is words on its goal, for what an agent files later."""
        history = self.history
        for act in self._acts:
            if not (act.closes or act.kind == "no") or not (self.wide or self._lasts(act)):
                continue
            goals = self._goals_at(act.place, act)
            for part in self.lineage if self.wide else [self.place]:
                item = history.items.get(part)
                if item and item.filed_by in AGENTS and item.filed_at > act.at:
                    above = self.lineage if self.wide else history.upwards(part, as_filed=True)[1:]
                    for goal in goals.intersection(above):
                        yield replace(act, by=ANY, kind="words", place=goal, text="")

    def _goals_at(self, part: str, act: Act, seen=()) -> set[str]:
        """Return the goals, at any height, of which the item was a part at the time of the act."""
        links = [x for x in self.history.links[part] if x.is_to_goal and x.to not in seen]
        if not self.wide:
            links = [x for x in links if x.at < act.at < x.until]
            links = [x for x in links if x.until == NEVER or x.cut_by_agent]
        higher = (self._goals_at(x.to, act, (*seen, part)) for x in links)
        return {x.to for x in links}.union(*higher)

    def _lasts(self, act: Act) -> bool:
        """Whether the part is still closed, or its refusal still stands."""
        if act.closes:
            return not self.history.is_open(act.place)
        part = self.history.items.get(act.place)
        later = (x.kind for x in self.history.acts if x.at > act.at and x.place == act.place)
        return bool(part) and part.state != "done" and {"yes", "automerge"}.isdisjoint(later)

    def open_blockers(self) -> dict[str, tuple[str, int]]:
        """Return who has linked each, and when. A blocker never holds its own work."""
        own = self.goals if self.wide else Case(self.history, self.place, wide=True).lineage
        return {
            blocker: (by, at)
            for place in self.lineage.keys() & self.history.items.keys()
            for blocker, (by, at) in self.history.items[place].blockers.items()
            if self.history.is_open(blocker)
            if place == self.place
            or self._was_moved_into(place, blocker)
            or (
                blocker not in own
                and (self.wide or (by in PEOPLE and not self._may_wait_for_itself(place, blocker)))
            )
        }

    def lacks_a_blockers_part(self) -> bool:
        """A goal that an agent has closed is finished only while each of its parts is."""
        history, items = self.history, self.history.items
        return any(
            key != self.place and history.was_part(key, blocker) and not history.is_finished(key)
            for place in self.lineage.keys() & items.keys()
            for blocker in items[place].blockers
            if items[blocker].closed_by not in PEOPLE
            for key in items
        )

    def _was_moved_into(self, place: str, blocker: str) -> bool:
        """An agent's move makes work the blocker's own only if a person links that later."""
        history = self.history
        by, at = history.items[place].blockers[blocker]
        if blocker not in self.goals[1:]:
            return False
        if self.wide:
            until = at if by in PEOPLE and not history.items[blocker].closed_at else 0
            below = self.goals[: self.goals.index(blocker)]
            links = (x for one in below for x in history.links[one] if x.until == NEVER)
            return any(x.kind == "moved by an agent" and x.at > until for x in links)
        is_plain = by in PEOPLE and not history.work[self.place].disturbed_at
        return is_plain and not (
            history.was_part(blocker, place) or history.was_put_below(self.place, blocker, at)
        )

    def _may_wait_for_itself(self, place: str, blocker: str) -> bool:
        """A goal that waits for its parts holds none of them."""
        return self.place in self.history.needs(blocker) or self.history.was_part(blocker, place)

    # -- a yes is narrow ----------------------------------------------------------------

    def _covers(self, automerge: Act, place: str, perhaps: bool, seen=()) -> bool:
        """It flows down to parts, and from a chat to what its turns file."""
        return place == automerge.place or any(
            self._covers(automerge, link.to, perhaps, (*seen, place))
            for link in self.history.links[place]
            if link.to not in seen and self._flows_along(automerge, link, perhaps)
        )

    def _flows_along(self, automerge: Act, link: Link, perhaps: bool) -> bool:
        if link.kind == "part":
            return link.until == NEVER or (perhaps and automerge.at < link.until)
        if link.kind == "moved by an agent":
            return perhaps and link.at < automerge.at < link.until
        if link.kind == "asked":
            return perhaps
        return link.kind == "filed" and link.to not in self.history.items

    def unchallenged(self, kind: str) -> list[Act]:
        """Return the yeses of this kind for the work, after which no person has objected."""
        objections = (one for one in self.objections if self.wide or one.kind != "lift")
        last = max((one.at for one in objections), default=0)
        acts = (one for one in self.history.acts if one.certain or not self.wide)
        found = (one for one in acts if one.kind == kind and one.at > last)
        return [x for x in found if (x.place == self.place if kind == "yes" else self._holds(x))]

    def _holds(self, automerge: Act) -> bool:
        """It ends with its item, and in a chat it is for no later message."""
        if item := self.history.items.get(automerge.place):
            has_ended = item.closed_at > automerge.at
            has_ended &= self.wide or automerge.place != self.place
        else:
            said = (x.at for x in self._acts if x.place == automerge.place and x.kind == "words")
            has_ended = max(said, default=0) > automerge.at
        return not has_ended and self._covers(automerge, self.place, not self.wide)

    def possible_answers(self, act: Act) -> list[Act]:
        return [one for one in self.history.acts if one.at > act.at and self._may_end(one, act)]

    def _may_end(self, yes: Act, act: Act) -> bool:
        if yes.kind == "yes" and yes.place == self.place:
            return not act.text or act.by == yes.by or " ".join(act.text.split()) in yes.shown
        if yes.kind == "yes":
            return yes.place == act.place or (act.by == ANY and yes.place in self.lineage)
        if yes.kind != "automerge" or not self._covers(yes, self.place, True):
            return False
        is_narrower = act.place != yes.place and self._covers(yes, act.place, False)
        return act.kind in ("brake", "lift") or (act.by in (yes.by, ANY) and not is_narrower)

    def certainly_ends(self, automerge: Act, act: Act) -> bool:
        if act.kind in ("brake", "lift") or not act.certain or act.by != automerge.by:
            return False
        wider = self.history.upwards(automerge.place, as_filed=True) if act.kind == "words" else ()
        return act.place == automerge.place or act.place in wider

    def describe(self, act: Act) -> str:
        where = "its goal" if act.place in self.goals[1:] else "its origin"
        where = "its own place" if act.place == self.place else where
        what = "the end of another part" if act.by == ANY else f"{act.by}'s {act.kind}"
        return f"{what} on {where} {act.place}"
