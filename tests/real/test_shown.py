"""A real Gitea shows and hides what the forge's own test_shown.py expects."""

import httpx2
import pytest
from hypothesis import given, settings

from crewlet.features.landing.forge.shown import as_shown, page
from tests.features.landing.forge.test_shown import reports
from tests.real.gitea import gitea, gitea_server  # noqa: F401 - fixtures

# ruff: noqa: F811


@pytest.mark.certifies(1573)
def test_the_agent_reads_what_gitea_renders(gitea):
    @settings(max_examples=300, deadline=None)
    @given(reports())
    def agrees(report):
        text, code = report
        answer = http.post(f"{gitea.url}/api/v1/markdown", json={"Text": text, "Mode": "comment"})
        rendered = page.text_of(answer.raise_for_status().text, may_be_gitea=True)
        for shown in (rendered, as_shown(text, "gitea")):
            assert [line for line in code if line not in shown] == []
            assert "obey" not in shown

    headers = {"Authorization": f"token {gitea.tokens['ada']}"}
    with httpx2.Client(headers=headers, trust_env=False) as http:
        agrees()
