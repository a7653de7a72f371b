"""A node file in the place of the company file, and the reverse."""

from pathlib import Path

import pytest

from crewlet.company.load import check_company, check_text
from crewlet.company.node_file import check_node_settings

FLEET = Path(__file__).parents[2] / "examples" / "fleet"


@pytest.mark.parametrize("name", ["node-1.yaml", "hosts/node.yaml"])
@pytest.mark.certifies(1783)
def test_a_node_file_as_the_company_gets_one_error_that_names_the_option(name):
    (problem,) = check_company(FLEET / name)
    assert "this is a node file" in str(problem) and "--node" in str(problem)


def test_a_company_file_as_the_node_file_gets_one_error():
    (problem,) = check_node_settings(FLEET / "company.yaml")
    assert "this is a company file" in str(problem)


@pytest.mark.parametrize("text", ["name: a\nnode: {id: a}", "artifacts: true", "nmae: a"])
def test_a_company_with_a_wrong_key_is_not_called_a_node_file(text):
    problems = check_text(text)
    assert problems and "this is a node file" not in str(problems)
