/** Marker files that keep cold objects from being deleted while backups and replicas need them. Spec: docs/formats/tiers-v1.md */

import type { Disk } from '@orbitkv/runtime'
import { readCheckedJson, writeCheckedJson } from './checked-json.ts'
import type { FilesHold } from './contract.ts'
import { copyMarkName, type HeldColdObject, type TieredHold, tierCatalogName } from './tiers.ts'

interface MarkOptions {
  readonly disk: Disk
  readonly path: string
  readonly time: number
}

/** The file that says how far a store's backups reach. A repair carries it over. */
export const backedUpMarkName = 'backed-up'

/** Several copies of a store may start at once, so each stages its marker under a unique name. */
let marksStaged = 0

/** Records that a tiered store's files are being copied, so that the objects they point to are kept. */
export async function markCopied(hold: FilesHold, options: MarkOptions): Promise<TieredHold> {
  try {
    const located = Object.assign(hold, { directory: options.path })
    if (!options.disk.exists(`${options.path}/${tierCatalogName}`)) return located
    await writeMark(options)
    return { ...located, cold: { objects: () => objectsInUse(options), markedAt: options.time } }
  } catch (error) {
    await hold.release()
    throw error
  }
}

async function writeMark({ disk, path, time }: MarkOptions): Promise<void> {
  const staged = `${path}/${copyMarkName}.${marksStaged++}`
  await writeCheckedJson(disk, staged, { time })
  await disk.replace(staged, `${path}/${copyMarkName}`)
  await disk.syncDirectory(path)
}

function objectsInUse({ disk, path }: MarkOptions): HeldColdObject[] | undefined {
  type Entries = Record<string, Omit<HeldColdObject, 'id'> & { unreferencedAt?: number; isDamaged?: boolean }>
  const file = `${path}/${tierCatalogName}`
  const catalog = readCheckedJson(disk, file) as { objects: Entries; borrowed?: Entries } | undefined
  if (catalog === undefined) return undefined
  return Object.entries({ ...catalog.objects, ...catalog.borrowed })
    .filter(([, { unreferencedAt, isDamaged }]) => unreferencedAt === undefined && isDamaged !== true)
    .map(([id, { bytes, checksum }]) => ({ id, bytes, checksum }))
}
