"""Turns the facts about a node or the fleet into alarms. No I/O.

Each rule yields the alarms of one kind. Where the facts do not say when the trouble began, a rule
sets `since` to `facts.now`. `dated` then replaces that with the time at which it was first seen.
"""

import re
import zlib
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from msgspec.structs import replace

from crewlet.broker.health import STORAGE_FULL
from crewlet.common.remedies import Remedy, remedy
from crewlet.common.wording import argument, counted
from crewlet.features.monitoring.alarms.alarm import CODES, Alarm
from crewlet.features.monitoring.alarms.facts import (
    Absent,
    Backlog,
    DeadLetters,
    FleetFacts,
    NodeFacts,
    Refusal,
)
from crewlet.features.monitoring.alarms.state_logs import log_alarms
from crewlet.storage.history.coverage import Missing
from crewlet.turns.outages.rules import BUDGET, PROVIDER, SETUP, Outage

STALLED_AFTER: Final = timedelta(minutes=5)
"""How long a message may wait for a seat that nothing holds."""

REFUSED_ALARM_LASTS: Final = timedelta(minutes=15)
"""How long `webhooks_refused` stays after the last refusal."""
DROPPED_ALARM_LASTS: Final = timedelta(minutes=5)
"""How long `record_dropping` stays after the last dropped event."""

COMPARED_CHARS: Final = 200
"""How much of a failure's reason `cause_of_failure` compares."""
_VARIABLE: Final = re.compile(r"""'[^']*'|"[^"]*"|\S*\d\S*""")
"""The parts of a reason that differ with each message: quoted text, and words with a digit."""

UNPOSTED_ALARM_LASTS: Final = timedelta(hours=24)
"""How long the alarm stays after an answer was not posted."""

PARTIAL_SHARE: Final = 0.05
"""The share of partial history reads above which the alarm is raised."""

MAX_LISTED: Final = 5
"""Maximum number of seats that a text lists."""

_UNEXPLAINED: Final = ("idle", "detached", "not_here", "no_owner", "no_handler", "silent")
"""The states of a seat in which waiting messages are unexpected.

In any other, a person has chosen the wait, or another alarm reports it.
"""

_HOLD_TEXTS: Final = {
    SETUP: ("a wrong set-up", "{} tries again now"),
    PROVIDER: ("an unavailable provider", "the node tries again by itself; {} tries now"),
    BUDGET: ("a budget", "wait for the reset ({}), or `crewlet apply` a higher limit"),
}
"""For each kind of hold, its cause and its remedy. `{}` is filled with a command."""

_LIST_NODES: Final = remedy("node", "ls")

_REPAIR: Final = "restore a new backup into empty folders (docs/guide/fleet.md#repairing-a-cluster)"

_EVENT_STORE_TEXTS: Final = {
    "full": "the event store has stopped writing, to leave the disk to the broker",
    "broken": "a file of the event store was corrupt",
    "unwritable": "the event store cannot write",
}
"""The alarm's text for each bad state of the event store."""


def node_alarms(facts: NodeFacts) -> list[Alarm]:
    """Return the alarms of one node and its seats."""
    rules = (
        _broker,
        _old_revision,
        _stuck,
        _stalled_runs,
        _held_seats,
        _unposted,
        _refused_webhooks,
        _event_store,
        _history,
    )
    others = (_damaged, _unreadable, _chores, log_alarms)
    found = [alarm for rule in (*rules, *others) for alarm in rule(facts)]
    found += _stalled_mail(facts.backlogs or (), facts.now)
    return ordered(replace(alarm, node=facts.node) for alarm in found)


def fleet_alarms(facts: FleetFacts) -> list[Alarm]:
    """Return the alarms that any node can raise."""
    found = [
        *_missing_nodes(facts),
        *_unplaceable(facts),
        *_dead_letters(facts),
        *_stalled_mail(facts.backlogs, facts.now),
    ]
    found += [silent(node, "has not renewed its session", facts.now) for node in facts.silent]
    return ordered(found)


def silent(node: str, what: str, now: datetime) -> Alarm:
    """Return the alarm for a node that cannot be asked. `what` completes "NODE ..."."""
    return Alarm(
        code="node_silent",
        since=now,
        node=node,
        text=f"{node} {what}, so its alarms are unknown",
        fix=f"unless it is starting or older, check its process and network ({_LIST_NODES})",
        remedies=(_LIST_NODES,),
    )


