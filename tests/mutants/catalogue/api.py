"""Faults in the access control of the HTTP API."""

from crewlet.features.approvals import feature as approvals
from crewlet.web.api import bindings, proxy
from crewlet.web.api.authenticator import Authenticator
from crewlet.web.api.table import Endpoint
from tests.mutants.mutant import Patches, Tier

TIER = Tier("api")

EVERY_ROUTE = "tests/web/api/test_access.py::test_every_route_with_every_kind_of_token"


@TIER.fault(EVERY_ROUTE, lines=(274,))
def a_viewer_may_act(patch: Patches) -> None:
    """Acts need only the role of questions."""
    patch.set(Endpoint, "role", property(lambda endpoint: "viewer"))


@TIER.fault(EVERY_ROUTE, lines=(274,))
def a_token_never_expires(patch: Patches) -> None:
    """A token that matches its digest is accepted after its expiry."""
    patch.set(Authenticator, "valid", lambda authenticator, grant: True)


PEOPLE = "tests/features/people/identity/test_people.py::"


@TIER.fault(f"{PEOPLE}test_a_login_never_exceeds_its_persons_role", lines=(760,))
def a_session_keeps_its_own_role(patch: Patches) -> None:
    """The role of a session is not limited to that of its person."""
    patch.set(bindings, "lower", lambda own, persons: own)


@TIER.fault(f"{PEOPLE}test_only_an_approver_or_an_admin_answers_over_http[ada]", lines=(762,))
def every_operator_approves(patch: Patches) -> None:
    """An operator's token counts as an admin's when it answers a request."""
    patch.set(approvals, "is_admin", lambda caller: True)


@TIER.fault(
    "tests/features/people/identity/test_sign_in.py::test_a_proxy_is_believed_only_with_its_secret",
    lines=(764,),
)
def a_proxy_needs_no_secret(patch: Patches) -> None:
    """Any value of the proxy's secret header is accepted."""
    patch.set(
        proxy, "Secret", type("Secret", (proxy.Secret,), {"__ne__": lambda one, other: False})
    )
