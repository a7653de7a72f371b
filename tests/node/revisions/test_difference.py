"""The difference between two companies: it names each change and shows no secrets."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Struct, structs

from crewlet.company import Company, parse_company
from crewlet.company.keys import COMPANY_SECTIONS
from crewlet.company.model import FIELDS
from crewlet.company.secret import Masked, Secret
from crewlet.node.revisions.difference import Difference, SeatChange, difference, listed

pytestmark = pytest.mark.slow

ENV = {"ONE": "the first secret", "TWO": "the second secret"}


def company(text: str, *changes: tuple[str, str]) -> Company:
    for old, new in changes:
        assert old in text
        text = text.replace(old, new)
    return parse_company(text, env=ENV)


def minimal(*handles: str) -> Company:
    rows = [f"  - {{name: {handle}, handle: {handle}}}" for handle in handles]
    return parse_company("\n".join(["name: T", "roles:", *rows]))


def found(*changes: tuple[str, str]) -> Difference:
    return difference(SMALL, company(SMALL.source_text, *changes))


SMALL = parse_company(
    """
name: Company T
mission: Ship
integrations: {github: {secret: "${ONE}"}}
notification_rate_limit: 5
units:
  - name: Platform
    lead: boss
    roles:
      - {name: Boss, handle: boss, kind: human}
      - {name: Dev, handle: dev, goal: build}
      - {name: Ops, handle: ops}
