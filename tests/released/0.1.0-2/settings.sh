# Permify's settings are accepted, also those without an effect.
ringward config --account-id a --distributed-load 1.25 --distributed-partition-count 271 --distributed-picker-width 1 \
  --distributed-replication-factor 20 --http-grpc-target-host 127.0.0.1 --service-circuit-breaker \
  --service-permission-bulk-limit 100 --service-schema-cache-max-cost 10MiB
