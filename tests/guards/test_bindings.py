"""As whom a token or a command acts, and when that ends, as docs/guide/identity.md states it."""

import asyncio

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from actors.admin import Caller, Refused
from actors.system import SystemClock
from crewlet.common.chores import Chores
from crewlet.company import Company, Seat
from crewlet.framework.people import Person
from crewlet.web.api.authenticator import Authenticator
from crewlet.web.api.bindings import Bindings
from crewlet.web.api.tokens import MACHINE, UNBOUND, Holder, holder_of
from tests.guards.virtual import now, virtual
from tests.inbound.inbound_bench import Bench

SEATS = (
    Seat(handle="ada", name="Ada", kind="human"),
    Seat(handle="lee", name="Lee", kind="human"),
    Seat(handle="dev", name="Dev"),
)
ADA = Person(id="1", login="ada", role="admin", seat="ada")
KIM = Person(id="2", login="kim", role="operator", seat="lee")
DAY_S = 24 * 3600


def disabled(person):
    return replace(person, state="disabled", epoch=person.epoch + 1)


class Rig:
    """Also stands for the people. `stale` is what a read that is not fresh finds, if it differs."""

    def __init__(self, *people, iam=True):
        self.people, self.stale, self.log = people, None, "up"
        self.company = Company(name="Acme", seats=SEATS, iam=iam, first_admin="ada" if iam else "")
        self.bench = Bench()
        self.authenticator = Authenticator(self.bench.client.store, self.bench.clock)
        self.tokens = self.authenticator.tokens
        self.bindings = Bindings(
            self.tokens,
            lambda: self.company,
            self,
            self.authenticator,
            chores=Chores(SystemClock()),
        )

    async def __aenter__(self):
        await self.bench.client.start()
        return self

    async def __aexit__(self, *_):
        await self.bindings.stop()
        await self.authenticator.stop()

    async def find(self, by, value="", *, fresh=False):
        if self.log == "silent":
            await asyncio.Future()
        if self.log == "down" or (fresh and self.log == "behind"):
            raise Refused("unavailable", "the log does not answer", exit=1)
        people = self.people if fresh or self.stale is None else self.stale
        if by == "only":
            active = [one for one in people if one.state == "active"]
            return active[0] if len(active) == 1 else None
        return next((one for one in people if getattr(one, by) == value), None)

    async def grant(self, holder, name="ci", role="admin", kind="token", by="root", **more):
        holder = holder_of(holder) if isinstance(holder, Person) else holder
        grant, _ = await self.tokens.create(name, role, DAY_S, by, kind, holder=holder, **more)
        return grant

    async def rights(self, grant, **how):
        found = await self.bindings.resolve(grant, **how)
        return found and (found.role, found.seat)


@pytest.mark.parametrize(
    ("people", "rights"),
    [
        ([KIM], ("operator", "lee")),
        ([replace(KIM, role="viewer", seat="")], ("viewer", "")),
        ([replace(KIM, role="admin", seat="ada")], ("admin", "ada")),
        ([replace(KIM, seat="dev")], ("operator", "")),
        ([replace(KIM, seat="gone")], ("operator", "")),
        ([disabled(KIM)], None),
        ([replace(KIM, state="disabled")], None),
        ([replace(KIM, epoch=2)], None),
        ([replace(KIM, id="a namesake")], None),
        ([], None),
    ],
)
@virtual
async def test_a_token_follows_its_person_and_ends_with_their_logins(people, rights):
    async with Rig(*people) as rig:
        grant = await rig.grant(KIM)
        assert await rig.rights(grant) == await rig.rights(grant, fresh=True) == rights


@pytest.mark.parametrize(("role", "acts_as"), [("admin", "operator"), ("viewer", "viewer")])
@virtual
async def test_a_machine_is_at_most_an_operator_and_its_name_gives_it_no_seat(role, acts_as):
    async with Rig(ADA) as rig:
        assert await rig.rights(await rig.grant(MACHINE, "ada", role)) == (acts_as, "")


@pytest.mark.parametrize(
    "stale", [[], [KIM], [disabled(KIM)], [replace(KIM, id="a namesake", epoch=5)]]
)
@virtual
async def test_a_node_that_lags_does_not_refuse_a_new_login(stale):
    async with Rig(enabled := replace(KIM, epoch=2)) as rig:
        rig.stale = stale
        assert await rig.rights(await rig.grant(enabled)) == ("operator", "lee")


