# Keeps the database from growing for ever: garbage collection removes deleted and replaced data after 30 days. Give
# this file after the one that names your database:
#
#   helm install ringward helm/ringward -f helm/ringward/values/three-az.yaml -f helm/ringward/values/retention.yaml
#
# What you give up is the past beyond those 30 days. Only a backup brings it back.
#
#   - Explain and `ringward decisions show` cannot read an older moment, and a replay uses the current data instead.
#   - A check or lookup with --at and an older snap token is answered from the current data.
#   - A read or a Watch with an older token is refused.
#
# Current data stays. So does the history of who changed what, which has its own limit, database.history.retention.
#
# In an existing installation, the first rows are removed 30 days after you add this file. All that was deleted before
# you added it goes then, however old it is. Read README.md, "Production", first.
config:
  database:
    garbage_collection: {enabled: true, window: 720h}
