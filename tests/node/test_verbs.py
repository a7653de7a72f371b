"""The verbs of one node: their answers, refusals and audit events."""

import asyncio

import pytest

from actors.admin import Refused
from crewlet.errors import CrewletError, NodeRefused
from crewlet.node.verbs import operations_of
from crewlet.turn import Turn
from tests.node.operated import Operated, Row, on_nodes

pytestmark = pytest.mark.slow

POSITION = {"stream": "LOG", "generation": 1, "seq": 1}

GOOD: dict[str, dict[str, object]] = {
    "status": {},
    "drain": {},
    "seats": {},
    "send": {"handle": "dev", "text": "a secret thing"},
    "events": {"last": 3},
    "apply": {"text": "a secret thing"},
    "revision.try": {"text": "a secret thing"},
    "revision.ls": {},
    "revision.show": {"number": 1},
    "revision.diff": {"old": 1, "new": 1},
    "dlq.list": {},
    "state.read": {"verb": "work.ls"},
    "state.write": {"verb": "a secret thing"},
    "dlq.show": {"id": "17"},
    "dlq.replay": {"ids": ["17", "a secret thing"]},
    "dlq.drop": {"ids": ["17"]},
    "channel.ls": {},
    "channel.show": {"channel": "a2a-0123456789ab"},
    "ask": {"handle": "ops", "brief": "a secret thing", "turn": "turn-0"},
    "seat.show": {"handle": "dev"},
    "seat.requests": {"handle": "dev", "conversation": "chat:c"},
    "seat.waiting": {"handle": "dev"},
    "seat.hold": {"handle": "dev", "reason": "a secret thing"},
    "seat.release": {"handle": "dev", "reason": "a secret thing"},
    "seat.quiesce": {"handle": "dev"},
    "seat.unquiesce": {"handle": "dev"},
    "seat.detach": {"handle": "dev"},
    "seat.attach": {"handle": "dev"},
    "seat.pause": {"handle": "dev"},
    "seat.resume": {"handle": "dev"},
    **{f"lesson.{name}": {} for name in ("ls", "stats")},
    "seat.episodes": {"handle": "dev"},
    "lesson.show": {"handle": "dev", "key": "k"},
    "lesson.add": {"handle": "dev", "text": "a secret thing"},
    **{f"lesson.{name}": {"id": "dev/secret"} for name in ("accept", "reject", "undo", "rm")},
    "skill.ls": {},
    **{f"skill.{name}": {"name": "dev"} for name in ("show", "promote")},
    "skill.put": {"name": "dev", "text": "a secret thing"},
    "skill.draft": {"name": "dev", "turns": ["a secret thing"]},
    "seat.log": {"handle": "dev"},
    "seat.tell": {"handle": "dev", "text": "a secret thing"},
    "seat.move": {"handle": "dev", "node": "n1"},
    "seat.delete": {"handle": "dev", "yes": "dev"},
    "run.ls": {},
    "run.show": {"handle": "dev", "run_id": "r1"},
    "run.complete": {"handle": "dev", "run_id": "r1", "text": "a secret thing"},
    "run.fail": {"handle": "dev", "run_id": "r1", "text": "a secret thing"},
    "run.ask": {"handle": "dev", "run_id": "r1", "text": "a secret thing"},
    "run.stop": {"handle": "dev", "run_id": "r1"},
    "run.take": {"handle": "dev", "run_id": "r1"},
    "run.answer": {"handle": "dev", "run_id": "r1", "text": "a secret thing"},
    "tools.ls": {"handle": "dev"},
    "tools.show": {"handle": "dev", "tool": "board__read"},
    "tools.call": {"handle": "dev", "tool": "a secret thing"},
    "tools.authorize": {"handle": "dev", "server": "board", "port": 1},
    "tools.login": {"handle": "dev", "server": "board", "callback": "a secret thing"},
    "tools.logout": {"handle": "dev", "server": "board"},
    "budget.ls": {},
    **{f"company.{name}": {} for name in ("show", "history", "file")},
    "company.diff": {"number": 1},
    "company.edit": {"revision": 1, "changes": [{"set": {"mission": "a secret thing"}}]},
    "seat.prompt": {"handle": "dev"},
    "workspace.ls": {},
    "workspace.branches": {"key": "ENG-1"},
    "workspace.decide": {"handle": "dev", "of": "ENG-1", "commit": "a", "text": "a secret thing"},
    "workspace.diff": {"handle": "dev", "of": "ENG-1"},
    **{f"workspace.{name}": {"key": "ENG-1"} for name in ("automerge", "refuse")},
    **{f"workspace.{name}": {"key": "ENG-1"} for name in ("consent", "parts_diff")},
    "workspace.automerge_in": {"conversation": "tracker:ENG-1"},
    "workspace.undo_preview": {"key": "ENG-1"},
    "workspace.undo": {"handle": "dev", "key": "ENG-1", "reason": "a secret thing"},
    "workspace.review": {},
    "stalls.seats": {"handles": ["dev"]},
    "report": {},
    "backup": {},
    "backup.collect": {},
    "retention.status": {},
    **{f"retention.{name}": {"node": "n1"} for name in ("evict", "readmit")},
    **{f"retention.{name}": {"log": "n1"} for name in ("plan", "snapshot")},
    "retention.set-capacity": {"log": "n1", "size": 2**30},
    "retention.re-anchor": {"log": "n1", "keeps": POSITION, "records": 0},
    "retention.backed-up": {"log": "n1", "identity": "a secret thing", "position": POSITION},
    "node.ls": {},
    "node.drain": {},
    "node.undrain": {},
    "node.label": {"labels": {"gpu": "a secret thing"}},
    "lease.ls": {},
    "schedule.ls": {},
    "schedule.run": {"name": "n1"},
    "names": {},
    "tree": {},
    "ps": {},
    "consumer.ls": {},
    "inflight": {},
    "inbox.peek": {"handle": "dev"},
    "tell": {"consumer": "dev", "command": "hold", "reason": "a secret thing"},
    "trace.on": {"handle": "dev"},
    "trace.off": {"handle": "dev"},
    "why": {"handle": "dev"},
    "top": {},
    **{f"history.{name}": {"seat": "dev"} for name in ("events", "details", "series", "search")},
    **{f"history.{name}": {"seat": "dev"} for name in ("turns", "conversations", "spend", "usage")},
    **{f"history.{name}": {"id": "e1"} for name in ("event", "trace", "turn", "find")},
    "history.integrations": {},
    "alarms": {},
    "search.status": {},
    "alarms.local": {},
    "alarms.drop_row": {"row": "n1"},
    "token.create": {"name": "n1"},
    "token.ls": {},
    "token.revoke": {"name": "n1"},
    "dashboard": {},
    "invite": {"person": "dev"},
    "todo": {},
    "secret.ls": {},
    "secret.set": {"name": "n1", "value": "a secret thing\0"},
    **{f"turn.{name}": {"handle": "dev", "turn_id": "t1"} for name in ("stop", "position")},
    "turn.transcript": {"id": "t1"},
    **{f"task.{name}": {"handle": "dev", "id": "a secret thing"} for name in ("show", "cancel")},
    "task.retry": {"handle": "dev", "id": "a secret thing"},
    "task.signal": {
        "handle": "dev",
        "id": "a secret thing",
        "name": "a",
        "value": "a secret thing",
    },
    "task.reschedule": {"handle": "dev", "id": "a secret thing", "delay_s": 5},
    "task.ls": {"handle": "dev"},
    "task.history": {"handle": "dev", "conversation": "a secret thing"},
    "task.erase": {"handle": "dev", "conversation": "a secret thing"},
    "task.delayed": {},
    "task.progress": {"turn_id": "t1", "text": "a secret thing"},
    "webhook.test": {"source": "dev", "text": "a secret thing"},
    "answer": {"event_id": "e1", "timeout_s": 1},
    "answer.stream": {"handle": "dev", "event_id": "e1", "timeout_s": 1},
    "task.stream": {"handle": "dev", "id": "a secret thing", "timeout_s": 1},
    "seats.local": {"handles": ["dev"]},
    "seat.retire": {"handle": "dev", "yes": "dev"},
}
"""One valid call of every verb. Free text contains "secret", which must never be recorded."""

