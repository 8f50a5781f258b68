# A scheduled repair replaces a shift of three people, and stops at an empty table.
cat >schema.perm <<'END'
entity user {}
entity room {
  relation guest @user
  relation banned @user
  permission enter = guest not banned
}
END
ringward schema write schema.perm

sql() { python -c 'import sqlite3, sys; sqlite3.connect("app.db").executescript(sys.argv[1])' "$1"; }
reconcile() { ringward reconcile app.db --settle 0s --query 'SELECT * FROM shift' --row 'room:{room}#guest@user:{who}' "$@"; }

ringward data write room:lab#guest@user:{ann,bob,cy}
sql "CREATE TABLE shift (room, who); INSERT INTO shift VALUES ('lab', 'dan'), ('lab', 'eve'), ('lab', 'fay')"
exits 1 reconcile
prints 'repaired 3 missing, 3 extra' reconcile --repair
exits 1 ringward check room:lab#enter@user:ann

sql 'DELETE FROM shift'
exits 2 reconcile --repair
ringward check room:lab#enter@user:dan
