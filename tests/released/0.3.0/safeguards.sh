# Jobs that rely on a command to stop: imports, schema changes and repairs.
cat >schema.perm <<'END'
entity user {}
entity room {
  relation guest @user
  relation banned @user
  permission enter = guest not banned
}
END
ringward schema write schema.perm

printf 'entity,relation,subject,status\nroom:lab,guest,user:dan,active\nroom:lab,guest,user:eve,revoked\n' >staff.csv
exits 2 ringward import staff.csv
head -2 staff.csv | exits 2 ringward import - --strict
exits 1 ringward check room:lab#enter@user:dan
ringward import staff.csv --strict --where status=active
exits 1 ringward check room:lab#enter@user:eve
printf 'entity,relation,subject,status\nroom:lab,banned,user:dan,\n' | ringward import -

sed 's/ not banned//' schema.perm >draft.perm
exits 3 ringward schema write draft.perm --fail-on-gain
prints 'ban to be lifted: room:lab#banned@user:dan' ringward erase user:dan --dry-run

ringward data write room:lab#guest@user:real{1..30}
touch staging.db
query='WITH RECURSIVE people(n) AS (SELECT 1 UNION SELECT n + 1 FROM people WHERE n < 30) SELECT n FROM people'
repair=(reconcile staging.db --settle 0s --repair --query "$query" --row 'room:lab#guest@user:{n}')
exits 2 ringward "${repair[@]}"
ringward check room:lab#enter@user:real1
ringward "${repair[@]}" --allow-mass-deletion
