"""`crewlet up` on examples/gitea.yaml: on a real Gitea, an issue becomes a merged pull request.

Only the models are scripted. They decide from the request alone, so a turn that is run again
repeats all its calls, and the node has to prevent the doubles.
"""

# ruff: noqa: F811 - fixtures of another module
import json
import os
import re
import threading
import time
from base64 import b64decode
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from tests.doubles import Vendor
from tests.end_to_end import harness
from tests.real.gitea import free_port, gitea, gitea_server  # noqa: F401
from tests.real.parts import program
from tests.real.vendor_server import call, handler_for, shell

EXAMPLE = Path(__file__).parents[2] / "examples/gitea.yaml"
WITHIN_S = 240
ISSUE, PULL = 1, 2
APP = {"owner": "acme", "repo": "app"}

BUG = "add(2, 3) returns -1"
REVIEW = "Please add a test."
LINE_COMMENT = "Cover negative numbers too."
MERGE = "@reviewer please merge"
BROKEN = "def add(a, b):\n    return a - b\n"
TEST = "from calc import add; assert add(-2, 3) == 1; print(7 * 191)"
PUSHED = r"`pushed \w+ to crewlet/fixer/[\w-]+: "

ANSWERS = {
    "triage": "A bug; I assigned it.",
    "fixed": "I opened a pull request.",
    "read": "The change is right.",
    "tested": "I added the test.",
    "merged": "Merged.",
}


def until(what, why):
    """Ask seldom, because each question costs Gitea or the node some work."""
    return harness.until(lambda: what() or time.sleep(0.3), WITHIN_S, why=why)


class Models(Vendor):
    """Plays all seats. The latest mail chooses a plan, and the results since then its step."""

    def __init__(self, fixer):
        super().__init__()
        self.fixer = fixer
        self.before_fixed = lambda: None
        self.answered = {}
        self.push_was_announced = threading.Event()
        self._fixer_began = threading.Event()

    def next_step(self, asked):
        if not asked.tools:
            return "a side request"
        whole = json.dumps(asked.body)
        seat = re.search(r"\(handle (\w+)\)", whole)[1]
        if seat == "fixer":
            self._fixer_began.set()
        plan, done, is_working = [], 0, False
        for message in asked.messages:
            if message["role"] == "user" and "Conversation gitea:" in message["text"]:
                mails = message["text"].split("Conversation gitea:")[:0:-1]
                plans = (getattr(self, f"_{seat}")(mail, whole) for mail in mails)
                if (new := next(filter(None, plans), [])) or not is_working:
                    plan, done = new, 0
            elif message["calls"] or message["text"] in (*ANSWERS.values(), "NO_REPLY"):
                is_working = message["calls"] not in ([], ["reply"])
            done += message["role"] == "tool"
        *steps, answer = plan or [""]
        if done < len(steps):
            return steps[done]
        if answer == "triage":  # in one digest with the assignment, it would supersede its text
            self._fixer_began.wait(WITHIN_S)
        if answer == "fixed":
            self.before_fixed()
        self.answered[answer] = asked
        if seat == "fixer" and self.fixer != "agent":
            return ANSWERS.get(answer, "NO_REPLY")
        return call("reply", text=ANSWERS.get(answer, ""))

    def _triage(self, mail, whole):
        if "issues.opened" in mail:
            return [call("update_issue", **APP, issue_number=ISSUE, assignees=["fixer"]), "triage"]
        return []

    def _reviewer(self, mail, whole):
        read = call("get_pull_request", **APP, pull_number=PULL)
        if MERGE in mail:  # gitea-mcp reports an error for a merge that worked
            return [call("merge_pr", **APP, pull_number=PULL), read, "merged"]
        if "pull_request.opened" in mail:
            return [read, "read"]
        if "pull_request.synchronize" in mail:
            self.push_was_announced.set()
        return []

    def _fixer(self, mail, whole):
        if REVIEW in mail and LINE_COMMENT in mail:
            write = f"echo '{TEST}' > test_calc.py && python3 -B test_calc.py"
            return [self._run(write), self._push("Test add"), "tested"]
        if "assigned" in mail and BUG in mail and f"#{ISSUE}" in mail[:20]:
            named = re.search(r"crewlet/fixer/[\w-]+", whole)  # an `agent` learns it from its push
            branch = named and named[0]
            pull = {"head": branch, "base": "main", "title": "Fix add", "body": f"Fixes #{ISSUE}"}
            edit = [self._run("sed -i 's/a - b/a + b/' calc.py")]
            if self.fixer == "agent":
                change = {"path": "calc.py", "old": "a - b", "new": "a + b"}
                edit = [call("workspace_read", path="calc.py"), call("workspace_edit", **change)]
            return [*edit, self._push("Fix add"), call("create_pr", **APP, **pull), "fixed"]
        return []

    def _run(self, line):
        if self.fixer == "agent":
            return call("workspace_run", command=line)
        return shell(self.fixer, line)

    def _push(self, message):
        if self.fixer == "agent":
            return call("workspace_push", message=message)
        return self._run(f"git add -A; git commit -m '{message}'; git push")