BAD: list[object] = [None, 1, ["dev"], {"x": 1}]

LAST = ("seat.delete", "drain")


async def call(node: Operated, verb: str, args: dict[str, object]) -> list[Row]:
    """Return a verb's rows, or the first row of a stream. A refusal returns none."""
    if verb == "trace.on":
        rows = node.rows(verb, **args)
        first = [await anext(rows)]
        await rows.aclose()
        return first
    try:
        return await node.ask(verb, **args)
    except Refused, CrewletError:
        return []


def test_the_matrix_has_every_verb() -> None:
    async def test(node: Operated) -> None:
        assert set(GOOD) == set(operations_of(node.node.parts))

    on_nodes(test)


def test_an_action_is_recorded_once_without_its_arguments() -> None:
    """Queries are not recorded (docs/reference/command-line.md)."""

    async def test(node: Operated) -> None:
        operations = operations_of(node.node.parts)
        for verb in sorted(GOOD, key=lambda verb: verb in LAST):
            before = len(await node.recorded("operator_acted"))
            await call(node, verb, GOOD[verb])
            events = (await node.recorded("operator_acted"))[before:]
            assert len(events) == (operations[verb].target is not None), verb
            for event in events:
                assert event.value("actor", str, "") == "ann"
                assert event.value("uid", int, 0) == 1000
                assert event.value("verb", str, "") == verb
                assert event.value("outcome", str, "") in ("done", "refused")
                assert "secret" not in str(event).replace(verb, ""), verb
                wanted = {"send": "dev", "dashboard": "", "dlq.drop": "17", "dlq.replay": ""}.get(
                    verb
                )
                wanted = "" if verb == "state.write" else wanted
                wanted = GOOD[verb].get("key", wanted)
                if verb.startswith(
                    ("seat.", "run.", "tools.", "trace.", "turn.", "webhook.", "lesson.", "skill.")
                ) or verb in (
                    "tell",
                    "invite",
                    "workspace.decide",
                    "task.cancel",
                    "task.erase",
                    "task.retry",
                    "task.signal",
                    "task.reschedule",
                ):
                    wanted = "dev"
                assert event.value("target", str, "?") == (wanted if wanted is not None else "n1")

    on_nodes(test)


