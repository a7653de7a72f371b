"""A company with `iam: true`, and its people's clients."""

from crewlet.storage.statelog.refusals import ReadRefused, WriteRefused
from tests.web.api.served import OWN, client, token

WITHOUT_IAM = """
name: T
project: ENG
approvers: [ada]
roles:
  - {name: Ada Lovelace, handle: ada, kind: human, email: Ada@Example.com}
  - {name: Bob, kind: human}
  - {name: Dev}
  - {name: Ops}
"""
COMPANY = f"{WITHOUT_IAM}iam: true\n"


async def iam(node, verb, **args):
    kind = "state.read" if verb in ("ls", "show", "trail") else "state.write"
    return await node.one(kind, verb=f"iam.{verb}", args=args)


async def refused(node, verb, **args):
    return await node.refused("state.write", verb=f"iam.{verb}", args=args)


async def with_token(node, login, role="operator", name=""):
    """A client with a new token of this person, or of a machine if `login` is empty."""
    return client(node, await token(node, name or f"{login}-{role}", role=role, person=login))


async def with_session(node, login):
    holder = await node.node.parts.bindings.holder(login)
    tokens, http = node.node.api.authenticator.tokens, client(node)
    code = await tokens.login_code("admin", 60, "root", holder=holder)
    assert (await http.post("/session", json={"code": code}, headers=OWN)).status_code == 200
    http.headers.update(OWN)
    return http


def on(node, http):
    """The same login on another node."""
    other = client(node)
    other.headers, other.cookies = http.headers, http.cookies
    return other


def code(answer):
    return answer.status_code, answer.json().get("error")


def stall(monkeypatch, *nodes):
    """Have the nodes' copies of the identity log refuse everything."""

    async def read(*args, **more):
        raise ReadRefused("stalled", "the disk fails")

    async def write(*args, **more):
        raise WriteRefused("behind", "the disk fails")

    for node in nodes:
        replica = node.node.parts.state_logs.replica("iam")
        monkeypatch.setattr(replica, "read", read)
        monkeypatch.setattr(replica, "write", write)
