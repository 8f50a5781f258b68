"""Tables are formatted as Markdown and HTML."""

from __future__ import annotations

from ringward.bench.report.tables import MISSING, ReportTable
from tests.support.html_page import taken_apart


def test_a_table_has_a_heading_a_text_and_numbers_to_the_right() -> None:
    table = ReportTable("A table", ("what", "figure"), (("plain", "2 (1 to 3)"), ("none", MISSING)), "Some text.")
    assert table.markdown() == (
        f"## A table\n\nSome text.\n\n| what | figure |\n|--|--:|\n| plain | 2 (1 to 3) |\n| none | {MISSING} |"
    )


def test_special_characters_of_markdown_are_escaped() -> None:
    text = ReportTable("", ("a|b",), (("*x* <b> `c` [d](e)",), ("two\nlines",))).markdown()
    assert "| a\\|b |" in text
    assert "| \\*x\\* \\<b\\> \\`c\\` \\[d\\](e) |" in text
    assert "| two lines |" in text


def test_markup_in_html_stays_text() -> None:
    bad = '<script>alert("1")</script>'
    page = taken_apart(ReportTable(bad, (bad,), ((bad,),), bad).html())
    assert page.all("script") == []
    assert page.one("h2").text == page.one("td").text == bad