@pytest.mark.parametrize("verb", sorted(GOOD))
def test_invalid_arguments_are_refused_and_nothing_is_done(verb: str) -> None:
    async def test(node: Operated) -> None:
        for args in [*({**GOOD[verb], "x": bad} for bad in BAD)]:
            failure = await node.refused(verb, **args)
            assert (failure.code, failure.exit) == ("bad_args", 2)
        for key in GOOD[verb]:
            if (verb, key) == ("task.signal", "value"):
                continue  # it may be any JSON but null; see test_signals.py
            failure = await node.refused(verb, **{**GOOD[verb], key: {"x": 1}})
            assert (failure.code, failure.exit) == ("bad_args", 2)
        assert await node.recorded("operator_acted") == []
        assert not node.node.stopping.is_set()

    on_nodes(test)


SEATS = ["boss", "nobody", "", "DEV", "dev.inbox", "*", ">", "..", "é", "a\x00b", "x" * 70_000]


@pytest.mark.parametrize("verb", [verb for verb in GOOD if "handle" in GOOD[verb]])
def test_an_unknown_seat_is_refused_with_the_list_of_agents(verb: str) -> None:
    async def test(node: Operated) -> None:
        for handle in SEATS:
            failure = await node.refused(verb, **{**GOOD[verb], "handle": handle})
            assert failure.exit == 3, (handle, failure)
            assert "dev, ops" in failure.message
            assert len(failure.message) < 400 or verb == "send"
        result = await node.recorded("operator_acted")
        targets = {GOOD[verb]["key"]} if verb == "workspace.undo" else {"", "boss", "nobody"}
        assert {event.value("target", str, "?") for event in result} <= targets
        assert (await node.one("seat.show", handle="dev"))["state"] == "idle"

    on_nodes(test)


