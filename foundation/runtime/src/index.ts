/** Clock, randomness, disk and network: the interfaces and their real implementations. */

export { AcceptGate } from './accept-gate.ts'
export { noteLoadedStore } from './addon-warning.ts'
export { afterMicrotasks, awaited, type Clock, inMicrotask, realClock, type Timer, type TimerOptions } from './clock.ts'
export {
  changeNow,
  type DirectFile,
  type Disk,
  type DiskFile,
  type DiskLock,
  directBlockBytes,
  type MapAdvice,
  type Mapping,
  mapAlignmentBytes,
  mappingsSeeWrites,
  type OpenMode,
} from './disk.ts'
export { isTemporary, isUnreadable } from './disk-failure.ts'
export { DiskMonitor, type DiskProgress } from './disk-monitor.ts'
export { diskSpace } from './disk-space.ts'
export { diskProblem } from './disk-verdict.ts'
export { makeDirectoryOffLoop, makeDurableDirectory } from './durable-directory.ts'
export { commitFile, replaceFile, stagedPathOf, writeFileSynced } from './durable-file.ts'
export { diskErrors, networkErrors } from './errors.ts'
export { allPutBack, type GuardedStore, lostWhileOpen, type NeededFile } from './file-guard.ts'
export { IndexTotal } from './index-total.ts'
export { hasOtherNames, replaceByCopy } from './linked-files.ts'
export { placeOf, removeUnverifiedLocks } from './lock-entries.ts'
export { lockOffLoop } from './lock-file.ts'
export type { Log, LogLevel } from './log.ts'
export { MemoryDisk } from './memory-disk.ts'
export {
  comfortBytes,
  headroomBytes,
  memoryBytes,
  memoryLeftBytes,
  numaNodeCount,
  ownMemoryBytes,
  recentHugePageBytes,
} from './memory-info.ts'
export { MemoryShare, memoryBytesPerStore, shareOfBudget } from './memory-share.ts'
export { type Address, type Connection, isReset, type Listener, type ListenOptions, type Network } from './network.ts'
export { openFilesLeft } from './open-files.ts'
export { noteOpening, onOpening } from './opening.ts'
export { startOwnThread } from './own-thread.ts'
export { isRealDisk, OwnedDirectory, resolvePath } from './owned-directory.ts'
export { handOver, ownerToInherit } from './ownership.ts'
export { pause } from './pause.ts'
export { assertPeerVersion } from './peers.ts'
export { noteProgress, onProgress, stepsPerProgressReport } from './progress.ts'
export type { RandomUint32 } from './randomness.ts'
export { fileBytes, withFile } from './read-file.ts'
export { realDisk } from './real-disk.ts'
export { PublicConnection, realNetwork, supportsSharedPorts } from './real-network.ts'
export { shrinkHeap } from './shrink-heap.ts'
export { Sleeper } from './sleeper.ts'
export { isFileLost } from './start-file.ts'
export { syncHandle } from './sync-handle.ts'
export { realRandomUint32 } from './system-randomness.ts'
export { threadDiskReads } from './thread-reads.ts'
export { every, everyAsync } from './ticker.ts'
export { sliceStepsMax, TimeSlice } from './time-slice.ts'
export {
  avoidCertificateLeak,
  type ClientCertificates,
  createTlsNetwork,
  type TlsNetwork,
  type TlsOptions,
  tooManyHandshakes,
} from './tls-network.ts'
export { keepAllocatorTrimmed } from './trim-allocator.ts'
export { mappingFaults, noteUnreadable, readOrZeros, readOrZerosAsync, unreadableBlocks } from './unreadable.ts'
export { keepAliveUntil, shareOfBacklog, shareOfRate, UpkeepJob, upkeepPieceBytes } from './upkeep.ts'
export { WriteBack } from './write-back.ts'
export { writeZeros } from './zeros.ts'
