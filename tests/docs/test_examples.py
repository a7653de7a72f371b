"""The examples of the README and of pages that have no test of their own."""

import re
from pathlib import Path

import pytest
import yaml

from crewlet.company import parse_company
from crewlet.company.templates import TEMPLATES, Team

ROOT = Path(__file__).parents[2]


def first_block(page, language):
    return re.search(rf"^```{language}\n(.*?)^```", (ROOT / page).read_text(), re.M | re.S)[1]


def test_the_readme_shows_a_part_of_the_company_that_init_writes():
    shown = first_block("README.md", "yaml")
    names = {"name": "Acme", "mission": "m", "person": "Ada", "workers": ("Dev",), "repo": "./app"}
    model = {"handler": "agent", "provider": "anthropic", "key": "ANTHROPIC_API_KEY"}
    written = Team(template=TEMPLATES["software"], check="make test", **names, **model).text()
    assert all(line.rstrip("}") in written for line in shown.splitlines())
    assert len(shown.splitlines()) == 14
    assert parse_company(shown, env={"ANTHROPIC_API_KEY": "k"}).seat("dev")


@pytest.mark.parametrize(("page", "seat"), [("security.md", "fixer"), ("agents.md", "triage")])
def test_the_company_of_a_page_loads(page, seat):
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/reference" / page).read_text(), re.S)
    (text,) = [block for block in blocks if "roles:" in block]
    env = {name: f"value-of-{name}" for name in re.findall(r"\$\{(\w+)\}", text)}
    assert parse_company(text, env=env).seat(seat) is not None


def workspaces_in(value):
    if isinstance(value, dict):
        if isinstance(value.get("workspace"), dict):
            yield value["workspace"]
        value = list(value.values())
    for one in value if isinstance(value, list) else ():
        yield from workspaces_in(one)


def examples():
    for path in ROOT.glob("examples/**/*.yaml"):
        yield path, path.read_text()
    for path in (ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md")):
        for block in re.findall(r"```yaml\n(.*?)```", path.read_text(), re.S):
            yield path, block


@pytest.mark.quick
@pytest.mark.certifies(1650)
def test_each_example_with_a_repository_has_the_closed_sandbox():
    found = [
        (path.name, workspace)
        for path, text in examples()
        if "repo:" in text
        for workspace in workspaces_in(yaml.safe_load(text))
        if workspace.get("repo", "none") != "none"
    ]
    assert len(found) >= 12
    assert [name for name, one in found if "sandbox" in one] == []


@pytest.mark.quick
@pytest.mark.certifies(1821)
def test_no_example_program_opens_the_data_folder_of_a_real_company():
    programs = [path.read_text() for path in ROOT.glob("examples/**/*.py")]
    for path in (ROOT / "README.md", *ROOT.glob("docs/**/*.md")):
        programs += re.findall(r"```python\n(.*?)```", path.read_text(), re.S)
    text = "\n".join(programs)
    nodes = re.findall(r"\bNode\(.*", text)
    assert len(nodes) >= 6
    assert [line for line in nodes if "data=" not in line] == []
    assert re.findall(r'(?:Node|Client)\(.*"\.crewlet".*', text) == []


@pytest.mark.real
def test_the_example_of_the_queue_runs(capsys):
    exec(first_block("docs/internals/queue.md", "python"), {})
    assert "note" in capsys.readouterr().out.splitlines()
