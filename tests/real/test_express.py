"""Express 5 sends no file whose path has a dot folder, such as the default data folder."""

# ruff: noqa: F401, F811 - fixtures
import shutil

from tests.agents.workspaces.conftest import needs_bwrap
from tests.cli.test_data_place import UsualAcme
from tests.defaults.conftest import folder, vendor
from tests.features.landing.checks.shop import claim, work
from tests.real import parts

TEST = """
const app = require("express")();
app.get("/", (_, res) => res.sendFile(require("path").join(__dirname, "hello.txt")));
const server = app.listen(0, "127.0.0.1", () =>
  require("http").get(`http://127.0.0.1:${server.address().port}/`, ({ statusCode }) => {
    console.log("status", statusCode);
    process.exit(statusCode === 200 ? 0 : 1);
  }),
);
"""


@needs_bwrap
def test_doctor_and_an_item_agree_and_the_item_lands_after_the_remedy(folder, vendor):
    packages = parts.need("express") / "node_modules"
    with UsualAcme(folder, vendor) as acme:
        shutil.copytree(packages, folder / "app/node_modules")  # the test has no network
        (folder / "app/test.js").write_text(TEST)
        acme.commit("app", "echo 'node test.js' > check.sh; make test")

        acme.after(key := acme.file("dev", *work("touch README"), claim(), "Not my fault."))
        found = acme.doctor()
        assert "status 404" in "\n".join(acme.comments(key))
        assert found["state"] == "failed" and "status 404" in found["detail"]

        acme.follow(found)
        assert acme.doctor()["state"] == "ok"
        acme.lands(key)
        assert acme.has("app", "README")
