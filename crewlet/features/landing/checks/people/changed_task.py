"""Decides whether the task of passed work may have changed without its agent. No I/O.

A person corrects the goal while a part runs: only the goal's assignee is woken. Or an agent drops
"Copy the file", which releases "Delete the file". Then `auto` asks, but neither ends a yes. The
functions return the sentence for the request, or ''.
"""

from __future__ import annotations

from crewlet.company import Company
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.work.tracker.goal_words import words_among
from crewlet.features.work.tracker.surroundings import Surroundings


def after_words(row: Landing, key: str, around: Surroundings, company: Company) -> str:
    """An approver's yes on a goal ends the earlier words on it."""
    approvers = company.approvers_of(row.seat)
    yeses = (one for one in around.additions if one.is_yes and one.act.by in approvers)
    approved_at = {one.goal: one.act.position for one in yeses}
    for one in reversed(words_among(around.additions, company)):
        if one.act.position > approved_at.get(one.goal, 0):
            return sentences.goal_changed(key, one.goal, one.act.by)
    return ""


def after_drops(row: Landing, key: str, around: Surroundings) -> str:
    yes = row.yes or row.last_yes
    for drop in around.drops:
        if drop.turn and (yes is None or yes.at < drop.at):
            return f"{key} waited for {drop.key}, which {drop.by} has dropped, so a person decides."
    return ""
