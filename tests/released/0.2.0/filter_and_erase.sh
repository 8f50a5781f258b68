# List filters, erasure, and the first name of the default for snap tokens.
cat >schema.perm <<'END'
entity user {}
entity room {
  relation guest @user
  relation banned @user
  permission enter = guest not banned
}
END
ringward schema write schema.perm

ringward data write room:lab#guest@user:{ann,zoe}
prints 'id in \[lab\]' ringward filter room#enter@user:ann
prints 'relationships and attributes deleted: 1' ringward erase user:zoe --yes --reason DSR-311
curl -fsS "$REST/v1/tenants/t1/subjects/erase" -d '{"subject": {"type": "user", "id": "ann"}}'
exits 1 ringward check room:lab#enter@user:ann

printf 'service:\n  snap_tokens: exact\n' >node.yaml
ringward config --config node.yaml
