"""A token that another token made has no more rights than its row, its person or its maker."""

from datetime import UTC, datetime
from itertools import product
from unittest.mock import AsyncMock, Mock

from crewlet.company import Company
from crewlet.framework.people import Person
from crewlet.web.api.bindings import Bindings
from crewlet.web.api.tokens import Grant
from tests.guards.virtual import virtual

ROLES = ("viewer", "operator", "admin")
NOW = datetime(2027, 1, 1, tzinfo=UTC)


def token_of(login, role, makers=()):
    made = {"created_by": "", "created_at": NOW, "expires_at": NOW}
    holder = {"person": login, "person_id": login, "epoch": 1}
    return Grant(name=login, kind="token", role=role, digest=login, makers=makers, **made, **holder)


async def role_now(stored, persons, makers):
    """The role of Kim's token, which a token of Ada has made."""
    roles = {"kim": persons, "ada": makers}

    async def find(by, login, fresh=False):
        return Person(id=login, login=login, role=roles[login])

    maker = token_of("ada", "admin")
    authenticator = Mock(token=AsyncMock(return_value=maker))
    company = Company(name="Acme", seats=(), iam=True)
    bindings = Bindings(Mock(), lambda: company, Mock(find=find), authenticator, chores=Mock())
    return (await bindings.resolve(token_of("kim", stored, makers=(maker.id,)))).role


@virtual
async def test_the_lowest_of_the_three_roles_counts():
    for roles in product(ROLES, repeat=3):
        assert await role_now(*roles) == min(roles, key=ROLES.index), roles