def test_hold_verbs_report_the_change_and_how_to_undo_it() -> None:
    async def test(node: Operated) -> None:
        for act, undo in (("quiesce", "unquiesce"), ("pause", "resume"), ("hold", "release")):
            done = await node.one(f"seat.{act}", handle="dev")
            assert (done["target"], done["node"], done["changed"]) == ("dev", "n1", True)
            assert f"seat {undo} dev" in done["note"]
            assert not (await node.one(f"seat.{act}", handle="dev"))["changed"]
            assert "resting" in (await node.one("seat.show", handle="dev"))["state"]
            assert (await node.one(f"seat.{undo}", handle="dev"))["changed"]
            assert not (await node.one(f"seat.{undo}", handle="dev"))["changed"]
            assert (await node.one("seat.show", handle="dev"))["state"] == "idle"

    on_nodes(test)


@pytest.mark.certifies(136)
def test_messages_flow_when_the_last_named_hold_is_lifted() -> None:
    async def test(node: Operated) -> None:
        await node.one("seat.hold", handle="dev", reason="ann's key")
        await node.one("seat.hold", handle="dev")
        await node.node.send("dev", "hello")
        assert (
            "still held: operator"
            in (await node.one("seat.release", handle="dev", reason="ann's key"))["note"]
        )
        assert (await node.one("seat.show", handle="dev"))["waiting"] == 1
        await node.one("seat.release", handle="dev")
        await asyncio.sleep(1)
        assert (await node.one("seat.show", handle="dev"))["turns"] == 1

    on_nodes(test)


def test_lifting_one_hold_names_the_remaining_ones() -> None:
    async def test(node: Operated) -> None:
        lifts = ("seat.release", "seat.unquiesce", "seat.resume")
        await node.one("seat.quiesce", handle="dev")
        await node.one("seat.hold", handle="dev", reason="key")
        notes = [(await node.one(verb, handle="dev"))["note"] for verb in lifts]
        assert notes == [
            "it had no such hold; still quiesced, held: key",
            "still held: key",
            "still held: key",
        ]
        await node.one("seat.detach", handle="dev")
        for verb in lifts:
            assert "`crewlet seat attach dev`" in (await node.one(verb, handle="dev"))["note"]
        await node.one("seat.attach", handle="dev")
        assert (await node.one("seat.resume", handle="dev"))["note"] == "mail flows"

    on_nodes(test)


def test_a_detached_seat_accepts_a_hold_but_no_quiesce() -> None:
    """A hold survives the next attach; a quiesce would be lost silently."""

    async def test(node: Operated) -> None:
        await node.one("seat.detach", handle="dev")
        failure = await node.refused("seat.quiesce", handle="dev")
        assert (failure.code, failure.exit) == ("not_now", 3)
        assert "`crewlet seat hold dev`" in failure.message
        await node.one("seat.hold", handle="dev")
        assert (await node.one("seat.show", handle="dev"))["state"] == "detached"
        await node.one("seat.attach", handle="dev")
        assert (await node.one("seat.show", handle="dev"))["state"] == "resting (held: operator)"

    on_nodes(test)


def test_send_to_a_seat_without_a_mailbox_suggests_attach() -> None:
    async def test(node: Operated) -> None:
        await node.one("seat.delete", handle="dev", yes="dev")
        failure = await node.refused("send", handle="dev", text="hello")
        assert (failure.code, failure.exit) == ("no_mailbox", 1)
        assert "`crewlet seat attach dev`" in failure.message and "was not stored" in str(failure)

    on_nodes(test)