@pytest.mark.parametrize(("known", "rights"), [(KIM, ("operator", "lee")), (disabled(KIM), None)])
@virtual
async def test_a_node_without_its_broker_decides_reads_but_no_changes(known, rights):
    async with Rig(known) as rig:
        grant, rig.log = await rig.grant(KIM), "behind"
        assert await rig.rights(grant) == rights
        with pytest.raises(Refused):
            await rig.rights(grant, fresh=True)


@virtual
async def test_a_disabled_persons_changes_are_refused_at_once_also_through_a_token_they_made():
    async with Rig(disabled(KIM)) as rig:
        rig.stale = [KIM]
        own = await rig.grant(KIM)
        for grant in (own, await rig.grant(MACHINE, "made", maker=own)):
            assert await rig.rights(grant, fresh=True) is None
            assert await rig.bindings.acting_token(grant.name) == ""


@pytest.mark.parametrize("ended", ["first", "second"])
@virtual
async def test_a_token_ends_with_any_of_its_makers_even_if_the_name_is_used_again(ended):
    async with Rig(ADA) as rig:
        second = await rig.grant(ADA, "second", maker=await rig.grant(ADA, "first"))
        third = await rig.grant(ADA, "third", maker=second)
        assert await rig.rights(third) == ("admin", "ada")
        await rig.authenticator.revoke(ended)
        await rig.grant(ADA, ended)
        assert await rig.rights(third) is None


@virtual
async def test_only_a_token_that_is_still_valid_and_no_viewers_may_act():
    async with Rig(KIM) as rig:
        grant = await rig.grant(KIM)
        await rig.grant(KIM, "reader", "viewer")
        acting = [await rig.bindings.acting_token(name) for name in ("ci", "reader", "unknown")]
        assert acting == [grant.id, "", ""]
        await asyncio.sleep(DAY_S + 1)
        assert await rig.bindings.acting_token("ci") == ""


@pytest.mark.parametrize(
    ("inviters", "works"),
    [
        ([ADA], True),
        ([], False),
        ([disabled(ADA)], False),
        ([replace(ADA, epoch=2)], False),
        ([replace(ADA, role="operator")], False),
        ([replace(ADA, id="a namesake")], False),
    ],
)
@virtual
async def test_an_unused_invitation_ends_at_once_with_the_rights_of_its_inviter(inviters, works):
    async with Rig(KIM, *inviters) as rig:
        rig.stale = [KIM, ADA]
        link = await rig.grant(KIM, kind="link", inviter=holder_of(ADA))
        assert await rig.rights(link) == (("operator", "lee") if works else None)


@pytest.mark.parametrize(
    ("holder", "rights"),
    [
        (UNBOUND, ("admin", "")),
        (Holder("lee"), ("admin", "lee")),
        (Holder("gone"), None),
        (Holder("dev"), None),
        (holder_of(ADA), None),
    ],
)
@virtual
async def test_without_iam_the_logins_of_people_and_of_removed_seats_are_refused(holder, rights):
    async with Rig(ADA, iam=False) as rig:
        assert await rig.rights(await rig.grant(holder)) == rights


@pytest.mark.parametrize(
    ("people", "named", "user", "holder"),
    [
        ([ADA, KIM], "kim", "ada", holder_of(KIM)),
        ([ADA, KIM], "", "ada", MACHINE),
        ([ADA, KIM], None, "kim", holder_of(KIM)),
        ([ADA, KIM], None, "root", holder_of(ADA)),
        ([ADA, disabled(KIM)], None, "kim", MACHINE),
        ([disabled(ADA), KIM], None, "root", holder_of(KIM)),
        ([KIM], None, "root", holder_of(KIM)),
        ([replace(ADA, role="operator"), KIM], None, "root", MACHINE),
    ],
)
@virtual
async def test_a_login_is_for_the_named_person_the_user_the_first_admin_or_the_only_person(
    people, named, user, holder
):
    rig = Rig(*people)
    rig.stale = []
    assert await rig.bindings.holder(named, user) == holder


