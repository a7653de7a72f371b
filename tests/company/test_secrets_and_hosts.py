"""A secret goes only to the host for which it was written, and a setting is no secret."""

import json
from datetime import UTC, datetime

import pytest

from crewlet.agents.programs.claude import CLAUDE
from crewlet.agents.programs.environment import credentials, passed_on
from crewlet.agents.secrets import note_variables
from crewlet.common import redaction
from crewlet.company import check_text, parse_company
from crewlet.company.load import read_company
from crewlet.company.problems import Report
from crewlet.company.templates import TEMPLATES, Team
from crewlet.errors import ConfigError
from crewlet.features.landing.forge.forges import address_for
from crewlet.features.outbound.connection import server_of
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.node.reconcile import parsed
from crewlet.node.revisions.revision import Revision

TOKEN = "tok-4f9a8b7c6d5e"
ENV = {"T": TOKEN, "OTHER": "tok-0a1b2c3d4e5f"}


def text_with(dev=(), **top) -> str:
    return json.dumps({"name": "A", "roles": [{"name": "Dev", **dict(dev)}], **top})


def stored(text: str):
    now = datetime(2027, 1, 1, tzinfo=UTC)
    revision = Revision(number=1, source_text=text, company="A", digest="", by="", at=now)
    return parsed(revision, ENV)


def server_of_dev(outer: dict, inner: dict):
    """Return the server of a role that changes an inherited one, and the file's warnings."""
    file = read_company(text_with({"tools": {"s": inner}}, tools={"s": outer}), Report("f"), ENV)
    (server,) = file.accepted().seat("dev").tools
    return server.address, [one.message for one in file.report.warnings]


def values_of(address) -> str:
    return " ".join(value.reveal() for _, value in (*address.headers, *address.env))


AT_URL = {"url": "https://a.example/mcp", "headers": {"Authorization": "Bearer ${T}"}}
JIRA = {"command": ["jira"], "env": {"JIRA_URL": "https://a.example", "JIRA_PAT": "${T}"}}
DB = {"command": ["db"], "env": {"PGHOST": "db1", "PGPASSWORD": "${T}"}}
BRIDGE = {"command": ["bridge", "--to=https://a.example/mcp"], "env": {"AUTH": "Bearer ${T}"}}


@pytest.mark.certifies(3704)
@pytest.mark.parametrize(
    ("outer", "inner", "is_kept"),
    [
        (AT_URL, {"url": "https://b.example/mcp"}, False),
        (AT_URL, {"url": "https://a.example:8443/mcp"}, False),
        (AT_URL, {"url": "http://a.example/mcp"}, False),
        (AT_URL, {"url": "https://a.example.evil.example/mcp"}, False),
        (AT_URL, {"url": "https://A.example:443/mcp/readonly?x=1"}, True),
        (AT_URL, {"headers": {"X-Toolsets": "issues"}}, True),
        (JIRA, {"env": {"JIRA_URL": "https://b.example"}}, False),
        (JIRA, {"env": {"JIRA_URL": "https://a.example/jira"}}, True),
        (JIRA, {"env": {"HTTPS_PROXY": "http://proxy.example"}}, True),
        (JIRA, {"command": ["jira", "--read-only"]}, True),
        (DB, {"env": {"PGHOST": "db2"}}, False),
        (BRIDGE, {"command": ["bridge", "--to=https://b.example/mcp"]}, False),
    ],
)
def test_an_inherited_secret_does_not_follow_a_server_to_another_host(outer, inner, is_kept):
    address, warnings = server_of_dev(outer, inner)
    assert (TOKEN in values_of(address), not warnings) == (is_kept, is_kept)


@pytest.mark.certifies(3704)
@pytest.mark.parametrize(
    ("outer", "inner"),
    [
        (AT_URL, {"url": "https://b.example", "headers": {"X-Key": "${OTHER}"}}),
        (JIRA, {"env": {"JIRA_URL": "https://b.example", "JIRA_PAT": "${OTHER}"}}),
    ],
)
def test_the_other_host_gets_its_own_secret_without_a_warning(outer, inner):
    address, warnings = server_of_dev(outer, inner)
    assert ENV["OTHER"] in values_of(address) and TOKEN not in values_of(address)
    assert not warnings


