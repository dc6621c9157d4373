# Builds the packages of a version tag, and attaches them and their checksums to the tag's release.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions: {}

env:
  TAG: ${{ github.ref_name }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the version counts the commits
          persist-credentials: false
      # go.mod names the oldest patch that works, and go-version-file would install exactly that patch, without later security fixes.
      - name: Select the newest patch of the Go version in go.mod
        id: go
        run: sed -n 's/^go /version=~/p' go.mod >> "$GITHUB_OUTPUT"
      - uses: actions/setup-go@4a3601121dd01d1626a1e23e37211e3254c1c06c # v6.4.0
        with:
          go-version: ${{ steps.go.outputs.version }}
          check-latest: true # otherwise an older patch in the runner's image would satisfy the range
          cache: false # a release must not depend on what another run has stored
      # The packages keep the version of every other build of this commit. With the bare tag, they would sort before earlier builds.
      - name: Check that the tag is the version of the code
        run: |
          version=$(cmd/nodelet/packaging/version.sh)
          if [ "${version%%+*}" != "$TAG" ]; then
            echo "The tag is $TAG, but the code is $version: set release in cmd/nodelet/version.go" >&2
            exit 1
          fi
      - name: Build the packages and their checksums
        run: |
          make packages
          cd bin/packages
          sha256sum nodelet* > SHA256SUMS
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: packages
          path: bin/packages
          if-no-files-found: error

  # Only this job may write, and it runs no code of the repository or of its dependencies.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: packages
      - name: Attach them to the release
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum --check SHA256SUMS
          if gh release view "$TAG" > /dev/null; then
            gh release upload "$TAG" --clobber nodelet* SHA256SUMS
          else
            gh release create "$TAG" --verify-tag --title "nodelet $TAG" --notes "CHANGELOG.md lists the changes." nodelet* SHA256SUMS
          fi
