name: Set up Rust
description: Makes the Rust version that native/Cargo.toml requires the default, with clippy and rustfmt.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        version="$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' native/Cargo.toml)"
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt --no-self-update
        rustup default "$version"
