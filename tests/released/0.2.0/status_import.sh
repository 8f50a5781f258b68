# Imports of current grants, which still have their status column.
cat >schema.perm <<'END'
entity user {}
entity room {
  relation guest @user
  relation banned @user
  permission enter = guest not banned
}
END
ringward schema write schema.perm

printf 'entity,relation,subject,status\nroom:lab,guest,user:kim,active\nroom:hall,guest,user:lee,active\n' >current.csv
ringward import current.csv --dry-run
ringward import current.csv
echo '{"entity": "room:lab", "relation": "guest", "subject": "user:max", "archived": false, "deleted": false}' | ringward import -
printf '%s\n' room:lab#enter@user:{kim,max} room:hall#enter@user:lee | ringward check -