@pytest.mark.parametrize("reason", ["", "x" * 61, "a\nb", "\x1b[31m"])
def test_a_reason_is_one_line(reason: str) -> None:
    async def test(node: Operated) -> None:
        for verb in ("seat.hold", "seat.release"):
            assert (await node.refused(verb, handle="dev", reason=reason)).exit == 2

    on_nodes(test)


def test_a_system_hold_is_not_lifted_by_name() -> None:
    async def test(node: Operated) -> None:
        await node.one("seat.pause", handle="dev")
        for verb, args in (
            ("seat.release", {"handle": "dev", "reason": "paused"}),
            ("tell", {"consumer": "dev", "command": "lift", "reason": "paused"}),
        ):
            failure = await node.refused(verb, **args)
            assert "`crewlet seat resume dev`" in failure.message
        assert (await node.one("seat.show", handle="dev"))["holds"] == ["paused"]
        assert "no handler" not in (await node.one("seat.show", handle="dev"))["holds"]

    on_nodes(test)


@pytest.mark.certifies(147)
def test_concurrent_pauses_publish_one_event() -> None:
    async def test(node: Operated) -> None:
        for act, type in (("pause", "seat_paused"), ("resume", "seat_resumed")):
            done = await asyncio.gather(*(node.one(f"seat.{act}", handle="dev") for _ in range(10)))
            assert sum(row["changed"] for row in done) == 1
            (event,) = await node.recorded(type)
            assert event.value("agent_role", str, "") == "dev"
            assert event.value("actor", str, "") == "ann"

    on_nodes(test)


@pytest.mark.certifies(136, 147)
def test_a_pause_outlives_a_detach_and_other_holds_do_not() -> None:
    async def test(node: Operated) -> None:
        await node.one("seat.pause", handle="dev")
        await node.one("seat.hold", handle="dev")
        assert (await node.one("seat.detach", handle="dev"))["changed"]
        assert not (await node.one("seat.detach", handle="dev"))["changed"]
        await node.node.send("dev", "hello")
        assert (await node.one("seat.attach", handle="dev"))["changed"]
        assert not (await node.one("seat.attach", handle="dev"))["changed"]
        shown = await node.one("seat.show", handle="dev")
        assert (shown["holds"], shown["waiting"], shown["paused_by"]) == (["paused"], 1, "ann")
        await node.one("seat.resume", handle="dev")
        await asyncio.sleep(1)
        assert (await node.one("seat.show", handle="dev"))["turns"] == 1

    on_nodes(test)


def test_delete_needs_confirmation_and_attach_recreates_the_mailboxes() -> None:
    async def test(node: Operated) -> None:
        await node.one("seat.hold", handle="dev")
        await node.node.send("dev", "lost")
        failure = await node.refused("seat.delete", handle="dev", yes="ops")
        assert (failure.code, failure.exit) == ("unconfirmed", 2)
        assert (await node.one("seat.show", handle="dev"))["waiting"] == 1
        done = await node.one("seat.delete", handle="dev", yes="dev")
        assert done["changed"] and "1 message is gone" in done["note"]
        assert (await node.ask("why", handle="dev"))[0]["code"] == "detached"
        await node.one("seat.attach", handle="dev")
        await node.node.send("dev", "kept")
        await asyncio.sleep(1)
        shown = await node.one("seat.show", handle="dev")
        assert (shown["state"], shown["turns"], shown["waiting"]) == ("idle", 1, 0)

    on_nodes(test)


def test_peek_shows_waiting_messages_and_consumes_none() -> None:
    async def test(node: Operated) -> None:
        await node.one("seat.hold", handle="dev")
        sent = [await node.node.send("dev", f"text {n}", sender="bob") for n in range(3)]
        await asyncio.sleep(60)
        rows = await node.ask("inbox.peek", handle="dev", most=2)
        assert [row["event_id"] for row in rows] == [one.event.id for one in sent[:2]]
        assert [(row["handed_out"], row["type"]) for row in rows] == [(False, "task_assigned")] * 2
        assert all(59 < row["waits_s"] < 61 and "event" not in row for row in rows)
        (whole,) = await node.ask("inbox.peek", handle="dev", most=1, whole=True)
        assert whole["event"]["text"] == "text 0"
        for most in (0, -1, 101):
            assert (await node.refused("inbox.peek", handle="dev", most=most)).exit == 2
        assert (await node.one("seat.show", handle="dev"))["waiting"] == 3

    on_nodes(test)


