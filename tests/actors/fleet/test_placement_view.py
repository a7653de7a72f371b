"""The reasons that an operator is given for a refused move."""

import pytest

from actors.fleet.placement_view import why_not
from actors.machines.placement import Demand, Member, may_work

NODE = Member("n2", {"zone": "east"}, roles=("seats",))


@pytest.mark.parametrize(
    ("member", "demand", "said"),
    [
        (NODE, Demand(), ""),
        (NODE, Demand(node="n2", labels=(("zone", "east"),)), ""),
        (Member("n2", open=False), Demand(), "it drains"),
        (NODE, Demand(node="n1"), "that is placed on n1"),
        (NODE, Demand(labels=(("gpu", "yes"), ("zone", "east"))), "it lacks gpu=yes"),
        (Member("n2", roles=("ingress",)), Demand(), "its roles leave out seats"),
    ],
)
def test_a_refused_move_names_its_reason(member: Member, demand: Demand, said: str) -> None:
    assert why_not(member, demand) == said
    assert may_work(member, demand) == (said == "")
