# How actions are pinned: see test.yml.
name: image
on:
  push:
    branches: [main]
  pull_request:
    paths: ["deploy/**", "native/**", "requirements.txt", "pyproject.toml", ".dockerignore", ".github/workflows/image.yml"]
  workflow_call:
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: docker/setup-buildx-action@37fe631027851001ddb9b187196cc803df7f5f0e # v4.3.0
      - name: Build for this machine
        uses: docker/build-push-action@53b7df96c91f9c12dcc8a07bcb9ccacbed38856a # v7.3.0
        with:
          context: .
          file: deploy/Dockerfile
          load: true
          tags: ringward:local
          build-args: |
            VERSION=${{ github.ref_name }}
            REVISION=${{ github.sha }}
          cache-from: type=gha
          cache-to: type=gha,mode=max
      - name: Run the compose file with it until all is healthy
        run: |
          sed 's/^\([A-Z_]*\)=$/\1=for-this-run-only-and-nothing-else/' deploy/env.example >deploy/.env
          docker compose -f deploy/compose.yaml up --no-build --wait --wait-timeout 300
          docker compose -f deploy/compose.yaml exec -T node-1 ringward health --output json
          docker compose -f deploy/compose.yaml down --volumes
