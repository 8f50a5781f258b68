# How actions are pinned: see test.yml.
name: chart
on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
    paths: ["helm/**", "tests/helm/**", "tests/kubernetes/**", ".ci/install-kubernetes", "tests/observability/**", "src/ringward/config/settings_table.py", ".github/workflows/chart.yml"]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0} # tests upgrade from an earlier release
      - uses: actions/setup-python@v6
        with: {python-version: "3.11"}
      - uses: actions/setup-go@v6
        with: {go-version: stable, cache: false}
      - run: make setup
      - run: PATH="$PATH:$CONDA/bin" .ci/install-kubernetes
      - run: .ci/install-servers postgresql serf iproute2 tini
      - run: .venv/bin/python -m pytest tests/helm tests/kubernetes
  publish:
    if: startsWith(github.ref, 'refs/tags/v')
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 120 # it waits for the image
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: azure/setup-helm@1a275c3b69536ee54be43f2070a358922e12c8d4 # v4.3.1
      - name: Publish the chart once image.yml has published its image
        env:
          TOKEN: ${{ secrets.GITHUB_TOKEN }}
          TAG: ${{ github.ref_name }}
          OWNER: ${{ github.repository_owner }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          docker login ghcr.io --username "$OWNER" --password-stdin <<<"$TOKEN"
          until docker manifest inspect "$image:${TAG#v}" >/dev/null; do sleep 60; done
          helm/package "$image" "${TAG#v}" dist
          helm registry login ghcr.io --username "$OWNER" --password-stdin <<<"$TOKEN"
          helm push "dist/ringward-${TAG#v}.tgz" "oci://ghcr.io/${OWNER,,}/charts"
