"""The node's own commits pass the real commitlint."""

# ruff: noqa: F401, F811 - fixtures
import subprocess
import time

import pytest

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import call, claim, run
from tests.features.landing.checks.test_own_work import AUTO, go_on
from tests.features.landing.forge.team import working
from tests.real import parts
from tests.real.forges import forge, gitea, gitea_server, github
from tests.real.test_queue import POLL_S

pytestmark = pytest.mark.certifies(1554)


def complaints(checkout, base, head):
    rules = parts.need("commitlint") / "node_modules/@commitlint/config-conventional/lib/index.js"
    command = [parts.program("commitlint"), "--extends", rules, "--from", base, "--to", head]
    done = subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr if done.returncode else ""


def feature(name):
    push = call("workspace_push", message=f"feat: add {name}")
    return [run(f"touch {name}"), push, claim(), "Added."]


def test_the_queue_updates_and_merges_three_pull_requests(forge):
    linted = set()

    def run_ci():
        time.sleep(POLL_S)
        pulls = forge.pulls()
        for head in {one["head"]["sha"] for one in pulls} - linted:
            forge.git("true")
            assert not complaints(forge.checkout, "origin/main", head)
            linted.add(head)
            forge.status(head, "success")
        return all(one["merged_at"] for one in pulls)

    with working(forge, protection={"statuses": ["ci/test"], "strict": True}) as team:
        for key in [team.file("dev", *feature(name)) for name in "abc"]:
            team.pull(key)
        team.wait(run_ci, 300)
        assert len(linted) >= 5
        forge.git("true")
        assert not complaints(forge.checkout, "origin/main~3", "origin/main")
        assert "type-empty" in complaints(forge.checkout, "origin/main~4", "origin/main")


def test_the_edits_of_a_stopped_turn_go_into_the_agents_commit(github):
    with working(github) as team:
        key = team.file("dev", run("touch half; sleep 600"))
        team.wait(lambda: list(team.data.glob("workspaces/seats/dev/*/half")))
        team.write("work.set", key=key, state="dropped")
        team.after(key)
        go_on(team, key, *feature("a"), state="todo")
        pull = github.pull(team.pull(key))
        assert github.git(f"git diff --name-only origin/main {pull['head']['sha']}") == "a\nhalf"
        assert not complaints(github.checkout, "origin/main", pull["head"]["sha"])
        assert pull["title"] == "feat: add a"


def test_a_replay_that_leaves_out_many_files():
    names = " ".join(f"a-file-with-the-number-{number}" for number in range(6))
    with embedded({"dev": AUTO}) as shop:
        shop.commit("dev", f"touch {names}")
        key = shop.file("dev", run(f"echo 1 | tee {names}"), *feature("a")[:2], "Pushed.")
        shop.after(key)
        shop.git("dev", "git reset -q --hard HEAD~")
        go_on(shop, key, claim(), "Done.")
        assert not complaints(shop.folder / "dev", "main", "crewlet/dev/eng-1")
        assert names.replace(" ", ", ") in shop.branch(key)["check"]["text"]


def test_the_join_of_a_blockers_work():
    with embedded({"dev": AUTO | {"merge": "off"}}) as shop:
        shop.after(first := shop.file("dev", *feature("a")))
        shop.commit("dev", "touch gained")
        shop.after(shop.file("dev", *feature("b"), blocked_by=[first]))
        assert shop.git("dev", "git rev-list --merges main..crewlet/dev/eng-2")
        assert not complaints(shop.folder / "dev", "main", "crewlet/dev/eng-2")
