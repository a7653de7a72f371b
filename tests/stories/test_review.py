"""A person settles the night's work: `crewlet review`, `approve`, and a goal's diff."""

import json
import sys
from types import SimpleNamespace

import httpx2
import pytest

from crewlet.cli.work.writes import _KEEP_AUTOMERGE
from crewlet.features.work.tracker import fields
from tests.cli.test_prompt import Terminal
from tests.features.landing.checks.shop import call, claim, mend, run, running, unclaimed, work
from tests.features.landing.forge.team import working
from tests.stories.test_pull_requests import forge  # noqa: F401 - a fixture

pytestmark = pytest.mark.real

ASK = {"check": "sh check.sh", "merge": "ask", "sandbox": "off"}


@pytest.fixture
def shop():
    """A node that the test embeds would refuse its commands while a turn runs."""
    with running({"dev": ASK, "two": {**ASK, "repo": "./dev"}}) as shop:
        yield shop


@pytest.fixture
def with_bob():
    bob = [{"name": "Ops", "roles": [{"name": "Bob", "kind": "human"}]}]
    with running({"dev": ASK}, units=bob, iam=True, first_admin="ada") as shop:
        yield shop


def comment_as(shop, person, key, *texts):
    token = shop.text("token", "create", "t", "--role", "operator", "--person", person).strip()
    url = f"{shop.call('status')[0]['dashboard'].rstrip('/')}/work/{key}/comments"
    with httpx2.Client(headers={"Authorization": f"Bearer {token}"}) as client:
        for text in texts:
            client.post(url, json={"text": text}).raise_for_status()


def waits(shop, script, *more, **fields):
    """File an item, and return its key and the request to merge its work."""
    key = shop.file("dev", *work(script), *more, **fields)
    (request,) = shop.wait(lambda: shop.waiting(key))
    shop.after(key)
    return key, request


def terminal(shop, *words):
    def environment(**more):
        return {**shop._environment, **more}

    return Terminal(SimpleNamespace(environment=environment, folder=shop.folder), *words)


@pytest.mark.quick
@pytest.mark.certifies(3050, 3052, 3057)
def test_one_pass_merges_sends_back_answers_and_skips(shop):
    merged, _ = waits(shop, "echo a > a.txt; echo 'left-pad==1' > requirements.txt; touch uv.lock")
    back, _ = waits(shop, "echo 80 > b.txt", *mend("echo 90 > b.txt"))
    skipped, left = waits(shop, "echo c > c.txt")
    question = call("work_comment", key="ENG-4", text="Red?", ask="ada", options=["Red", "Blue"])
    asked = shop.file("dev", question, "I wait.")
    shop.after(asked)

    screen = terminal(shop, "review")
    shown = screen.until("q quit >")
    assert "| All tests pass." in shown and "+left-pad==1" in shown and "a.txt +1 -0" in shown
    assert "uv.lock" in shown and "uv.lock:" not in shown
    screen.type("d")
    screen.until("+++ b/a.txt")
    for prompt, keys in [
        ("q quit >", "y"),
        ("q quit >", "n"),
        ("What must change", "It is 90\r"),
        ("Automerge?", "y"),
        ("q quit >", "s"),
        ("q quit >", "2"),
        ("Automerge?", "\r"),
    ]:
        screen.until(prompt)
        screen.type(keys)
    screen.until("3 decided, 1 left.")
    assert screen.process.wait(20) == 0

    shop.reaches(merged, "done")
    shop.reaches(back, "done")
    assert shop.git("dev", "git show main:b.txt") == "90"
    assert shop.waiting(skipped) == [left]
    assert [one["choice"] for one in shop.item(asked)["comments"] if "choice" in one] == ["Blue"]


@pytest.mark.certifies(3050)
def test_a_key_does_not_merge_a_commit_that_was_not_shown(shop):
    key, first = waits(shop, "echo 80 > b.txt", *mend("echo 90 > b.txt"))
    screen = terminal(shop, "review")
    screen.until("q quit >")
    shop.say(key, "no: It is 90")
    shop.after(key, 2)
    (second,) = shop.wait(lambda: shop.waiting(key))
    screen.type("y")
    assert first["commit"][:7] not in screen.until(f"{second['commit'][:7]} of dev into main")
    screen.until("q quit >")
    screen.type("\x03")
    screen.until("0 decided, 1 left.")
    assert shop.waiting(key) == [second]


@pytest.mark.certifies(3050, 3052)
def test_without_a_terminal_it_prints_the_same_and_changes_nothing(shop):
    key, request = waits(shop, r"seq 25 > Makefile; printf 'a\033[2Jb\n' > .npmrc")
    printed = shop.text("review", typed="y\ny\n")
    assert "+20\n" in printed and "+21" not in printed and "and 5 more changed lines" in printed
    assert r"+a\x1b[2Jb" in printed and f"crewlet approve {request['id']}" in printed
    assert "+20" in shop.text("todo") and "+20" in shop.text("work", "show", key)
    assert "+20" not in json.dumps([shop.call("todo"), shop.comments(key)])  # viewers read these
    (row,) = shop.cli("review")
    assert row["review"]["commit"] == request["commit"] and shop.waiting(key) == [request]


