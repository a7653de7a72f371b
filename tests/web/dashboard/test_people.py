"""The People page, as an admin, an operator and a viewer use it."""

import httpx2
import pytest

from tests.web.dashboard import site
from tests.web.dashboard.browser import Tab

pytestmark = pytest.mark.long

COMPANY = """
name: Lumen
iam: true
first_admin: ada
handler: {command: [cat]}
roles:
  - {name: Ada Lovelace, handle: ada, kind: human, email: ada@example.com}
  - {name: Bob Noyce, handle: bob, kind: human}
  - {name: Dev, approvers: [bob]}
"""


def test_an_admin_adds_invites_and_disables_a_person(browser, axe):
    with site.running(COMPANY) as running:
        tab = Tab(browser, running.cli("dashboard")["url"])
        page, dialog = tab.page, tab.page.get_by_role("dialog")
        main = tab.go("/people")
        main.get_by_role("button", name="Invite").click()
        dialog.get_by_label("Name", exact=True).fill("Kim Lee")
        dialog.get_by_label("Login").fill("bob")
        dialog.get_by_role("button", name="Invite").click()
        dialog.get_by_text("the person bob exists").wait_for()
        dialog.get_by_label("Login").fill("kim")
        dialog.get_by_label("Role").select_option("operator")
        dialog.get_by_label("E-mail address").fill("<b>kim</b>@example.com")
        tab.shot("people-add")
        dialog.get_by_role("button", name="Invite").click()
        dialog.get_by_text("only on the node's own machine").wait_for()
        tab.shot("people-link")
        dialog.get_by_role("button", name="Close").click()
        main.get_by_role("button", name="Login link for kim").click()
        kim = Tab(browser, dialog.get_by_label("Link").input_value())
        dialog.get_by_role("button", name="Close").click()
        assert tab.violations(axe) == []

        own = kim.go("/people")
        assert own.get_by_role("button").count() == 0
        own.get_by_role("link", name="My tokens").click()
        own.get_by_role("button", name="New token").click()
        kim.page.get_by_label("Name", exact=True).fill("laptop")
        kim.page.get_by_role("button", name="Create").click()
        secret = kim.page.get_by_role("textbox", name="Token").input_value()
        login = {"headers": {"authorization": f"Bearer {secret}"}, "trust_env": False}
        assert httpx2.get(f"{tab.base}session", **login).json()["person"] == "kim"

        main.get_by_role("button", name="Edit kim").click()
        dialog.get_by_label("May log in").uncheck()
        dialog.get_by_role("button", name="Save").click()
        main.get_by_text("Disabled").wait_for()
        kim.page.get_by_text("Your session has ended").wait_for()
        tab.shot("people")
        main.get_by_role("link", name="Tokens").click()
        main.get_by_text("Ended").wait_for()
        tab.shot("people-tokens")
        main.get_by_role("button", name="Revoke laptop").click()
        dialog.get_by_role("button", name="Revoke").click()
        page.get_by_text("Revoked laptop").wait_for()
        main.get_by_role("link", name="History").click()
        main.get_by_text("state: disabled").wait_for()
        tab.shot("people-history")
        assert "state=disabled" in running.text("iam", "trail", "kim")
        assert [one["login"] for one in running.cli("iam", "ls")] == ["ada", "bob", "kim"]
        for one in (tab, kim):
            one.check()
            one.close()


@pytest.mark.certifies(2042, 2045, 2046)
def test_the_pages_say_what_remains_and_what_a_restart_undoes(browser):
    with site.running(COMPANY) as running:
        file = running.data.parent / "company.yaml"
        file.unlink()  # root could write a read-only one
        tab = Tab(browser, running.cli("dashboard")["url"])
        main, dialog = tab.go("/people"), tab.page.get_by_role("dialog")
        main.get_by_role("button", name="Remove bob").click()
        dialog.get_by_role("button", name="Remove").click()
        tab.page.get_by_text("No approver is left for dev").wait_for()
        main.get_by_role("button", name="Invite").click()
        dialog.get_by_text("A restart will undo this change").wait_for()
        tab.shot("people-warnings")
        tab.close()

        running.cli("invite", "kim", "--name", "Kim")
        running.stop()
        file.write_text(COMPANY)
        running.start()
        tab = Tab(browser, running.cli("dashboard")["url"])
        main = tab.go("/")
        main.get_by_text("revert to revision 2").wait_for()
        tab.check()
        main.get_by_role("link", name="team's history").click()
        main.get_by_role("button", name="Revert to revision 2").click()
        tab.page.get_by_role("dialog").get_by_role("button", name="Apply").click()
        tab.page.get_by_text("Reverted to revision 2").wait_for()
        assert "kim" in [row["handle"] for row in running.call("seats")]
        tab.close()
