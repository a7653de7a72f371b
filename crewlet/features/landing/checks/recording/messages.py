"""Decides whether a chat message objects to the work that began in its chat, or allows it.

The result is a list of acts, each with who and when. "Thanks!" gives none, `crewlet approve` an
approval, and `crewlet automerge` an approval in advance. Any other text is a possible objection
(`words`), which makes the node ask before a merge. No I/O.
"""

from typing import Final

from crewlet.company import Company
from crewlet.events import Event, types
from crewlet.events.bodies.tasks import Giver, sent_at_of
from crewlet.features.approvals.grammar import read_comment
from crewlet.features.approvals.names import hides_other_mention, own_names, own_names_in
from crewlet.features.landing.checks.machine.acts import Act, Effect
from crewlet.features.work.schedule import events as schedules
from crewlet.framework.domains.calls import operator
from crewlet.framework.domains.seats import NAMESAKE
from crewlet.inbound.acts import act_of
from crewlet.sources import Notification
from crewlet.sources.known_events import is_harmless
from crewlet.turns.runs.events import ENDS

GUEST: Final = "a guest"
"""The name in an act for a writer who has no seat in the company."""


def person_named(company: Company, name: str) -> str:
    """Return the name to store for a person: their seat's handle, if they have one.

    Callers name the same person in several ways, such as "operator ada" and "ada". The names must
    be equal, because a person's `automerge` ends only that person's objections.
    """
    name = name.removeprefix("operator ").removeprefix(NAMESAKE)
    return operator(company, name).seat or name


def acts_in(event: Event, seat: str, company: Company) -> list[Act]:
    """Return the acts for one message in the seat's mailbox.

    A message can give two: "Use tabs" with the last line `crewlet automerge` gives a possible
    objection and `automerge`. Messages of agents and bots in a chat give none.
    """
    if event.type in ENDS:  # a run has ended, perhaps with a person's answer or reason to refuse
        by = event.value("words_by", str, "")
        return [_act(event, "words", person_named(company, by))] if by else []
    if event.type == types.TASK_ASSIGNED:
        return _acts_in_task(event, seat, company)
    return _acts_in_notification(event, seat, company)


def _acts_in_task(event: Event, seat: str, company: Company) -> list[Act]:
    """Return the acts for a task that someone has sent to the seat.

    The text and the `sender` of a task can be anything. So `automerge` is taken only from the
    task's flag, and only if the node has recorded who sent it (`signed`).
    """
    signer = event.value("signed", Giver, None)
    by = signer.name if signer else person_named(company, event.value("sender", str, ""))
    parsed = read_comment(event.value("text", str, ""), own_names(company, seat))
    is_harmless = schedules.is_task(event) or (
        parsed.meaning == "courtesy" and not parsed.automerge
    )
    acts = [] if is_harmless else [_act(event, "words", by or "a sender")]
    if signer and event.value("automerge", bool, False):
        acts.append(Act(effect="automerge", by=by, at=event.timestamp, giver=signer))
    return acts


def _acts_in_notification(event: Event, seat: str, company: Company) -> list[Act]:
    """Return the acts for a message from a vendor, such as a post in a chat.

    Only an approver can give an approval. From any other person, `crewlet approve` (a "go-ahead")
    and `crewlet automerge` count as possible objections.
    """
    act = act_of(event, company)
    notification = event.value("notification", Notification, None)
    if act is None or notification is None or act.agent or act.is_bot:
        return []
    if is_harmless(notification.event_type):
        return []
    names = own_names_in(event, act.said, company, seat)
    parsed = read_comment(act.said, names)
    by = act.person or GUEST
    acts = []
    is_approver = act.person in company.approvers_of(seat)
    if parsed.meaning == "go-ahead" and is_approver:
        acts.append(_act(event, "yes", by))
    elif parsed.meaning != "courtesy" or (parsed.automerge and not is_approver):
        acts.append(_act(event, "no" if parsed.meaning == "no" else "words", by))
    # Whether this person may approve the work is checked later, before each merge.
    if parsed.automerge and act.person and not hides_other_mention(event, names):
        acts.append(Act(effect="automerge", by=by, at=event.timestamp, giver=Giver(by)))
    return acts


def _act(event: Event, effect: Effect, by: str) -> Act:
    sent_at = sent_at_of(event)
    return Act(effect=effect, by=by, at=event.timestamp, event_id=event.id, sent_at=sent_at)


def text_of(event: Event) -> str:
    """Return the text to quote for the event, or a name like "(issue.edited)" if it has none."""
    if notification := event.value("notification", Notification, None):
        return notification.body or f"({notification.event_type})"
    field = "words" if event.type in ENDS else "text"
    return event.value("note" if event.type == types.AGENT_TURN_STEERED else field, str, "")
