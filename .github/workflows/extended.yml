# Runs every test, including those that `make test` leaves out: each night with a new seed, and before a release.
name: extended
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of a run to repeat; empty takes a new one
  workflow_call:
permissions:
  contents: read
jobs:
  test-all:
    runs-on: ubuntu-24.04
    timeout-minutes: 240 # the nightly run has more examples than `make test-all`, and may begin with empty caches
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0} # tests open the data of earlier releases
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: ./.github/actions/setup-rust
      - uses: actions/setup-node@v6
        with: {node-version: "26", package-manager-cache: false}
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", cache: false}
      - uses: actions/setup-java@v5
        with: {distribution: temurin, java-version: "25"}
      - uses: actions/cache@v5
        with:
          path: ~/.cache/ringward
          key: servers-${{ hashFiles('.ci/install-*', 'tests/servers/**') }}
      - name: Install micromamba
        run: |
          "$CONDA/bin/conda" create --quiet --yes --prefix "$RUNNER_TEMP/mamba" --override-channels --channel conda-forge micromamba
          mkdir -p ~/.local/bin && ln -s "$RUNNER_TEMP/mamba/bin/micromamba" ~/.local/bin/
      - if: github.event_name == 'push' # a release
        run: make test-all
      - if: github.event_name != 'push'
        env: {SEED: "${{ inputs.seed }}"}
        run: |
          seed="${SEED:-$((GITHUB_RUN_ID % 1000000000))}"
          [[ "$seed" =~ ^[0-9]+$ ]] || { echo "the seed must be a number" >&2; exit 1; }
          echo "To repeat this run: make test-all ARGS='--examples 1 --seed $seed'" | tee -a "$GITHUB_STEP_SUMMARY"
          make test-all ARGS="--examples 1 --seed $seed"
