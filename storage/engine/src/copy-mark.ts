/** Marker files that keep cold objects from being deleted while backups and replicas need them. Spec: docs/formats/tiers-v1.md */

import type { Clock, Disk } from '@orbitkv/runtime'
import { readCheckedJson, writeCheckedJson } from './checked-json.ts'
import type { ColdReferences } from './cold-references.ts'
import type { FilesHold } from './contract.ts'
import { copyMarkName, type HeldColdObject, type TieredHold, tierCatalogName } from './tiers.ts'

interface MarkOptions {
  readonly disk: Disk
  readonly path: string
  readonly clock: Clock
  /** Undefined for a backend without tiers. */
  readonly references: ColdReferences | undefined
}

/** The file that says how far a store's backups reach. A repair carries it over. */
export const backedUpMarkName = 'backed-up'

/** Several copies of a store may start at once, so each stages its marker under a unique name. */
let marksStaged = 0

/** Holds a store's files. If it is tiered, records that they are being copied, so that the objects they point to are kept. */
export async function markCopied(
  take: () => FilesHold | Promise<FilesHold>,
  options: MarkOptions,
): Promise<TieredHold> {
  const { disk, path, clock, references } = options
  const isTiered = (): boolean => disk.exists(`${path}/${tierCatalogName}`)
  const known = (): readonly ReadonlySet<string>[] | undefined => (references ? references.known(isTiered()) : [])
  // A pass may drop or add an object while the engine takes the files.
  const before = known()
  const hold = await take()
  const after = known()
  try {
    const markedAt = isTiered() ? clock.now() : undefined
    if (markedAt !== undefined) await writeMark(options, markedAt)
    const cold: Pick<TieredHold, 'findCold' | 'listCold'> =
      before === undefined || after === undefined
        ? { findCold: (pause) => references!.scan(pause) }
        : { listCold: () => describeObjects(options, [...before, ...after]) }
    return Object.assign(hold, cold, { directory: path, markedAt })
  } catch (error) {
    await hold.release()
    throw error
  }
}

async function writeMark({ disk, path }: MarkOptions, time: number): Promise<void> {
  const staged = `${path}/${copyMarkName}.${marksStaged++}`
  await writeCheckedJson(disk, staged, { time })
  await disk.replace(staged, `${path}/${copyMarkName}`)
  await disk.syncDirectory(path)
}

/** The catalog adds sizes and checksums, and knows the lost objects whose keys a repair has deleted. */
function describeObjects(
  { disk, path }: MarkOptions,
  sets: readonly ReadonlySet<string>[],
): HeldColdObject[] | undefined {
  type Entries = Record<string, (Omit<HeldColdObject, 'id'> & { isDamaged?: boolean }) | undefined>
  const ids = new Set(sets.flatMap((set) => [...set]))
  const file = `${path}/${tierCatalogName}`
  const catalog = (ids.size > 0 && disk.exists(file) ? readCheckedJson(disk, file) : {}) as
    | { objects?: Entries; borrowed?: Entries }
    | undefined
  if (catalog === undefined) return undefined
  return [...ids].flatMap((id) => {
    const { bytes = 0, checksum, isDamaged } = catalog.objects?.[id] ?? catalog.borrowed?.[id] ?? {}
    return isDamaged === true ? [] : { id, bytes, checksum }
  })
}
