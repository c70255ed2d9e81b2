# Builds and tests the packages for a tag such as v1.2.3, and attaches them to a draft release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The packages need a glibc at least as new as this one, and the image gets this release of Debian.
    container: rust:1.95-bookworm
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          id=$(cargo pkgid --package cairn)
          if [ "v${id##*[#@]}" != "$GITHUB_REF_NAME" ]; then
            echo "The tag is $GITHUB_REF_NAME, but the version is ${id##*[#@]}." >&2
            exit 1
          fi
      - run: make package
        env:
          CAIRN_BUILD_CACHE: /var/cache/cairn
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.runner }}
          path: /var/cache/cairn/target/package/
          if-no-files-found: error

  test:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: packages-${{ matrix.runner }}
          path: packages
      - run: sudo scripts/package-check packages
      - name: Start three nodes of the image with Compose
        run: |
          docker load --input packages/cairn-*-image.tar
          docker tag "cairn:${GITHUB_REF_NAME#v}" cairn
          cd deploy/docker
          docker compose up --no-build --wait cairn1 cairn2 cairn3
          docker compose exec -T cairn1 cairn sql -c 'CREATE TABLE visit AS SELECT 1 AS n'
          docker compose exec -T cairn3 cairn sql -c 'TABLE visit'

  draft:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          path: packages
          merge-multiple: true
      - name: Pack the Helm chart
        run: |
          helm lint --strict deploy/helm --set image=cairn
          helm package deploy/helm --version "${GITHUB_REF_NAME#v}" --app-version "${GITHUB_REF_NAME#v}" --destination packages
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd packages && sha256sum cairn* >SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file CHANGELOG.md packages/*
