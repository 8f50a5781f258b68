from __future__ import annotations

import gzip
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from ringward.model.attributes import AttributeKind
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.files.reading import FileOptions
from ringward.tools.transfer.opening import open_source
from ringward.tools.transfer.source import Rejected

HEADER = "entity_type,entity_id,relation,subject_type,subject_id,subject_relation"
ROWS = ("document,1,owner,user,ann,", "document,1,viewer,group,staff,member")
TEXTS = ["document:1#owner@user:ann", "document:1#viewer@group:staff#member"]

Read = Callable[..., list[str]]


@pytest.fixture
def read(tmp_path: Path) -> Read:
    """The items of a file with this content, as texts; what is rejected in brackets."""

    def read(
        content: str | bytes, *templates: str, columns: Sequence[str] = (), after: int = 0, **more: str
    ) -> list[str]:
        file = tmp_path / "rows"
        file.write_bytes(content if isinstance(content, bytes) else content.encode())
        kinds = {"public": AttributeKind.BOOLEAN, "tags": AttributeKind.STRING_ARRAY, "title": AttributeKind.STRING}
        source = open_source(str(file), FileOptions(columns, templates), lambda _, name: kinds.get(name), **more)
        rows = source.rows(after)
        return [f"[{item.reason}]" if isinstance(item, Rejected) else str(item) for row in rows for item in row.items]

    return read


def test_csv_dialects_parse_to_the_same_rows(read: Read) -> None:
    table = "\n".join((HEADER, *ROWS, ""))
    semicolons, tabs = table.replace(",", ";"), table.replace(",", "\t")
    for content in (
        table,
        table.replace("\n", "\r\n"),
        table.encode("utf-8-sig"),
        tabs.encode("utf-16"),  # Excel's "Unicode text"
        gzip.compress(table.encode()),
        semicolons,
        "sep=;\n" + semicolons,
        "Relationships of March,,,,,\n,,,,,\n" + table + ",,,,,\n",
        table.replace("entity_type", "Entity Type").replace("subject-id", "SUBJECT ID"),
        '"' + table.replace(",", '","').replace("\n", '"\n"').removesuffix('"'),
        table.replace("ann,", "ann").replace("\n", " \n"),  # a cell less, as it is empty
        tabs.replace("ann\t", "ann\t\\N"),  # COPY … TO … WITH (HEADER)
    ):
        assert read(content) == TEXTS, content


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("entity,relation,subject", "document:1,viewer,group:staff#member"),
        ("relationship", "document:1#viewer@group:staff#member"),
        ("user_type,user_id,user_relation,relation,object_type,object_id", "group,staff,member,viewer,document,1"),
        ("resource_type,resource_id,relation,subject_type,subject_id,subject_relation", ROWS[1]),
    ],
)
def test_alternative_column_names_are_recognized(read: Read, header: str, row: str) -> None:
    assert read(f"{header}\n{row}\n") == TEXTS[1:]


def test_tuples_in_text_form_need_no_header(read: Read) -> None:
    assert read("\n".join(TEXTS)) == TEXTS


def test_templates_map_custom_columns(read: Read) -> None:
    table = "id,Owned by,public\n1,ann,true\n2,,false\n"
    templates = ("document:{id}#owner@user:{owned_by}", "document:{id}$public|{public}")
    expected = ["document:1#owner@user:ann", "document:1$public|boolean:true", "document:2$public|boolean:false"]
    assert read(table, *templates) == expected
    assert read(table.partition("\n")[2], *templates, columns=["id", "owned by", "public"]) == expected
    assert read("1,ann\n", "document:d-{1}#owner@user:{2}", columns=["a", "b"]) == ["document:d-1#owner@user:ann"]


def test_a_separator_in_a_cell_stays_part_of_the_id(tmp_path: Path) -> None:
    file = tmp_path / "rows"
    file.write_text("id,who\n1,ann#admin\n", encoding="utf-8")
    source = open_source(str(file), FileOptions((), ["document:{id}#owner@user:{who}"]), lambda *_: None)
    (item,) = (item for row in source.rows(0) for item in row.items)
    assert str(item) == "document:1#owner@user:ann#admin"
    assert (item.key.subject_id, item.key.subject_relation) == ("ann#admin", "")  # an id that the node refuses


def test_attributes_have_the_kind_of_the_schema_unless_the_row_names_one(read: Read) -> None:
    values = ("public;true", "tags;{a,b}", 'tags;"[""a,b"", ""c""]"', "title;a: b", "size;3", "public;maybe")
    assert read("\n".join(("entity;attribute;value", *(f"document:1;{value}" for value in values)))) == [
        "document:1$public|boolean:true",
        "document:1$tags|string[]:a,b",
        "document:1$tags|string[]:a,b,c",
        "document:1$title|string:a: b",
        "[the schema has no such attribute, and the row does not say of which kind it is]",
        "[expected a value of kind boolean, got 'maybe']",
    ]
    assert read("entity,attribute,kind,value\ndocument:1,size,integer,3\n") == ["document:1$size|integer:3"]


def test_unreadable_rows_are_rejected_with_a_reason(read: Read) -> None:
    def reasons(*rows: str, header: str = HEADER) -> list[str]:
        return read("\n".join((header, *rows)))

    assert reasons(ROWS[0], "document,1,owner,us") == [TEXTS[0], "[the file ends within this row; is it whole?]"]
    assert reasons("document,1,,user,ann,\n") == ["[has no relation]"]
    assert "has a condition" in reasons("document,1,owner,user,ann,,at_night\n", header=f"{HEADER},condition_name")[0]


def test_an_encoding_can_be_named(read: Read) -> None:
    content = "entity,attribute,value\ndocument:1,title,Käse\n".encode("cp1252")
    assert read(content, encoding="cp1252") == ["document:1$title|string:Käse"]
    with pytest.raises(UnusableFile, match="unknown encoding 'cp12'"):
        read(content, encoding="cp12")


def test_a_quoted_cell_that_does_not_end_stops_the_import(read: Read) -> None:
    with pytest.raises(UnusableFile, match=":3: a quoted cell does not end"):
        read(f'{HEADER}\n{ROWS[0]}\ndocument,"1,owner,user,ann,\n{ROWS[1]}\n')


def test_unrecognized_columns_are_reported(read: Read) -> None:
    with pytest.raises(UnusableFile, match="unrecognized columns id, owner"):
        read("id,owner\n1,ann\n")
    with pytest.raises(UnusableFile, match="no column 'ownr'; did you mean 'owner'"):
        read("id,owner\n1,ann\n", "document:{id}#owner@user:{ownr}")


def test_rows_up_to_a_position_are_passed_over(read: Read) -> None:
    assert read("\n".join((HEADER, *ROWS)), after=2) == TEXTS[1:]
