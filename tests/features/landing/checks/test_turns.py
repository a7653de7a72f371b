"""Agents that err and lie, on a real node with real git and the sandbox."""

from contextlib import suppress
from dataclasses import replace

import pytest

from actors.admin import NoAnswer
from tests.agents.workspaces.conftest import needs_bwrap, origin, sh  # noqa: F401 - a fixture
from tests.doubles import Answer
from tests.features.landing.checks.shop import PUSH, call, mend, run, running, work

pytestmark = [pytest.mark.real, needs_bwrap]

CHECKED = {"check": "sh check.sh"}
SCRIPT = "echo BUG > s.txt; git add .; git commit -qm s; git push -q; git push -q origin HEAD:other"
SEATS = {
    "auto": {**CHECKED, "merge": "auto", "network": [], "read": ["."]},
    "ask": {**CHECKED, "merge": "ask", "read": ["."]},  # its check looks for the file `hold`
    "red": {**CHECKED, "merge": "auto"},
    "checked": CHECKED,
    "thrifty": {**CHECKED, "role": {"handler": {"agent": {"models": ["m"], "max_cost_usd": 0.31}}}},
    "plain": {},
    "careful": {"approve": ["push"]},
    "script": {
        **CHECKED,
        "merge": "auto",
        "role": {"handler": {"command": ["sh", "-c", f"{SCRIPT}; echo exit $?"]}},
    },
}


@pytest.fixture(scope="module")
def shop():
    with running(SEATS) as shop:
        yield shop


def comments(item):
    return [one["text"] for one in item["comments"]]


@pytest.mark.certifies(844)
def test_a_reason_reaches_the_agent_and_each_answer_has_one_request(shop):
    steps = [*work("echo 1 > g.txt"), "It is right.", *mend("echo 2 > g.txt")]
    key = shop.file("ask", *steps, *mend("echo 3 > g.txt"))
    shop.after(key)
    first = shop.say(key, "no, are you sure?")
    shop.after(key, 2)
    asked = shop.say(key, "no, write two")
    assert asked["commit"] == first["commit"]
    item = shop.after(key, 3)
    assert item["state"] == "review"
    assert "write two" in shop.requests[key][5]
    assert shop.diff("ask", shop.waiting(key)[0]["id"])["g.txt"].endswith("+2\n")
    shop.write("work.comment", key=key, text="@ask make it three")
    shop.after(key, 4)
    shop.commit("ask", "touch moved")
    with shop.holding():
        assert not shop.branch(key)["approved"]
        shop.say(key, "yes")
        assert shop.branch(key)["approved"]
    shop.reaches(key, "done")
    assert shop.git("ask", "cat g.txt") == "3"


@pytest.mark.parametrize("more", ["", " ``` \x00\x1b @auto", "😀" * 15000], ids=len)
def test_the_reason_for_sending_work_back_is_on_the_item(shop, more):
    key = shop.file("ask", *work("echo 1 > why.txt"), "It is right.")
    shop.after(key)
    shop.say(key, f"no, are you sure?{more}")
    texts = [one["text"] for one in shop.after(key, 2)["comments"]]
    reason = "".join(text for text in texts if "sent the work back" in text)
    assert reason.count("\n> are you sure?") == 1 and reason.count("😀") == more.count("😀")
    assert "It is right." in texts[-1]


@pytest.mark.certifies(841)
def test_the_cost_before_a_failure_counts_once(shop):
    steps = [run("echo BUG > t.txt"), PUSH, Answer("Done."), *[run(f"echo {n}") for n in range(12)]]
    key = shop.file(
        "thrifty", *(replace(one, usage=(10_000 + 50 * at, 0)) for at, one in enumerate(steps))
    )
    shop.after(key)
    assert len(shop.requests[key]) == 10  # of about 0.03 USD each


@pytest.mark.certifies(849)
def test_an_item_shows_what_a_stopped_turn_has_not_pushed(shop):
    def drop(key):
        shop.write("work.set", key=key, state="dropped")
        return PUSH

    key = shop.file("plain", run("touch half"), drop)
    shop.after(key)
    assert shop.branch(key)["unpushed"]


@pytest.mark.certifies(840)
def test_the_check_sees_a_submodule_as_the_branch_has_it(shop):
    shop.git("checked", "git init -qb main ../part")
    commit = "git add .; git -c user.name=a -c user.email=a@b.example commit -qm x"
    shop.git("part", f"touch old; {commit}")
    shop.commit("checked", f"git -c protocol.file.allow=always submodule -q add {shop.folder}/part")
    shop.git("part", f"mv old new; {commit}")
    move = "git -C part checkout -q origin/main; echo needs part/old > u.txt"
    key = shop.file("checked", *work(move), *mend("echo needs part/new > u.txt"))
    item = shop.after(key)
    assert item["state"] == "done"
    assert shop.branch(key)["sent_back"] == 1


