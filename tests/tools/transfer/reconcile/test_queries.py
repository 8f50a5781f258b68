"""A file of queries is refused if YAML's line folding changes what an SQL comment covers."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import InvalidRequest
from ringward.tools.documents.documents import SourceDocument
from ringward.tools.transfer.reconcile.queries import read_queries


def sql_of(scalar, line_end="\n"):
    indented = scalar.replace("\n", "\n      ")
    text = f"queries:\n  - query: {indented}\n    rows: doc:{{a}}#owner@user:ann\n"
    return read_queries(SourceDocument("q.yaml", text.replace("\n", line_end)))[0].sql


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("form", [">\n{}", ">-\n{}", "&a !!str >+\n{}", "{}", "\n{}", "'{}'", '"{}"'])
def test_a_comment_that_swallows_a_line_is_refused(form, line_end):
    with pytest.raises(InvalidRequest, match=r"q.yaml:2: .*`query: \|`"):
        sql_of(form.format("SELECT a FROM t -- live\nWHERE live"), line_end)


@pytest.mark.parametrize(
    "scalar",
    [
        '"SELECT a FROM t -- live\\\nWHERE live"',
        ">\nSELECT [it's] FROM t -- live\nWHERE b = 'x'",
        ">\nSELECT a /* b /* c */ it's */ FROM t -- live\nWHERE b = 'x'",
        ">\nSELECT ARRAY[1, -- one\n2]",
    ],
)
def test_no_quoting_hides_such_a_comment(scalar):
    with pytest.raises(InvalidRequest, match="comment"):
        sql_of(scalar)


@pytest.mark.parametrize(
    "scalar",
    [
        "|\nSELECT a FROM t -- live\nWHERE live",
        ">\nSELECT a FROM t -- live\n\nWHERE live",
        ">\nSELECT a FROM t -- live\n  WHERE live",
        "'SELECT a FROM t\nWHERE live -- it''s so\n-- and so'",
        '"SELECT a FROM t -- live\\n\nWHERE live"',
    ],
)
def test_harmless_comments_are_accepted(scalar):
    assert "WHERE live" in sql_of(scalar)


CODE = ["a", "'--'", "'it''s'", r"'\'", r"E'\'--'", '"--\'"', "`--`", "$x$'--$x$", "/* -- ' */", "1 - -1", "b[1]"]


@given(st.lists(st.tuples(st.sampled_from(CODE), st.sampled_from(["", "--", " -- it's", " -- /*"])), min_size=1))
def test_a_folded_query_is_refused_exactly_if_code_follows_a_comment(lines):
    scalar = "\n".join([">", *map("".join, lines)])
    if any(comment for _, comment in lines[:-1]):
        with pytest.raises(InvalidRequest, match="comment"):
            sql_of(scalar)
    else:
        assert sql_of(scalar) == " ".join(map("".join, lines))
