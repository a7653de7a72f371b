"""The remedy that `doctor` names for a model fits the endpoint's error."""

import pytest

from tests.cli.test_doctor_turns import findings
from tests.doubles import Failure, Vendor

NEW_KEY = "make a key for one workspace; `crewlet secret set MODEL_KEY`"


@pytest.mark.real
def test_each_refusal_gets_a_remedy_that_fits(tmp_path):
    cases = [
        (400, "anthropic-workspace-id is required with an identity-linked API key", NEW_KEY),
        (400, "This key has no workspace, so send the anthropic-workspace-id header", NEW_KEY),
        (400, "This organization has been disabled.", "check the account"),
        (400, "Your location is not served.", "check the account"),
        (429, "Too many requests", "try again later"),
        (529, "Overloaded", "try again later"),
    ]
    with Vendor(lambda asked: Failure(*cases[int(asked.model[1:])][:2])).serving() as vendor:
        keys = {"base_url": vendor.url, "key": "${MODEL_KEY}"}
        models = {f"m{n}": {"anthropic": f"m{n}", **keys} for n in range(len(cases))}
        company = {"models": models, "roles": [{"name": "Dev"}]}
        rows = findings(tmp_path, company, MODEL_KEY="sk-ant-0123456789")
    for name, (_, message, fix) in zip(models, cases, strict=True):
        assert message in rows[f"model {name}"]["detail"]
        assert rows[f"model {name}"]["fix"].startswith(fix)
