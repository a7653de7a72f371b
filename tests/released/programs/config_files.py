"""Company and node files load, and a mistake in one is named with its place."""

from support import FILES, raises

from crewlet import load_company
from crewlet.company import (
    FileRefused,
    agent_id,
    check_company,
    check_node_settings,
    check_text,
    load_node_settings,
    parse_company,
)

VENDORS = "GITHUB GITLAB JIRA CONFLUENCE PLANE SLACK MATTERMOST DEPLOYS ALERTS"
SECRETS = (
    *(f"{vendor}_SECRET" for vendor in VENDORS.split()),
    *("MATTERMOST_TOKEN", "MODEL_KEY", "CREWLET_CLUSTER_SECRET", "CREWLET_LEAF_SECRET"),
)
ENV = {name: f"the-value-of-{name.lower()}" for name in SECRETS}
ENV |= {"NATS_HOST": "nats.example", "CREWLET_NODE_ID": "from-env"}


for path in FILES.glob("company*.yaml"):
    company = load_company(path, env=ENV)
    assert check_company(path, env=ENV) == [] and company.source_text == path.read_text()
    assert parse_company(path.read_text(), env=ENV) == company
for path in FILES.glob("node*.yaml"):
    assert check_node_settings(path, env=ENV) == []
assert load_node_settings(FILES / "node-environment.yaml", env=ENV).node.id == "from-env"

company = load_company(FILES / "company.yaml", env=ENV)
dev = company.seat("dev")
assert dev.agent_id == agent_id("Octo Works", "dev") and dev.is_agent
assert company.resolve("Developer") == company.by_contact("github_login", "OCTO-DEV") == dev
assert company.handler_of(company.seat("boss")) is None and len(company.agents()) == 4

(problem,) = check_text("name: A\nroles: [{name: B, knd: human}]\n")
assert (problem.line, problem.column) == (2, 19) and "knd" in problem.message
with raises(FileRefused):
    load_company(FILES / "company.yaml", env={})