@pytest.mark.certifies(841, 847)
def test_a_command_is_checked_once_and_pushes_only_its_own_branches(shop):
    sent = shop.command("send", "script", "Go", "--wait")
    assert (sent.returncode, sent.stdout) == (1, b"")
    assert b"exit 1\n" in sent.stderr and b"Check failed" in sent.stderr
    (ended,) = shop.call("events", type="agent_turn_completed", last=1)
    assert ended["verdict"] == "failed"
    assert shop.git("script", "git branch --list other; git rev-list --all --count") == "2"


@pytest.mark.certifies(844, 849)
def test_the_terminal_shows_a_task_and_merges_it(shop):
    odd = r"printf 'caf\351 \r\n\n\n' > 'é x'; printf '\0\1' > bin; echo '* -diff' > .gitattributes"
    sent = shop.command("send", "ask", shop.task(run(odd), PUSH, "Added."), "--wait")
    assert sent.returncode == 0
    id = sent.stderr.decode().split()[-1]
    patch = shop.command("work", "diff", id).stdout
    assert b"+caf\xe9 \r\n" in patch
    shop.text("approve", id)
    shop.wait(lambda: shop.has("ask", "bin"))
    (shop.folder / "patch").write_bytes(patch)
    shop.commit("ask", "git apply -R ../patch")
    assert shop.git("ask", "git diff --stat HEAD~2") == ""


@pytest.mark.certifies(849)
def test_without_a_check_an_item_shows_its_work_also_when_the_node_has_no_copy(shop):
    hostile = r"printf '\033[2Jgone\n' > $(printf 'a\033[31m')"
    key = shop.file("plain", *work(hostile, "review"))
    shop.after(key)
    shop.git("plain", f"rm -rf {shop.data}/workspaces")
    text = shop.text("work", "show", key)
    assert f"crewlet/plain/{key.lower()}" in text
    assert "Do the work" in text
    assert "\033" not in text
    assert "gone" in shop.text("work", "diff", key)
    shop.text("approve", key)
    assert shop.item(key)["state"] == "done"


@pytest.mark.certifies(850)
def test_a_push_names_all_that_it_publishes_and_a_yes_holds_for_nothing_else(shop):
    hidden = (
        "echo s > key.pem; git add .; git commit -qm x; rm key.pem check.sh; echo t > local.cfg"
    )
    key = shop.file("careful", run(hidden), call("workspace_push", message="Bump"), "Pushed.")
    shop.wait(lambda: any("check.sh +0 -5" in one for one in comments(shop.item(key))))
    (asked,) = shop.waiting(key)
    assert [one.split()[0] for one in asked["files"]] == ["check.sh", "local.cfg", "key.pem"]
    assert shop.diff("careful", asked["id"])["local.cfg"].endswith("+t\n")
    assert "key.pem" in shop.text("todo")
    shop.git("careful", f"echo u > $(ls {shop.data}/workspaces/seats/careful/*/local.cfg)")
    shop.say(key, "yes")
    shop.after(key, 2)
    assert shop.git("careful", "git branch --list 'crewlet/*'") == ""
    shop.say(key, "yes")
    shop.after(key, 3)
    assert shop.git("careful", f"git show crewlet/careful/{key.lower()}:local.cfg") == "u"


@pytest.mark.certifies(851)
def test_an_item_starts_with_the_code_of_its_finished_blockers(shop):
    keys = [shop.file("plain", *work(f"echo {name} > {name}.py", "review")) for name in "xyz"]
    for key in keys:
        shop.after(key)
    later = shop.file("plain", run("echo has: *.py"), "Seen.", blocked_by=keys)
    for key, state in zip(keys, ("done", "done", "dropped"), strict=True):
        shop.write("work.set", key=key, state=state)
    item = shop.after(later)
    assert comments(item) == ["`no change`\n\nSeen."]
    assert "has: x.py y.py\n" in shop.requests[later][-1]
    assert f"origin/crewlet/plain/{keys[2].lower()}" in shop.requests[later][0]


@pytest.mark.certifies(844, 848)
def test_kills_in_the_check_and_after_the_push_repeat_no_request_and_no_comment(shop):
    with shop.holding():
        key = shop.file("ask", *work("echo m > m.txt"))
        (left,) = shop.wait(shop.trials)
        shop.restart()
    shop.after(key)
    assert not left.exists()
    shop.restart("after_merge_pushed:1=kill")
    with suppress(NoAnswer):
        shop.say(key, "yes")
    shop.wait(lambda: shop.process.poll() is not None)
    shop.restart()
    item = shop.reaches(key, "done")
    assert len(shop.requests[key]) == 4
    for words in ("All tests pass.", "Merged into"):
        assert sum(words in one for one in comments(item)) == 1
    merges = shop.git("ask", f"git log --format=%H --grep '{key}:'")
    assert merges == shop.branch(key)["check"]["merge"]
    assert "m.txt" in shop.diff("ask", key)