CLIENT = {"issuer": "https://id.example", "client_id": "c", "client_secret": "${T}"}
WITH_OAUTH = {"url": "https://a.example/mcp", "oauth": CLIENT}


@pytest.mark.certifies(3704)
def test_a_clients_secret_stays_with_its_server_and_its_issuer():
    assert server_of_dev(WITH_OAUTH, {"url": "https://b.example/mcp"})[0].oauth is None
    other, _ = server_of_dev(WITH_OAUTH, {"oauth": {"issuer": "https://other.example"}})
    assert other.oauth.client_secret is None
    same, _ = server_of_dev(WITH_OAUTH, {"oauth": {"scopes": ["read"]}})
    assert same.oauth.client_secret.reveal() == TOKEN


@pytest.mark.certifies(3704)
def test_a_stored_revision_opens_although_its_role_has_lost_an_inherited_client():
    inner = {"url": "https://b.example/mcp", "oauth": {"grant": "client_credentials"}}
    text = text_with({"tools": {"s": inner}}, tools={"s": WITH_OAUTH})
    assert check_text(text, env=ENV)
    assert stored(text).seat("dev").tools[0].address.oauth.client_secret is None


GITLAB = {"contact": {"gitlab_username": "dev"}, "tokens": {"gitlab": "${T}"}}


@pytest.mark.certifies(3705)
def test_a_gitlab_token_without_its_host_is_an_error_that_names_the_key():
    (problem,) = check_text(text_with(GITLAB), env=ENV)
    assert "`api_urls: {gitlab: https://gitlab.com}`" in problem.message
    assert not check_text(text_with(GITLAB, api_urls={"gitlab": "https://gitlab.com"}), env=ENV)


@pytest.mark.certifies(3705)
@pytest.mark.parametrize("site", ["", "gitlab.com", "git.acme.example"])
def test_a_stored_revision_with_such_a_token_opens_and_sends_it_nowhere(site):
    with pytest.raises(PostFailed) as failure:
        server_of(
            stored(text_with(GITLAB)).posting, Destination(vendor="gitlab", item="a#1", site=site)
        )
    assert "`api_urls.gitlab`" in failure.value.fix


@pytest.mark.certifies(3704)
@pytest.mark.parametrize(
    ("forge", "named", "repos", "apis"),
    [
        ("github", "https://g.example/api/v3", ["github.com"], ["https://api.github.com"]),
        ("github", "https://proxy.example", ["github.com"], ["https://proxy.example"]),
        ("gitea", "https://inner.example", ["g.example"], ["https://inner.example/api/v1"]),
        (
            "gitea",
            "https://a.example",
            ["a.example", "b.example"],
            ["https://a.example/api/v1", "https://b.example/api/v1"],
        ),
    ],
)
def test_a_repositorys_token_does_not_go_to_another_servers_api(forge, named, repos, apis):
    roles = [
        {"name": f"R{n}", "workspace": {"repo": f"https://{host}/acme/app", "token": "${T}"}}
        for n, host in enumerate(repos)
    ]
    top = {"project": "ENG", "workspace": {"forge": forge, "check": "true"}}
    text = json.dumps({"name": "A", "roles": roles, "api_urls": {forge: named}, **top})
    company = parse_company(text, env=ENV)
    assert [address_for(company, seat.handle).api for seat in company.agents()] == apis


@pytest.mark.certifies(3704)
@pytest.mark.parametrize(
    ("url", "is_sent"),
    [
        ("", True),
        ("https://api.anthropic.com", True),
        ("http://127.0.0.1:4000", True),
        ("https://models.example", False),
    ],
)
@pytest.mark.parametrize("variable", ["ANTHROPIC_API_KEY", "CLAUDE_CODE_OAUTH_TOKEN"])
def test_a_vendors_variable_does_not_follow_a_program_to_another_host(url, is_sent, variable):
    handler = {"program": "claude"} | ({"base_url": url} if url else {})
    file = read_company(text_with(handler=handler), Report("f"), ENV)
    sent = credentials(file.accepted().handler.program, CLAUDE, {variable: TOKEN})
    assert (bool(sent), not file.report.warnings) == (is_sent, is_sent)


