"""The node trusts only a whole answer of git, and tells a person what they can mend."""

from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from crewlet.agents.workspaces import git
from crewlet.errors import SeatBlocked
from tests.guards.commands import ended
from tests.guards.virtual import virtual

SERVER = "https://git.invalid/app"


@pytest.fixture
def process(monkeypatch):
    monkeypatch.setattr(git, "run_process", AsyncMock(return_value=ended()))
    return git.run_process


@pytest.mark.parametrize(
    ("result", "why"),
    [
        (ended(None), "did not end within"),
        (ended(2), "exit 2"),
        (ended(0, "half", dropped=1), "printed more than"),
        (ended(0, errors="error: unable to read sha1 file of a"), "unable to read"),
    ],
)
@virtual
async def test_half_an_answer_is_a_failure(process, result, why):
    process.return_value = result
    with pytest.raises(git.GitFailed, match=f"^git diff.*{why}"):
        await git.git(None, "diff", "main")


@virtual
async def test_a_node_without_git_holds_the_seat(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SeatBlocked, match="needs git"):
        await git.git(None, "version")


@pytest.mark.parametrize(
    ("folder", "command", "options", "apply"),
    [
        (None, "config", {}, True),
        (Path("/clone"), "fetch", {}, True),
        (Path("/clone"), "merge", {"personal": True}, True),
        (Path("/clone"), "merge", {}, False),
    ],
)
@virtual
async def test_where_the_users_settings_apply(
    process, monkeypatch, folder, command, options, apply
):
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/settings")
    for run in (git.git, git.run_git):
        await run(folder, command, "main", **options)
        assert ("GIT_CONFIG_GLOBAL" in process.call_args.args[1]) == apply


@virtual
async def test_only_a_refused_certificate_is_tried_with_the_nodes_authorities(process, monkeypatch):
    trust = {"GIT_SSL_CAINFO": "/ca.pem"}
    monkeypatch.setattr(git.network, "trust_for_programs", lambda env: trust)
    refused = ended(128, errors="SSL certificate problem")
    process.side_effect = [refused, ended(0, "done"), ended(128, errors="down"), refused]
    assert await git.git(None, "fetch") == "done"
    assert process.call_args.args[1]["GIT_SSL_CAINFO"] == "/ca.pem"
    with pytest.raises(git.GitFailed, match="down"):
        await git.git(None, "fetch")
    trust.clear()
    with pytest.raises(git.GitFailed, match="certificate"):
        await git.git(None, "fetch")


def test_a_servers_words_are_kept_without_its_rules_and_progress():
    lines = ["remote: Resolving deltas: 100%", "remote: -----", "remote: error: Sign your commits"]
    assert git.message_of(lines) == "Sign your commits"
    longest = "no, " * (git.SAID_CHARS // 4 - 1) + "last"
    assert git.message_of([longest]) == longest
    cut = git.message_of(["first", longest])
    assert cut.startswith("first") and cut.endswith("last") and "[...]" in cut
    assert git.SAID_CHARS - len(cut) in (0, 1)


@pytest.mark.parametrize(
    ("url", "said", "fix"),
    [
        ("/app", "could not fetch 1a from promisor remote", "--refetch"),
        ("/app", "bad object 1a", "git fsck"),
        ("/app", "Permission denied", "`workspace.repo`"),
        (SERVER, "Authentication failed", "`workspace.token`"),
        (SERVER, "bad object 1a", ""),
        (SERVER, "Connection timed out", ""),
    ],
)
def test_a_failed_fetch_has_a_fix_unless_it_is_an_outage(url, said, fix):
    found = git.fetch_failed(url, git.GitFailed(said)).fix
    assert fix in found if fix else not found