class Acme:
    """The example's company, with the test's addresses. Its port stays the same after a kill."""

    def __init__(self, folder, gitea, models):
        text = EXAMPLE.read_text().replace("https://gitea.example.org", gitea.url)
        company = yaml.safe_load(text)
        company["models"]["main"]["base_url"] = models.url
        if models.fixer != "agent":
            # The other seats get the client that starts fastest.
            company["models"]["main"] = {"openai": "gpt-5.4", "base_url": f"{models.url}/v1"}
            company["roles"][2]["handler"] = handler_for(models.fixer, models.url)
        self.files = harness.Company(folder, yaml.safe_dump(company))
        self.port, self.node = free_port(), None
        self.env = gitea.env | {"ANTHROPIC_API_KEY": "key-of-acme", "DEV_KEY": "key-of-the-fixer"}
        self.env["GITEA_WEBHOOK_SECRET"] = harness.SECRET
        self.env["PATH"] = f"{os.environ['PATH']}:{program('gitea-mcp').parent}"
        gitea.hook(f"http://127.0.0.1:{self.port}/webhooks/gitea")

    def start(self, *, dies_after_a_write=False):
        """It can die between a write and its record, so that the outcome is unknown."""
        fails = {"CREWLET_FAILPOINT": "after_write_called:1=kill", "CREWLET_TEST_BUILD": "1"}
        env = self.env | (fails if dies_after_a_write else {})
        self.node = self.files.start("--port", str(self.port), env=env, wait=False)
        until(lambda: self.node.try_status() or self.node.process.poll(), "the node is up")

    def dies(self):
        assert self.node.process.wait(WITHIN_S) == -9

    def rests(self, handle):
        def seat():
            return next(row for row in self.node.call("seats") if row["handle"] == handle)

        until(lambda: (row := seat())["waiting"] == row["in_flight"] == 0, f"{handle} rests")

    def end(self):
        if self.node is not None:
            self.node.end()
        print(self.files.log.read_text()[-6000:])


