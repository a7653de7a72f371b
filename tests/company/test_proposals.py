"""What `init` proposes for a repository."""

import pytest

from crewlet.company.proposals import propose_setup

PIP = "python3 -m venv .venv && .venv/bin/pip install -q"
EXTRAS = "[project.optional-dependencies]\ndocs = []\ntest = []"


@pytest.mark.parametrize(
    ("names", "pyproject", "setup"),
    [
        ("README.md calc.py", "", ""),
        ("calc.py test_calc.py", "", f"{PIP} pytest"),
        ("requirements.txt requirements-docs.txt", "not [toml", f"{PIP} -r requirements.txt"),
        ("tests", f"\ufeff{EXTRAS}", f"{PIP} -e '.[test]' pytest"),
        ("uv.lock", EXTRAS, "uv sync --frozen --extra test"),
        ("poetry.lock", "project = 1", "poetry install"),
        ("Cargo.toml tests", "[tool.ruff]", "cargo fetch"),
        ("go.mod package.json yarn.lock", "", "yarn install --frozen-lockfile && go mod download"),
    ],
)
def test_setup_follows_the_files(names, pyproject, setup):
    assert propose_setup(dict.fromkeys(names.split(), "") | {"pyproject.toml": pyproject}) == setup
