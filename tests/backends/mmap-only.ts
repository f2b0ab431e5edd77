/** Store tests that the matrix leaves out, because they check what only `mmap` has or promises. */

export const mmapOnlyFiles: readonly string[] = [
  // Readers beside a writer.
  'store.readers.',
  'store.replaced.',
  // The files, checkpoints and recovery of the log engine.
  'store.opening.',
  // It counts log segments, which a table deletes once it holds their records.
  'store.rotation.',
  // Sorted segments on a full simulated disk. It runs its other cases on `lsm_tree` itself.
  'store.reserve.',
  // A simulated disk. It runs its cases on `lsm_tree` itself, and failed-sync.test.ts covers every backend.
  'store.failed-sync.',
  // Simulated disks. They run on `lsm_tree` themselves, except the cases about the images and files of the log engine.
  'store.bursts.',
  'store.direct.',
  'store.unreadable.',
  // They run on every backend themselves, and let `open` find the backend of an existing store.
  'store.directory.',
  'store.surroundings.',
]

/** Patterns of test names. */
export const mmapOnlyTests: readonly string[] = [
  // Asynchronous reads of cold pages.
  'when data is not in memory',
  'getAsync reads cold data from the disk',
  'keys on disk expire in a few rounds',
  'and a follower the records that a batch replaces',
  // Garbage in sorted segments, and the log engine's counters of it.
  'garbage that is not worth rewriting',
  'does not wait for paced compaction',
  'deletes leave nothing behind',
  'compaction resumes once the disk has space',
  // They damage log records that a table already holds. store.test.ts and engine-table have their own.
  'a damaged record of an expired key',
  'a damaged store opens read-only',
  // They count on the log being the only, uncompressed copy. full-disk.test.ts does the same for tables.
  'a full disk recovers',
  // It restores an mmap store.
  'an in-memory store can be backed up',
]

/** They fill a simulated disk, which a native table does not write to. full-disk.test.ts runs the same cases on a real one. */
export const simulatedDiskTests: readonly string[] = [
  '^a full disk$',
  'old history yields before the disk',
  'pinned history never yields',
  'with historyYields off',
  'a disk that something else filled',
]
