"""The results of a test run, as the plugin writes them."""

from msgspec import Struct, field


class Test(Struct):
    """The result of a test's call, or of its setup or teardown if that did not pass."""

    __test__ = False

    id: str
    when: str
    outcome: str
    error: str = ""


class Report(Struct):
    """`stale` says why the mutant could not be applied; `broken` lists errors of its patches."""

    tests: list[Test] = field(default_factory=list)
    stale: str = ""
    broken: list[str] = field(default_factory=list)

    @property
    def failed(self) -> dict[str, Test]:
        """The tests that failed in their call, not in setup or teardown."""
        return {t.id: t for t in self.tests if t.when == "call" and t.outcome == "failed"}

    @property
    def passed(self) -> set[str]:
        ends = {t.id for t in self.tests if t.outcome != "passed"}
        return {t.id for t in self.tests if t.when == "call" and t.outcome == "passed"} - ends
