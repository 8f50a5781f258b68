# A node that loads tenants at its start, the writes that `shadow` reports, and options of imports, undos and load tests.
read -r port metrics peers proxy _ <<<"$PORTS"
mkfifo input
start() {
  ringward serve --server-host 127.0.0.1 --grpc-port "$port" --http-enabled=false --server-stop-with-stdin --database-uri "$DATABASE" \
    --metrics-enabled --metrics-port "$metrics" "$@" <input >node.log 2>&1 &
  node=$!
  exec 3>input
  until ringward health --address "127.0.0.1:$port"; do kill -0 "$node"; sleep 1; done
}
stop() { exec 3>&-; wait "$node"; }
metrics() { python -c "from urllib.request import urlopen; print(urlopen('http://127.0.0.1:$metrics/metrics').read().decode())"; }
echo 'entity user {} entity doc { relation viewer @user }' >schema.perm
echo doc:1#viewer@user:ann >rows.txt

start
for tenant in shop-1 shop-2 other; do
  ringward schema write schema.perm --address "127.0.0.1:$port" --tenant "$tenant"
  ringward import rows.txt --keep-deletions --address "127.0.0.1:$port" --tenant "$tenant"
done
exits 2 ringward import rows.txt --keep-deletions --from-start
stop

start --service-preload 'shop-*' --distributed-enabled --distributed-port "$peers" --distributed-address "static://127.0.0.1:$peers"
until prints '^ringward_index_relationships 2' metrics; do kill -0 "$node"; sleep 1; done
ringward check doc:1#viewer@user:ann --address "127.0.0.1:$port" --tenant shop-1
prints '^ringward_routing_decisions_total\{.*to="here"' metrics
prints '^ringward_warm_up_answers_total\{direction="taken"\} 0' metrics

# A snap token of another database is refused with its cause.
ringward schema write schema.perm
token=$(ringward data token --address "127.0.0.1:$port" --tenant other)
python - "$token" <<'END'
import json, os, sys
from urllib.error import HTTPError
from urllib.request import urlopen
body = {"metadata": {"snap_token": sys.argv[1]}, "filter": {"entity": {"type": "doc"}}}
try:
    urlopen(f"{os.environ['REST']}/v1/tenants/t1/data/relationships/read", json.dumps(body).encode())
except HTTPError as error:
    sys.exit(json.load(error)["details"][0]["metadata"]["code"] != "TOKEN_FOREIGN")
sys.exit("the token was accepted")
END

# Too few calls for a p99 give no verdict, but a report.
exits 2 ringward bench checks rows.txt --node "ipv4:$GRPC" --rate 50 --duration 1 --warm-up 0 --p99 30ms --timeout 120s -o report
python -c "import json; assert json.load(open('report/results.json'))['load_tests'][0]['trials'][0]['answered']"

# The primary stands in for Permify, which accepts a write with an unknown field.
python - "$proxy" "127.0.0.1:$port" <<'END'
import json, os, signal, subprocess, sys, threading, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import URLError
from urllib.request import urlopen

class Accepting(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(200)
        self.send_header("content-length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

primary = ThreadingHTTPServer(("127.0.0.1", 0), Accepting)
threading.Thread(target=primary.serve_forever, daemon=True).start()
http_port, second = sys.argv[1:]
command = f"""ringward shadow --primary {os.environ['GRPC']} --primary-http 127.0.0.1:{primary.server_port} --address {second}
    --host 127.0.0.1 --grpc-port 0 --http-port {http_port} --every 1s --output json"""
with subprocess.Popen(command.split(), stdout=subprocess.PIPE, text=True) as shadow:
    try:
        while True:
            try:
                urlopen(f"http://127.0.0.1:{http_port}/v1/tenants/t1/data/write", b'{"metadata": {}, "note": "unknown"}')
                break
            except URLError:
                assert shadow.poll() is None
                time.sleep(0.1)
        summaries = (json.loads(line).get("summary") for line in shadow.stdout)
        assert any(summary and summary["writes"]["refused"] for summary in summaries)
    finally:
        shadow.send_signal(signal.SIGTERM)
        shadow.communicate()
END
stop

# An undo that may miss a ban needs an option.
echo 'entity user {} entity doc { relation viewer @user:*  relation blocked @user  permission view = viewer not blocked }' | ringward schema write -
ringward data write 'doc:1#viewer@user:*' doc:1#blocked@user:ann
ringward data delete doc:1 --yes 2>undo.txt
job=$(grep -Eo 'cli-[0-9a-f]+' undo.txt)
ringward erase user:ann --yes
exits 2 ringward undo --request-id "$job" --yes
ringward undo --request-id "$job" --yes --allow-missing-bans
ringward check doc:1#view@user:ben