def ordered(alarms: Iterable[Alarm]) -> list[Alarm]:
    """Sort by importance. Codes of a newer version come last."""
    rank = {code: index for index, code in enumerate(CODES)}
    return sorted(alarms, key=lambda one: (rank.get(one.code, len(rank)), one.node, one.since))


def without_duplicate_causes(alarms: Sequence[Alarm]) -> list[Alarm]:
    """Drop `history_partial` while a node is gone.

    Every other node misses that node in its history reads, and would report the same cause again.
    """
    is_explained = any(one.code == "node_gone" for one in alarms)
    return [one for one in alarms if not (is_explained and one.code == "history_partial")]


def dated(alarms: Iterable[Alarm], before: Iterable[Alarm], now: datetime) -> list[Alarm]:
    """Give each alarm that does not know its start the time at which it was first seen.

    `before` has the alarms of the previous check.
    """
    seen = {(one.code, one.node): one.since for one in before}
    return [
        replace(one, since=seen.get((one.code, one.node), now)) if one.since == now else one
        for one in alarms
    ]


def may_stall(backlog: Backlog, now: datetime) -> bool:
    """Whether nothing explains the backlog, so that it is stalled if its oldest message is old."""
    had_recent_turn = backlog.last_turn is not None and now - backlog.last_turn < STALLED_AFTER
    is_retrying = backlog.in_flight > 0 and backlog.state == "idle"
    return backlog.state in _UNEXPLAINED and not is_retrying and not had_recent_turn


def _broker(facts: NodeFacts) -> Iterator[Alarm]:
    trouble = facts.trouble
    now = facts.now
    if trouble is not None:
        code = "storage_full" if trouble.code == STORAGE_FULL else "broker_away"
        yield Alarm(code=code, since=now, text=trouble.summary, fix=trouble.detail)
    elif not facts.connected:
        text = "the broker does not answer: no webhook is accepted and no turn starts"
        fix = (
            f"check the broker and the network; a cluster needs most of its members ({_LIST_NODES})"
        )
        yield Alarm(code="broker_away", since=now, text=text, fix=fix, remedies=(_LIST_NODES,))


def _damaged(facts: NodeFacts) -> Iterator[Alarm]:
    if (damage := facts.damage) is not None:
        yield Alarm(
            code="storage_damaged",
            since=damage.since,
            text=f"the broker's files were damaged: {'; '.join(damage.lines[-MAX_LISTED:])}",
            fix="check the disk, and make a backup. If a seat's message is lost, cancel its task "
            f"and send it again under a new id. To end this alarm, delete {damage.report}",
            count=len(damage.lines),
            causes=damage.lines,
        )


def _unreadable(facts: NodeFacts) -> Iterator[Alarm]:
    if rows := facts.unreadable_rows:
        named = ", ".join(rows[:MAX_LISTED])
        yield Alarm(
            code="row_unreadable",
            since=facts.now,
            text=f"cannot read {counted(len(rows), 'stored row')}, so work may wait: {named}",
            fix="a later version may have written it, so upgrade this node. If it is damaged, "
            f"restore a backup, or lose that row: `crewlet alarms --drop-row {argument(rows[0])}`",
            count=len(rows),
            causes=rows,
        )


def _old_revision(facts: NodeFacts) -> Iterator[Alarm]:
    if facts.behind:
        text = f"{facts.node} runs an older revision, {facts.behind}"
        fix = "fix that, and `crewlet apply` the same file again"
        yield Alarm(code="node_behind", since=facts.now, text=text, fix=fix)


def _stuck(facts: NodeFacts) -> Iterator[Alarm]:
    for turn in facts.turns:
        if turn.overdue:
            yield Alarm(
                code="handler_stuck",
                since=turn.started_at,
                seat=turn.seat,
                text=f"turn {turn.turn_id} of {turn.seat} does not end: {turn.overdue}",
                fix=f"`crewlet drain --on {facts.node}` stops the process; start it again",
            )
    for reflection in facts.reflections:
        if reflection.is_overdue:
            yield Alarm(
                code="handler_stuck",
                since=reflection.started_at,
                seat=reflection.seat,
                text=f"{reflection} of {reflection.seat} does not end, so later ones wait",
                fix=f"`crewlet drain --on {facts.node}` stops the process; start it again",
            )


