/**
 * The accepted differences from the releases. A new baseline starts with empty lists.
 *
 * Words excuse no test. behaviour.ts runs the program of each correction on the release, where it must show the wrong result,
 * and on this code, where it must pass.
 */

import type { AssertionError } from 'node:assert'
import { isDeepStrictEqual } from 'node:util'

export interface Correction {
  /** The release's tests that expect the wrong result, as `FILE: TITLE`. */
  readonly tests: readonly string[]
  /** A file in programs/. */
  readonly program: string
  /** How the program fails on the release. */
  readonly wrongResult: RegExp
}

const typedLayer: readonly Correction[] = [
  {
    tests: [
      'apps/orbitkv/src/store-suite.ts: the directory and entries are encoded as docs/formats/keyspaces-v1.md specifies',
    ],
    program: 'changed-index.test.ts',
    wrongResult: /hides a record without a warning/,
  },
  {
    tests: ['tests/http/serve.test.ts: a directory that an embedded program wrote serves its typed keyspaces'],
    program: 'served-index.test.ts',
    wrongResult: /only an embedded store can maintain them/,
  },
]

/** By the commit of each release. */
export const corrections: Readonly<Record<string, readonly Correction[]>> = {
  '91957502': [
    ...typedLayer,
    {
      tests: [
        'tests/orders/clickhouse.test.ts: a table of version 1 stays readable and takes wide values, but does not sync',
        'tests/orders/clickhouse.test.ts: a user who may not create tables is told what an administrator must run',
        'tests/orders/clickhouse.test.ts: a replica that is behind is no mismatch',
      ],
      program: 'wide-amounts.test.ts',
      wrongResult: /the table has the quantity 0/,
    },
    {
      tests: ['tests/http/access.test.ts: a rate limit binds every interface'],
      program: 'limited-administrator.test.ts',
      wrongResult: /too many bytes from this user/,
    },
  ],
  f4e4ee6d: [
    ...typedLayer,
    {
      tests: [
        'apps/orbitkv/src/store.cold.test.ts: asynchronous calls on cold data read nothing from disk on the event loop',
      ],
      program: 'merge.test.ts',
      wrongResult: /too late/,
    },
  ],
  b22ca691: [
    ...typedLayer,
    {
      tests: [
        'tests/orders/remote-arguments.test.ts: every call has the same outcome embedded and remote',
        'tests/orders/remote.test.ts: the default user may leave out its name after a login, and beside a client order id',
      ],
      program: 'order-caller.test.ts',
      wrongResult: /user must be given/,
    },
    {
      tests: ['mmap', 'lsm_tree', 'rocksdb', 'btree'].map(
        (backend) =>
          `apps/orbitkv/src/store.histories.test.ts: ${backend}: each history is recorded once, and outlasts compaction`,
      ),
      program: 'two-restores.test.ts',
      wrongResult: /two values have one revision/,
    },
  ],
  '52040444': [
    {
      tests: ['tests/orders/remote-arguments.test.ts: every call has the same outcome embedded and remote'],
      program: 'order-both-ids.test.ts',
      wrongResult: /user must be/,
    },
    {
      tests: [
        'serve/redis/src/workers/compatible.test.ts: a script with too many dependent steps writes nothing, and runs on one shard as its error advises',
      ],
      program: 'dependent-script.test.ts',
      wrongResult: /limited to 128 rounds/,
    },
  ],
  b07fa102: [
    {
      tests: ['tests/orders/remote-arguments.test.ts: every call has the same outcome embedded and remote'],
      program: 'order-of-another-user.test.ts',
      wrongResult: /the open order is called missing/,
    },
    {
      tests: [
        "products/actors/src/run-concurrency.test.ts: a message that overtakes a running step's message to the same receiver is reported",
        ...[3514832210, 3637110075, 4259857283, 432291043].map(
          (seed) =>
            `products/actors/src/timed-runs.test.ts: a run keeps the times of plain JavaScript, wherever it is cancelled, seed ${seed}`,
        ),
      ],
      program: 'message-order.test.ts',
      wrongResult: /a message has overtaken an earlier one/,
    },
    {
      tests: [
        'apps/transfer/src/formats/csv.test.ts: a quote inside an unquoted field is reported, and the adjacent records are read',
        'apps/transfer/src/formats/csv.test.ts: text inside the quotes of a malformed record never becomes a record',
        'tests/cli/transfer.test.ts: an invalid record stops the import with its position; earlier records are stored, and it resumes after a correction',
      ],
      program: 'inch-marks.test.ts',
      wrongResult: /there is a quote inside an unquoted field/,
    },
    {
      tests: [
        'tests/cli/history.test.ts: a command keeps the history that is configured, and warns if the default drops some',
      ],
      program: 'recorded-history.test.ts',
      wrongResult: /the command has dropped the history/,
    },
  ],
  c77eeec1: [
    {
      tests: [
        'tests/cli/import-redis-others.test.ts: a finished import of a busy source is not repeated over new data',
      ],
      program: 'repeated-import.test.ts',
      wrongResult: /cli\.target_not_empty/,
    },
    {
      tests: ['level', 'lmdb'].map(
        (source) =>
          `apps/node/src/cli/commands/import/import-folders.test.ts: an interrupted import from ${source} resumes after its last key, seed 1`,
      ),
      program: 'repeated-import.test.ts',
      wrongResult: /cli\.import_options_changed/,
    },
  ],
  '6f0ed8a7': [
    {
      tests: [
        'serve/redis/src/workers/compatible.test.ts: a script with many dependent steps finishes, and SCAN runs on one shard as its error advises',
      ],
      program: 'script-scan.test.ts',
      wrongResult: /SCAN applies to all shards/,
    },
    {
      tests: [
        'storage/backup/src/backup.fault.test.ts: too little space, no backup, an unknown store and several stores each have their own error',
        'tests/cli/backup.test.ts: backup and restore with a directory',
        'tests/cli/backup.test.ts: backup and restore on S3, encrypted',
      ],
      program: 'restored-again.test.ts',
      wrongResult: /has backups of several stores/,
    },
  ],
}

