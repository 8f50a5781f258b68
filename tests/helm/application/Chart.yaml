apiVersion: v2
name: application
description: An application with a node beside it, as README.md of the chart shows it
version: 0.0.0
dependencies:
  - name: ringward
    version: ">=0.2.0"
    repository: file://../../../helm/ringward