def _stalled_runs(facts: NodeFacts) -> Iterator[Alarm]:
    """Yield an alarm for each turn whose program has shown no activity for too long."""
    for turn in facts.turns:
        if turn.stalls_at is not None and turn.stalls_at <= facts.now:
            yield Alarm(
                code="run_stalled",
                since=turn.stalls_at,
                seat=turn.seat,
                text=f"the program of {turn.seat} has printed and requested nothing for `stall_s`",
                fix=f"`crewlet turn show {argument(turn.turn_id)} --follow` shows its last step; "
                f"end it with `crewlet turn stop {argument(turn.turn_id)}`, or raise `stall_s`",
            )


def _held_seats(facts: NodeFacts) -> Iterator[Alarm]:
    """Yield one alarm for each kind of hold, since one outage often holds many seats."""
    for hold, (cause, fix) in _HOLD_TEXTS.items():
        held = sorted((one.since, seat) for seat, one in facts.outages.items() if one.hold == hold)
        if not held:
            continue
        seats = [seat for _, seat in held]
        first = facts.outages[seats[0]]
        release = remedy("seat", "release", seats[0], hold)
        command = remedy("spend", "--seat", seats[0]) if hold == BUDGET else release
        whose = "" if len(seats) == 1 else f"; {seats[0]}"
        yield Alarm(
            code=f"held_by_{hold}",
            since=first.since,
            seats=tuple(seats),
            causes=tuple(sorted({_cause(facts.outages[seat]) for seat in seats})),
            seat=_only_seat(seats),
            count=len(seats),
            text=f"{cause} holds {_listed(seats)}{whose}: {first.reason}",
            fix="; ".join(filter(None, (first.fix, fix.format(command)))),
            remedies=(*first.remedies, command),
        )


def _cause(outage: Outage) -> str:
    """Return a text that stays the same throughout one outage, so that it is reported once.

    That is the budget's name, or the remedy. The outage's reason cannot be used, because its words
    vary with each try.
    """
    if outage.hold == BUDGET:
        return outage.budget
    # A model and a program advise the same command in different words.
    return next((one.command for one in outage.remedies if one.verb == "secret.set"), outage.fix)


def _stalled_mail(backlogs: Sequence[Backlog], now: datetime) -> Iterator[Alarm]:
    """Yield one alarm for all seats whose mail waits without a reason, and one for the router.

    The router's backlog has an empty `seat`.
    """
    stalled = sorted(
        (one.oldest, one.seat, one.waiting + one.in_flight)
        for one in backlogs
        if one.oldest is not None and now - one.oldest >= STALLED_AFTER and may_stall(one, now)
    )
    if of_seats := [(since, seat, count) for since, seat, count in stalled if seat]:
        seats = [seat for _, seat, _ in of_seats]
        why = remedy("why", seats[0])
        mail = counted(sum(count for _, _, count in of_seats), "message")
        yield Alarm(
            code="mail_stalled",
            since=of_seats[0][0],
            seat=_only_seat(seats),
            count=len(seats),
            causes=tuple(seats),
            text=f"no turn starts for {mail} to {_listed(seats)}",
            fix=str(why),
            remedies=(why,),
        )
    for since, seat, count in stalled:
        if not seat:
            text = f"no node routes {counted(count, 'accepted webhook')}"
            fix = "start a node with the role `ingress`; `crewlet consumer ls` shows its router"
            yield Alarm(code="mail_stalled", since=since, text=text, fix=fix)


def _chores(facts: NodeFacts) -> Iterator[Alarm]:
    """Yield one alarm for the node's background tasks that keep failing.

    While the broker is away most of them fail, and `broker_away` already reports the cause. So
    foreseen errors, those of an outage, are left out then. With the broker connected they are
    included, but dated from now, because the broker may have only just returned.
    """
    failures = [one for one in facts.failing_chores if facts.connected or not one.is_foreseen]
    if not failures:
        return
    errors = "; ".join(f"`{one.chore}`: {one.error}" for one in failures[:MAX_LISTED])
    yield Alarm(
        code="chore_failing",
        since=min(facts.now if one.is_foreseen else one.since for one in failures),
        count=len(failures),
        causes=tuple(sorted({one.chore for one in failures})),
        text=f"{facts.node} keeps failing at {counted(len(failures), 'chore')}. {errors}",
        fix="the node tries again each minute; fix the cause, or report it with the lines "
        "`chore_failed` of the node's log",
    )


