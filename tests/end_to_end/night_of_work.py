"""A default node after a night of work, and the answer of each read that a node offers."""

import contextlib
import json
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

from actors.admin import AdminClient
from tests.doubles import Vendor
from tests.features.knowledge.learning.school import attend
from tests.features.knowledge.skills.shelf import skill
from tests.features.landing.checks.shop import Shop, call, work
from tests.features.people.identity.test_rights import COMPANY, OF_LOGS, verbs_of
from tests.node.operated import Operated
from tests.web.dashboard import week_company

WORKSPACE = {"check": "sh check.sh", "merge": "ask", "sandbox": "off"}
SCHEDULE = {"name": "notes", "cron": "0 9 29 2 *", "text": "Write the notes"}
SEATS = {
    "dev": {**WORKSPACE, "role": {"memory": True, "schedules": [SCHEDULE]}},
    "qa": WORKSPACE,
    "ops": {"sandbox": "off", "role": {"handler": {"command": ["false"]}}},
}
SERVER = [sys.executable, "-S", str(Path(week_company.__file__).with_name("billing_server.py"))]
TOP = {
    "space": "docs",
    "skill_space": "skills",
    "artifacts": True,
    "iam": True,
    "first_admin": "ada",
    "budget": {"month": "50 USD"},
    "retry": {"attempts": 1},
    "tools": {"billing": {"command": SERVER, "read": ["get_customer"]}},
}


def offered_reads():
    """The verbs that are no action, from the table of a node with all features."""
    found = []

    async def look(school):
        found.extend(name for name, one in verbs_of(Operated(school.node)).items() if not one.acts)

    attend(look, COMPANY)
    return found


@contextlib.contextmanager
def running(folder):
    """The node has no node file, and its data is in `single`."""
    vendor = Vendor(thoughts=0)
    with vendor.serving():
        shop = Shop(folder, vendor, SEATS, **TOP)
        (folder / "single").mkdir(mode=0o700)
        shop.data.symlink_to("single")
        try:
            shop.start()
            yield shop
        finally:
            shop.stop()


def work_a_night(shop):
    """ENG-1 is merged, ENG-2 waits for a yes, a task has failed, and one waits for a paused seat.

    Another is due in a day. Return the arguments of the reads that need some."""
    began = datetime.now(UTC) - timedelta(hours=1)
    shop.say(shop.file("dev", *work("echo one > one.txt")), "yes")
    shop.reaches("ENG-1", "done")
    shop.after(shop.file("dev", *work("echo two > two.txt")))
    task = shop.task(
        call("remember", key="tone", text="Be brief"),
        call(
            "data_write",
            store="sums",
            columns={"n": "integer"},
            ops=[{"set": "a", "values": {"n": 1}}],
        ),
        call("artifact_publish", title="Chart", files=[{"path": "index.html", "text": "<p>1"}]),
        "It is published.",
    )
    (sent,) = shop.call("send", handle="dev", text=task)
    shop.call("answer", event_id=sent["event_id"])
    question = shop.task(call("a2a_ask", handle="qa", brief=shop.task("Yes.")), "Qa agrees.")
    shop.call("send", handle="dev", text=question, conversation="plans")
    shop.call("send", handle="ops", text="fail")
    shop.write("page.new", space="docs", title="Deploys", body="On Mondays.")
    shop.write("page.set", page="docs/Deploys", body="On Tuesdays.", if_match=1)
    shop.call("skill.put", name="review", text=skill("review"))
    shop.text("token", "create", "kept")
    file = shop.folder / "company.yaml"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"mission": "Sell things."}))
    shop.text("apply", str(file), "--wait")
    shop.wait(lambda: not shop.plans[question])
    (dead,) = shop.wait(lambda: shop.call("dlq.list"))
    shop.wait(lambda: not any(one.get("in_flight") for one in shop.call("seats")))
    shop.call("seat.pause", handle="qa")
    shop.call("send", handle="qa", text=shop.task("Late."))
    shop.call("send", handle="dev", text=shop.task("Reminded."), id="tomorrow", delay_s=86_400)
    return _arguments_of_reads(shop, began, sent, dead)


def _arguments_of_reads(shop, began, sent, dead):
    (request,) = shop.waiting("ENG-2")
    (turn,) = shop.events("ENG-2", "agent_turn_completed")
    (channel,) = shop.call("channel.ls", all=True)
    (artifact,) = read(shop.data, "artifact.ls", {})[0]["artifacts"]
    night = {"since": began.isoformat(), "until": datetime.now(UTC).isoformat()}
    dev = {"handle": "dev"}
    table = {
        "answer": {"event_id": sent["event_id"]},
        "answer.stream": {"handle": "dev", "event_id": sent["event_id"]},
        "artifact.read artifact.show": {"artifact": artifact["id"]},
        "channel.ls": {"all": True},
        "channel.show": {"channel": channel["channel"]},
        "company.diff": {"number": 2},
        "data.export data.get": {"store": "sums"},
        "dlq.show": {"id": dead["id"]},
        "events": {"type": "agent_*", "last": 500},
        "history.details history.events history.integrations history.search": night,
        "history.series": night,
        "history.event": {"id": sent["event_id"]},
        "history.find history.turn turn.transcript": {"id": turn["turn_id"]},
        "history.trace": {"id": turn["trace_id"]},
        "iam.show": {"login": "ada"},
        "seat.requests": {"handle": "qa", "conversation": "chat:none"},
        "inbox.peek seat.waiting why": {"handle": "qa"},
        "lesson.show": dev | {"key": "tone"},
        "page.diff page.history page.show": {"page": "docs/Deploys"},
        "page.search": {"query": "Tuesdays"},
        "report": {"since": night["since"]},
        "revision.try": {"text": (shop.folder / "company.yaml").read_text()},
        "run.show": dev | {"run_id": request["id"]},
        "seat.episodes seat.log seat.prompt seat.show task.ls tools.ls": dev,
        "skill.show": {"name": "review"},
        "stalls.seats": {"handles": list(SEATS)},
        "task.history": dev | {"conversation": "plans"},
        "task.show": dev | {"id": "tomorrow"},
        "task.stream": dev | {"id": "unknown"},
        "tools.show": dev | {"tool": "billing__get_customer"},
        "turn.position": dev | {"turn_id": turn["turn_id"]},
        "work.history work.show workspace.branches": {"key": "ENG-2"},
        "workspace.consent workspace.parts_diff": {"key": "ENG-2"},
        "workspace.automerge_in": {"conversation": "tracker:ENG-2"},
        "workspace.undo_preview": {"key": "ENG-1"},
        "workspace.diff": dev | {"of": "ENG-2"},
    }
    return {verb: args for verbs, args in table.items() for verb in verbs.split()}


def read(data, verb, args):
    if verb in OF_LOGS:
        verb, args = "state.read", {"verb": verb, "args": args}
    return list(AdminClient(data).call(verb, args))