@pytest.mark.parametrize(("named", "code"), [("kim", "disabled"), ("bob", "not_found")])
@virtual
async def test_no_login_is_made_for_a_disabled_or_unknown_person(named, code):
    rig = Rig(ADA, disabled(KIM))
    rig.stale = [ADA, KIM]
    with pytest.raises(Refused) as refused:
        await rig.bindings.holder(named)
    assert refused.value.failure.code == code


@virtual
async def test_a_login_is_a_machines_while_the_log_is_down_and_a_seats_without_iam():
    rig = Rig(ADA)
    rig.log = "down"
    assert await rig.bindings.holder(None, "ada") == MACHINE
    assert await Rig(iam=False).bindings.holder("lee") == Holder("lee")


@pytest.mark.parametrize(
    ("people", "acts_as"),
    [
        ([ADA, KIM], {"user": "lee", "is_person": True, "person": "kim", "seat": "lee"}),
        ([ADA, replace(KIM, seat="dev")], {"person": "kim"}),
        ([ADA], {"user": "ada", "is_person": True, "person": "ada", "seat": "ada"}),
        ([ADA, disabled(KIM)], {}),
        ([disabled(ADA)], {}),
        ([], {}),
    ],
)
@virtual
async def test_a_command_acts_as_its_users_person_even_when_the_log_fails_later(people, acts_as):
    rig, caller, began = Rig(*people), Caller(1000, "kim"), now()
    for log in ("up", "down", "silent"):
        rig.log = log
        assert await rig.bindings.identified(caller) == replace(caller, **acts_as)
    assert now() - began < 1


@pytest.mark.parametrize("at_start", [False, True])
@pytest.mark.parametrize(
    ("made", "people", "rights"),
    [
        ({"name": "lee"}, [KIM], ("operator", "lee")),
        ({"kind": "session", "by": "lee"}, [KIM], ("operator", "lee")),
        ({"kind": "session", "by": "ada", "holder": Holder("lee")}, [KIM], ("operator", "lee")),
        ({"by": "lee"}, [KIM], ("operator", "")),
        ({"name": "dev"}, [replace(KIM, seat="")], ("operator", "")),
        ({"name": "lee"}, [], ("operator", "")),
        ({"name": "lee"}, [replace(KIM, epoch=2)], None),
        ({"kind": "session", "holder": Holder("lee")}, [], None),
    ],
)
@virtual
async def test_a_token_from_before_iam_goes_on_as_the_same_seat(made, people, rights, at_start):
    async with Rig(ADA, *people) as rig:
        rig.stale = [ADA]
        grant = await rig.grant(**{"holder": UNBOUND, **made})
        if at_start:
            await rig.bindings.follow(rig.company)
            await asyncio.sleep(1)
            grant = await rig.tokens.get(grant.name)
            assert not grant.predates_iam
        assert await rig.rights(grant) == rights


@pytest.mark.parametrize("failing", ["log", "store"])
@virtual
async def test_old_tokens_are_bound_once_after_an_outage_and_new_ones_never(failing):
    async with Rig(ADA, KIM) as rig:
        old = await rig.grant(UNBOUND, "lee")
        await rig.grant(UNBOUND, "ci")
        await rig.grant(MACHINE, "ada")
        rig.log = "down" if failing == "log" else "up"
        rig.bench.store_down(failing == "store")
        with capture_logs() as lines:
            await rig.bindings.follow(rig.company)
            await asyncio.sleep(12)
            rig.log = "up"
            rig.bench.store_down(False)
            await asyncio.sleep(12)
            holders = {one.name: one.holder for one in await rig.tokens.all()}
            assert holders == {"lee": holder_of(KIM), "ci": MACHINE, "ada": MACHINE}
            rig.people = [replace(ADA, seat="lee"), replace(KIM, seat="")]
            assert await rig.rights(old) == ("operator", "")
        bound = [(one["name"], one["person"]) for one in lines if one["event"] == "token_bound"]
        assert bound == [("lee", "kim")]


@virtual
async def test_no_token_is_bound_after_iam_is_removed_again():
    async with Rig(KIM) as rig:
        grant, rig.log = await rig.grant(UNBOUND, "lee"), "down"
        await rig.bindings.follow(rig.company)
        await asyncio.sleep(1)
        await rig.bindings.follow(Company(name="Acme", seats=SEATS))
        rig.log = "up"
        await asyncio.sleep(60)
        assert await rig.tokens.get("lee") == grant
