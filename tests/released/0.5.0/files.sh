# Files that import and validate take since 0.5.0: a schema alone, the body of OpenFGA's Write call, and a folder.
cat >schema.perm <<'END'
// Who may see a document.
entity user {}

entity document {
  relation owner @user
  relation viewer @user
  permission view = owner or viewer
}
END
ringward import schema.perm --dry-run
exits 2 ringward schema read
ringward import schema.perm
prints 'Who may see a document' ringward schema read
ringward import schema.perm

cat >write.json <<'END'
{
  "writes": {
    "tuple_keys": [{"user": "user:ann", "relation": "owner", "object": "document:plan"}]
  },
  "authorization_model_id": "01HVMMBCMGZNT3SED4Z17ECXCA"
}
END
ringward import write.json --strict
ringward check document:plan#view@user:ann

# The SDKs' form, with one body on each line, and bodies in a list.
for user in bob cy; do
  echo '{"writes": [{"user": "user:'$user'", "relation": "viewer", "object": "document:plan"}]}'
done | ringward import -
echo '[{"writes": [{"user": "user:dan", "relation": "viewer", "object": "document:plan"}]}]' | ringward import -
for user in bob cy dan; do ringward check document:plan#view@user:$user; done

# A deletion is rejected: it neither grants nor revokes.
cat >change.json <<'END'
{"writes": {"tuple_keys": [{"user": "user:fay", "relation": "viewer", "object": "document:plan"}]},
 "deletes": {"tuple_keys": [{"user": "user:eve", "relation": "viewer", "object": "document:plan"},
                            {"user": "user:bob", "relation": "viewer", "object": "document:plan"}]}}
END
exits 1 ringward import change.json
grep -q 'user:eve' change.rejected.csv
exits 1 ringward import change.rejected.csv
ringward check document:plan#view@user:fay
ringward check document:plan#view@user:bob
exits 1 ringward check document:plan#view@user:eve

# Another schema needs a choice.
sed 's/viewer/reader/g' schema.perm >renamed.perm
exits 2 ringward import renamed.perm
ringward import renamed.perm --schema keep
exits 2 ringward import renamed.perm --schema write
ringward import renamed.perm --schema force
exits 1 ringward check document:plan#view@user:bob

mkdir -p tests/team empty
cp schema.perm tests/
cat >tests/owners.yaml <<'END'
tenant_id: acme
schema: schema.perm
relationships: ["document:plan#owner@user:ann"]
scenarios:
  - checks:
      - {entity: "document:plan", subject: "user:ann", assertions: {view: true}}
END
cat >tests/team/store.fga.yml <<'END'
model: |
  model
    schema 1.1
  type user
  type document
    relations
      define owner: [user]
tuple_file: rows.csv
tests:
  - check:
      - {user: "user:ann", object: "document:plan", assertions: {owner: true}}
END
printf 'user,relation,object\nuser:ann,owner,document:plan\n' >tests/team/rows.csv
echo 'not: [valid' >tests/.draft.yaml
prints '2 of 2 files pass' ringward validate tests/
sed 's/view: true/view: false/' tests/owners.yaml >tests/wrong.yaml
exits 1 ringward validate tests/
echo 'replicas: 3' >tests/values.yaml
exits 2 ringward validate tests/
exits 2 ringward validate empty
