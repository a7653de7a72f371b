"""The measures of the search benchmark."""

import pytest

from benchmarks import search


@pytest.mark.real
def test_the_only_relevant_page_in_second_place():
    rows = search.run(quick=True).rows
    assert {row.metric: row.value for row in rows} == {"nDCG@10": 0.6309, "recall@10": 1}


def test_without_the_data_it_says_so(monkeypatch):
    monkeypatch.delenv(search.VARIABLE)
    (row,) = search.run(quick=True).rows
    assert row.value is None and search.VARIABLE in row.metric