def test_inspection_verbs_show_a_running_turn() -> None:
    async def turn(_: Turn) -> str:
        await asyncio.sleep(30)
        return "done"

    async def test(node: Operated) -> None:
        await node.node.send("dev", "hello")
        await asyncio.sleep(10)
        (running,) = await node.ask("ps")
        assert (running["seat"], running["state"]) == ("dev", "running")
        assert 9 < running["for_s"] < 11
        (held,) = await node.ask("inflight")
        assert (held["handle"], held["count"]) == ("dev", 1)
        assert 9 < held["held_s"] < 11
        tree = {row["name"]: row for row in await node.ask("tree")}
        assert tree["seat dev"]["effects"] == 1
        boxes = {(row["consumer"], row["box"]): row for row in await node.ask("consumer.ls")}
        assert boxes["dev", "inbox"]["running"] == running["conversation"]
        assert boxes["dev", "inbox"]["state"] == "working"
        assert (await node.one("seat.show", handle="dev"))["inbox"] == "working"
        assert boxes["router", "inbound"]["state"] == boxes["ops", "inbox"]["state"] == "idle"
        top = await node.one("top")
        assert (top["running"], top["in_flight"]) == (1, 1)
        assert [row["handle"] for row in top["busiest"]] == ["dev"]

    on_nodes(test, turn=turn)


def test_tell_accepts_only_the_listed_commands() -> None:
    async def test(node: Operated) -> None:
        result = await node.one("tell", consumer="router", command="quiesce")
        assert (result["box"], result["brakes"]) == ("inbound", ["quiesced"])
        result = await node.one("tell", consumer="router", command="unquiesce")
        assert result["brakes"] == []
        result = await node.one(
            "tell", consumer="dev", command="hold", box="reflect", reason="slow"
        )
        assert result["brakes"] == ["held: slow"]
        assert (await node.one("seat.show", handle="dev"))["inbox"] == "idle"
        for args in (
            {"consumer": "dev", "command": "pause"},
            {"consumer": "dev", "command": "Drain"},
            {"consumer": "dev", "command": "__import__"},
        ):
            assert (await node.refused("tell", **args)).code == "bad_args"
        assert (await node.refused("tell", consumer="gateway", command="quiesce")).exit == 3
        failure = await node.refused("tell", consumer="nobody", command="quiesce")
        assert failure.code == "unknown_seat" and "agent seats: dev, ops" in failure.message
        assert (
            "inbox, control, reflect"
            in (
                await node.refused("tell", consumer="dev", command="describe", box="outbox")
            ).message
        )

    on_nodes(test)


def test_a_trace_shows_the_steps_of_a_seat_until_it_is_ended() -> None:
    async def test(node: Operated) -> None:
        seen: list[Row] = []

        async def watch() -> None:
            seen.extend(await node.ask("trace.on", handle="dev"))

        watching = asyncio.create_task(watch())
        other = node.rows("trace.on", handle="dev")
        await anext(other)
        await asyncio.sleep(1)
        await node.node.send("dev", "hello")
        await asyncio.sleep(1)
        assert "ended 2 trace(s)" in (await node.one("trace.off", handle="dev"))["note"]
        await watching
        assert [row async for row in other]
        assert {row["box"] for row in seen[:3]} == {"inbox", "control", "reflect"}
        steps = [(row["given"], row["after"]) for row in seen[3:] if row["box"] == "inbox"]
        assert ("Pulled", "running") in steps
        assert steps.index(("Pulled", "running")) < [given for given, _ in steps].index("Ended")
        assert "no trace was running" in (await node.one("trace.off", handle="dev"))["note"]
        before = len(seen)
        await node.node.send("dev", "unseen")
        await asyncio.sleep(1)
        assert len(seen) == before

    on_nodes(test)