@pytest.mark.certifies(3050)
def test_a_turn_is_refused_the_review(shop):
    script = f"CREWLET_DATA={shop.data} {sys.executable} -m crewlet review; echo code $?"
    key = shop.file("dev", run(script), "Tried.")
    shop.after(key)
    assert "code 3" in shop.requests[key][-1] and "own terminal" in shop.requests[key][-1]


@pytest.mark.certifies(3051)
def test_approve_reports_on_each_id_and_takes_a_key(shop):
    first, request = waits(shop, "echo a > a.txt")
    second, _ = waits(shop, "echo b > b.txt", claim(), "Noted.")
    shop.text("work", "comment", second, "Why b?")  # the giver's own words stop nothing
    shop.after(second, 2)
    (other,) = shop.wait(lambda: shop.waiting(second))
    done = shop.command("approve", "approval-0000000000", request["id"], second, "-o", "json")
    rows = json.loads(done.stdout)
    assert done.returncode == 4 and [one["changed"] for one in rows] == [False, True, True]
    assert "no request" in rows[0]["error"] and other["commit"][:7] in rows[2]["note"]
    shop.reaches(first, "done")
    shop.reaches(second, "done")


@pytest.mark.certifies(3051)
def test_a_key_does_not_merge_past_the_words_of_another_person():
    bob = [{"name": "Ops", "roles": [{"name": "Bob", "kind": "human"}]}]
    with running({"dev": ASK}, units=bob, iam=True, first_admin="ada") as shop:
        own, _ = waits(shop, "echo a > a.txt", claim(), "Noted.")
        other, _ = waits(shop, "echo b > b.txt", claim(), "Noted.")
        token = shop.text("token", "create", "t", "--role", "operator", "--person", "bob").strip()
        url = f"{shop.call('status')[0]['dashboard'].rstrip('/')}/work/{other}/comments"
        headers = {"Authorization": f"Bearer {token}"}
        httpx2.post(url, json={"text": "Not before 1.4"}, headers=headers).raise_for_status()
        shop.write("work.comment", key=own, text="Why a?")
        for key in (own, other):
            shop.after(key, 2)
        (request,) = shop.wait(lambda: shop.waiting(other))
        shop.wait(lambda: shop.waiting(own))
        assert "| Not before 1.4" in shop.text("review")

        done = shop.command("approve", own, other)
        assert done.returncode == 4
        assert b"Not before 1.4" in done.stderr and request["id"].encode() in done.stderr
        shop.reaches(own, "done")
        assert shop.waiting(other) == [request]


@pytest.mark.certifies(3058)
def test_a_long_reason_is_kept_whole(shop):
    key, _ = waits(shop, "echo 80 > price.txt")
    reason = "Two things:\n> the price is 80\n" + "\U0001f600" * 15_000 + "\nThe end."
    shop.text("refuse", key, reason)
    shop.after(key, 2)
    for text in (shop.requests[key][-1], "".join(shop.comments(key))):
        assert "the price is 80" in text and "The end." in text
        assert text.count("\U0001f600") >= 15_000


@pytest.mark.certifies(3053)
@pytest.mark.parametrize(
    "changes",
    [
        [{"state": "done"}, {"state": "review"}],
        [{"state": "dropped"}, {"state": "doing"}],
        [{"assignee": "ada"}],
        [{"assignee": "ada", "state": "doing"}],
        [{"assignee": "ada"}, {"assignee": "dev"}],
        [{"assignee": "two"}],
    ],
    ids=json.dumps,
)
def test_passed_work_can_be_merged_from_its_item(shop, changes):
    key, request = waits(shop, "echo a > a.txt")
    for change in changes:
        shop.write("work.set", key=key, **change)
        shop.wait(lambda: not shop.waiting(key))
        if change.get("state") in ("done", "dropped"):
            shop.landing(key, "withdrawn")
            assert shop.command("approve", key).returncode == 3
    (review,) = shop.wait(lambda: shop.call("workspace.review", of=key))
    assert review["commit"] == request["commit"]
    shop.text("approve", key)
    shop.reaches(key, "done")
    assert shop.has("dev", "a.txt")


