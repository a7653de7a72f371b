"""The gateway's decisions, as functions. No test here opens a connection."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.agents.gateway.pushes import read_push
from crewlet.company import check_text
from crewlet.company.hosts import Hosts, entry_for, is_public
from crewlet.company.sections.confinement import may_push

NOT_PUBLIC = """
127.0.0.1 0.0.0.0 10.0.0.1 172.16.0.1 192.168.1.1 169.254.169.254 100.100.100.200 192.0.0.192
168.63.129.16 224.0.0.1 255.255.255.255 :: ::1 fe80::1 fe80::1%eth0 fd00:ec2::254 fec0::1 ff02::1
::ffff:10.0.0.1 ::10.0.0.1 64:ff9b::a00:1 64:ff9b:1::1 2002:a00:1:: 2001::1
"""


@pytest.mark.certifies(363)
def test_an_address_that_is_not_public_must_be_listed() -> None:
    hosts = Hosts(["open", "a.example"])
    assert [one for one in NOT_PUBLIC.split() if hosts.admits(one, 443)] == []
    assert all(map(is_public, ["8.8.8.8", "2606:4700::1", "64:ff9b::808:808", "::ffff:8.8.8.8"]))
    for address in ("10.0.0.1", "fd00::1"):
        for port in (443, 5432):
            hosts = Hosts([entry_for(address, port)])
            assert hosts.admits(address, port) and not hosts.admits(address, 22)


@pytest.mark.parametrize(
    ("entry", "allowed", "refused"),
    [
        ("A.example.", ("a.example", 443), [("b.a.example", 443), ("a.example", 22)]),
        ("*.a.example", ("c.b.a.example", 80), [("a.example", 80), ("ba.example", 80)]),
        ("a.example:8443", ("a.example", 8443), [("a.example", 443)]),
        ("10.1.0.0/16:5432", ("10.1.2.3", 5432), [("10.2.0.1", 5432), ("db", 5432)]),
        ("registries", ("pypi.org", 443), [("upload.pypi.org", 443)]),
    ],
)
def test_an_entry_allows_only_its_hosts(entry, allowed, refused) -> None:
    hosts = Hosts([entry])
    assert hosts.lists(*allowed) and not any(hosts.lists(*one) for one in refused)


def test_a_pattern_covers_only_its_refs() -> None:
    patterns = ["crewlet/{seat}/*", "refs/tags/v1.*"]
    assert may_push(patterns, "dev", "refs/heads/crewlet/dev/a/b")
    assert may_push(patterns, "dev", "refs/tags/v1.2")
    others = "heads/crewlet/dev2/a tags/crewlet/dev/a heads/crewlet/dev/../x tags/v12 for/main"
    assert not any(may_push(patterns, "dev", f"refs/{ref}") for ref in others.split())


def packet(line: str) -> bytes:
    return b"%04x%b" % (len(line) + 4, line.encode())


def test_every_command_of_a_push_is_read_however_it_is_split() -> None:
    ids = f"{'0' * 64} {'a' * 64}"
    lines = [
        f"shallow {'b' * 64}\n",
        f"{ids} refs/heads/a\0 report-status",
        f"{ids} refs/heads/b\n",
    ]
    data = b"".join(map(packet, lines)) + b"0000"
    assert all(read_push(data[:end]) is None for end in range(len(data)))
    assert read_push(data + b"PACK").refs == ("refs/heads/a", "refs/heads/b")
    for wrong in (packet("push-cert\0"), b"0001", b"+0a0", packet(f"{ids} a\nb"), data[:-4] * 999):
        with pytest.raises(ValueError, match=r"format|too many"):
            read_push(wrong + b"0000")


@given(st.text("a1.:/*[]%- ", max_size=12))
def test_any_entry_is_accepted_or_a_value_error(entry) -> None:
    try:
        hosts = Hosts([entry])
    except ValueError:
        return
    assert not hosts.lists("unlisted.example", 443)


def company_text(block: str, handler: str = "{program: claude}") -> str:
    return f"name: A\nroles: [{{name: Dev, handler: {handler}, workspace: {{{block}}}}}]"


@pytest.mark.parametrize(
    ("block", "said"),
    [
        ('network: ["https://a.example/x"]', "is not a host"),
        ('network: ["a.example:0"]', "is not a host"),
        ("network: [10.0.0.256]", "is not a host"),
        ("network: none", "a list"),
        ('repo: "https://a.example/a", push: ["a b"]', "is not a branch"),
        ("network: [], sandbox: off", "only the sandbox enforces `network`"),
        ('repo: "git@a.example:a", network: []', "https://"),
        ("repo: ./a, push: [main], sandbox: off", "the sandbox or"),
        ("wrapper: [docker, run, image]", "must mount"),
    ],
)
def test_a_rule_that_cannot_hold_is_refused(block, said) -> None:
    (problem,) = check_text(company_text(block), env={})
    assert said in str(problem)
