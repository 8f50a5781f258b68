# The read lease on PostgreSQL, through a node and without one, and draining a node that is gone.
shows() { ringward lease show --output json "${@:2}" | python -c "import json, sys; assert json.load(sys.stdin).items() >= dict($1).items()"; }
read -r port peers gone metrics _ <<<"$PORTS"
exits 2 ringward lease set 50ms  # this node is not on PostgreSQL

mkfifo input
start() {
  ringward serve --server-host 127.0.0.1 --grpc-port "$port" --http-enabled=false --server-stop-with-stdin --database-uri "$DATABASE" \
    --metrics-enabled --metrics-port "$metrics" \
    --distributed-enabled --distributed-port "$peers" --distributed-address "static://$1" <input >node.log 2>&1 &
  node=$!
  exec 3>input
  until ringward health --address "127.0.0.1:$port"; do kill -0 "$node"; sleep 1; done
}
stop() { exec 3>&-; wait "$node"; }
ringward context set leased --address "127.0.0.1:$port"
ringward context use leased

# An unreachable node keeps the lease off.
start "127.0.0.1:$peers,127.0.0.1:$gone"
until prints ":$gone" ringward cluster members --address "127.0.0.1:$peers"; do kill -0 "$node"; sleep 1; done
exits 2 ringward lease set 50ms
ringward cluster drain --force "127.0.0.1:$gone" --address "127.0.0.1:$peers"
stop

start "127.0.0.1:$peers"
exits 2 ringward lease set 2s
ringward lease set 50ms
shows 'lease_ms=50, wait_ms=50, unfinished=False'
prints '"read_lease"' ringward cluster status --address "127.0.0.1:$peers" --output json

echo 'entity user {} entity doc { relation viewer @user }' | ringward schema write -
ringward data write doc:1#viewer@user:ann
ringward check doc:1#viewer@user:ann
ringward data delete doc:1#viewer@user:ann
exits 1 ringward check doc:1#viewer@user:ann
python -c "from urllib.request import urlopen; print(urlopen('http://127.0.0.1:$metrics/metrics').read().decode())" >metrics.txt
for series in 'seconds 0.05' write_wait_seconds calls_total waits_total; do grep "^ringward_read_lease_$series" metrics.txt; done
stop

shows lease_ms=50 --database-uri "$DATABASE"
RINGWARD_DATABASE_URI=$DATABASE ringward lease set 0 --database-engine postgres
shows 'lease_ms=0, wait_ms=0' --database-uri "$DATABASE"
