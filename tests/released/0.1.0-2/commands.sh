# The client commands and their exit codes.
cat >schema.perm <<'END'
entity user {}
entity room {
  relation guest @user
  relation banned @user
  permission enter = guest not banned
}
END
ringward schema write schema.perm

ringward data write room:lab#guest@user:ann
ringward check room:lab#enter@user:ann
exits 1 ringward check user:bob enter room:lab
exits 2 ringward check user:ann fly room:lab
exits 1 ringward explain user:bob enter room:lab
ringward check room:lab#enter@user:bob --with room:lab#guest@user:bob
prints lab ringward lookup room#enter@user:ann
prints ann ringward lookup room:lab#enter@user
sed s/guest/visitor/ schema.perm >draft.perm
exits 1 ringward schema diff draft.perm

ringward export all.jsonl.gz
ringward tenant create acme
ringward import all.jsonl.gz --tenant acme
ringward data delete room:lab#guest@user:ann
exits 1 ringward check room:lab#enter@user:ann
prints '^room:lab#guest@user:ann$' ringward data read room:lab --tenant acme

printf 'hall\tcy\n' | ringward import - --columns room,who --row 'room:{room}#guest@user:{who}'
ringward check room:hall#enter@user:cy
