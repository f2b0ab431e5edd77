/** `orbit restore` onto one machine. */

import assert from 'node:assert/strict'
import type { Moment } from '@orbitkv/backup'
import { copyKey } from '@orbitkv/engine'
import { pickSet, restoreDirectory } from '@orbitkv/restore'
import { readOwnership } from '@orbitkv/shard'
import type { Site } from './site.ts'

type Rehearsal = Awaited<ReturnType<typeof restoreDirectory>> & { readonly keys: string[] }

/** Wipes the first machine of a site, restores a set of backups onto it, and lists the keys of the default keyspace. */
export function rehearse(site: Site, setId: string, moment: Moment): Promise<Rehearsal> {
  const [host] = site.cluster.machines
  host.wipe()
  return host.runProgram(async (clock) => {
    const machine = site.restoreMachine(clock)
    const repository = site.backupTarget(clock)
    const path = '/rehearsal'
    const open = ({ directory }: { directory: string }) => site.openRestored(`${path}/${directory}`, machine)
    const set = await pickSet(repository, setId)
    const restored = await restoreDirectory({ repository, set, moment, machine, path, open, progress: () => {} })
    const keys: string[] = []
    for (const location of restored.stores) {
      const store = await open(location)
      const { freeze } = readOwnership(store.owner) ?? {}
      assert.ok(freeze === undefined || freeze.child === location.shard, 'a server would never thaw this shard')
      for (const record of store.owner.range(0, {})) keys.push(Buffer.from(copyKey(record)).toString())
      await store.close()
    }
    return { ...restored, keys: keys.sort() }
  })
}
