"""Runs queries as their authors write them, on both kinds of database."""

from contextlib import closing

from ringward.tools.transfer.reconcile.database import open_database


def test_comments_may_follow_the_last_semicolon(database, tmp_path):
    (tmp_path / "db").touch()
    for place in (database, str(tmp_path / "db")):
        with closing(open_database(place)) as opened, opened.snapshot():
            for ending in ("", "; -- live", ";\n-- it's; so\n", " -- a\n; /* b */"):
                sql = f"SELECT '; --' AS a -- first;\nWHERE '; --' <> ''{ending}"
                assert opened.columns(sql) == ["a"]
                assert [*map(list, opened.rows(sql, {}))] == [["; --"]]
