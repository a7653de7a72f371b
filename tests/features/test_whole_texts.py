"""The tools for pages and artifacts drop no text in silence."""

import json

import pytest

from tests.features.knowledge.learning.school import COMPANY, attend, calls

pytestmark = pytest.mark.slow

WITH_FILES = COMPANY + "artifacts: true\n"
TEXT = "".join(f'line "{number}" größer\n' for number in range(1500))


@pytest.mark.certifies(1924)
@pytest.mark.parametrize(
    ("tool", "args", "field"),
    [("page_get", {"page": "docs/Long"}, "body"), ("artifact_get", {"artifact": "long"}, "text")],
    ids=["page", "artifact"],
)
def test_next_offset_skips_nothing(tool, args, field):
    async def test(school):
        await school.write("page.new", space="docs", title="Long", body=TEXT)
        await school.write("artifact.publish", key="long", files=[{"path": "a.md", "text": TEXT}])
        text, offset = "", 0
        while offset is not None:
            await school.send("Read", calls((tool, {**args, "offset": offset})))
            assert "read_more" not in school.result
            piece = json.loads(school.result)
            text, offset = text + piece[field], piece["next_offset"]
        assert text == TEXT

    attend(test, WITH_FILES)


@pytest.mark.certifies(1924)
def test_a_result_that_is_cut_names_only_read_more():
    async def test(school):
        links = "".join(f"[[{number} {'x' * 150}]]\n" for number in range(45))
        await school.write("page.new", space="docs", title="Long", body=links[:5300] + TEXT)
        await school.send("Read", calls(("page_get", {"page": "docs/Long"})))
        assert "read_more" in school.result and "next_offset" not in school.result

    attend(test)


@pytest.mark.certifies(1925)
def test_a_new_version_warns_of_what_it_replaces():
    async def test(school):
        async def publish(text, *paths, **more):
            files = [{"path": path, "text": text} for path in paths]
            await school.send(
                "Go", calls(("artifact_publish", {"key": "r", "files": files, **more}))
            )
            return " ".join(json.loads(school.result).get("warnings", ()))

        async def correct(version):
            files = [{"path": "a.md", "text": "corrected"}]
            await school.write("artifact.publish", key="r", files=files, base_version=version)

        assert await publish("1", "a.md", "b.md") == await publish("2", "a.md", "b.md") == ""
        assert "files of version 2 are not in this one: b.md" in await publish("3", "a.md")
        await correct(3)
        assert "replaces version 4" in await publish("5", "a.md")
        await correct(5)
        assert await publish("7", "a.md", base_version=6) == ""

    attend(test, WITH_FILES)
