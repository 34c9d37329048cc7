# Builds the wheels, the image and the Helm chart of a tag, and attaches them to its release. It uploads nothing to a registry.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:
    inputs:
      tag:
        description: An existing tag, like v0.5.0
        type: string
        required: true

permissions:
  contents: read

# Two runs for one tag must not mix their files.
concurrency:
  group: release-${{ inputs.tag || github.ref_name }}

env:
  TAG: ${{ inputs.tag || github.ref_name }}

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: wheels, command: wheel, files: target/wheels }
          - { name: image, command: image --save target/meson-image.tar, files: target/meson-image.tar }
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          ref: refs/tags/${{ env.TAG }}
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@1.100.1
      - uses: actions/setup-node@v6
        with:
          node-version-file: web/package.json
      # The xtask of the tag compares GITHUB_REF with its version. After a start by hand, this variable names the ref
      # of the workflow file, and `env` cannot overwrite it. So the shell sets it for the command.
      - run: GITHUB_REF="refs/tags/$TAG" cargo xtask ${{ matrix.command }}
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.name }}
          path: ${{ matrix.files }}
          if-no-files-found: error
          overwrite: true

  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          ref: refs/tags/${{ env.TAG }}
          persist-credentials: false
      - name: Package the chart
        run: |
          helm package cluster-config/kubernetes/chart --destination target/chart
          if [ ! -f "target/chart/meson-${TAG#v}.tgz" ]; then
            echo "cannot build the tag $TAG: Chart.yaml has another version; correct the tag or the version" >&2
            exit 1
          fi
      - uses: actions/upload-artifact@v6
        with:
          name: chart
          path: target/chart
          if-no-files-found: error
          overwrite: true

  # Only this job may write. It runs no code of the tag or of its dependencies.
  attach:
    needs: [build, chart]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: files
          merge-multiple: true
      - name: Compute the checksums
        working-directory: files
        run: sha256sum -- *.whl *.tar *.tgz > SHA256SUMS
      - name: Attach the files to the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          if gh release view "$TAG" --json url; then
            gh release upload "$TAG" files/* --clobber
          else
            gh release create "$TAG" files/* --verify-tag --title "Meson ${TAG#v}" \
              --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$TAG/CHANGELOG.md)."
          fi
