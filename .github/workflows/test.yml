# GitHub's own actions are pinned by their major version, all others by commit, with the version beside it: a tag can be
# moved to other code. Dependabot and Renovate keep such pins current.
name: test
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: ./.github/actions/setup-rust
      - run: make check
      - run: make check-docs
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0} # tests open the data of earlier releases
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: ./.github/actions/setup-rust
      - run: make test
  slow:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", cache: false}
      - uses: ./.github/actions/setup-rust
      - uses: actions/setup-node@v6
        with: {node-version: "26", package-manager-cache: false}
      - run: make check-clients
      - run: make test SLOW=1 ARGS="-m slow"
  vscode:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-node@v6
        with: {node-version: "26", package-manager-cache: false}
      - run: make vscode
      - uses: actions/upload-artifact@v7
        with: {name: vscode-extension, path: editors/vscode/build/ringward.vsix, if-no-files-found: error}
  without-cel: # cel-expr-python has no wheel for 3.15
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version: "3.15"}
      - uses: ./.github/actions/setup-rust
      - run: make run RUN_ONCE=1 PYTHON=python3.15
      - run: RINGWARD_NATIVE=0 python3.15 -m pip install .
      - run: ringward quickstart --once
      - run: ringward validate examples/drive.yaml 2>&1 | grep cel-expr-python
  schemas:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: ./.github/actions/validate
        with: {files: "examples/*.yaml"}
