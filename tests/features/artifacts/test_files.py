"""Files as spreadsheets save them, and exports that come back unchanged."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crewlet import Rejected
from crewlet.features.artifacts.tables.columns import KINDS, MAX_INTEGER
from crewlet.features.artifacts.tables.reading import NO_KEY, Options, read_sheet
from crewlet.features.artifacts.tables.writing import as_csv, as_json_lines

pytestmark = pytest.mark.certifies(235)

PLAIN = (
    "name,zip,price,due,ok\nMüller €,01234,1234.5,2027-03-31,true\nB,99999,-2,2027-04-01,false\n"
)
GERMAN = "name;zip;price;due;ok\r\nMüller €;01234;1.234,50;31.03.2027;WAHR\r\n"
GERMAN += "B;99999;-2;01.04.2027;FALSCH\r\n"
ROWS = [
    {"name": "Müller €", "zip": "01234", "price": 1234.5, "due": "2027-03-31", "ok": True},
    {"name": "B", "zip": "99999", "price": -2.0, "due": "2027-04-01", "ok": False},
]
ENCODINGS = {"unicode text": "utf-16", "utf-16 without a mark": "utf-16-be", "german": "cp1252"}
FORMS = {
    "plain": PLAIN.encode(),
    "bom": PLAIN.encode("utf-8-sig"),
    "unicode text": PLAIN.replace(",", "\t").encode("utf-16"),
    "utf-16 without a mark": PLAIN.encode("utf-16-be"),
    "german": GERMAN.encode("cp1252"),
    "sep": f"sep=;\r\n{GERMAN}".encode("utf-8-sig"),
    "mac": PLAIN.replace("\n", "\r").encode(),
    "blank lines": ("\n" + PLAIN.replace("\n", "\n\n,,,,\n")).encode(),
    "title": f"Leads, March;;;;\r\n;;;;\r\n{GERMAN}".encode(),
    "empty columns": PLAIN.replace("\n", ",,\n").encode(),
    "fenced": f"```csv\n{PLAIN}```\n".encode(),
    "accounting": PLAIN.replace("-2", "(2)").replace("2027-03-31", "31-Mar-2027").encode(),
    "spaces": PLAIN.replace(",", ", ").encode(),
    "american": PLAIN.replace("1234.5", '"1,234.50"')
    .replace("2027-03-31", "3/31/2027")
    .replace("2027-04-01", "4/1/2027")
    .encode(),
}


def values(text, **options):
    data = text.encode() if isinstance(text, str) else text
    return [row.values for row in read_sheet(data, Options(**options)).rows]


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.quick
def test_every_form_gives_the_same_rows(form):
    assert values(FORMS[form], encoding=ENCODINGS.get(form, "utf-8")) == ROWS


@pytest.mark.parametrize("form", ENCODINGS)
@pytest.mark.quick
def test_no_encoding_is_guessed(form):
    with pytest.raises(Rejected, match=r"line \d: .*save it as UTF-8, or name .* `--encoding"):
        values(FORMS[form])


@pytest.mark.parametrize("name", ["semicolons-1252.csv", "tabs-utf16.csv"])
@pytest.mark.quick
def test_a_file_that_libreoffice_saved(name):
    encoding = {"semicolons-1252.csv": "cp1252", "tabs-utf16.csv": "utf-16"}.get(name, "utf-8")
    rows = values((Path(__file__).parent / "libreoffice" / name).read_bytes(), encoding=encoding)
    assert [list(row.values()) for row in rows] == [
        ["Müller GmbH", "Köln", "05067", 3, 1234.5, "2027-03-31", True],
        ["Doe, Jane", "New York", "10001", 12000, 0.25, "2027-04-01", False],
        ["Café €", "Paris", "75001", -7, 99.99, "2027-12-15", True],
        ["Zed", None, "20095", None, 15000.75, None, False],
    ]


@pytest.mark.parametrize(
    "cell", ["007", "+4930123", "1E5", "12345678901234567890", "1.2.3", "192.168.10.100", "5%"]
)
@pytest.mark.quick
def test_a_code_stays_text(cell):
    assert values(f"a;b\n{cell};x\n1;y\n")[0]["a"] == cell


@pytest.mark.quick
def test_the_user_is_told_of_gaps_and_of_cells_that_keep_a_column_text():
    sheet = read_sheet(b"a,b,c\n1,1,NA\n#N/A,ca. 2,DE\n", Options())
    assert [row.values for row in sheet.rows] == [
        {"a": 1, "b": "1", "c": "NA"},
        {"a": None, "b": "ca. 2", "c": "DE"},
    ]
    assert ["'#N/A'" in sheet.notes[0], "'ca. 2'" in sheet.notes[1]] == [True, True]


@pytest.mark.quick
def test_a_json_array_may_follow_a_comment():
    assert values('// exported\n[\n{"a": 1}\n]') == [{"a": 1}]


@pytest.mark.quick
def test_a_single_column_keeps_its_commas():
    assert values("price\n1,5\n2,25\n") == [{"price": 1.5}, {"price": 2.25}]


@pytest.mark.quick
def test_what_can_be_read_in_two_ways_needs_an_option_or_another_column():
    for text, option, wanted in (
        ("a;b\n1.234;x\n", {"decimal": ","}, 1234),
        ('a,b\n"1,234",x\n', {"decimal": ","}, 1.234),
        ("a,b\n01/02/2027,x\n", {"dates": "dmy"}, "2027-02-01"),
    ):
        with pytest.raises(Rejected, match=f"line 2: .* may be .*--{next(iter(option))}"):
            values(text)
        assert values(text, **option)[0]["a"] == wanted
    assert values("a;b\n1.234;0,5\n") == [{"a": 1234, "b": 0.5}]


THIRTY = "".join(f"n,{number}\n" for number in range(30))


@pytest.mark.certifies(3800)
@pytest.mark.parametrize(
    ("text", "options", "first"),
    [
        ('name,price,shelves\nMug,4.50,"2,3"\nKettle,19.99,4\n', {}, ["Mug", 4.5, "2,3"]),
        ('price,shelves\n4.50,"2,3"\n19.99,"4,5"\n', {}, [4.5, "2,3"]),
        ('price,shelves\n"4,50","2,3"\n"19,99",4\n', {}, [4.5, "2,3"]),
        ('name,shelves\nMug,"2,3"\nKettle,4\n', {}, ["Mug", "2,3"]),
        (f'name,shelves\nMug,"2,3"\n{THIRTY}', {}, ["Mug", "2,3"]),
        (f"name;shelves\nMug;2,3\n{THIRTY.replace(',', ';')}", {}, ["Mug", "2,3"]),
        ("price;shelves\n4.50;2,3\n19.99;4\n", {}, [4.5, "2,3"]),
        ("price\tshelves\n4.50\t2,3\n19.99\t4\n", {}, [4.5, "2,3"]),
        ("price;shelves\n4.50;2,3\n", {"decimal": "."}, [4.5, "2,3"]),
        ("price;version\n4,50;1.10\n", {"decimal": ","}, [4.5, "1.10"]),
        ('price,kg\n4.50,"1,05"\n', {}, [4.5, "1,05"]),
        ("name;price\nMug;4.50\n", {}, ["Mug", 4.5]),
        ("a,b\n1234567890123456.78,1e-999\n", {}, ["1234567890123456.78", "1e-999"]),
        # These show that they are numbers.
        ("a,b\n0.10000000000000001,1.000000000000000056e-01\n", {}, [0.1, 0.1]),
        ('name,price\nMug,"4,50"\nKettle,"19,99"\n', {}, ["Mug", 4.5]),
        ('name,kg\nMug,"1,05"\nKettle,4\n', {}, ["Mug", 1.05]),
        ("price;kg\n4,50;2,3\n19,99;4\n", {}, [4.5, 2.3]),
        ("name;kg\nMug;2,3\nPot;1,5\nKettle;4\n", {}, ["Mug", 2.3]),
        ('name,kg\nMug,"2,3"\nKettle,4\n', {"decimal": ","}, ["Mug", 2.3]),
        ('name,kg\nMug,"2,3"\nKettle,4\n', {"known": {"kg": "number"}}, ["Mug", 2.3]),
    ],
)
@pytest.mark.quick
def test_no_value_is_changed_by_a_guess(text, options, first):
    assert list(values(text, **options)[0].values()) == first


@pytest.mark.certifies(3800)
@pytest.mark.quick
def test_the_user_is_told_how_a_comma_was_read():
    text = b'price,rooms,shelves\n4.50,"101,102","2,3"\n'
    assert read_sheet(text, Options()).notes == [
        "in 'rooms', '101,102' is read as the number 101102",
        "'shelves' is text, because '2,3' may not be a number; "
        "if it is, give the column the type `number`",
    ]
    with pytest.raises(Rejected, match=r"'version' has decimal points, and 'price' .* --decimal"):
        values("price;version\n4,50;1.10\n")


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "is empty"),
        (b"name,b\nlong text\0,2\n", "line 2: the file has a NUL"),
        (b"PK\x03\x04", "save the sheet as CSV"),
        (b'a,b\n1,"x\n2,y\n', "line 2: a quote is not closed"),
        (b"a,b\n1,2\n3,4\n5,6,7\n", "line 4: it has 3 cells"),
        (b"id,b\n1,2\n1,3\n", "line 3: line 2 also has the id"),
        (b"n,b\n1,2\nmany,3\n", "line 3: the column 'n' takes a whole number"),
        (b'{"a": 1}\n[1]\n', "line 2: this is not a JSON object"),
        (b'[\n{"a": 1},\n]', "this is not a JSON array of objects: .*trailing comma"),
        (b"a\n" + b"x\n" * 10_001, "at most 10000 rows"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
@pytest.mark.quick
def test_a_bad_file_is_refused_with_its_line(data, why):
    with pytest.raises(Rejected, match=why):
        values(data, known={"n": "integer"})


@pytest.mark.quick
def test_columns_get_distinct_names_and_a_store_keeps_its_types():
    text = "id,Zip,a,a,\n1,12345,yes,y,z\n"
    found = values(text, key=NO_KEY, known={"zip": "text", "a": "boolean"})
    assert found == [{"id 2": 1, "zip": "12345", "a": True, "a 2": "y", "column 5": "z"}]


@pytest.mark.quick
def test_an_export_gives_a_spreadsheet_no_formula():
    rows = [("=1", {"@a": text, "n": -1}) for text in ("=A1", "+1", "-x", "@x")]
    lines = as_csv({"@a": "text", "n": "integer"}, rows).decode().splitlines()
    assert lines == ["id,'@a,n", *(f"'=1,'{one},-1" for one in ("=A1", "+1", "-x", "@x"))]


AWKWARD = ["'", "=", "-", ",", ";", '"', "\t", " ", "1", "0", ".", "true", "2027-01-02", ":text"]
AWKWARD += ["a", "A", "é", "\u00a0", "#", "{", "NA", "(1)"]
texts = st.lists(st.sampled_from([*AWKWARD, "\n", "\r"]), min_size=1, max_size=4).map("".join)
names = texts.map(lambda text: text.strip(" ")).filter(lambda text: text and min(text) >= " ")
CELLS = {
    "text": texts,
    "integer": st.integers(-MAX_INTEGER, MAX_INTEGER),
    "number": st.floats(allow_nan=False, allow_infinity=False) | st.just(1.234),
    "boolean": st.booleans(),
    "date": st.dates().map(str),
}


@st.composite
def stores(draw):
    columns = draw(st.dictionaries(names, st.sampled_from(KINDS), min_size=1, max_size=4))
    row = st.fixed_dictionaries({name: st.none() | CELLS[kind] for name, kind in columns.items()})
    return columns, list(draw(st.dictionaries(names, row, min_size=1, max_size=4)).items())


@settings(max_examples=80)
@given(stores())
def test_an_export_imports_to_the_same_values(store):
    columns, rows = store
    for write in (as_csv, as_json_lines):
        for known in ({}, columns):
            sheet = read_sheet(write(columns, rows), Options(known=known))
            assert [(row.id, row.values) for row in sheet.rows] == rows
            assert sheet.columns == columns or (write is as_json_lines and not known)


@pytest.mark.parametrize(
    ("text", "options", "ids", "columns"),
    [
        ("ID,Name\n1,a\n2,b", {}, ["1", "2"], ["Name"]),
        ("id,Name\n1.0,a\n2.0,b", {}, ["1", "2"], ["Name"]),
        ("Id;Name\n1,00;a\n2,00;b", {}, ["1", "2"], ["Name"]),
        ('{"ID": 1.0, "Name": "a"}', {}, ["1"], ["Name"]),
        ("Email,Name\nx,a", {"key": "email"}, ["x"], ["Email", "Name"]),
        ("id,Name\n1.0,a\n1.1,b", {}, ["1.0", "1.1"], ["Name"]),
        ("ID,Name\n1,a\n1,b", {}, ["", ""], ["ID", "Name"]),
        ("ID,Name\n1,a", {"known": {"ID": "integer"}}, [""], ["ID", "Name"]),
    ],
)
@pytest.mark.quick
def test_a_row_has_one_id_however_its_file_spells_it(text, options, ids, columns):
    sheet = read_sheet(text.encode(), Options(**options))
    assert ([row.id for row in sheet.rows], list(sheet.columns)) == (ids, columns)
