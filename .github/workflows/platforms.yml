# Packs the release tarball once, and tests it on each real system. docs/platforms.md lists what has been run.
name: platforms
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  pack:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - uses: mlugg/setup-zig@v2
        with:
          version: 0.15.2
      - run: npm run prebuilds
      - run: npm pack
      - run: mv orbitkv-*.tgz orbitkv.tgz
      - uses: actions/upload-artifact@v4
        with:
          name: tarball
          path: orbitkv.tgz
  test:
    needs: pack
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel, windows-2025]
        node: [22, 24]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
      - uses: actions/download-artifact@v4
        with:
          name: tarball
      - run: node tools/setup.mjs --no-dist
      - run: node --conditions=orbit-source tests/platforms/run.ts native --tarball orbitkv.tgz
  test-musl:
    needs: pack
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: tarball
      # JavaScript actions do not run in an Alpine container on arm64, so only the tests run in one.
      - run: docker run --rm --volume "$PWD:/orbitkv" --workdir /orbitkv node:24-alpine npm run test:platforms -- native --tarball orbitkv.tgz
