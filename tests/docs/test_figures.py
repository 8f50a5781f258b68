"""Compares the README's figures with those of docs/performance.md."""

import re

import pytest

from tests.support.programs import ROOT

README = (ROOT / "README.md").read_text("utf-8")
PERFORMANCE = (ROOT / "docs/performance.md").read_text("utf-8")
NUMBER = re.compile(r"(?<![\w.])\d+(?: \d{3})*(?:\.\d+)?")


def section(page, anchor):
    """The text under a heading, with its subsections."""
    for heading in re.finditer(r"^(#+) (.*)$", page, re.MULTILINE):
        if heading[2].lower().replace(" ", "-") == anchor:
            return re.split(rf"(?m)^#{{1,{len(heading[1])}}} ", page[heading.end() :])[0]
    raise AssertionError(f"no heading #{anchor}")


def cells(text):
    """Each cell of the tables, by the table's first heading, its row and its column."""
    found = {}
    for table in re.findall(r"(?:^\|.*\n)+", text, re.MULTILINE):
        head, _, *rows = ([cell.strip(" *") for cell in line.split("|")[1:-1]] for line in table.splitlines())
        found |= {(head[0], row[0], column): cell for row in rows for column, cell in zip(head, row, strict=True)}
    return found


def numbers(text):
    return set(NUMBER.findall(" ".join(re.sub(r"\]\([^)]*\)", "", text).split())))


HEADLINES, *LOSSES = section(README, "speed").split("\n- ")


def test_the_table_repeats_cells_of_the_results():
    quoted, measured = cells(HEADLINES), cells(section(PERFORMANCE, "results"))
    assert quoted
    assert quoted == {place: measured.get(place) for place in quoted}


@pytest.mark.parametrize("claim", [HEADLINES, *LOSSES], ids=lambda claim: claim.strip(" *\n")[:12])
def test_each_number_stands_in_the_section_that_its_paragraph_links_to(claim):
    (anchor,) = re.findall(r"docs/performance\.md#([\w-]+)", claim)
    assert numbers(claim)
    assert numbers(claim) - numbers(section(PERFORMANCE, anchor)) == set()
