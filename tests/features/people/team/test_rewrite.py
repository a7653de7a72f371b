"""A text is edited in place: it reads as wanted, and all else stays as it was typed."""

import copy
import json

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from crewlet.features.people.team.changes import Change, changed
from crewlet.features.people.team.editor import diff_of
from crewlet.features.people.team.rewrite import rewritten
from crewlet.features.people.team.spans import data_of

FILE = """\
# Acme, since 2024
name: Acme
budget: {day: 50 USD}   # raised in March

units:
- name: Support
  lead: Ada
  roles:
    - name: Ada
      kind: human

    # Knows the billing system.
    - name: Triage   # first line
      goal: 'Sort mail'  # short
      backstory: |  # from the wiki
          Ten years of mail.
          Calm.
      budget: &small
        day: 5 USD
- name: Sales
  roles:
    - {name: Closer, budget: *small}
# the end"""


def lines_changed(text, **change):
    new = changed(text, Change(**change))
    return [line for line in diff_of(text, new) if line[0] in "+-"]


CASES = [
    (
        {"set": {"budget.day": "80 USD", "budget.month": "900 USD"}},
        """
-budget: {day: 50 USD}   # raised in March
+budget: {day: 80 USD, month: 900 USD}   # raised in March""",
    ),
    (
        {"seat": "triage", "set": {"goal": "Don't: #1", "backstory": "Ten years of mail.\nKind."}},
        """
-      goal: 'Sort mail'  # short
+      goal: 'Don''t: #1'  # short
-          Calm.
+          Kind.""",
    ),
    (
        {"seat": "triage", "set": {"budget.day": "9 USD"}},
        """
-        day: 5 USD
+        day: 9 USD
-    - {name: Closer, budget: *small}
+    - {name: Closer, budget: {day: 5 USD}}""",
    ),
    (
        {"seat": "ada", "set": {"name": "Ada King"}},
        """
-  lead: Ada
+  lead: ada
-    - name: Ada
+    - name: Ada King
+      handle: ada""",
    ),
    (
        {"op": "hire", "unit": ("Sales",), "set": {"name": "No", "goal": "One\n\nTwo"}},
        """
+    - name: "No"
+      goal: |
+        One
+
+        Two""",
    ),
    (
        {"op": "remove", "seat": "closer"},
        """
-  roles:
-    - {name: Closer, budget: *small}""",
    ),
]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(("change", "expected"), CASES)
def test_only_the_changed_lines_differ(change, expected, newline):
    text = FILE.replace("\n", newline)
    assert lines_changed(text, **change) == expected.split("\n")[1:]
    assert "\n" not in changed(text, Change(**change)).replace(newline, "")


def test_a_moved_role_takes_its_comments_along():
    new = changed(FILE, Change(seat="triage", unit=("Sales",)))
    own = FILE[FILE.index("    # Knows") : FILE.index("- name: Sales")]
    assert new.endswith(f"    - {{name: Closer, budget: {{day: 5 USD}}}}\n{own}# the end")
    assert new.count("# Knows") == 1


def test_json_stays_json():
    text = json.dumps({"name": "A", "roles": [{"name": "B"}, {"name": "C"}]}, indent="\t")
    text = changed(text, Change(op="hire", set={"name": "D", "budget.day": "1 USD"}))
    text = changed(text, Change(op="remove", seat="b"))
    assert json.loads(text)["roles"] == [{"name": "C"}, {"name": "D", "budget": {"day": "1 USD"}}]


def test_a_block_does_not_swallow_a_comment_below_it():
    text = "name: A\nmission: x\n      # deep\nroles: [{name: B}]\n"
    new = changed(text, Change(set={"mission": "one\ntwo"}))
    assert new == text.replace("x", '"one\\ntwo"')


def test_an_item_goes_first_in_a_list_within_a_list():
    assert rewritten("a:\n- - x\n", {"a": [["new", "x"]]}) == "a:\n- - new\n  - x\n"


WORDS = st.sampled_from(["a", "b", "c", "d e", "no", "null"])
TEXTS = WORDS | st.text(" \n\t:#-'\"{}[],&*!|>%@?\\aé\x85\u2028😀", max_size=8).map(str.strip)
VALUES = st.recursive(
    TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(WORDS, inner, max_size=3),
    max_leaves=8,
)


def containers(data):
    if isinstance(data, dict | list):
        yield data
        for one in data.values() if isinstance(data, dict) else data:
            yield from containers(one)


@settings(max_examples=250, deadline=None, derandomize=True)
@given(st.dictionaries(WORDS, VALUES, min_size=1), st.data())
def test_any_change_in_any_style_reads_as_wanted(tree, draws):
    draw = draws.draw
    tree["shared"] = draw(st.sampled_from(list(containers(tree))[1:] or ["x"]))  # an alias
    style = {
        "default_flow_style": draw(st.sampled_from([False, None, True])),
        "default_style": draw(st.sampled_from([None, "'", '"', "|", ">"])),
        "indent": draw(st.sampled_from([2, 4])),
        "width": draw(st.sampled_from([10, 80])),
        "explicit_start": draw(st.booleans()),
        "line_break": (newline := draw(st.sampled_from(["\n", "\r\n"]))),
    }
    text = f"# first{newline}{yaml.safe_dump(tree, sort_keys=False, **style)}# last"
    wanted = copy.deepcopy(data_of(text))
    for _ in range(draw(st.integers(1, 3))):
        target = draw(st.sampled_from(list(containers(wanted))))
        keys = list(target) if isinstance(target, dict) else range(len(target))
        if len(keys) > (target is wanted) and draw(st.booleans()):
            del target[draw(st.sampled_from(keys))]
        elif isinstance(target, dict):
            target[draw(WORDS)] = draw(VALUES)
        else:
            at = draw(st.integers(0, len(target)))
            target[at : at + draw(st.integers(0, 1))] = [draw(VALUES)]
    new = rewritten(text, wanted)
    assert data_of(new) == wanted
    assert new.startswith("# first")
    assert new.endswith("# last")
    assert "\n" not in new.replace(newline, "")