def _unposted(facts: NodeFacts) -> Iterator[Alarm]:
    """Yield one alarm for the answers that could not be posted. The facts have the newest first."""
    if rows := facts.unposted:
        yield Alarm(
            code="answers_not_posted",
            since=rows[-1].at,
            seat=_only_seat(list({row.seat for row in rows})),
            count=len(rows),
            causes=tuple(sorted({cause_of_failure(one.seat, one.at, one.summary) for one in rows})),
            text=f"{counted(len(rows), 'answer')} did not arrive; the newest: {rows[0].summary}",
            fix="`crewlet events --type answer_not_posted -o json` has the text; pass it on",
        )


def _refused_webhooks(facts: NodeFacts) -> Iterator[Alarm]:
    for one in facts.refusals:
        if facts.now - one.last < REFUSED_ALARM_LASTS:
            yield Alarm(
                code="webhooks_refused",
                since=one.since,
                count=one.count,
                causes=(f"{one.source} {one.status}",),
                text=f"{counted(one.count, 'webhook')} of {one.source} got status {one.status}, "
                f"the last at {one.last:%H:%M:%S} UTC: {one.reason}",
                fix=f"{_remedy(one, facts.node)}, then redeliver them at the sender",
            )


def _remedy(refusal: Refusal, node: str) -> str:
    if refusal.status in (401, 403):
        return "give the sender and the company file the same secret"
    if refusal.status >= 500 or refusal.status == 429:
        return f"check the node with `crewlet status --on {node}`"
    return "correct the webhook's settings at the sender or in the company file"


def _event_store(facts: NodeFacts) -> Iterator[Alarm]:
    """Yield an alarm if the node's event store cannot write, or has recently dropped events."""
    health = facts.record
    if health.state in _EVENT_STORE_TEXTS:
        text = _EVENT_STORE_TEXTS[health.state]
        yield Alarm(code=f"record_{health.state}", since=facts.now, text=text, fix=health.detail)
        return
    recent = [gap for gap in health.gaps if facts.now - gap.until < DROPPED_ALARM_LASTS]
    if health.dropped and recent:
        yield Alarm(
            code="record_dropping",
            since=min(gap.since for gap in recent),
            count=health.dropped,
            text=f"the event store has dropped {counted(health.dropped, 'event')} since the node "
            f"started: {recent[-1].reason}",
            fix="check the load and the free space of the data folder's disk; the store reads "
            "most dropped events back from the broker",
        )


def _history(facts: NodeFacts) -> Iterator[Alarm]:
    """Yield an alarm if too many recent reads of the fleet's history lacked a node's part."""
    if facts.partial_reads > PARTIAL_SHARE * facts.reads:
        reasons = "".join(f". {one.node}: {one.error}" for one in facts.missing[:MAX_LISTED])
        yield Alarm(
            code="history_partial",
            since=facts.now,
            count=facts.partial_reads,
            text=f"a node was missing from {facts.partial_reads} of "
            f"{counted(facts.reads, 'history read')} in the last five minutes{reasons}",
            fix=_history_fix(facts.missing),
        )


def _history_fix(missing: Sequence[Missing]) -> str:
    """Return the advice for `history_partial`.

    It never says to start a node that has left, because its data may have been restored elsewhere.
    """
    steps = []
    if present := [one.node for one in missing if one.ends is None]:
        steps.append(f"check the log and the network of {_listed(present)} ({_LIST_NODES})")
    steps.append("the alarm ends five minutes after the last incomplete read")
    if ends := {one.node: one.ends for one in missing if one.ends is not None}:
        steps.append(
            f"a later `--since` does not need {_listed(list(ends))}, "
            f"and no read does after {max(ends.values()):%Y-%m-%d %H:%M} UTC"
        )
    return "; ".join(steps)