@pytest.mark.certifies(3053)
def test_a_key_does_not_merge_withdrawn_work_while_another_branch_is_open():
    with running({"dev": ASK, "two": ASK}) as shop:
        key, _ = waits(shop, "echo a > a.txt", *unclaimed("echo BUG > b.txt"))
        shop.write("work.set", key=key, assignee="two", state="doing", comment="Start again.")

        def states():
            return {one["state"] for one in shop.call("workspace.branches", key=key)}

        shop.wait(lambda: len(states()) == 2 and "withdrawn" in states())
        shop.command("approve", key)
        assert "withdrawn" in states() and not shop.has("dev", "a.txt")


@pytest.mark.certifies(3053)
def test_a_yes_opens_the_pull_request_of_a_reassigned_item_again(forge):  # noqa: F811
    with working(forge, merge="ask") as team:
        key, _ = team.hand_over(*work("echo a > a.txt"))
        team.ci(key)
        team.wait(lambda: team.waiting(key))
        team.write("work.set", key=key, assignee="ada")
        team.landing(key, "withdrawn")
        team.after_polls()
        team.text("approve", key)
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "a"


@pytest.mark.certifies(3054)
def test_a_goal_shows_the_work_of_its_parts_and_no_other(shop):
    goal = shop.file("ada")
    first, _ = waits(shop, "echo one > a.txt", parent=goal)
    shop.say(first, "yes")
    shop.reaches(first, "done")
    shop.commit("dev", "echo mine > person.txt")
    inner = shop.file("ada", parent=goal)
    waits(shop, r"echo two >> a.txt; printf '\0\1' > b.bin", parent=inner)
    dropped, _ = waits(shop, "echo no > dropped.txt", parent=goal)
    shop.write("work.set", key=dropped, state="dropped")

    patch = shop.text("work", "diff", goal)
    assert patch.count("diff --git") == 2 and "+one\n+two\n" in patch
    (shop.folder / "goal.patch").write_text(patch)
    applied = (
        "git clone -q . ../copy; cd ../copy; git reset -q --hard main~2; git apply ../goal.patch"
    )
    assert shop.git("dev", f"{applied}; git status -s").split()[1::2] == ["a.txt", "b.bin"]
    assert shop.command("work", "diff", shop.file("ada")).returncode == 3


@pytest.mark.quick
@pytest.mark.certifies(3586)
def test_a_terminal_asks_whether_to_keep_automerge(shop):
    def is_set():
        return bool(shop.call("workspace.consent", key=key)[0]["automerge"])

    def typed(answer, *words):
        screen = terminal(shop, *words)
        if answer:
            screen.until("Keep it, so that the work still merges by itself (--automerge)? [y/N]")
            screen.type(answer)
        assert screen.process.wait(60) == 0

    question = call("work_comment", key="ENG-1", text="Red or blue?", ask="ada")
    key = shop.file("dev", question, "I wait.", automerge=True)
    shop.after(key)
    for command in ("report", "todo", "review"):
        assert "unless you add --automerge" in " ".join(
            shop.command(command).stdout.decode().split()
        )
    typed("y\r", "answer", key, "Blue")
    typed("", "work", "comment", key, "Thanks!")
    typed("", "work", "set", key, "--priority", "high")
    assert is_set()
    typed("\r", "work", "set", key, "--add-label", "later")
    assert not is_set()
    typed("", "work", "comment", key, "Use tabs")


@pytest.mark.quick
@pytest.mark.certifies(4520)
def test_work_show_warns_that_sending_back_ends_automerge(shop):
    plain, _ = waits(shop, "echo a > a.txt")
    assert "unless you add --automerge" not in shop.text("work", "show", plain)
    key, _ = waits(shop, "echo all: > Makefile", automerge=True)
    assert "unless you add --automerge" in shop.text("work", "show", key)


def test_the_command_line_knows_which_changes_end_no_automerge():
    assert _KEEP_AUTOMERGE - {"take", "if_match"} == fields.HARMLESS


@pytest.mark.quick
@pytest.mark.certifies(3003, 3590)
def test_only_the_last_page_of_many_words_offers_the_yes(with_bob):
    shop = with_bob
    goal = shop.file("ada")
    key, _ = waits(shop, "echo a > a.txt", parent=goal)
    long = f"{'Lovely work. ' * 60}Do not merge it."
    comment_as(shop, "bob", goal, long, *(f"Point {number}." for number in range(35)))
    shop.wait(lambda: "Point 34." in str(shop.waiting(key)))
    refused = shop.command("approve", shop.waiting(key)[0]["id"])
    assert refused.returncode == 3 and b"crewlet review" in refused.stderr

    screen = terminal(shop, "review")
    shown = screen.until("q quit >")
    assert "y merge" not in shown
    while "y merge" not in shown:
        screen.type("m")
        shown += screen.until("q quit >")
    words = " ".join(shown.replace("|", " ").split())
    assert "Do not merge it." in words and all(f"Point {n}." in words for n in range(35))
    assert not shop.has("dev", "a.txt")
    screen.type("y")
    screen.until("1 decided")
    shop.reaches(key, "done")
