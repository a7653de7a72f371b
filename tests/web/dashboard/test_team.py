"""The Team page and a seat's page in Chromium, on a node whose company file is in git."""

import subprocess

import pytest

from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.test_work_pages import button, link, shows
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

COMPANY = """\
# Lumen sells billing software.
name: Lumen
mission: Billing that never surprises.
project: LUM
models:
  main: {openai: large, base_url: "URL", context_tokens: 99000, price: {input: 3, output: 15}}
  cheap: {openai: small, base_url: "URL", context_tokens: 99000, price: {input: 1, output: 5}}
handler: {agent: {models: [main]}}
budget: {day: 20 USD}  # agreed in March

units:
  - name: Studio
    purpose: Talks to customers.
    lead: ada
    roles:
      - {name: Ada, kind: human}
      - name: Support  # the first hire
        goal: Answer every customer within an hour.
        budget: {day: 0.001 USD}
    units:
      - name: Workshop
        lead: backend
        roles:
          - {name: Backend, goal: Keep invoices correct.}
          - {name: Script, handler: {command: [cat]}}
"""


@pytest.fixture
def company(browser):
    vendor = Vendor(lambda asked: Answer("Done."))
    with vendor.serving(), site.running(COMPANY.replace("URL", f"{vendor.url}/v1")) as running:

        def git(*words):
            command = ["git", "-C", running.data.parent, *words]
            return subprocess.run(command, check=True, capture_output=True, text=True).stdout

        def changed_lines():
            lines = git("diff", "-U0", "company.yaml").splitlines()[4:]
            return [line for line in lines if line[0] in "+-"]

        git("init")
        git("add", "company.yaml")
        yield running, changed_lines


def looks(tab, name, axe):
    tab.shot(name)
    assert tab.violations(axe) == []


def apply(tab):
    dialog = tab.page.get_by_role("dialog")
    button(dialog, "Apply").click()
    dialog.wait_for(state="detached")


def review_and_apply(tab):
    button(tab.page, "Preview").click()
    apply(tab)


def test_a_founder_hires_edits_raises_a_budget_and_reverts(open_tab, company, axe):
    running, changed_lines = company
    tab = open_tab(running)
    page, main = tab.page, tab.go("/team")
    button(main, "Hire").click()
    page.get_by_label("Name", exact=True).fill("Researcher")
    page.get_by_label("Goal").fill("Read ${HOME}")
    page.get_by_role("combobox", name="Unit", exact=True).select_option(label="Studio / Workshop")
    page.get_by_role("combobox", name="Model").select_option("cheap")
    page.get_by_label("Per day").fill("$2")
    button(page, "Preview").click()
    shows(page.get_by_role("alert"), "reference")
    looks(tab, "team-hire", axe)
    page.get_by_label("Goal").fill("Find out: why churn rose")
    button(page, "Preview").click()
    shows(page.locator(".diff"), "- name: Researcher")
    looks(tab, "team-diff", axe)
    assert changed_lines() == []
    apply(tab)
    shows(main.locator(".member", has_text="Researcher"), "$2.00 left of $2.00 today")
    hired = [
        "+          - name: Researcher",
        '+            goal: "Find out: why churn rose"',
        "+            budget: {day: 2 USD}",
        "+            handler:",
        "+              agent:",
        "+                models: [cheap]",
    ]
    assert changed_lines() == hired

    write(running, "work.new", project="LUM", title="Refund Kim", assignee="support", state="doing")
    shows(main.locator(".member", has_text="Support"), "Refund Kim")
    looks(tab, "team", axe)
    link(tab.go("/"), "Raise budget").click()
    page.get_by_role("group", name="Support").get_by_label("Per day").fill("5")
    looks(tab, "team-budget", axe)
    review_and_apply(tab)
    raised = ["-        budget: {day: 0.001 USD}", "+        budget: {day: 5 USD}"]
    assert changed_lines() == raised + hired
    until(lambda: read(running, "work.show", key="LUM-1")["comments"], 60, why="Support answers")

    main = tab.go("/seats/support?tab=instructions")
    button(main, "Edit instructions").click()
    page.get_by_label("Instructions", exact=True).fill("Be kind.\nAnswer in German.")
    button(page, "Add a schedule").click()
    page.get_by_role("textbox", name="Schedule").fill("standup")
    page.get_by_role("textbox", name="Message").fill("Say what is open")
    looks(tab, "team-edit", axe)
    review_and_apply(tab)
    shows(main.locator(".prompt"), "Answer in German.")
    assert [row["name"] for row in running.call("schedule.ls")] == ["standup"]
    for name in ("instructions", "turns", "chat", "tools", "memory", "spend"):
        tab.go(f"/seats/support?tab={name}")
        looks(tab, f"agent-{name}", axe)
    shows(tab.go("/seats/ada"), "Manages")
    looks(tab, "person", axe)
    tab.go("/team?tab=lines")
    looks(tab, "team-lines", axe)

    main = tab.go("/team?tab=history")
    looks(tab, "team-history", axe)
    with page.expect_download() as download:
        button(main, "Download file").click()
    assert download.value.path().read_text() == (running.data.parent / "company.yaml").read_text()
    button(main, "Revert to revision 1").click()
    apply(tab)
    assert changed_lines() == []


def test_an_item_gets_a_budget_and_the_inbox_asks_for_more(open_tab, company, axe):
    running = company[0]
    write(running, "work.new", project="LUM", title="Round VAT once", assignee="ada")
    tab = open_tab(running)
    main = tab.go("/work/LUM-1")
    button(main, "Set a budget").click()
    main.get_by_label("At most (USD)").fill("0.01")
    button(tab.page.get_by_role("dialog"), "Save").click()
    shows(main, "$0.00 of $0.01")
    running.cli("work", "set", "LUM-1", "-a", "backend")
    shows(main, "Waits for you")
    looks(tab, "item-budget", axe)
    button(tab.go("/"), "Approve").click()
    shows(tab.go("/work/LUM-1"), "Done.")
    assert read(running, "work.show", key="LUM-1")["history"][-1]["by"] == "ada"
    running.cli("work", "set", "LUM-1", "--budget", "3")
    assert "3.00 USD for LUM-1" in running.text("work", "show", "LUM-1")


def test_integrations_are_counted_on_the_page_and_in_the_shell(open_tab, demo, axe):
    tab = open_tab(demo)
    shows(tab.go("/integrations"), "github")
    looks(tab, "integrations", axe)
    (github,) = demo.cli("integrations")["rows"]
    assert github["deliveries"] >= github["woke"] > 0
    assert "github" in demo.text("integrations", "--since", "1h")


def test_a_viewer_has_no_form_and_stored_text_stays_text(open_tab, company):
    viewer, operator = open_tab(company[0], "viewer"), open_tab(company[0])
    operator.hostile(keep=("handle", "kind"))
    for route in ("/team", "/team?tab=lines", "/team?tab=history", "/seats/support?edit=budget"):
        assert viewer.go(route).locator("button, input").count() == 0
        assert "onerror" in operator.go(route).inner_text()
        operator.check()
    shows(viewer.go("/seats/support?tab=instructions"), "Only operators")