def test_a_closed_trace_removes_its_watcher() -> None:
    async def test(node: Operated) -> None:
        rows = node.rows("trace.on", handle="dev")
        await anext(rows)
        await rows.aclose()
        assert "no trace was running" in (await node.one("trace.off", handle="dev"))["note"]
        await node.node.send("dev", "hello")
        await asyncio.sleep(1)
        assert (await node.one("seat.show", handle="dev"))["turns"] == 1

    on_nodes(test)


def test_drain_and_label_report_the_node_state() -> None:
    async def test(node: Operated) -> None:
        labels = {"zone": "west"}
        assert (await node.one("node.label", labels=labels))["state"] == "serving"
        await node.one("node.drain")
        assert "already draining" in (await node.one("node.drain"))["note"]
        await asyncio.sleep(30)
        assert (await node.one("node.label", labels=labels))["state"] == "drained"
        rows = {row["resource"]: row for row in await node.ask("lease.ls")}
        await node.one("node.undrain")
        await asyncio.sleep(60)
        held = {row["resource"]: row for row in await node.ask("lease.ls")}
        assert held.keys() == rows.keys() and not any(row["note"] for row in held.values())

    on_nodes(test)


def test_events_finds_the_last_of_a_type_behind_newer_ones() -> None:
    async def test(node: Operated) -> None:
        await node.one("seat.hold", handle="dev")
        await node.one("seat.release", handle="dev")
        for _ in range(30):
            await node.node.send("ops", "hello")
            await asyncio.sleep(1)
        await node.node.queue.flush(5)
        for type, wanted in (
            ("operator_acted", ["seat.hold", "seat.release"]),
            ("operator_*", ["seat.hold", "seat.release"]),
            ("op?rator_acte[d]", ["seat.hold", "seat.release"]),
            ("operator", []),
            ("no such type", []),
            ("", []),
        ):
            rows = await node.ask("events", last=2, type=type)
            assert [row["verb"] for row in rows] == wanted
        (row,) = await node.ask("events", last=1, type="operator_acted")
        assert row["verb"] == "seat.release"
        assert len(await node.ask("events", last=7)) == 7

    on_nodes(test)


def test_why_explains_for_each_node_why_a_seat_is_unplaceable() -> None:
    async def test(node: Operated) -> None:
        await node.one("node.drain")
        await asyncio.sleep(30)
        (reason,) = await node.ask("why", handle="dev")
        assert reason["code"] == "unplaceable" and "(n1: it drains)" in reason["text"]
        await node.one("node.undrain")
        await asyncio.sleep(60)
        assert [reason["code"] for reason in await node.ask("why", handle="dev")] == ["idle"]

    on_nodes(test)


@pytest.mark.parametrize(
    "labels", [{"Zone": "a"}, {"": "a"}, {"a b": "a"}, {"gpu": "a\nb"}, {"gpu": " a"}]
)
def test_an_invalid_label_is_refused(labels: dict[str, str]) -> None:
    async def test(node: Operated) -> None:
        with pytest.raises(NodeRefused, match=r"is not a valid label name|must be one line"):
            await node.ask("node.label", labels={**labels, "good": "yes"})
        assert (await node.one("node.ls"))["labels"] == {}

    on_nodes(test)


def test_a_drained_node_runs_nothing_until_undrain() -> None:
    async def test(node: Operated) -> None:
        assert (await node.one("node.undrain"))["note"] == "n1 is not drained"
        await node.one("node.drain")
        await asyncio.sleep(30)
        await node.node.send("dev", "hello")
        await asyncio.sleep(30)
        assert (await node.one("seat.show", handle="dev"))["turns"] == 0
        assert (await node.one("status"))["state"] == "draining"
        assert (await node.one("node.ls"))["state"] == "drained"
        await node.one("node.undrain")
        await asyncio.sleep(60)
        assert (await node.one("seat.show", handle="dev"))["turns"] == 1
        assert (await node.one("node.ls"))["state"] == "serving"

    on_nodes(test)
