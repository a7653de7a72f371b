"""Stories of an issue that goes on after its merge. Each takes a `Team`."""

import threading

import httpx2

from tests.features.landing.checks.shop import PUSH, call, claim, is_only_objection, run, work

SETTINGS = "printf 'timeout=5\\n\\n\\n\\nretries=1\\n\\n\\n\\nlevel=info\\n' > app.txt"


def setting(name, value):
    return f"sed -i 's/^{name}=.*/{name}={value}/' app.txt"


def settings(team):
    return " ".join(team.on_main("app.txt").split())


def expect_ci(team):
    """The node waits for CI only if the base has had it."""
    team.forge.status(team.forge.git("git rev-parse origin/main"), "success")


def offered(team):
    """Return the key and the issue of a pull request with two commits."""
    first = f"{setting('retries', 3)}; git commit -qam 'Retry more'; {setting('timeout', 1)}"
    expect_ci(team)
    key, issue = team.hand_over(*work(first))
    team.until_waits(key, "CI to start")
    return key, issue


def merged(team, by="node"):
    key, issue = offered(team)
    if by == "node":
        team.ci(key)
    else:
        team.forge.merge(team.pull(key))
    team.landing(key, "merged")
    return key, issue


def reopen(team, key, issue, *steps):
    team.wait(lambda: "**Merged" in team.forge.standing(issue))
    team.wait(lambda: team.forge.issue(issue)["state"] == "closed")
    expect_ci(team)
    turns = len(team.events(key, "agent_turn_completed"))
    team.plans[key] = list(steps)
    team.forge.edit_issue("ada", issue, state="open")
    team.after(key, turns + 1)


def correct(team, key, issue, script):
    """Reopen the issue, and merge the agent's correction. Only the reopening makes `auto` ask."""
    reopen(team, key, issue, *work(script))
    assert team.work(key)["state"] == "submitted"
    assert "lost" not in team.work(key)["check"]["text"]
    team.ci(key)
    (request,) = team.wait(lambda: team.waiting(key))
    assert is_only_objection(request["check"])
    team.say(key, "yes")
    team.landing(key, "merged")


def takes_back_a_part(team, key, issue):
    correct(team, key, issue, setting("timeout", 5))
    assert settings(team) == "timeout=5 retries=3 level=info"


def takes_back_a_part_and_merges_the_base(team, key, issue, base="true"):
    team.merge_other(f"echo new > gained.txt; {base}")
    edits = f"cp gained.txt seen.txt; {setting('timeout', 5)}; {setting('level', 'debug')}"
    correct(team, key, issue, f"{edits}; git commit -qam Correct; git merge origin/main")
    assert settings(team) == "timeout=5 retries=3 level=debug"
    assert team.on_main("seen.txt") == "new"


def merged_during_a_turn(team, *, turn_ends):
    """A person merges, and the agent pushes e.txt before the node's next read."""
    forge = team.forge
    key, issue = offered(team)
    pull = team.pull(key)
    has_pushed = threading.Event()

    def hide_the_merge(request, send):
        return httpx2.Response(502) if "/api/" in request.url.path else send(request)

    def delay_the_reply(request, send):
        is_reply = request.method == "POST" and b"Added." in request.content
        return httpx2.Response(502) if is_reply else send(request)

    def merge_first(key):
        forge.fault = hide_the_merge
        forge.merge(pull)
        return PUSH

    def go_on(key):
        has_pushed.set()
        return claim()(key) if turn_ends else run("sleep 600")

    team.plans[key] = [run("echo e > e.txt"), merge_first, go_on, "Added."]
    forge.comment("ada", pull, "Add e too")
    team.wait(has_pushed.is_set)
    if turn_ends:
        team.after(key, 2)
    forge.fault = delay_the_reply
    team.wait(lambda: "Merged into main" in str(team.comments(key)))
    forge.fault = None
    if turn_ends:
        team.wait(lambda: "Added." in str(forge.comments(pull)))
    team.after(key, 2)
    return key, issue


def shows_a_late_commit_as_not_merged(team, key):
    shown = team.work(key)
    late = team.forge.git(f"git rev-parse origin/{shown['branch']}")
    sentence = f"Not merged: {late[:7]}"
    assert shown["state"] == "merged"
    assert [one["path"] for one in shown["files"]] == ["app.txt"]
    assert shown["commit_count"] == 2
    assert sentence in shown["check"]["text"]
    assert str(team.comments(key)).count(sentence) == 1
    posts = str(team.forge.comments(team.pull(key)))
    assert posts.count(sentence) == 1, posts
    assert team.on_main("e.txt") == ""


def answers_where_the_person_looks(team):
    """Main needs an approval. The last words before the reopening are on the pull request."""
    forge = team.forge

    def places(text):
        numbers = (issue, *(one["number"] for one in team.pulls(key)))
        return team.wait(lambda: [one for one in numbers if text in str(forge.comments(one))])

    key, issue = offered(team)
    first = team.pull(key)
    team.plans[key] = [claim(), "It is enough."]
    forge.comment("ada", first, "Is one second enough?")
    assert places("It is enough.") == [first]
    team.ci(key)
    forge.merge(first)
    team.landing(key, "merged")

    forge.comment("ada", issue, "This still happens on staging")
    reopen(team, key, issue, call("ask_person", question="Which version runs there?"), "Asked.")
    assert places("Which version") == [issue]

    team.plans[key] = [*work(setting("timeout", 5)), "Please run the job again."]
    forge.comment("ada", issue, "The newest")
    head = team.ci(key, "failure")
    second = team.pulls(key)[1]["number"]
    assert places("run the job again") == [second]
    forge.status(head, "success")
    team.until_waits(key, "review")
    forge.approve("ada", second)
    team.until_state(key, "done")
    assert settings(team) == "timeout=5 retries=3 level=info"
