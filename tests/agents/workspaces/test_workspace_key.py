"""The `workspace` key."""

import pytest

from crewlet.company import parse_company
from crewlet.company.load import check_text

ENV = {"T": "s3cret-token-value"}


def test_keys_are_inherited_but_a_token_stays_with_its_host() -> None:
    text = """
name: A
workspace: {repo: "https://git.example/a", token: "${T}"}
units:
  - name: U
    workspace: {per: seat}
    roles:
      - {name: Same, workspace: {repo: "https://git.example/b"}}
      - {name: Other, workspace: {repo: "https://other.example/b"}}
      - {name: Without, workspace: {repo: none}}
"""
    company = parse_company(text, env=ENV)
    same, other, without = (company.workspaces[one] for one in ("same", "other", "without"))
    assert (same.per, same.token.reveal()) == ("seat", ENV["T"])
    assert (other.token, without.repo) == (None, "")
    assert ENV["T"] in company.secrets()


@pytest.mark.parametrize(
    "block",
    [
        'repo: "https://me:hunter2@git.example/a"',
        'repo: "https://hunter2@git.example/a"',
        'repo: "--upload-pack=x"',
        'repo: "ext::sh -c x"',
        'repo: ./a, base: "--orphan"',
        'repo: ./a, token: "${T}"',
        "per: seat",
    ],
)
def test_a_wrong_workspace_is_refused(block) -> None:
    (problem,) = check_text(f"name: A\nroles: [{{name: Dev, workspace: {{{block}}}}}]", env=ENV)
    assert "workspace" in str(problem) and "hunter2" not in str(problem)
