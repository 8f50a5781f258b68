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
      - uses: docker/setup-buildx-action@e468171a9de216ec08956ac3ada2f0791b6bd435 # v3.11.1
      - name: Build for this machine
        uses: docker/build-push-action@263435318d21b8e681c14492fe198d362a7d2c83 # v6.18.0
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
