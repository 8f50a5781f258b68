# Three nodes on GKE that reach Cloud SQL through its Auth Proxy, which runs beside each node and the migration Job.
#
# 1. Replace PROJECT, REGION and INSTANCE below, and REGISTRY with Google's container registry or your mirror of it.
# 2. Give the Google service account roles/cloudsql.client. On that account, give roles/iam.workloadIdentityUser to the
#    chart's service account: serviceAccount:PROJECT.svc.id.goog[NAMESPACE/ringward] for a release named ringward.
# 3. Create the two database users (README.md, "Migrations") with passwords, and the Secret. The proxy encrypts.
#
#   kubectl create secret generic ringward --from-literal=cluster-key="$(openssl rand -hex 32)" \
#     --from-literal=uri='postgres://ringward_app:PASSWORD@127.0.0.1:5432/ringward?sslmode=disable' \
#     --from-literal=owner-uri='postgres://ringward_owner:PASSWORD@127.0.0.1:5432/ringward?sslmode=disable'
#
# 4. Choose how callers authenticate (README.md, "Authentication").
replicas: 3

serviceAccount:
  annotations: {iam.gke.io/gcp-service-account: ringward@PROJECT.iam.gserviceaccount.com}

extraSidecars:
  - name: cloud-sql-proxy
    image: REGISTRY/cloud-sql-connectors/cloud-sql-proxy:2.25.3
    args:
      - --port=5432
      - --private-ip # remove this for an instance that has only a public address
      - --health-check
      - --http-address=0.0.0.0 # for the probes; port 5432 stays on 127.0.0.1
      - --http-port=9801
      - --exit-zero-on-sigterm
      - --structured-logs
      - PROJECT:REGION:INSTANCE
    ports: [{name: proxy-health, containerPort: 9801}]
    # No readiness probe: the node decides whether it can answer without the database.
    startupProbe:
      httpGet: {path: /startup, port: proxy-health}
      periodSeconds: 1
      failureThreshold: 60
    livenessProbe:
      httpGet: {path: /liveness, port: proxy-health}
      timeoutSeconds: 5
    resources:
      requests: {cpu: 100m, memory: 128Mi}
      limits: {memory: 256Mi}

database:
  uriSecret: {name: ringward}

migrations:
  by: job
  uriSecret: {name: ringward, key: owner-uri}

cluster:
  keySecret: {name: ringward}

networkPolicy:
  egress:
    # What the proxy needs if you set `restricted: true`. Until then, Helm's notes say that the rules have no effect.
    rules:
      - ports: [{port: 3307}, {port: 443}] # the instance, and Google's APIs
      - to: [{ipBlock: {cidr: 169.254.169.254/32}}] # Workload Identity with Dataplane V2
        ports: [{port: 80}]
      - to: [{ipBlock: {cidr: 169.254.169.252/32}}] # and without it
        ports: [{port: 988}]
