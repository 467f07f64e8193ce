# Builds a release and attaches its files to a draft. It pushes no image: see docs/develop/release.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/tests.yaml
    with:
      suite: gate

  build:
    needs: tests
    strategy:
      matrix:
        include:  # the files that do not depend on the architecture are taken from the first
          - {architecture: amd64, runner: ubuntu-24.04, files: "*"}
          - {architecture: arm64, runner: ubuntu-24.04-arm, files: "*-arm64.*"}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: |
          if ! grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" pyproject.toml; then
            echo "::error::The tag $GITHUB_REF_NAME does not match the version in pyproject.toml"
            exit 1
          fi
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: |
          make release REGISTRY="$REGISTRY" PLATFORM=linux/${{ matrix.architecture }}
          mv dist/borealis-* files
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          BOREALIS_NATIVE: "off"  # the images compile their own libraries
      - uses: actions/upload-artifact@v6
        with:
          name: release-${{ matrix.architecture }}
          path: files/${{ matrix.files }}
          if-no-files-found: error
          compression-level: 0

  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          pattern: release-*
          merge-multiple: true
          path: files
      - name: Create the draft
        run: |
          (cd files && sha256sum -- *-arm64.* >> SHA256SUMS)
          version="${GITHUB_REF_NAME#v}"
          awk -v title="## $version" '/^## / { inside = ($0 == title); next } inside' CHANGELOG.md > notes.txt
          gh release create "$GITHUB_REF_NAME" files/* \
            --draft --verify-tag --title "Borealis $version" --notes-file notes.txt
        env:
          GH_TOKEN: ${{ github.token }}
