# Load tests with their exit codes and report, the speed of imports, and the forms of times.
echo 'entity user {} entity doc { relation viewer @user }' | ringward schema write -
echo doc:1#viewer@user:ann >urgent.txt
echo doc:1#viewer@user:ben >slow.txt
ringward import urgent.txt --full-speed
ringward import slow.txt --rate 1500
cat urgent.txt slow.txt >questions.txt
ringward check - <questions.txt
test -z "$(ringward check - </dev/null || echo failed)"

ringward data write doc:2#viewer@user:ann --until '2099-12-01 10:00:07+01:00'
prints 2099-12-01T09:00:07 ringward data read doc:2 --as-of "$(date -u '+%F %T.%6N UTC')"
prints doc:2 ringward history --since '1 Dec 2020 09:00 UTC' --until '2099-12-01 09:00:07 +0000 UTC'
exits 2 ringward history --since '2020-12-01 17.45'

# Too few calls for a p99 give no verdict, whatever the speed of the machine.
exits 2 ringward bench checks questions.txt --rate 50 --duration 1 --warm-up 0 --p99 30ms
# On a busy machine the generator may fall behind, which gives no verdict either.
code=0
ringward bench checks questions.txt --node "$GRPC" --rate 100 --duration 0.5 --warm-up 0 --p50 60s --timeout 120s -o report || code=$?
test -s report/report.html -a -s report/report.md
python - "$code" <<'END'
import json, sys
[test] = json.load(open("report/results.json"))["load_tests"]
assert (sys.argv[1], test["verdict"]) in (("0", "met"), ("2", "no verdict")), test
assert test["summary"] and test["highest_rate_per_s"] is None
[trial] = test["trials"]
assert trial["rate_per_s"] == 100
assert trial["calls"] >= trial["sent"] == trial["answered"] == trial["allowed"]
assert {"verdict", "targets", "latency_ms", "repeats", "failures"} <= trial.keys()
END
