# Atomic changes, temporary access, the history and AuthZEN.
cat >schema.perm <<'END'
entity user {}
entity room {
  relation guest @user
  relation banned @user
  permission enter = guest not banned
}
END
ringward schema write schema.perm

ringward data write room:lab#guest@user:ann --for 8h
ringward data write room:lab#guest@user:ben --from 2099-01-01T09:00Z --until 2099-02-01T17:00Z
prints 'ben from 2099-01-01T09:00:00Z until 2099-02-01T17:00:00Z' ringward data read room:lab
exits 1 ringward check room:lab#enter@user:ben

handover=(--require room:lab#guest@user:ann --delete room:lab#guest --write room:lab#guest@user:cy --reason handover)
ringward data apply "${handover[@]}"
exits 1 ringward data apply "${handover[@]}"
prints '\+ room:lab#guest@user:cy .*handover' ringward history user:cy

prints '"cy"' curl -fsS "$REST/v1/tenants/t1/relationships/list" -d '{"filter": {"relation": "guest"}}'
prints '"decision":true' curl -fsS "$REST/access/v1/evaluation" -H 'content-type: application/json' \
  -d '{"subject": {"type": "user", "id": "cy"}, "action": {"name": "enter"}, "resource": {"type": "room", "id": "lab"}}'
