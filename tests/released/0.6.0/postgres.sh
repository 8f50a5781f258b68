# A node on PostgreSQL: the new settings and variables, request bodies as imports, moving a tenant, and changes by SQL.
sql() { psql -X -v ON_ERROR_STOP=1 "$DATABASE" -c "$1"; }
port=$(python -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
echo secret >password
ringward migrate up --database-uri "$DATABASE" --database-password-file password
mkfifo input
ringward serve --server-host 127.0.0.1 --grpc-port "$port" --http-enabled=false --service-watch-enabled --server-stop-with-stdin \
  --database-engine postgres --database-uri "$DATABASE" --database-password-file password <input >node.log 2>&1 &
node=$!
exec 3>input
until ringward health --address "127.0.0.1:$port"; do kill -0 "$node"; sleep 0.1; done
ringward context set old --address "127.0.0.1:$port" --tenant acme
ringward context set new --address "$GRPC" --tenant acme
export RINGWARD_CONTEXT=old RINGWARD_TLS=off RINGWARD_TIMEOUT=120s

cat >bodies.jsonl <<'END'
{"schema": "entity user {} entity doc { relation owner @user }"}
{"_comment": "seed", "metadata": {}, "tuples": [{"entity": {"type": "doc", "id": "1"}, "relation": "owner", "subject": {"type": "user", "id": "ann"}}]}
END
ringward import bodies.jsonl

# Move the tenant, while it changes.
since=$(ringward data token)
ringward export acme.jsonl.gz
ringward import acme.jsonl.gz --context new
echo 'entity user {} entity doc { relation owner @user  relation viewer @user }' | ringward schema write -
ringward data write doc:1#viewer@user:ben
ringward data watch --context old --to new --schemas --since "$since" --once
ringward compare --source old --context new

# A reset after a DELETE, and a TRUNCATE.
ringward check user:ann owner doc:1
sql "DELETE FROM ringward.tuples WHERE subject_id = 'ann'; INSERT INTO ringward.transactions (tenant) VALUES ('');"
exits 1 ringward check user:ann owner doc:1
exits 2 ringward check user:ann owner doc:1 --as-of "$since"
prints '"snap_token_replaced": ?true' ringward lookup doc:1#viewer@user --at "$since" --output json-object
ringward check user:ben viewer doc:1
sql 'TRUNCATE ringward.schedule, ringward.tuples, ringward.attributes, ringward.history;'
exits 1 ringward check user:ben viewer doc:1
ringward repair datastore --database-uri "$DATABASE"

# The node stops when its input ends.
exec 3>&-
wait "$node"
