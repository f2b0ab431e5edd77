/** Assertions, coded errors, config tables, units and seeded randomness. Any package may depend on this one. */

export { andFinally, andThen, type Eventually, orRejected } from './and-then.ts'
export { AssertionError, assert, unreachable } from './assert.ts'
export { backoffMs } from './backoff.ts'
export { attemptTimeoutMsDefault, callTimeoutMsDefault, serverShareOfTimeout } from './client-timeouts.ts'
export {
  bytes,
  type ConfigFault,
  type ConfigTable,
  choice,
  config,
  count,
  duration,
  fixedFlag,
  flag,
  nearest,
  renameSettings,
  type Setting,
  snakeCase,
  text,
  type Values,
} from './config.ts'
export {
  defineErrors,
  type ErrorDetails,
  type ErrorSpec,
  type ErrorTable,
  hasCode,
  OrbitError,
  type Retry,
  unlessCode,
} from './errors.ts'
export { InFlightMap } from './in-flight-map.ts'
export { exceededJsonLimit } from './json-limits.ts'
export { MinHeap } from './min-heap.ts'
export { Mutex } from './mutex.ts'
export { forEachConcurrently, raceAbort } from './promises.ts'
export { Random, seedsFor } from './random.ts'
export { isBytes, isDate, isError, isPromise, messageOf } from './realms.ts'
export { countWhile } from './search.ts'
export { urlWithoutSecrets, valueWithoutSecrets, withoutSecrets } from './secrets.ts'
export { SplitMap } from './split-map.ts'
export { TokenBucket } from './token-bucket.ts'
export { total } from './total.ts'
export {
  day,
  durationUnits,
  formatBytes,
  formatDuration,
  GiB,
  hour,
  isBareNumber,
  KiB,
  MiB,
  minute,
  parseBytes,
  parseDuration,
  second,
} from './units.ts'
export { warnOnce } from './warn-once.ts'
