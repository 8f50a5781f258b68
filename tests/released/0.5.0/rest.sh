# The REST calls that 0.5.0 added: counts, reads by a prefix or by relations, filtered watches, decide and owner.
post() { curl -sS "$REST/v1/tenants/t1/$1" -d "$2" -w ' status %{http_code}' "${@:3}"; }
value() { curl -fsS "$REST/v1/tenants/t1/$1" -d "$2" | python -c "import json, sys; r = json.load(sys.stdin); print($3)"; }
rows() { value "$1" "$2" '" ".join(sorted(x["tuple"]["subject"]["id"] for x in r["relationships"]))'; }
tuple() { printf '{"entity": {"type": "%s", "id": "%s"}, "relation": "%s", "subject": {"type": "user", "id": "%s"}}' "$@"; }
schema='{"schema": "entity user {}\nentity doc {\n relation owner @user\n}\nentity team {\n relation lead @user\n relation member @user\n relation guest @user\n}"}'
teams='"filter": {"entity": {"type": "team"}}'
write() {
  local all="$(tuple team eu/sales lead ann), $(tuple team eu/sales member bob), $(tuple team eu/legal guest dan)"
  value data/write "{\"metadata\": {}, \"tuples\": [$all, $(tuple team us/sales member eve), $(tuple doc 1 owner fay)]}" 'r["snap_token"]'
}

prints 'status 200' post schemas/write "$schema"
before=$(write)

# Counts.
test "$(value relationships/count "{$teams}" 'r["count"]')" = 4
test "$(value relationships/count "{$teams, \"entity_id_prefix\": \"eu/\"}" 'r["count"]')" = 3
test "$(value relationships/count "{$teams, \"relations\": [\"lead\", \"member\"]}" 'r["count"]')" = 3
prints 'status 40[04]' post relationships/count '{"filter": {"entity": {"type": "taem"}}}'
prints 'status 400' post relationships/count "{$teams, \"comment\": \"counts refuse unknown fields\"}"

# Reads.
test "$(rows relationships/list "{$teams, \"entity_id_prefix\": \"eu/\"}")" = "ann bob dan"
test "$(rows relationships/list "{$teams, \"entity_id_prefix\": \"eu/\", \"relations\": [\"lead\", \"guest\"]}")" = "ann dan"
test "$(value relationships/list "{$teams, \"entity_id_prefix\": \"EU/\"}" 'r["relationships"]')" = "[]"
test "$(value relationships/list "{$teams, \"entity_id_prefix\": \"e%\"}" 'r["relationships"]')" = "[]"
prints 'status 400' post relationships/list '{"entity_id_prefix": "eu/"}'
page="$teams, \"entity_id_prefix\": \"eu/\", \"page_size\": 2"
next=$(value relationships/list "{$page}" 'r["continuous_token"]')
test "$(value relationships/list "{$page, \"continuous_token\": \"$next\"}" 'len(r["relationships"]), repr(r["continuous_token"])')" = "1 ''"

# A field that is left out counts as empty, and a read ignores unknown fields.
test "$(rows relationships/list "{$teams, \"entity_id_prefix\": \"\", \"relations\": []}")" = "ann bob dan eve"
test "$(rows 'relationships/list?trace=1' "{$teams, \"entity_id_prefix\": \"us/\", \"comment\": \"x\", \"metadata\": {}}")" = eve

# An earlier snapshot.
prints 'status 200' post changes/delete "{\"filters\": [{\"tuple\": $(tuple team us/sales member eve)}]}"
test "$(value relationships/count "{$teams}" 'r["count"]')" = 3
test "$(value relationships/count "{$teams, \"snap_token\": \"$before\"}" 'r["count"]')" = 4

# A verdict or an error for each check, and the owner of a check.
ann='"entity": {"type": "team", "id": "eu/sales"}, "subject": {"type": "user", "id": "ann"}'
items="{$ann, \"permission\": \"lead\"}, {$ann, \"permission\": \"guest\"}, {$ann, \"permission\": \"fly\"}"
prints 'CHECK_RESULT_ALLOWED.*CHECK_RESULT_DENIED.*fly.* status 200' post permissions/decide "{\"metadata\": {\"depth\": 20}, \"items\": [$items]}"
prints '"address".* status 200' post permissions/owner "{$ann, \"permission\": \"lead\"}"

# Watches need a node that allows them.
prints 'status 501' post feed/watch '{"entity_types": ["team"]}'
read -r grpc http < <(python -c '
import socket
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
print(*(each.getsockname()[1] for each in sockets))')
set -m # a process group, so that the node ends with this program
ringward serve --server-host 127.0.0.1 --grpc-port "$grpc" --http-port "$http" --database-engine memory --service-watch-enabled >node.log 2>&1 &
node=$!
set +m
trap 'kill -- "-$node"' EXIT
REST="http://127.0.0.1:$http"
until curl -fsS -o ready "$REST/readyz"; do kill -0 "$node"; sleep 0.1; done

# Given a body and a field: prints that field of the first message, or for "changes" the subjects of the first commit.
watch() {
  python - "$REST/v1/tenants/t1/feed/watch" "$@" <<'END'
import json, sys, urllib.request
url, body, wanted = sys.argv[1:]
with urllib.request.urlopen(url, body.encode(), timeout=120) as lines:
    for line in lines:
        r = json.loads(line)["result"]
        if wanted != "changes":
            print(json.dumps(r[wanted]))
            break
        if changes := r["changes"]["data_changes"]:
            print(*sorted(each["tuple"]["subject"]["id"] for each in changes))
            break
END
}
version=$(value schemas/write "$schema" 'r["schema_version"]')
since="\"snap_token\": \"$(value relationships/list '{}' 'r["snap_token"]')\""
write
test "$(watch "{$since}" changes)" = "ann bob dan eve fay"
test "$(watch "{$since, \"entity_types\": [\"doc\"]}" changes)" = fay
test "$(watch "{$since, \"entity_types\": [\"team\"], \"relations\": [\"member\"], \"comment\": \"x\"}" changes)" = "bob eve"
test "$(watch '{"with_schemas": true}' schema_version)" = "\"$version\""
prints '"warnings": \[\]' watch '{"send_start": true}' start
prints taem watch '{"entity_types": ["taem"]}' start
