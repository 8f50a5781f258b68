# One node with its data on a volume: to try it out, and where a minute without answers now and then is fine.
# Also choose how callers authenticate (README.md, "Authentication").
replicas: 1
size: small
cluster: {enabled: false}
zone: {from: none}
database: {engine: sqlite}
disruptionBudget: {enabled: false}
service: {headless: false}
