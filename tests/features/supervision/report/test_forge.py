"""What a forge's events do while nobody watches: failed CI, and webhooks that were missed."""

from asyncio import get_running_loop, sleep
from datetime import timedelta

import httpx2
import msgspec
import pytest

from actors.system import LoopClock
from crewlet import sources
from crewlet.agents.trust.insiders import _only_insiders_push
from crewlet.company import parse_company
from crewlet.features.landing.stalls import reminders
from crewlet.features.outbound import api
from crewlet.inbound.recipients import recipients
from tests.doubles import github_issues
from tests.features.supervision.report import night
from tests.features.supervision.report.night import play
from tests.web.scene import SECRET

pytestmark = pytest.mark.slow

COMPANY = night.COMPANY
for name in ("Ada", "Dev", "Ops", "Code"):
    logins = "{github_login: X, gitea_login: X, gitlab_username: X}".replace("X", name.lower())
    COMPANY = COMPANY.replace(name, f"{name}, contact: {logins}")
HOOK = 'integrations: {github: {secret: "${SECRET}"}}\n'


def run(conclusion, pulls=(7,), kind="workflow_run"):
    found = {"conclusion": conclusion, "pull_requests": [{"number": one} for one in pulls]}
    return {"action": "completed", kind: found}


async def turns(night):
    return len((await night.first.one("history.turns", seat="dev"))["rows"])


def pipeline(status):
    return {
        "object_kind": "pipeline",
        "object_attributes": {"id": 1, "status": status},
        "merge_request": {"iid": 7},
        "project": {"id": 1, "path_with_namespace": "a/b"},
    }


@pytest.mark.certifies(921)
@pytest.mark.parametrize(
    ("vendor", "payload", "sender", "wakes"),
    [
        ("github", run("failure"), "dev", True),
        ("github", run("timed_out"), "dev", True),
        ("github", run("startup_failure"), "dev", True),
        ("gitea", run("failure"), "dev", True),
        ("gitlab", pipeline("failed"), "dev", True),
        ("gitlab", pipeline("success"), "dev", False),
        ("github", run("success"), "dev", False),
        ("github", run("cancelled"), "dev", False),
        ("github", run("failure", ()), "dev", False),
        ("github", run("failure"), "code", False),
        ("github", run("failure"), "ada", False),
    ],
)
def test_only_a_failed_run_on_a_pull_request_wakes_its_pusher(vendor, payload, sender, wakes):
    about = {"repository": {"full_name": "a/b"}, "sender": {"login": sender}}
    body = msgspec.json.encode({**payload, **about, "user": {"username": sender}})
    (found,) = sources.parse(vendor, {f"x-{vendor}-event": "workflow_run"}, body)
    woken = recipients(found, parse_company(COMPANY), [sender]).wake
    assert [(one.handle, one.why) for one in woken] == ([(sender, "addressed")] if wakes else [])


@pytest.mark.certifies(921)
@pytest.mark.parametrize("reviewed", [False, True])
def test_twelve_red_runs_cost_eight_turns_and_one_question(reviewed):
    async def test(night):
        if reviewed:
            await night.say("ada", "@ops please review")
        for _ in range(12):
            push = {"action": "synchronize", "pull_request": {"number": 7}}
            await night.hook("pull_request", push, "dev", 7, 3)
            await night.hook("check_run", run("success", kind="check_run"), "dev", 7, 3)
            await night.hook("workflow_run", run("failure"), "dev", 7, 3)
        assert await turns(night) == 8
        (asked,) = await night.first.ask("todo")
        assert asked["kind"] == "loop" and "CI has failed again" in asked["text"]
        (row,) = await reminders._events(
            night.first.node.parts._host(), "dev", "github:octo/site#7"
        )
        assert not row.insiders
        await night.answer("yes")
        assert await turns(night) > 8

    play(test, company=COMPANY, more=HOOK)


@pytest.mark.parametrize("tools", ["insiders", "all"])
def test_a_failed_run_is_an_insiders_only_if_no_outsider_can_push(tools):
    workspace = f'workspace: {{repo: "https://git.test/a.git", tools: {tools}}}\n'
    assert _only_insiders_push("dev", parse_company(COMPANY + workspace)) is (tools == "insiders")


@pytest.mark.certifies(926)
@pytest.mark.parametrize("gap", ["restart", "sleep", "restart while GitHub is down"])
def test_a_missed_webhook_is_fetched_and_a_received_one_is_not(monkeypatch, gap):
    github = github_issues.GitHub(lambda: LoopClock(get_running_loop()).now())
    transport = httpx2.MockTransport(github.answer)
    monkeypatch.setattr(api, "open_client", lambda *_: httpx2.AsyncClient(transport=transport))
    monkeypatch.setattr(github_issues, "TOKEN", SECRET)

    async def test(night):
        await sleep(10)
        github.requests.clear()
        issue = github.open("ann", "Bug")
        await sleep(400)
        sent = {"action": "created", "repository": {"full_name": "acme/app"}}
        sent["comment"] = github.comment("ann", issue, "@code received")
        await night.hook("issue_comment", sent, "ann", issue, 130)
        assert github.requests == []
        github.comment("ann", issue, "@code missed")
        if gap == "sleep":
            now = LoopClock.now
            monkeypatch.setattr(LoopClock, "now", lambda clock: now(clock) + timedelta(hours=1))
        else:
            github.instead = httpx2.Response(503) if "down" in gap else None
            await night.replace_node("n1")
        await sleep(400)
        github.instead = None
        await sleep(100)
        heard = [event.body for turn in night.turns for event in turn.events]
        assert heard == ["@code received", "@code missed"]

    play(
        test,
        company=COMPANY,
        more=HOOK.replace("secret", 'poll: [acme/app], token: "${SECRET}", secret'),
    )


@pytest.mark.parametrize("vendor", ["github", "gitea"])
def test_a_failed_run_is_named_also_without_its_workflow(vendor):
    payload = {**run("failure"), "workflow": None, "repository": {"full_name": "a/b"}}
    payload["workflow_run"]["name"] = "Nightly tests"
    headers = {f"x-{vendor}-event": "workflow_run"}
    (found,) = sources.parse(vendor, headers, msgspec.json.encode(payload))
    assert "Nightly tests" in found.body
