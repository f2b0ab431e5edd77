/** Exports a standalone store as a snapshot from which a cluster can be seeded. The store itself stays standalone. */

import { assert } from '@orbitkv/base'
import { engineErrors } from '@orbitkv/engine'
import { exportSnapshot } from '@orbitkv/log'
import { type OpenLogOptions, openLogEngine } from '../open.ts'

/**
 * Yields chunks for `installSnapshot`. Fails with `disk.locked` if the store is open, `engine.read_only` if it is
 * damaged.
 */
export async function* exportStore(
  path: string,
  options: Pick<OpenLogOptions, 'disk' | 'clock' | 'config' | 'randomUint32'>,
): AsyncGenerator<Uint8Array> {
  const engine = await openLogEngine(path, { ...options, createIfMissing: false })
  try {
    const hold = await engine.holdFiles?.()
    assert(hold !== undefined, 'the log engine has files')
    yield* exportSnapshot(options.disk, hold, (fault) => engineErrors.corrupt({ ...fault })).chunks
  } finally {
    await engine.close()
  }
}