export interface Growth {
  readonly what: string
  /** Whether a test failed for this reason alone. */
  readonly explains: (test: string, error: Partial<AssertionError>) => boolean
}

/** Failures that change no result, and so correct none. Each is recognized by its error, and printed on every run. */
export const growth: readonly Growth[] = [
  {
    what: 'a test that calls every route has no body for the added routes /v1/keyspace and /v1/streams',
    explains: (test, { message = '' }) =>
      test.startsWith('serve/http/') && /^(keyspace|streams): 400$|^POST \/v1\/(keyspace|streams)$/.test(message),
  },
  {
    what: 'an order has the added field `priority`',
    explains: (test, { operator, actual, expected }) =>
      test.startsWith('tests/orders/') &&
      operator === 'deepStrictEqual' &&
      isDeepStrictEqual(withoutPriority(actual), withoutPriority(expected)),
  },
  {
    what: 'the log has one added line, which names the setting that avoids CROSSSLOT',
    explains: (test, { actual, expected }) =>
      test.startsWith('serve/redis/src/workers/cross-shard.test.ts') &&
      isDeepStrictEqual(expected, []) &&
      Array.isArray(actual) &&
      actual.length === 1 &&
      /CROSSSLOT.*redis\.compatible/.test(actual[0]),
  },
  {
    what: 'the simulated network no longer splits a pipeline, without which the release closes that connection too',
    explains: (test, { actual, expected }) =>
      test.startsWith('serve/redis/src/workers/cluster.test.ts: a session read fails once') &&
      actual === '' &&
      expected === '1',
  },
  {
    what: 'the format number that the test took for unknown now exists',
    explains: (test, { expected }) =>
      test.startsWith('tests/actors/format.test.ts') && Object(expected).code === 'engine.newer_format',
  },
]

/** A released test that continues where another ends, and so cannot pass once that one has stopped early. */
export const continuedTests: Readonly<Record<string, string>> = {
  'tests/orders/serve.test.ts: the archive runs by itself, and depth reads the running server':
    'tests/orders/serve.test.ts: gRPC',
}

function withoutPriority(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutPriority)
  if (value?.constructor !== Object) return value
  const fields = Object.entries(value).filter(([field]) => field !== 'priority')
  return Object.fromEntries(fields.map(([field, inner]) => [field, withoutPriority(inner)]))
}

/** Declarations that changed since the last release, by the start of their line in the report, each with the reason why no program breaks. */
export const changedDeclarations: Readonly<Record<string, string>> = {}
