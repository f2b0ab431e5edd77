/**
 * How Redis's own suite fares against this server: written by `npm run test:tcl -- FOLDER --keep`, all but the reasons. Nothing else imports
 * it than the page about compatibility.
 */

import type { SuiteResults } from './suite.ts'

export type { SuiteResults, SuiteUnit } from './suite.ts'

export const suiteResults: SuiteResults = {
  'unit/type/string': {
    tests: 77,
    passed: 73,
    failures: [
      {
        reason: 'Reads the Redis replication stream (`SYNC`).',
        tests: ['GETDEL propagate as DEL command to replica', 'GETEX without argument does not propagate to replica'],
      },
      {
        reason: 'A number modified in place has the encoding `int`, not `raw`.',
        tests: ['SETRANGE against integer-encoded key'],
      },
      {
        reason: 'Needs jemalloc. Not run.',
        tests: ['trim on SET with big value'],
      },
    ],
  },
  'unit/type/incr': {
    tests: 25,
    passed: 23,
    failures: [
      {
        reason: 'Compares memory addresses of values.',
        tests: ['INCR can modify objects in-place'],
      },
      {
        reason: '`OBJECT REFCOUNT` is 1: no value is shared.',
        tests: ['INCR uses shared objects in the 0-9999 range'],
      },
    ],
  },
  'unit/type/list': {
    tests: 246,
    passed: 236,
    failures: [
      {
        reason: 'Reads the Redis replication stream (`SYNC`).',
        tests: [
          'BLMPOP propagate as pop with count command to replica',
          'LMPOP propagate as pop with count command to replica',
          'MULTI + LPUSH + EXPIRE + DEBUG SLEEP on blocked client, key already expired',
          'SWAPDB wants to wake blocked client, but the key already expired',
        ],
      },
      {
        reason: 'Needs values over 16 MiB. Not run.',
        tests: [
          'Test LINDEX and LINSERT on plain nodes over 4GB',
          'Test LMOVE on plain nodes over 4GB',
          'Test LPUSH and LPOP on plain nodes over 4GB',
          'Test LREM on plain nodes over 4GB',
          'Test LSET on plain nodes over 4GB',
          'Test LTRIM on plain nodes over 4GB',
        ],
      },
    ],
  },
  'unit/type/list-2': {
    tests: 2,
    passed: 2,
    failures: [],
  },
  'unit/type/list-3': {
    tests: 11,
    passed: 11,
    failures: [],
  },
  'unit/type/set': {
    tests: 100,
    passed: 98,
    failures: [
      {
        reason: 'Needs values over 16 MiB. Not run.',
        tests: ['SADD, SCARD, SISMEMBER - large data'],
      },
      {
        reason: 'Inspects hash table internals. Not run.',
        tests: ['SRANDMEMBER with a dict containing long chain'],
      },
    ],
  },
  'unit/type/zset': {
    tests: 312,
    passed: 310,
    failures: [
      {
        reason: 'Reads the Redis replication stream (`SYNC`).',
        tests: [
          'BZMPOP propagate as pop with count command to replica',
          'ZMPOP propagate as pop with count command to replica',
        ],
      },
    ],
  },
  'unit/type/hash': {
    tests: 73,
    passed: 71,
    failures: [
      {
        reason: 'Fields are in byte order, not insertion order.',
        tests: ['Hash ziplist of various encodings', 'Hash ziplist of various encodings - sanitize dump'],
      },
    ],
  },
  'unit/type/stream': {
    tests: 72,
    passed: 72,
    failures: [],
  },
  'unit/type/stream-cgroups': {
    tests: 51,
    passed: 50,
    failures: [
      {
        reason: 'Restores a Redis `DUMP` payload.',
        tests: ['Loading from legacy (Redis <= v6.2.x, rdb_ver < 10) persistence'],
      },
    ],
  },
  'unit/expire': {
    tests: 66,
    passed: 61,
    failures: [
      {
        reason: 'Reads the Redis replication stream (`SYNC`).',
        tests: [
          'All TTL in commands are propagated as absolute timestamp in replication stream',
          'GETEX propagate as to replica as PERSIST, DEL, or nothing',
          'RANDOMKEY: Lazy-expire should not be wrapped in MULTI/EXEC',
          'SCAN: Lazy-expire should not be wrapped in MULTI/EXEC',
        ],
      },
      {
        reason: 'Reads do not delete expired keys, and the test disables active expiry.',
        tests: ['Redis should lazy expire keys'],
      },
    ],
  },
  'unit/scan': {
    tests: 17,
    passed: 17,
    failures: [],
  },
  'unit/keyspace': {
    tests: 53,
    passed: 53,
    failures: [],
  },
  'unit/multi': {
    tests: 60,
    passed: 43,
    failures: [
      {
        reason: 'A script blocks its worker for up to `script-ms`, without `BUSY` or `SCRIPT KILL`.',
        tests: [
          'EXEC and script timeout',
          'MULTI and script timeout',
          'MULTI-EXEC body and script timeout',
          'just EXEC and script timeout',
        ],
      },
      {
        reason: 'Reads the Redis replication stream (`SYNC`).',
        tests: [
          'MULTI / EXEC is not propagated (single write command)',
          'MULTI / EXEC is propagated correctly (empty transaction)',
          'MULTI / EXEC is propagated correctly (multiple commands with SELECT)',
          'MULTI / EXEC is propagated correctly (multiple commands)',
          'MULTI / EXEC is propagated correctly (read-only commands)',
          'MULTI / EXEC is propagated correctly (write command, no effect)',
          'MULTI / EXEC with REPLICAOF',
          'MULTI propagation of EVAL',
          'MULTI propagation of PUBLISH',
          'MULTI propagation of SCRIPT FLUSH',
          'MULTI propagation of SCRIPT LOAD',
          'MULTI propagation of XREADGROUP',
        ],
      },
      {
        reason: 'Needs `REPLICAOF`. Not run.',
        tests: ['exec with read commands and stale replica state change'],
      },
    ],
  },
  'unit/pubsub': {
    tests: 30,
    passed: 30,
    failures: [],
  },
  'unit/scripting': {
    tests: 151,
    passed: 144,
    failures: [
      {
        reason: '`INFO commandstats` does not count a script error as a failed call.',
        tests: ['Consistent eval error reporting'],
      },
      {
        reason: 'Reads the Redis replication stream (`SYNC`).',
        tests: [
          'EXPIRE: We can call scripts rewriting client->argv from Lua',
          "MGET: mget shouldn't be propagated in Lua",
          'SPOP: We can call scripts rewriting client->argv from Lua',
        ],
      },
      {
        reason: 'A script blocks its worker for up to `script-ms`, without `BUSY` or `SCRIPT KILL`.',
        tests: [
          'Timedout read-only scripts can be killed by SCRIPT KILL',
          'Timedout read-only scripts can be killed by SCRIPT KILL even when use pcall',
          'Timedout script does not cause a false dead client',
        ],
      },
    ],
  },
  'unit/bitops': {
    tests: 47,
    passed: 44,
    failures: [
      {
        reason: 'Needs values over 16 MiB. Not run.',
        tests: [
          'BIT pos larger than UINT_MAX',
          'SETBIT values larger than UINT32_MAX and lzf_compress/lzf_decompress correctly',
        ],
      },
      {
        reason: '`rdb_changes_since_last_save` counts unsynced batches, so it can drop to 0.',
        tests: ['SETBIT/BITFIELD only increase dirty when the value changed'],
      },
    ],
  },
  'unit/bitfield': {
    tests: 16,
    passed: 16,
    failures: [],
  },
  'unit/hyperloglog': {
    tests: 20,
    passed: 19,
    failures: [
      {
        reason: '`PFCOUNT` does not cache its result in the value.',
        tests: ['PFADD / PFCOUNT cache invalidation works'],
      },
    ],
  },
  'unit/sort': {
    tests: 52,
    passed: 52,
    failures: [],
  },
  'unit/dump': {
    tests: 12,
    passed: 10,
    failures: [
      {
        reason: 'Access time and frequency are not stored.',
        tests: ['RESTORE can set LFU', 'RESTORE can set LRU'],
      },
    ],
  },
  'unit/introspection': {
    tests: 28,
    passed: 25,
    failures: [
      {
        reason: 'The port is fixed at startup.',
        tests: ['CONFIG SET rollback on apply error'],
      },
      {
        reason: 'Functions are not supported.',
        tests: ['MONITOR can log commands issued by functions'],
      },
      {
        reason: '`MIGRATE` is not supported.',
        tests: ['MONITOR supports redacting command arguments'],
      },
    ],
  },
  'unit/introspection-2': {
    tests: 43,
    passed: 41,
    failures: [
      {
        reason: '`MIGRATE` is not supported.',
        tests: ['MIGRATE command is marked with movablekeys'],
      },
      {
        reason: 'The time of the last access is not kept (`OBJECT IDLETIME`).',
        tests: ['TTL, TYPE and EXISTS do not alter the last access time of a key'],
      },
    ],
  },
  'unit/other': {
    tests: 22,
    passed: 21,
    failures: [
      {
        reason: 'The log cannot be turned off.',
        tests: ['EXPIRES after AOF reload (without rewrite)'],
      },
    ],
  },
  'unit/info-command': {
    tests: 3,
    passed: 3,
    failures: [],
  },
}
