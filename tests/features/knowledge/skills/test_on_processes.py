"""Real nodes: the commands of skills, and a tool skill before a real MCP server and a kill."""

import json
import subprocess
import sys

import pytest

from tests.agents.test_kills import board_server
from tests.doubles import Vendor
from tests.end_to_end.commands import node_file
from tests.end_to_end.harness import Company, until
from tests.features.knowledge.learning.school import calls
from tests.features.knowledge.learning.test_on_processes import COMPANY, LEASE, crewlet, dying_at

from .shelf import skill

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

SKILLED = COMPANY + "skill_space: skills\nauxiliary_model: small\n"
FILES = {
    "pdf/SKILL.md": skill("pdf", "Read forms.md. Grüße!"),
    "pdf/forms.md": "# Forms\n",
    "pdf/references/api.md": "# API\n",
    "pdf/scripts/fill.py": "print()\n",
    "merge/SKILL.md": "---\nname: merge\ndescription: a --- b\nargument-hint: [pr]\n"
    'metadata: {crewlet-tools: "board__*", crewlet-seats: dev}\n---\nCheck CI.\n',
}


def run(company, *words):
    command = [sys.executable, "-m", "crewlet", *map(str, words), "--data", str(company.data)]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def write(folder, files):
    for path, text in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text)


def read(folder):
    return {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*.md")}


def actions(company, *words):
    return {row["skill"]: row["action"] for row in crewlet(company, "skill", *map(str, words))}


@pytest.mark.certifies(770)
def test_skills_survive_export_and_import_into_another_company(tmp_path):
    source, out, again = tmp_path / "source", tmp_path / "out", tmp_path / "again"
    bad = {"bad/SKILL.md": "# No front matter", "lost/SKILL.md": skill("lost", seats="gone")}
    write(source, FILES | bad)
    for name in ("one", "two"):
        (tmp_path / name).mkdir()
    one, two = (Company(tmp_path / n, SKILLED.replace("URL", "http://x")) for n in ("one", "two"))
    with one.running():
        imported = run(one, "skill", "import", source)
        assert imported.returncode == 4 and "bad: SKILL.md: line 1" in imported.stderr
        assert "scripts/" in imported.stdout and "gone, which is no agent" in imported.stderr
        assert actions(one, "export", out) == {"merge": "create", "pdf": "create"}
        assert set(actions(one, "import", out).values()) == {"unchanged"}
        exported = read(out)
        (out / "pdf/forms.md").write_text("Mine.")
        assert "--force" in run(one, "skill", "export", out).stderr
        assert actions(one, "export", out, "--force") == {"merge": "unchanged", "pdf": "update"}
    with two.running():
        actions(two, "import", out)
        actions(two, "export", again)
        assert run(two, "skill", "show", "pdf").stdout == FILES["pdf/SKILL.md"]
        merge, _ = crewlet(two, "skill", "ls")
    assert (merge["tools"], merge["seats"]) == (["board__*"], ["dev"])
    assert read(again) == exported
    assert all(exported[path] == FILES[path] for path in exported if path.startswith("pdf/"))


@pytest.mark.certifies(771)
@pytest.mark.parametrize("failpoint", ["before_write_begun:1", "after_write_recorded:1"])
def test_only_the_second_call_reaches_the_server_also_across_a_kill(tmp_path, failpoint):
    def model(asked):
        if asked.model == "small":
            return json.dumps({"description": "Comments.", "text": "Comment once."})
        results = [one["text"] for one in asked.messages if one["role"] == "tool"]
        text = "second" if results else "first"
        return calls(("board__comment", {"text": text})) if len(results) < 2 else "Done."

    board = tmp_path / "board"
    with Vendor(model).serving() as vendor, board_server(board) as url:
        tools = f'tools: {{board: {{url: "{url}", write: [comment]}}}}\n'
        company = Company(tmp_path, SKILLED.replace("URL", vendor.url) + tools)
        settings = node_file(company, LEASE)
        node = company.start(*settings, env=dying_at(failpoint))
        try:
            node.call("skill.put", name="merge", text=FILES["merge/SKILL.md"])
            node.send("dev", "comment")
            assert node.process.wait(90) == -9
        finally:
            node.end()
        with company.running(*settings) as node:
            (turn,) = until(lambda: node.events("agent_turn_completed"), 90)
            crewlet(company, "skill", "draft", "comments", "--turn", turn["turn_id"])
            crewlet(company, "lesson", "accept", "dev/skill:comments")
            assert "Comment once." in run(company, "skill", "show", "comments").stdout
    assert "first" not in board.read_text() and board.read_text().count("second") == 1
    assert [asked.model for asked in vendor.seen] == ["main", "main", "main", "small"]
    assert "Check CI." in vendor.seen[1].messages[-1]["text"]
    assert "board__comment" in vendor.seen[3].messages[-1]["text"]
