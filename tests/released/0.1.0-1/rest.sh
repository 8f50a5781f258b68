# The REST calls of the README, their errors, and the metrics that count them.
post() { curl -sS "$REST/v1/tenants/t1/$1" -d "$2" -w ' status %{http_code}'; }
doc='"entity": {"type": "doc", "id": "1"}'
ann='"subject": {"type": "user", "id": "ann"}'
deep='"metadata": {"depth": 20}'
view='"permission": "view"'

prints 'ERROR_CODE_SCHEMA_NOT_FOUND.* status 404' post permissions/check "{$deep, $doc, $view, $ann}"
prints schema_version post schemas/write '{"schema": "entity user {}\nentity doc {\n relation owner @user\n permission view = owner\n}"}'
prints CHECK_RESULT_DENIED post permissions/check "{$deep, $doc, $view, $ann}"
prints snap_token post data/write "{\"metadata\": {}, \"tuples\": [{$doc, \"relation\": \"owner\", $ann}]}"
prints CHECK_RESULT_ALLOWED post permissions/check "{$deep, $doc, $view, $ann}"
prints '"view": ?"CHECK_RESULT_ALLOWED"' post permissions/subject-permission "{$deep, $doc, $ann}"
prints '"entity_ids": ?\["1"\]' post permissions/lookup-entity "{$deep, \"entity_type\": \"doc\", $view, $ann}"
prints '"relation": ?"owner"' post data/relationships/read '{"metadata": {}, "filter": {"entity": {"type": "doc"}}}'
prints 'ERROR_CODE_SCHEMA_NOT_FOUND.*fly.* status 404' post permissions/check "{$deep, $doc, \"permission\": \"fly\", $ann}"
prints 'status 400' post permissions/check '{'

for url in "$REST"/{readyz,docs,openapi.json} "$METRICS"/{livez,readyz,healthz}; do curl -fsS -o page "$url"; done
curl -fsS -o metrics "$METRICS/metrics"
grep '^ringward_requests_total' metrics | grep 'transport="http"' | grep 'rpc="base.v1.Permission/Check"' | grep 'code="OK"'
grep -q '^ringward_request_duration_seconds_bucket' metrics
grep -q '^ringward_requests_in_progress' metrics
