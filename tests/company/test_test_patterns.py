"""The patterns that the node proposes for `tests`."""

from crewlet.company.projects.patterns import patterns_of


def test_a_script_that_both_the_work_and_the_base_have_is_named_once():
    assert patterns_of(["test.sh", "app.py", "test.sh"]) == ["/test.sh"]