@pytest.mark.parametrize("kills", [False, True], ids=["calm", "killed"])
@pytest.mark.parametrize("fixer", ["agent", "claude", "codex", "gemini"])
def test_an_issue_becomes_a_reviewed_and_merged_pull_request(fixer, kills, gitea, tmp_path):
    def said(number, by, text):
        until(lambda: any(text in one for one in gitea.comments(number, by)), f"{by}: {text}")

    with ExitStack() as stack:
        models, may_answer = stack.enter_context(Models(fixer).serving()), threading.Event()
        acme = Acme(tmp_path, gitea, models)
        stack.callback(acme.end)
        stack.callback(may_answer.set)
        gitea.commit("ada", "calc.py", BROKEN)
        acme.start()
        has_opened = threading.Event()
        models.before_fixed = lambda: (has_opened.set(), kills and may_answer.wait())

        gitea.open_issue("ada", "add is wrong", BUG)
        until(has_opened.is_set, "the fixer opens a pull request")
        said(PULL, "reviewer", ANSWERS["read"])
        if kills:
            acme.rests("triage")
            acme.rests("reviewer")
            acme.node.kill()  # 1: the fixer has pushed and opened the pull request, and still works
            may_answer.set()
            acme.start(dies_after_a_write=True)
            acme.dies()  # 2: its answer is posted, and the node does not know that
            acme.start()
        said(ISSUE, "fixer", ANSWERS["fixed"])
        acme.rests("fixer")

        gitea.review("ada", PULL, "REQUEST_CHANGES", REVIEW, [("calc.py", 2, LINE_COMMENT)])
        said(PULL, "fixer", ANSWERS["tested"])
        # Until Gitea has worked on the push, `mergeable` is still that of the commit before.
        until(models.push_was_announced.is_set, "Gitea announces the push")
        gitea.review("ada", PULL, "APPROVED", "Good now.")
        gitea.comment("ada", PULL, MERGE)
        said(PULL, "reviewer", "merge_pr")
        assert not gitea.api("ada", "GET", f"pulls/{PULL}")["merged"]
        if kills:
            acme.rests("reviewer")
            # The yes wakes the fixer too. A kill at the start of its program would repeat
            # that run, which the script does not expect.
            acme.rests("fixer")
            acme.node.call("seat.pause", handle="fixer")
            acme.node.kill()  # 3: the approval waits
            acme.start(dies_after_a_write=True)
        # Gitea refuses a merge while it still checks the last push for conflicts.
        until(lambda: gitea.api("ada", "GET", f"pulls/{PULL}")["mergeable"], "it can be merged")
        (request,) = (one for one in acme.node.call("run.ls") if one["state"] == "asking")
        gitea.comment("ada", PULL, f"crewlet approve {request['run_id']}")
        if kills:
            acme.dies()  # 4: the pull request is merged, and the node does not know that
            acme.start()
        said(PULL, "reviewer", ANSWERS["merged"])
        if kills:
            acme.node.call("seat.resume", handle="fixer")
        for handle in ("reviewer", "triage", "fixer"):
            acme.rests(handle)
        assert acme.node.call("dlq.list") == []

    check_results(gitea, models)


def check_results(gitea, models):
    assert len(gitea.api("ada", "GET", "pulls?state=all")) == 1
    pull = gitea.api("ada", "GET", f"pulls/{PULL}")
    assert (pull["user"]["login"], pull["merged_by"]["login"]) == ("fixer", "reviewer")
    commits = gitea.api("ada", "GET", f"pulls/{PULL}/commits")
    assert sorted(one["commit"]["message"].strip() for one in commits) == ["Fix add", "Test add"]
    for path, text in {"calc.py": "a + b", "test_calc.py": TEST}.items():
        assert text in b64decode(gitea.api("ada", "GET", f"contents/{path}")["content"]).decode()
    assert gitea.api("ada", "GET", f"issues/{ISSUE}")["state"] == "closed"

    triaged, fixed = sorted(gitea.comments(ISSUE))
    assert triaged == ANSWERS["triage"]
    assert re.fullmatch(rf"{PUSHED}calc.py \+1 -1`\n\n{ANSWERS['fixed']}", fixed)
    thread = ["question" if "merge_pr" in text else text for text in gitea.comments(PULL)]
    line, thread[1] = thread[1].split("\n\n")
    assert re.match(PUSHED, line) and "test_calc.py +1" in line
    read, tested, merged = (ANSWERS[name] for name in ("read", "tested", "merged"))
    assert re.fullmatch(r"crewlet approve approval-\w+", thread.pop(4))
    assert thread == [read, tested, MERGE, "question", merged]

    # The session that answers the review is the one that fixed the issue, and it ran the test.
    history = models.answered["tested"].messages
    assert any(name.endswith("create_pr") for one in history for name in one["calls"])
    assert any(BUG in one["text"] for one in history)
    assert any("1337" in one["text"] for one in history if one["role"] == "tool")
