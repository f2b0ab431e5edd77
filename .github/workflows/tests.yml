# Types, lint and every test for each change, and the long suites each night. The tests' servers come from Debian 12.
name: tests
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  types-and-lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - run: node tools/setup.mjs --no-dist
      - run: npm run types
      - run: npm run lint
  shard:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    uses: ./.github/workflows/on-debian.yml
    with:
      command: npm test -- --shard=${{ matrix.shard }}/4
      minutes: 30
  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        suite: [all, upgrade, kills, backends, nodes, restore, alerts, programs, install, git-install, next]
    uses: ./.github/workflows/on-debian.yml
    with:
      command: node tools/setup.mjs --test && npm run test:${{ matrix.suite }}
      minutes: 300
  nightly-fleet:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        flags: ['', --upgrade]
    uses: ./.github/workflows/on-debian.yml
    with:
      command: node tools/setup.mjs --test && npm run test:fleet -- 24 --stagger 700 ${{ matrix.flags }}
      minutes: 60
  nightly-seeds:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        run:
          - simulation -- --seeds 5000
          - simulation -- --seeds 2000 --transactions
          - simulation -- --seeds 2000 --redis
          - simulation -- --seeds 1000 --sickness
          - life -- --seeds 1500
    uses: ./.github/workflows/on-debian.yml
    with:
      command: TEST_SEEDS=new npm run test:${{ matrix.run }} --keep-going
      minutes: 300
  # It needs the runner's Docker engine, so it runs outside a container.
  nightly-deploy:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ${{ vars.DEPLOY_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: npm run test:deploy
  # It makes a cgroup, so it runs as root and outside a container.
  nightly-soak:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: sudo env "PATH=$PATH" npm run test:soak
