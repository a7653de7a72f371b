"""What a node knows of disabled people, and what an admin is told when a person leaves."""

import asyncio
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from crewlet.company import parse_company
from crewlet.errors import StoreUnavailable
from crewlet.features.people.identity.arguments import HeldSeats
from crewlet.features.people.identity.leaving import disabled_seats, warnings
from crewlet.framework.people import Person
from crewlet.inbound.disabled import DisabledSeats
from tests.guards.virtual import now, virtual

KIM = Person(id="1", login="kim", role="operator", seat="kim")


def company(approvers="kim, bob", agents=1):
    roles = ["{name: Kim, kind: human}", "{name: Bob, kind: human}"]
    roles += [f"{{name: A{n}}}" for n in range(agents)]
    return parse_company(f"name: T\napprovers: [{approvers}]\nroles: [{', '.join(roles)}]", env={})


@pytest.mark.parametrize(
    ("ever", "with_rights", "disabled"),
    [("kim bob", "bob", "kim"), ("kim", "kim", ""), ("", "", ""), ("a0 gone", "", "")],
)
def test_a_human_seat_has_no_rights_once_it_has_lost_its_person(ever, with_rights, disabled):
    held = HeldSeats(ever.split(), with_rights.split())
    assert disabled_seats(held, company()) == set(disabled.split())


@pytest.mark.parametrize(
    ("before", "with_rights", "approvers"),
    [(KIM, "kim", "kim"), (KIM, "bob", "kim, bob"), (replace(KIM, seat=""), "", "kim")],
)
def test_a_change_that_takes_no_last_approver_needs_no_warning(before, with_rights, approvers):
    held = HeldSeats(["kim", "bob"], with_rights.split())
    assert list(warnings(before, held, company(approvers))) == []


@pytest.mark.parametrize(("agents", "more"), [(5, ""), (7, " and 2 more")])
def test_disabling_the_last_approver_names_the_agents_that_wait(agents, more):
    (warning,) = warnings(KIM, HeldSeats(["kim"], []), company("kim", agents))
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
