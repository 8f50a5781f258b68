apiVersion: v2
name: ringward
description: A distributed authorization check service that speaks Permify's wire contract, over several availability zones
type: application
version: 0.10.0
appVersion: "0.10.0"
# Pod preStop sleep is on from 1.30 on, sidecar containers from 1.29.
kubeVersion: ">=1.30.0-0"
keywords: [authorization, zanzibar, permissions, permify]
annotations:
  artifacthub.io/license: Apache-2.0
