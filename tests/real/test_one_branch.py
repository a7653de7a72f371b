"""Work around a colleague's question, with the real Claude Code and on the real Gitea."""

# ruff: noqa: F401, F811 - fixtures of other files
import pytest

from tests.doubles import Vendor
from tests.features.landing.checks.relay import (
    AUTO,
    FINISH,
    SEATS,
    ask,
    branches,
    decide,
    offers,
    on_main,
    push,
    relay,
    update,
)
from tests.features.landing.checks.shop import running
from tests.features.landing.forge.rig import on_gitea
from tests.features.landing.forge.team import working
from tests.real.forges import gitea, gitea_server
from tests.real.parts import program
from tests.real.vendor_server import handler_for, shell

pytestmark = [pytest.mark.real, pytest.mark.timeout(600), pytest.mark.certifies(1940, 1943)]

COLLEAGUES = [{"name": name, "memory": False} for name in ("Lead", "QA")]


def commit(name):
    line = f"echo fine > {name}.txt && git add -A && git commit -qm {name} && git push -q"
    return shell("claude", line).calls


def ask_on_item(shop, relay, key, *calls):
    help = relay.job(*calls, says=relay.job(update(key, state="done")))
    shop.write("work.new", title="Some work", body=relay.job(ask("dev", help)), assignee="lead")
    shop.reaches(key, "done")


def test_claude_code_keeps_its_branch_and_its_help_is_offered(relay, monkeypatch):
    monkeypatch.setenv("DEV_KEY", "sk-of-the-test")
    vendor = Vendor(thoughts=0)
    vendor.script = [lambda asked: relay.answer(asked) if asked.tools else "A side request."]
    with vendor.serving():
        dev = AUTO | {"network": [], "read": [str(program("claude").parents[2])]}
        dev["role"] = {"handler": handler_for("claude", vendor.url)}
        with running(SEATS | {"dev": dev}) as shop:
            task = relay.job(commit("a"), relay.then("qa", commit("b"), FINISH))
            assert shop.command("send", "dev", task, "--wait").returncode == 0
            assert on_main(shop) == {"a", "b"} and len(branches(shop)) == 1
            ask_on_item(shop, relay, "ENG-1", commit("c"))
            assert on_main(shop) == {"a", "b"}
            decide(shop, *offers(shop))
            shop.wait(lambda: "c" in on_main(shop))


@pytest.mark.parametrize("merge", ["auto", "ask"])
def test_a_task_gets_one_pull_request_and_help_needs_a_yes(relay, tmp_path, gitea, page, merge):
    with (
        on_gitea(tmp_path, gitea, page) as forge,
        working(forge, merge=merge, colleagues=COLLEAGUES) as team,
    ):

        def land(key):
            team.wait(lambda: key in team.filed())
            team.ci(key)
            if merge == "ask":
                team.say(key, "yes")
            team.until_state(key, "done")

        task = relay.job(push("a"), relay.then("qa", push("b"), FINISH))
        team.call("send", handle="dev", text=task)
        land("ENG-1")
        assert team.on_main("a.txt") == team.on_main("b.txt") == "fine"
        assert len(forge.pulls()) == 1
        forge.status(forge.git("git rev-parse origin/main"), "success")  # else it has no CI

        ask_on_item(team, relay, "ENG-2", push("c"), FINISH)
        assert not team.on_main("c.txt")
        if merge == "auto":
            assert len(forge.pulls()) == 1
            decide(team, *offers(team))
        land("ENG-3")
        assert team.on_main("c.txt") == "fine" and "for ENG-2" in team.item("ENG-3")["body"]
