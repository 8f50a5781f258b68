# Tests, builds and publishes a tag vX.Y.Z. How actions are pinned: see test.yml.
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: deploy/release check "$GITHUB_REF_NAME"
      - run: deploy/release notes "$GITHUB_REF_NAME" "$URL" >notes.md
        env: {URL: "${{ github.event.repository.html_url }}"}
      - uses: actions/upload-artifact@v7
        with: {name: notes, path: notes.md}
  test:
    needs: version
    uses: ./.github/workflows/test.yml
  test-all:
    needs: version
    uses: ./.github/workflows/extended.yml
  image:
    needs: version
    uses: ./.github/workflows/image.yml
  chart:
    needs: version
    uses: ./.github/workflows/chart.yml
  wheels:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: ./.github/actions/setup-rust
      - run: deploy/release wheel dist
      - uses: actions/upload-artifact@v7
        with: {name: "dist-${{ matrix.runner }}", path: dist}
  packages:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: azure/setup-helm@9bc31f4ebc9c6b171d7bfbaa5d006ae7abdb4310 # v5.0.1
      - run: deploy/release packages dist
      - name: Pack the Go client under the module path in the repository's variable GO_MODULE
        if: vars.GO_MODULE != ''
        env: {MODULE: "${{ vars.GO_MODULE }}"}
        run: |
          deploy/release go-module "$MODULE" build/go
          tar -czf "dist/ringward-go-${GITHUB_REF_NAME#v}.tar.gz" -C build/go module proxy
      - run: helm/package "ghcr.io/${GITHUB_REPOSITORY,,}" "${GITHUB_REF_NAME#v}" dist
      - uses: actions/upload-artifact@v7
        with: {name: dist-packages, path: dist}
  publish-image:
    needs: [test, test-all, image, chart, wheels, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
      packages: write
      id-token: write # signs as this workflow, without a key
      attestations: write
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: docker/setup-qemu-action@96fe6ef7f33517b61c61be40b68a1882f3264fb8 # v4.2.0
      - uses: docker/setup-buildx-action@37fe631027851001ddb9b187196cc803df7f5f0e # v4.3.0
      - uses: docker/login-action@4907a6ddec9925e35a0a9e82d7399ccc52663121 # v4.1.0
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - id: image # a repository's name may have capitals, an image's may not
        run: echo "name=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"
      - id: about
        uses: docker/metadata-action@dc802804100637a589fabce1cb79ff13a1411302 # v6.2.0
        with:
          images: ${{ steps.image.outputs.name }}
          tags: |
            type=semver,pattern={{version}}
            type=semver,pattern={{major}}.{{minor}}
      - id: push
        uses: docker/build-push-action@53b7df96c91f9c12dcc8a07bcb9ccacbed38856a # v7.3.0
        with:
          context: .
          file: deploy/Dockerfile
          platforms: linux/amd64,linux/arm64
          push: true
          tags: ${{ steps.about.outputs.tags }}
          labels: ${{ steps.about.outputs.labels }}
          build-args: |
            VERSION=${{ steps.about.outputs.version }}
            REVISION=${{ github.sha }}
          sbom: true
          provenance: mode=max
      - uses: actions/attest-build-provenance@v3
        # Only GitHub Enterprise Cloud stores attestations of private repositories. The image has its own provenance too.
        continue-on-error: ${{ github.event.repository.private }}
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
      - uses: sigstore/cosign-installer@7e8b541eb2e61bf99390e1afd4be13a184e9ebc5 # v3.10.1
      - name: Sign what was pushed
        env:
          IMAGE: ${{ steps.image.outputs.name }}@${{ steps.push.outputs.digest }}
        run: cosign sign --yes "$IMAGE"
  publish-chart:
    needs: publish-image # the chart names it
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with: {name: dist-packages}
      - uses: azure/setup-helm@9bc31f4ebc9c6b171d7bfbaa5d006ae7abdb4310 # v5.0.1
      - name: Push the chart
        env:
          TOKEN: ${{ secrets.GITHUB_TOKEN }}
          OWNER: ${{ github.repository_owner }}
        run: |
          helm registry login ghcr.io --username "$OWNER" --password-stdin <<<"$TOKEN"
          helm push "ringward-${GITHUB_REF_NAME#v}.tgz" "oci://ghcr.io/${OWNER,,}/charts"
  publish-release:
    needs: publish-chart
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with: {name: notes}
      - uses: actions/download-artifact@v8
        with: {pattern: dist-*, merge-multiple: true, path: dist}
      - name: Create the release with its files
        working-directory: dist
        env:
          GH_TOKEN: ${{ secrets.GITHUB_TOKEN }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum ringward* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --title "Ringward ${GITHUB_REF_NAME#v}" --notes-file ../notes.md
