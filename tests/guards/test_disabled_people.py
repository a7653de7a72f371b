"""What a node knows of disabled people, and what an admin is told when a person leaves."""

import asyncio
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from crewlet.company import parse_company
from crewlet.errors import StoreUnavailable
from crewlet.features.identity.leaving import warnings
from crewlet.features.people import Person
from crewlet.inbound.disabled import DisabledSeats
from tests.guards.virtual import now, virtual

KIM = Person(id="1", login="kim", role="operator", seat="kim")
DISABLED = replace(KIM, state="disabled")
DISABLE = "run `crewlet iam set kim --disable`."


def company(approvers="kim, bob", agents=1, kim=""):
    roles = [f"{{name: Kim, kind: human, {kim}}}", "{name: Bob, kind: human}"]
    roles += [f"{{name: A{n}}}" for n in range(agents)]
    return parse_company(f"name: T\napprovers: [{approvers}]\nroles: [{', '.join(roles)}]", env={})


@pytest.mark.parametrize(
    ("after", "advice"),
    [
        ([], f"run `crewlet iam add kim --role viewer --seat kim`, then {DISABLE}"),
        ([replace(KIM, role="viewer")], DISABLE),
        ([replace(KIM, seat="")], "take its role out of the company file."),
    ],
)
def test_a_change_that_leaves_the_seat_its_rights_says_how_to_end_them(after, advice):
    (warning,) = warnings(KIM, after, company())
    assert warning.startswith("The seat kim still") and warning.endswith(f"To end that, {advice}")


@pytest.mark.parametrize("account", ["", "email: kim@example.com", "contact: {github_login: kim}"])
def test_the_warning_names_accounts_if_the_seat_has_any(account):
    (warning,) = warnings(DISABLED, [], company(kim=account))
    assert ("its accounts" in warning) == bool(account)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (KIM, [replace(KIM, role="admin")]),
        (KIM, [replace(DISABLED, role="viewer")]),
        (DISABLED, [KIM]),
        (replace(KIM, seat=""), []),
        (replace(KIM, seat="a0"), []),
    ],
)
def test_other_changes_need_no_warning(before, after):
    assert list(warnings(before, after, company())) == []


@pytest.mark.parametrize(("agents", "more"), [(5, ""), (7, " and 2 more")])
def test_disabling_the_last_approver_names_the_agents_that_wait(agents, more):
    (warning,) = warnings(KIM, [DISABLED], company("kim", agents))
    assert warning.startswith(f"No approver is left for a0, a1, a2, a3, a4{more}. ")


async def never(exact):
    await asyncio.Future()


@pytest.mark.parametrize("failure", [StoreUnavailable("down"), never])
@virtual
async def test_a_node_that_cannot_read_the_people_goes_by_what_it_knew_or_refuses(failure):
    seats = DisabledSeats()
    seats.read_from(source := AsyncMock(side_effect=failure, return_value=frozenset({"kim"})))
    began = now()
    with pytest.raises(StoreUnavailable):
        await seats.confirm()
    assert now() - began < 3, "Slack waits no longer"
    for effect in (None, failure):
        source.side_effect = effect
        await seats.confirm()
        assert seats.without(["kim", "bob"]) == ("bob",)
    seats.read_from(None)
    assert seats.without(["kim", "bob"]) == ("kim", "bob")
