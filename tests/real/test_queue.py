"""Many pull requests for one base, on the real Gitea and on GitHub's double."""

import time
from collections import Counter

import pytest

from tests.features.landing.checks.shop import PUSH, Shop, call, claim, run, work
from tests.features.landing.forge.team import working
from tests.real.forges import forge, gitea, gitea_server, github  # noqa: F401 - fixtures
from tests.real.test_forge_calls import Client

# ruff: noqa: F811

STRICT = {"approvals": 1, "statuses": ["ci/test"], "strict": True}
SLOW_READS = {"FORGE_READ_S": "4"}
POLL_S = 2
"""Gitea runs git for each pull request that it lists."""


class Counts:
    """Runs CI once for each commit, and counts the node's checks. `keys` are the workspace's."""

    def __init__(self, forge, folder):
        self._forge, self._file = forge, folder / "checks"
        self.keys = {"check": f"echo >> {self._file}", "sandbox": "off", "env": SLOW_READS}
        self.runs, self.fails_at = [], None

    @property
    def checks(self):
        return len(self._file.read_text())

    def run_ci(self):
        """Return the pull requests."""
        time.sleep(POLL_S)
        pulls = self._forge.pulls()
        for head in (one["head"]["sha"] for one in pulls):
            if head not in self.runs:
                self.runs.append(head)
                self._forge.status(
                    head, "failure" if len(self.runs) == self.fails_at else "success"
                )
        return pulls

    def merged(self):
        return sum(bool(one["merged_at"]) for one in self.run_ci())


@pytest.fixture
def two_seats(monkeypatch):
    start = Shop.__init__

    def with_ops(self, *args, roles, **top):
        start(self, *args, roles=[*roles, {**roles[1], "name": "Ops"}], **top)

    monkeypatch.setattr(Shop, "__init__", with_ops)


def opened(team, counts, number):
    keys = [team.file(("dev", "ops")[n % 2], *work(f"echo 1 > {n}.txt")) for n in range(number)]
    team.wait(lambda: len(counts.run_ci()) == number, 300)
    for key in keys:
        team.until_waits(key, "approv")
    return keys


@pytest.mark.certifies(1400, 1401)
@pytest.mark.parametrize("faults", [0, 1], ids=["smooth", "a failure and two kills"])
def test_eight_approved_pull_requests_of_two_seats_merge(forge, two_seats, tmp_path, faults):
    def kill_after(request, send):
        response = send(request)
        if kills and request.url.path.endswith(kills[0]) and response.is_success:
            kills.pop(0)
            return team.process.kill()
        return response

    def has_ended():
        if team.process.poll() is not None:
            team.restart()
        return counts.merged() == 8 - faults or "main moved" in team.log.read_text()

    counts = Counts(forge, tmp_path)
    kills = ["/git-receive-pack", "/merge"] * faults
    with working(forge, protection=STRICT, **counts.keys) as team:
        keys = opened(team, counts, 8)
        counts.fails_at = faults and 11
        forge.fault = kill_after
        for pull in forge.pulls():
            forge.approve("ada", pull["number"])
        team.wait(has_ended, 700)
        print(f"{counts.merged()} merged, {len(counts.runs)} runs of CI, {counts.checks} checks")
        assert counts.merged() == 8 - faults
        assert len(counts.runs) == 15
        assert counts.checks <= 16
        assert kills == []
        assert forge.git("git log --format=%B origin/main").count("Approved-by") == 8 - faults
        team.wait(lambda: [team.item(key)["state"] for key in keys].count("done") == 8 - faults)
        team.wait(lambda: sum(bool(team.item(key)["questions"]) for key in keys) == faults)


@pytest.mark.certifies(1402)
def test_twenty_that_wait_for_a_review_cost_nothing_as_the_base_moves(github, two_seats, tmp_path):
    counts = Counts(github, tmp_path)
    with working(github, protection=STRICT, **counts.keys) as team:
        keys = opened(team, counts, 20)
        numbers = [one["number"] for one in github.pulls()]
        start = len(github.server.exchanges)
        for name in "abc":
            commit = github.push(name, f"echo 1 > {name}.txt")
            github.server.git.squash("main", commit, name)
            ends = {
                path: github.reads[path] + 3 for path in map("pulls/{}/reviews".format, numbers)
            }
            team.wait(lambda ends=ends: all(github.reads[path] >= ends[path] for path in ends))
        counts.run_ci()
        counted = Counter(
            path.partition("{repo}/")[2] for path, *_ in github.server.exchanges[start:]
        )
        print(f"counted requests in three moves: {counted}")
        assert (counts.checks, len(counts.runs)) == (20, 20)
        assert [len(team.requests[key]) for key in keys] == [4] * 20
        assert counted["branches/{branch}"] == 3
        assert github.writes.count(f"POST pulls/{numbers[0]}/requested_reviewers") == 1
        assert counted.total() < 500


@pytest.mark.certifies(1407)
def test_a_conflict_is_rebased_where_the_forge_merges_so(forge):
    resolve = "echo both > hello.txt; git add -A"
    merge = run(f"git merge origin/main; {resolve}; git commit -qm Resolve")
    rebase = run(f"git rebase origin/main; {resolve}; GIT_EDITOR=true git rebase --continue")
    force = call("workspace_push", message="Resolve", force=True)
    with working(forge) as team:
        mends = (merge, PUSH, claim(), "Merged.", rebase, force, claim(), "Rebased.")
        key, _ = team.hand_over(*work("echo one > hello.txt"), *mends)
        team.until_waits(key, "CI to start")
        team.stop()
        team.merge_other("echo theirs > hello.txt")
        if forge.vendor == "gitea":
            style = {"has_pull_requests": True, "default_merge_style": "rebase"}
            forge.api("ada", "PATCH", "", style)
        else:
            forge.server.method = "rebase"
        team.start()
        team.wait(lambda: len(team.requests[key]) >= 8)
        assert "git rebase origin/main" in team.requests[key][4]
        team.ci(key)
        team.ci(key)
        team.until_state(key, "done")
        assert "The forge merges by a rebase" in team.requests[key][8]
        assert team.on_main("hello.txt") == "both"


@pytest.mark.certifies(1403)
@pytest.mark.parametrize("forge", ["gitea"], indirect=True)
def test_a_skipped_job_of_gitea_replaces_no_failure(forge):
    head = forge.push("work", "echo 1 > a.txt")
    for state in ("success", "failure", "pending", "skipped"):
        forge.status(head, state)
    assert [job.state for job in Client(forge).jobs(head)] == ["red"]