@pytest.mark.parametrize("variable", ["ANTHROPIC_API_KEY", "CLAUDE_CODE_OAUTH_TOKEN"])
def test_init_names_the_key_of_a_program_for_another_host(variable):
    team = Team(
        name="A",
        template=next(iter(TEMPLATES.values())),
        mission="Work",
        person="Ada",
        workers=("Dev",),
        handler="claude",
        provider="anthropic",
        base_url="https://models.example",
        key=variable,
    )
    file = read_company(team.text(), Report("f"), {variable: TOKEN})
    spec = file.accepted().handler.program
    sent = passed_on(spec, {variable: TOKEN}) | credentials(spec, CLAUDE, {variable: TOKEN})
    assert sent[variable] == TOKEN and not file.report.warnings


@pytest.mark.certifies(3706)
@pytest.mark.parametrize(
    ("name", "value", "is_secret"),
    [
        ("JIRA_URL", "https://jira.acme.example", False),
        ("APP_ENV", "production", False),
        ("JIRA_USERNAME", "ada@acme.example", False),
        ("AWS_REGION", "eu-west-1", False),
        ("DB_HOST", "localhost:5432", False),
        ("DB_HOST", "db-7f3a9c.eu.acme.example", False),
        ("VAULT_DIR", "/srv/notes/team", False),
        ("JIRA_PROJECTS", "OPS,ENG,DOCS", False),
        ("JIRA_PROJECT_KEY", "PLATFORM", False),
        ("DB_PASSWORD", "sunshine", True),
        ("DB_PASS", "sunshine", True),
        ("MYSQL_PWD", "sunshine", True),
        ("api_token", "sunshine", True),
        ("SHOP_KEY", "sunshine", True),
        ("LOGIN", "ada:12345678", True),
        ("WORDS", "correct horse battery staple", True),
        ("ZHIPU", "0123456789abcdef0123456789abcdef.a1b2c3d4e5f6g7h8", True),
        ("JIRA", "ATATT3xFfGF0a1b2c3d4e5f6", True),
        ("DATABASE_URI", "postgres://app:pw@db.example/shop", True),
        ("HOOK_URL", "https://hooks.example/T0/a1b2c3d4e5f6g7h8", True),
        ("FEED_URL", "https://feed.example/a?key=1", True),
    ],
)
def test_only_a_secret_that_a_server_gets_is_masked(monkeypatch, name, value, is_secret):
    monkeypatch.setattr(redaction, "_used_names", set())
    tools = {"s": {"command": ["s"], "env": {name: f"${{{name}}}"}}}
    company = parse_company(text_with(tools=tools), env={name: value})
    note_variables(company)
    assert (value in company.secrets() or redaction.is_secret(name, value)) == is_secret


@pytest.mark.certifies(3706)
@pytest.mark.parametrize(
    "server",
    [
        {"url": "https://a.example", "headers": {"Authorization": "Bearer ${WORD}"}},
        {"command": ["s"], "env": {"PGPASSWORD": "${WORD}"}},
        {"command": ["s"], "env": {"DB": "postgres://app:${WORD}@db.example"}},
    ],
)
def test_a_plain_word_is_a_secret_where_the_file_uses_it_as_one(server):
    company = parse_company(text_with(tools={"s": server}), env={"WORD": "sunshine"})
    assert "sunshine" in company.secrets()


@pytest.mark.certifies(3704)
def test_a_token_without_a_repository_is_inherited_for_one_host_only():
    def text(*hosts, own=False):
        token = {"token": "${T}"} if own else {}
        roles = [
            {"name": f"Dev{number}", "workspace": {"repo": f"https://{host}/app{number}"} | token}
            for number, host in enumerate(hosts)
        ]
        return json.dumps({"name": "A", "workspace": {"token": "${T}"}, "roles": roles})

    def tokens(company):
        return [one.token and one.token.reveal() for one in company.workspaces.values()]

    assert tokens(parse_company(text("a.example", "A.example"), env=ENV)) == [TOKEN, TOKEN]
    assert tokens(parse_company(text("a.example", "b.example", own=True), env=ENV)) == [TOKEN] * 2
    with pytest.raises(ConfigError, match=r"workspace.token: .* several hosts"):
        parse_company(text("a.example", "b.example"), env=ENV)
    assert tokens(stored(text("a.example", "b.example"))) == [None, None]