def _missing_nodes(facts: FleetFacts) -> Iterator[Alarm]:
    """Yield one alarm for each node or server that is missing.

    A dead node and its absent server share the code `node_gone`, so that a person is told once.
    """
    absent = {one.server: one for one in sorted(facts.absent, key=lambda one: one.surplus)}
    for one in absent.values():
        if one.server not in facts.silent:
            yield _absent(one, gone=one.gone or one.server in facts.missed)
    for node in set(facts.missed) - absent.keys():
        yield Alarm(
            code="node_gone",
            since=facts.now,
            node=node,
            text=f"{node} is gone without a drain: it has died or lost its network",
            fix="check its machine, and start it with its own `--node` and `--data` "
            f"({_LIST_NODES}); a machine that replaces a member must keep its id",
            remedies=(_LIST_NODES,),
        )


def _absent(one: Absent, *, gone: bool) -> Alarm:
    """Return the alarm for a server of the broker's cluster that is gone, down or behind."""
    server = one.server or "a server of the cluster"
    what = "is gone" if gone else "is down or behind"
    if one.surplus:
        fix = (
            "the cluster counts more members than `peers` lists, as after a new id. Going back to "
            f"the old id does not help: {_REPAIR}"
        )
    else:
        check = "" if gone else "if it runs, check its disk and network; otherwise "
        fix = f"{check}start it with the id that it had, also on a new machine. Or else {_REPAIR}"
    return Alarm(
        code="node_gone" if gone else "spare_lost",
        since=one.since,
        node=one.server,
        text=f"{server} {what}, so the fleet can survive fewer failures; "
        f"copies are on {_listed(one.holders)}",
        fix=fix,
    )


def _unplaceable(facts: FleetFacts) -> Iterator[Alarm]:
    if seats := list(facts.unplaceable):
        yield Alarm(
            code="seats_unplaceable",
            since=facts.now,
            seat=_only_seat(seats),
            count=len(seats),
            causes=tuple(seats),
            text=f"no node may work {_listed(seats)} ({facts.unplaceable[seats[0]]})",
            fix="`crewlet node undrain`, `crewlet node label`, or `placement` in the company file",
        )


def cause_of_failure(seat: str, at: datetime, reason: str) -> str:
    """Return a key that is equal for a seat's failures in one hour with the same reason.

    Such failures share a notice. Quoted text and words with a digit are not compared, because they
    differ with each message.
    """
    words = _VARIABLE.sub("", reason[:COMPARED_CHARS])
    return f"{seat} {at:%Y-%m-%dT%H} {zlib.crc32(words.encode(errors='replace')):08x}"


def _dead_letters(facts: FleetFacts) -> Iterator[Alarm]:
    if (dead := facts.dead) is not None:
        fix, remedies = _dead_fix(dead)
        letters = counted(dead.count, "dead letter")
        whose = _listed([seat or "shared mailboxes" for seat in dead.seats])
        yield Alarm(
            code="dead_letters",
            since=dead.since,
            seat=_only_seat(dead.seats),
            causes=(*dead.seats, *dead.causes),
            count=dead.count,
            text=f"{letters} of {whose}; the newest: {dead.reason}",
            fix=fix,
            remedies=remedies,
        )


def _dead_fix(dead: DeadLetters) -> tuple[str, tuple[Remedy, ...]]:
    """Return the advice for dead letters, and its commands.

    If there are several, it advises replaying all. Replaying only one would change their order.
    """
    if dead.count > 1:
        listed = remedy("dlq", "list")
        return f"{listed}; fix the cause and `crewlet dlq replay --all`", (listed,)
    show, replay, drop = (remedy("dlq", verb, dead.id) for verb in ("show", "replay", "drop"))
    return f"{show}; fix the cause and {replay}, or {drop}", (show, replay, drop)


def _only_seat(seats: Sequence[str]) -> str:
    """Return the seat if there is exactly one, or else ''."""
    return seats[0] if len(seats) == 1 else ""


def _listed(seats: Sequence[str]) -> str:
    more = f" and {len(seats) - MAX_LISTED:,} more" if len(seats) > MAX_LISTED else ""
    return ", ".join(seats[:MAX_LISTED]) + more
