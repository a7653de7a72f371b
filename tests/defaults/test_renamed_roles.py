"""What a role leaves behind when it is renamed without `handle`, and the advice for it."""

import pytest

from crewlet import Client
from tests.agents.workspaces.conftest import needs_bwrap
from tests.defaults.edited import Edited, EditedProcess, keys_in
from tests.features.landing.checks.shop import claim, finished, work

pytestmark = [pytest.mark.certifies(1802), pytest.mark.real, needs_bwrap]


def rename_dev(acme):
    with acme.editing() as (_, roles):
        roles["Dev"]["name"] = "Coder"
        roles["Lead"]["manages"] = ["Coder"]
    return acme.apply()


def rename_ada(acme):
    with acme.editing() as (company, roles):
        roles["Ada"]["name"] = "Boss"
        company["first_admin"] = "boss"


def needs(acme):
    return acme.call("report")[0]["needs_you"]


def test_the_merge_of_a_removed_seat_is_reassigned_and_then_listed_once(folder, vendor):
    with Edited(folder, vendor) as acme:
        key = acme.file("dev", *work("touch README"))
        acme.wait(lambda: acme.waiting(key))
        warning = rename_dev(acme)
        (row,) = needs(acme)
        assert (row["kind"], row["id"]) == ("stalled", key)
        assert row["fix"] == "its assignee dev has left the company"
        assert "dev has 1 open request" in warning

        acme.plans[key] = [claim(), "Taken over."]
        acme.follow(row["command"], "coder")
        acme.wait(lambda: acme.waiting(key))
        (row,) = needs(acme)
        acme.text(*row["command"].split()[1:])
        acme.reaches(key, "done")
        assert acme.has("app", "README")
        assert needs(acme) == acme.call("todo") == []
        assert acme.apply() == ""


def test_a_reassigned_item_does_not_wait_for_the_removed_seats_request(folder, vendor):
    with Edited(folder, vendor) as acme:
        key = acme.file("dev", *work("touch README"))
        acme.wait(lambda: acme.waiting(key))
        rename_dev(acme)
        acme.write("work.set", key=key, assignee="lead", state="doing")
        acme.after(key, turns=2)
        (row,) = acme.wait(lambda: acme.call("report")[0]["stuck"])
        assert row["code"] == "stalled"


def test_a_request_without_an_item_returns_with_the_old_handle(folder, vendor):
    with Edited(folder, vendor) as acme:
        Client(acme.data).send("dev", acme.task(*finished("touch README")))
        (request,) = acme.wait(lambda: needs(acme))
        rename_dev(acme)
        (row,) = needs(acme)
        assert request["id"] in acme.text(*row["command"].split()[1:])

        with acme.editing() as (_, roles):
            roles["Coder"] |= keys_in(row["fix"])
        assert acme.apply() == ""
        acme.wait(lambda: needs(acme) == [request])
        acme.text(*request["command"].split()[1:])
        acme.wait(lambda: acme.has("app", "README"))


@pytest.mark.parametrize("keeps_handle", [True, False])
def test_a_login_without_its_seat_is_named_until_it_has_one(folder, vendor, keeps_handle):
    with Edited(folder, vendor) as acme:
        key = acme.file("dev", *work("touch README"))
        acme.wait(lambda: acme.waiting(key))
        rename_ada(acme)
        warning = acme.apply("revision.try")
        assert "the login ada" in warning and acme.apply() == warning
        assert acme.doctor("--offline")["login ada"]["fix"] in warning

        if keeps_handle:
            with acme.editing() as (company, roles):
                roles["Boss"] |= keys_in(warning)
                company["first_admin"] = "ada"
        else:
            acme.follow(warning, "boss")
        assert acme.apply() == ""
        (row,) = needs(acme)
        acme.text(*row["command"].split()[1:])
        acme.reaches(key, "done")


def test_up_names_a_login_without_its_seat(folder, vendor):
    with EditedProcess(folder, vendor) as acme:
        acme.wait(lambda: acme.cli("iam", "ls"))
        acme.stop()
        rename_ada(acme)
        acme.start()
        acme.wait(lambda: "crewlet iam set ada --seat" in acme.log.read_text(), 30)
        assert "`crewlet iam set ada --disable`" in acme.apply()
        acme.text("iam", "add", "kim", "--role", "admin")
        acme.text("iam", "set", "ada", "--disable")
        assert acme.apply() == ""
