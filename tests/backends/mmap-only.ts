/** Store tests that the matrix leaves out, because they check what only `mmap` has. */

export const mmapOnlyFiles: readonly string[] = [
  // Readers beside a writer.
  'store.readers.',
]

/** Patterns of test names. */
export const mmapOnlyTests: readonly string[] = [
  // Asynchronous reads of cold pages.
  'from a disk that is not in memory',
  'getAsync goes to the disk',
  // It restores an mmap store.
  'a store in memory is backed up as well',
]
