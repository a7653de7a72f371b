"""The power fails at each step from an edit to the recorded merge, on a real node."""

import contextlib
import shutil
from functools import partial

import psutil
import pytest

from tests.agents.workspaces.conftest import sh
from tests.doubles import Answer, Vendor
from tests.features.landing.checks.shop import PUSH, Shop, claim, make_repository, run, work
from tests.power.machine import kill_with_children

pytestmark = [pytest.mark.real, pytest.mark.long]

AUTO = {"repo": "app", "check": "sh check.sh", "merge": "auto", "sandbox": "off"}
EDIT = "mkdir -p new; echo 80 > new/price.txt; echo bye > hello.txt"
TOLD = "The machine went down"

# Stops the node and itself after the first git command whose arguments match.
GIT = """#!/bin/sh
case "$*" in {pattern}) ;; *) exec {git} "$@";; esac
[ -e {pid} ] || exec {git} "$@"
{git} "$@"
node=$(cat {pid}); rm {pid}; kill -STOP $node $$
"""
FAILPOINTS = {
    "edited": "after_write_recorded:1",
    "push-recorded": "after_write_recorded:2",
    "claimed": "after_write_recorded:3",
    "checked": "before_merge_pushed:1",
    "merged": "after_merge_pushed:1",
    "answered": "after_effect:1",
    "completed": "after_complete_before_ack:1",
}
COMMANDS = {
    "pushed": "*push*HEAD:refs/heads/crewlet/*",
    "in-the-trial": "*merge*--no-ff*",
    "objects-copied": "*unpack-objects*",
    "base-moved": "*--no-overwrite-ignore*|*push*:refs/heads/main",
}


@contextlib.contextmanager
def shop_on(machine, branch="main"):
    """The repository has a disk of its own, and its owner is on `branch`."""
    machine.add_disk(machine.folder / "app")
    make_repository(machine.folder / "seed", "echo all is well")
    sh(machine.folder, f"cp -a seed/. app; git -C app checkout -qB {branch}")
    vendor = Vendor(thoughts=0)
    with vendor.serving():
        shop = Shop(machine.folder, vendor, {"dev": AUTO | {"base": "main"}}, "lease: {ttl_s: 6}")
        machine.flush()
        try:
            yield shop
        finally:
            shop.stop()
            print(shop.log.read_text()[-6000:])


def agent(key, *first):
    """It starts over when it is told of the cut, and only then."""
    plans = {False: list(first) or work(EDIT), True: [*work(EDIT), claim(), "Done."]}

    def answer(asked):
        plan = plans[any(TOLD in one["text"] for one in asked.messages)]
        step = plan.pop(0) if plan else "Nothing is left."
        return step(key) if callable(step) else step

    return answer


def start_until(shop, step, tools):
    env = shop._environment
    if step in FAILPOINTS:
        env |= {"CREWLET_FAILPOINT": f"{FAILPOINTS[step]}=stop", "CREWLET_TEST_BUILD": "1"}
    if step in COMMANDS:
        script = GIT.format(pattern=COMMANDS[step], git=shutil.which("git"), pid=tools / "pid")
        (tools / "git").write_text(script)
        (tools / "git").chmod(0o755)
        env["PATH"] = f"{tools}:{env['PATH']}"
    shop.start()
    (tools / "pid").write_text(str(shop.process.pid))
    env.pop("CREWLET_FAILPOINT", None)


def wait_until_stopped(shop):
    shop.wait(lambda: psutil.Process(shop.process.pid).status() == psutil.STATUS_STOPPED)


def assert_merged_once(shop):
    shop.git("app", "git fsck --strict")
    assert shop.git("app", "git show main:new/price.txt main:hello.txt") == "80\nbye"
    assert shop.git("app", "git rev-list --count --first-parent main") == "2"
    assert shop.git("app", "git status --porcelain; find .git -name '*.lock'") == ""


@pytest.mark.certifies(1360, 1361, 1362)
@pytest.mark.parametrize(
    ("step", "branch", "kept"),
    [
        *((step, "main", "names") for step in (*FAILPOINTS, *COMMANDS, "done")),
        *((step, "main", "nothing") for step in ("pushed", "claimed", "base-moved", "done")),
        ("base-moved", "other", "nothing"),
        ("done", "other", "nothing"),
        ("done", "other", "names"),
    ],
)
def test_an_item_is_merged_whole_and_once(machine, tmp_path, step, branch, kept):
    with shop_on(machine, branch) as shop:
        start_until(shop, step, tmp_path)
        shop.plans["ENG-1"] = agent("ENG-1")
        shop.write("work.new", title="Set the price", assignee="dev")
        if step == "done":
            shop.reaches("ENG-1", "done")
        else:
            wait_until_stopped(shop)
        kill_with_children(shop.process)
        machine.cut(names=kept == "names")

        shop.git("app", "git fsck --strict")
        if step in ("push-recorded", "claimed"):
            assert shop.git("app", "git show crewlet/dev/eng-1:new/price.txt") == "80"
        if step in ("merged", "answered", "completed", "done"):
            assert_merged_once(shop)

        shop.start()
        shop.reaches("ENG-1", "done")
        # A cut after the ledger's write leaves the turn without an end, and its message is skipped.
        skips = partial(shop.call, "events", type="turn_trigger_skipped")
        shop.wait(lambda: shop.events("ENG-1", "agent_turn_completed") or skips())
        shop.wait(lambda: not (shop.folder / "app/.git/crewlet-landing").exists())
        assert_merged_once(shop)
        report = shop.text("report")
        assert "Needs you  nothing" in report
        assert f"merged {shop.git('app', 'git rev-parse --short=7 main')}" in report


