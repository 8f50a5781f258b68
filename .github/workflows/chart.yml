# How actions are pinned: see test.yml.
name: chart
on:
  push:
    branches: [main]
  pull_request:
    paths: ["helm/**", "tests/helm/**", "tests/kubernetes/**", ".ci/install-kubernetes", "tests/observability/**", "src/ringward/config/settings_table.py", ".github/workflows/chart.yml"]
  workflow_call:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0} # tests upgrade from the latest release
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: ./.github/actions/setup-rust
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", cache: false}
      - run: make setup
      - run: PATH="$PATH:$CONDA/bin" .ci/install-kubernetes
      - run: .ci/install-extended
      - run: .venv/bin/python -m pytest tests/helm tests/kubernetes
