# What 0.5.0 added to the commands: variables, leading options, short formats, counts, narrowed reads and tokens.
export RINGWARD_CONTEXT=test RINGWARD_TENANT=acme
cat >teams.perm <<'END'
entity user {}

entity team {
  relation lead @user
  relation member @user @team#member
  relation guest @user
  permission view = lead or member
}
END
ringward import teams.perm
ringward data write team:eu/sales#lead@user:ann team:eu/sales#member@user:{bob,cy} team:eu/legal#guest@user:dan team:us/sales#member@user:eve

prints '^2$' ringward data count team:eu/sales#member
prints '^3$' ringward data count team:eu/sales --relation lead --relation member
prints '"count": 4' ringward data count team --id-prefix eu/ --json
exits 2 ringward data count teem
test "$(ringward data read team --id-prefix eu/ --relation lead --relation guest)" = $'team:eu/legal#guest@user:dan\nteam:eu/sales#lead@user:ann'
test -z "$(ringward data read team --id-prefix 'eu%')"
exits 2 ringward data read team --id-prefix ''

token=$(ringward data token)
ringward data delete team:us/sales#member@user:eve
prints '^team:us/sales#member@user:eve$' ringward data read team:us/sales --at "$token"
prints '^1$' ringward data count team:us/sales --at "$token"
ringward check team:us/sales#view@user:eve --at "$token"
exits 1 ringward check team:us/sales#view@user:eve
ringward lookup team#view@user:eve --at "$token" -o json | python -c 'import json, sys; assert json.load(sys.stdin) == ["team:us/sales"]'
prints '"result": "allowed"' ringward check user:ann view team:eu/sales --json

# An option overrides its variable, also before the command. An empty variable counts as not set.
echo 'entity user {} entity team { relation lead @user }' | ringward --tenant globex schema write -
prints '^0$' ringward --tenant globex data count team
RINGWARD_CONTEXT='' RINGWARD_ADDRESS=$GRPC prints '^4$' ringward data count team
RINGWARD_CONTEXT=missing exits 2 ringward data count team
RINGWARD_CONTEXT=missing prints '^4$' ringward --address "$GRPC" data count team
exits 2 ringward data count team --address "$REST"
prints serving ringward health --context test
ringward config >/dev/null

# A variable that contradicts the context in use stops a change, and a read follows the context.
unset RINGWARD_CONTEXT
ringward context set test --tenant acme
RINGWARD_TENANT=globex exits 2 ringward data delete team
RINGWARD_TENANT=globex prints '^4$' ringward data count team

mkdir suite
cp teams.perm suite/
cat >suite/teams.yaml <<'END'
schema: teams.perm
relationships: ["team:sales#lead@user:ann"]
scenarios:
  - checks:
      - {entity: "team:sales", subject: "user:ann", assertions: {view: true}}
END
ringward validate suite

cat >write.json <<'END'
{"writes": {"tuple_keys": [{"user": "user:fay", "relation": "lead", "object": "team:uk"}]},
 "deletes": {"tuple_keys": [{"user": "user:gus", "relation": "lead", "object": "team:uk"}]}}
END
exits 1 ringward import write.json
test "$(ringward data read team:uk)" = team:uk#lead@user:fay
