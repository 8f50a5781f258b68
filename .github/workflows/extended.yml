# Runs every test each night, including those that `make test` leaves out.
name: extended
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test-all:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.13"]
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0} # tests run earlier releases
      - uses: actions/setup-python@v6
        with: {python-version: "${{ matrix.python }}"}
      - uses: actions/setup-go@v6
        with: {go-version: stable, cache: false}
      - uses: actions/setup-java@v5
        with: {distribution: temurin, java-version: "17"}
      - uses: actions/cache@v4
        with:
          path: ~/.cache/ringward
          key: servers-${{ hashFiles('.ci/install-*', 'tests/servers/**') }}
      - name: Install micromamba
        run: |
          "$CONDA/bin/conda" create --quiet --yes --prefix "$RUNNER_TEMP/mamba" --override-channels --channel conda-forge micromamba
          mkdir -p ~/.local/bin && ln -s "$RUNNER_TEMP/mamba/bin/micromamba" ~/.local/bin/
      - run: make test-all ARGS="--examples 1"
