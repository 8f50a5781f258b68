# The choices that every installation must make. The tests give this file first, so any other value overrides it.
authn: {method: none}
cluster:
  keySecret: {name: ringward}