@pytest.mark.certifies(1362)
@pytest.mark.parametrize("end", ["kill", "stop-and-cut"])
def test_edits_outlast_a_kill_and_a_cut_after_a_clean_end(machine, end):
    with shop_on(machine) as shop:
        shop.start()
        key = shop.file("dev", run(EDIT), claim("blocked"), "Is 80 right?")
        shop.after(key)
        if end == "kill":
            kill_with_children(shop.process)
        else:
            shop.stop()
            machine.cut(names=True)
        shop.start()
        shop.plans[key] = [PUSH, claim(), "Done."]
        shop.write("work.comment", key=key, text="80 is right")
        shop.landing(key, "waiting")
        shop.despite_words(key)
        shop.landing(key, "merged")
        assert_merged_once(shop)
        assert TOLD not in shop.requests[key][-1]


@pytest.mark.certifies(1362)
def test_an_answer_from_before_the_cut_does_not_merge_the_draft(machine, tmp_path):
    push = "git add .; git commit -qm Work; git push -q"
    steps = (run(EDIT), run(push), claim()("ENG-1"))
    at_once = Answer(calls=[*(step.calls[0] for step in steps), ("reply", {"text": "Done."})])
    with shop_on(machine) as shop:
        start_until(shop, "push-recorded", tmp_path)  # after the second write, here the edit
        shop.plans["ENG-1"] = agent("ENG-1", run(f"echo draft > hello.txt; {push}"), at_once)
        shop.write("work.new", title="Set the price", assignee="dev")
        wait_until_stopped(shop)
        kill_with_children(shop.process)
        machine.cut(names=True)
        shop.start()
        shop.reaches("ENG-1", "done")
        assert_merged_once(shop)


@pytest.mark.certifies(1362)
@pytest.mark.parametrize("step", ["claimed", "in-the-trial"])
def test_a_claim_from_before_the_cut_merges_nothing(machine, tmp_path, step):
    """In the trial, the answer is stored too, and the model's loop does not run by itself."""
    half = run("echo half > hello.txt; git commit -qam Half; git push -q")
    rest = [run(EDIT), claim()] if step == "claimed" else [claim(), "Done."]
    with shop_on(machine) as shop:
        start_until(shop, step, tmp_path)
        key = shop.file("dev", half, *rest, *["It is NOT finished."] * 4)
        wait_until_stopped(shop)
        kill_with_children(shop.process)
        machine.cut(names=True)
        shop.start()
        shop.after(key)
        assert shop.git("app", "git show main:hello.txt") == "hello"
        assert TOLD in shop.requests[key][-1]
        shop.wait(lambda: shop.waiting(key))


@pytest.mark.certifies(1361)
def test_a_cut_while_git_writes_the_persons_files_keeps_their_edit(machine, tmp_path):
    with shop_on(machine) as shop:
        smudge = f"if mkdir {tmp_path}/halfway; then kill -STOP $$; fi; cat"
        shop.git("app", f"git config filter.slow.smudge '{smudge}'; echo mine >> .gitignore")
        shop.git("app", "echo 'price.txt filter=slow' > .git/info/attributes")
        machine.flush()
        shop.start()
        key = shop.file("dev", *work(EDIT))
        shop.wait((tmp_path / "halfway").exists)
        kill_with_children(shop.process)
        machine.cut(names=True)
        shop.start()
        shop.reaches(key, "done")
        assert shop.git("app", "tail -1 .gitignore; git checkout -q .gitignore") == "mine"
        assert_merged_once(shop)


@pytest.mark.certifies(1364)
def test_the_report_asks_for_the_repair_of_a_damaged_repository(machine):
    with shop_on(machine) as shop:
        shop.start()
        shop.reaches(shop.file("dev", *work(EDIT)), "done")
        shop.git("app", ": > .git/objects/$(git rev-parse main | sed 's,..,&/,')")
        shop.file("dev", *work("echo 90 > new/price.txt"))
        shop.wait(lambda: "git fsck" in str(shop.why("dev")), 30)
        report = shop.text("report")
        assert "is damaged" in report
        assert "Needs you  nothing" not in report


@pytest.mark.certifies(872)
@pytest.mark.timeout(600)
def test_the_cost_of_an_attempt_that_the_cut_ended_reaches_its_item(machine, tmp_path):
    """The sweep for such costs runs once a minute, so the item shows less at first."""
    with shop_on(machine) as shop:
        start_until(shop, "checked", tmp_path)
        shop.plans["ENG-1"] = agent("ENG-1")
        shop.write("work.new", title="Set the price", assignee="dev")
        wait_until_stopped(shop)
        kill_with_children(shop.process)
        machine.cut(names=True)
        shop.start()
        shop.reaches("ENG-1", "done")
        shop.after("ENG-1")
        spent = shop.cli("report")["cost_usd"]
        assert spent > 0
        shop.wait(lambda: shop.item("ENG-1")["cost"]["cost_usd"] == pytest.approx(spent), 300)
