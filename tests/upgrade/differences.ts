/** The accepted differences from the releases. A new baseline starts with empty lists. */

type Reasons = Readonly<Record<string, string>>

const zeroAmount = 'ClickHouse 18.16 stored an amount of over 20 digits as 0. The archive now refuses it.'
const noPriority =
  'An open order did not show its time priority, so matchers guessed it wrongly. It has one more field.'
const largerBundle = 'No result changes: the actor client is up to 3.2 KB larger, and the plain client 800 bytes.'
const slightlyLargerBundle = 'No result changes: the client is less than 700 bytes over the limit of the release.'

const mergeRunsAtOnce = '`merge` ran its function after it had returned, so that it need not block on a cold record.'

const since030: Reasons = {
  "tests/orders/clickhouse.test.ts: Debian's ClickHouse": zeroAmount,
  'tests/orders/clickhouse.test.ts: a table of version 1 stays readable and takes wide values, but does not sync':
    zeroAmount,
  'tests/orders/clickhouse.test.ts: a user who may not create tables is told what an administrator must run':
    zeroAmount,
  'tests/orders/clickhouse.test.ts: a replica that is behind is no mismatch': zeroAmount,
  'tests/orders/format.test.ts: version 1 opens whole': noPriority,
  'tests/orders/serve.test.ts: a sharded server over HTTP and gRPC': noPriority,
  'tests/orders/serve.test.ts: gRPC': noPriority,
  'tests/orders/serve.test.ts: the archive runs by itself, and depth reads the running server': noPriority,
  'tests/actors/format.test.ts: a state has the bytes that the format page shows, and a newer format is refused':
    'No result changes: the test took 3 for an unknown format, and actors-v3 now exists.',
  'tests/http/access.test.ts: a rate limit binds every interface':
    'A rate limit locked out an administrator, whose `connect()` failed. The limit still delays the calls that follow.',
  'tests/http/browser.test.ts: with all codecs, the bundle has under 23500 bytes compressed': largerBundle,
  'tests/http/browser.test.ts: with actors, the bundle has under 25000 bytes compressed': largerBundle,
  'tests/http/browser.test.ts: with everything, the bundle has under 25000 bytes compressed': largerBundle,
}

const since040: Reasons = {
  'apps/orbitkv/src/store.cold.test.ts: asynchronous calls on cold data read nothing from disk on the event loop':
    mergeRunsAtOnce,
  'tests/http/browser.test.ts: with all codecs, the bundle has under 23600 bytes compressed': slightlyLargerBundle,
  'tests/http/browser.test.ts: with actors, the bundle has under 25600 bytes compressed': slightlyLargerBundle,
  'tests/http/browser.test.ts: with everything, the bundle has under 27500 bytes compressed': slightlyLargerBundle,
}

const since050: Reasons = {}

/** For the commit of each release, its tests that fail now, each with the wrong result that it expected. */
export const correctedTests: Readonly<Record<string, Reasons>> = {
  '91957502': since030,
  f4e4ee6d: since040,
  b22ca691: since050,
}

/** Declarations that changed since the last release, by the start of their line in the report, each with the reason why no program breaks. */
export const changedDeclarations: Reasons = {}