routes:
  - {event: github/issues.opened, to: dev, where: {repo: octo/*}}
""",
    env=ENV,
)


def test_layout_and_comments_make_no_difference():
    assert not difference(SMALL, SMALL)
    assert not found(("mission: Ship", "\n\n# a comment\nmission: 'Ship'"))


@pytest.mark.parametrize(
    ("change", "wanted"),
    [
        (("goal: build", "goal: mend"), Difference(changed=(SeatChange("dev", ("goal",)),))),
        (("mission: Ship", "mission: Rest"), Difference(settings=("mission",))),
        (
            ("notification_rate_limit: 5", "notification_rate_limit: 7"),
            Difference(settings=("notification_rate_limit: 5 -> 7",)),
        ),
        (
            ("repo: octo/*", "repo: acme/*"),
            Difference(
                routes=(
                    "- github/issues.opened -> dev where repo=octo/*",
                    "+ github/issues.opened -> dev where repo=acme/*",
                )
            ),
        ),
        (("${ONE}", "${TWO}"), Difference(integrations=("~ github",))),
        (
            ("integrations: {github", "integrations: {slack: {secret: '${TWO}'}, github"),
            Difference(integrations=("+ slack",)),
        ),
        (
            ("handle: ops}", "handle: ops, kind: human}"),
            Difference(changed=(SeatChange("ops", ("kind",)),)),
        ),
        (("lead: boss", "lead: dev"), None),
    ],
)
def test_each_change_is_reported_in_its_section(change: tuple[str, str], wanted: Difference | None):
    seen = found(change)
    if wanted is None:  # the lead manages the unit's seats, so the seats change too
        assert seen.settings == ("units",) and {one.handle for one in seen.changed} >= {"dev"}
    else:
        assert seen == wanted
    assert "secret" not in repr(seen)


names = st.lists(st.sampled_from(["a", "b", "c", "d", "e"]), min_size=1, unique=True)


@settings(max_examples=60, deadline=None, derandomize=True)
@given(names, names)
def test_added_and_removed_seats_do_not_depend_on_order(old: list[str], new: list[str]):
    seen = difference(minimal(*old), minimal(*new))
    assert set(seen.added) == set(new) - set(old)
    assert set(seen.removed) == set(old) - set(new)
    assert not seen.changed
    back = difference(minimal(*new), minimal(*old))
    assert (set(back.added), set(back.removed)) == (set(seen.removed), set(seen.added))
    assert bool(seen) == (set(old) != set(new))


FULL = """
name: Company T
models: {main: {openai: gpt-5-mini, base_url: "https://a.example", key: "${ONE}"}}
integrations: {github: {secret: "${ONE}"}}
units: [{name: U, roles: [{name: dev, contact: {github_login: d}}]}]
roles: [{name: ada, kind: human}, {name: bob, kind: human}]
"""
DEV = "name: dev,"
SCHEDULE = "schedules: [{name: s, cron: '0 9 * * *', text: t}],"
CHANGES = [
    ("name", ("Company T", "Company U"), "name"),
    ("mission", "mission: m", "mission"),
    ("vision", "vision: v", "vision"),
    ("policies", "policies: [p]", "policies"),
    ("seats", (DEV, DEV + " goal: g,"), "dev: goal"),
    ("units", ("name: U,", "name: U, type: team,"), "units"),
    ("routes", "routes: [{event: github/*, to: dev}]", "+ github/* -> dev"),
    ("integrations", ('secret: "${ONE}"', 'secret: "${TWO}"'), "~ github"),
    ("handler", 'handler: {openai: {model: m, key: "${TWO}"}}', "handler"),
    ("schedules", (DEV, DEV + SCHEDULE), "+ schedule s of role dev"),
    ("timezone", "scheduling: {timezone: Asia/Tokyo}", "timezone"),
    *(
        (f"notification_{name}", f"notification_{name}: 3", f"notification_{name}: {old} -> 3")
        for name, old in (
            ("coalesce_window_seconds", 0),
            ("coalesce_max_batch", 20),
            ("rate_limit", 0),
        )
    ),
    ("dead_letters_to", "dead_letters: {to: dev}", "dead_letters"),
    ("budgets", "budget: {day: 3 USD}", "+ budget of company"),
    ("workspaces", 'workspace: {repo: "https://a/b", token: "${TWO}"}', "+ workspace of dev"),
    ("models", ("gpt-5-mini", "gpt-5"), "~ model main"),
    ("models", ("a.example", "b.example"), "~ model main"),
    ("models", ('key: "${ONE}"', 'key: "${TWO}"'), "~ model main"),
    ("approvals", "approvers: [bob]", "+ approvers of dev"),
    ("approvals", 'notify: {command: [tell, "${TWO}"]}', "~ notify"),
    ("posting", (DEV, DEV + ' tokens: {github: "${TWO}"},'), "+ tokens of dev"),
    ("posting", 'api_urls: {github: "https://a.example"}', "+ api_urls of github"),
    ("remembering", "memory: true", "+ memory of dev"),
    ("learning", "learning: {review: true}", "+ learning of dev"),
    ("auxiliary_models", "auxiliary_model: main", "+ auxiliary model of dev"),
    ("projects", "project: ENG", "+ project ENG"),
    ("spaces", "space: eng", "+ space eng"),
    ("work_tools", "work_tools: read", "+ work_tools of dev"),
    ("page_tools", "page_tools: read", "+ page_tools of dev"),
    ("artifact_tools", "artifact_tools: read", "+ artifact_tools of dev"),
]


@pytest.mark.parametrize(("name", "change", "line"), CHANGES)
def test_a_changed_key_is_named_and_its_secret_is_withheld(name, change, line):
    env = {"ONE": "secret-one", "TWO": "secret-two"}
    text = FULL + change if isinstance(change, str) else FULL.replace(*change)
    old, new = parse_company(FULL, env=env), parse_company(text, env=env)
    assert getattr(old, name) != getattr(new, name)
    seen = difference(old, new)
    assert [one for lines in listed(seen).values() for one in lines] == [line]
    assert "secret-" not in repr(seen)
    assert ("secret-two" in new.secrets()) == ("${TWO}" in text and "notify" not in text)
    assert not difference(new, parse_company("\n\n" + text, env=env))


@pytest.mark.parametrize("name", sorted(set(Company.__struct_fields__) - {"source_text"}))
def test_every_field_of_a_company_is_compared(name):
    if name not in {one[0] for one in CHANGES}:  # a later field, whose section may have no example
        entries = FIELDS[name].entries if name in FIELDS else None
        assert entries is None, "add a change of this field to CHANGES"
        assert difference(SMALL, structs.replace(SMALL, **{name: "other"})).settings == (name,)
    assert name in FIELDS or name in COMPANY_SECTIONS["company"], "no key or section fills it"


def test_a_secret_is_found_in_any_field_at_any_depth():
    class Later(Struct):
        accounts: dict[str, tuple[Secret, ...]]

    later = Later({"a": (Secret("deep"), Masked("a header"), Secret(""))})
    assert structs.replace(SMALL, vision=later).secrets() == ["the first secret", "deep"]
