/**
 * V8 pools the pages that a collection frees, and returns them only when their thread is almost idle. A thread that
 * always has some work therefore stays as large as its worst moment. V8's heap statistics do not count these pages.
 */

/**
 * Collects this thread's garbage and returns its free pages to the system. The thread pauses for several full
 * collections, so it must not be one that runs shards. Does nothing if the inspector is missing or forbidden.
 */
export async function shrinkHeap(): Promise<void> {
  try {
    const session = new (process.getBuiltinModule('node:inspector/promises').Session)()
    session.connect()
    await session.post('HeapProfiler.collectGarbage').finally(() => session.disconnect())
  } catch {
    // The pages stay in the pool, where the thread uses them again.
  }
}
