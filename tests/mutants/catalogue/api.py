"""Faults in the access control of the HTTP API."""

from crewlet.web.api import bindings, proxy
from crewlet.web.api.table import Endpoint
from tests.mutants.mutant import Patches, Tier

TIER = Tier("api")

EVERY_ROUTE = "tests/web/api/test_access.py::test_every_route_with_every_kind_of_token"


@TIER.fault(EVERY_ROUTE, lines=(274,))
def a_viewer_may_act(patch: Patches) -> None:
    """Acts need only the role of questions."""
    patch.set(Endpoint, "role", property(lambda endpoint: "viewer"))


PEOPLE = "tests/features/people/identity/test_people.py::"


@TIER.fault(f"{PEOPLE}test_a_login_never_exceeds_its_persons_role", lines=(760,))
def a_session_keeps_its_own_role(patch: Patches) -> None:
    """The role of a session is not limited to that of its person."""
    patch.set(bindings, "lower", lambda own, persons: own)


@TIER.fault(
    "tests/features/people/identity/test_sign_in.py::test_a_proxy_is_believed_only_with_its_secret",
    lines=(764,),
)
def a_proxy_needs_no_secret(patch: Patches) -> None:
    """Any value of the proxy's secret header is accepted."""
    patch.set(
        proxy, "Secret", type("Secret", (proxy.Secret,), {"__ne__": lambda one, other: False})
    )
