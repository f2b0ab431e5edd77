/**
 * Writes records to a keyspace with indexes of fields, and finds out which of them the store refuses.
 *
 * The outcome is that of writing the records one by one, so the first of two with one unique value stays. Only the store decides.
 * The indexes are computed here merely to end a batch before a record that depends on an earlier one, or that will be refused.
 */

import { hasCode } from '@orbitkv/base'
import { toLatin1 } from '@orbitkv/bytes/portable'
import { KeyspaceView } from '@orbitkv/store/stored'
import type { Entry } from '../formats/mapping.ts'
import { refusalOf } from '../limits.ts'
import type { SiftedReport, Target } from '../targets/target.ts'
import type { KeyspaceDefinition } from './definition.ts'

/** Whether the store may refuse the entry for its content. */
export function isIndexed({ destination }: Entry): boolean {
  return destination?.definition.indexes.some(({ fields }) => fields !== undefined) === true
}

/** Unless `goesOn` is set, it sends no further batch after a refusal. */
export async function writeSifted(
  target: Target,
  keyspace: KeyspaceDefinition,
  entries: readonly Entry[],
  goesOn: boolean,
): Promise<SiftedReport> {
  const refused = new Map<Entry, string>()
  let replaced = 0
  async function write(part: readonly Entry[]): Promise<void> {
    if (refused.size > 0 && !goesOn) return
    try {
      const report = await target.writeAlone!(part)
      replaced += report.replaced
      for (const [entry, problem] of report.refused ?? []) refused.set(entry, problem)
    } catch (error) {
      const problem = refusalOf(error)
      if (part.length === 1) return void refused.set(part[0], problem)
      await write(part.slice(0, part.length >> 1))
      await write(part.slice(part.length >> 1))
    }
  }
  for (const part of independentParts(keyspace, entries, target.aloneEntriesMax ?? Infinity)) await write(part)
  return { replaced, refused }
}

function independentParts(keyspace: KeyspaceDefinition, entries: readonly Entry[], entriesMax: number): Entry[][] {
  const view = new KeyspaceView(keyspace as never)
  const indexes = keyspace.indexes.flatMap((index) => (index.fields ? view.declared(index as never) : []))
  function claimsOf({ key, value }: Entry): string[] | undefined {
    try {
      return indexes.flatMap((index, at) => {
        const keys = index.keysOf(key, value)
        return index.identity.unique ? keys.map((one) => `${at} ${toLatin1(one)}`) : []
      })
    } catch (error) {
      if (hasCode(error, 'store.index_failed')) return undefined
      throw error
    }
  }
  const parts: Entry[][] = []
  /** The unique values of the last part, or undefined if that takes no further entry. */
  let claimed: Set<string> | undefined
  for (const entry of entries) {
    const claims = claimsOf(entry)
    if (claims === undefined || claimed === undefined || claims.some((claim) => claimed!.has(claim))) {
      parts.push([])
      claimed = claims && new Set()
    }
    for (const claim of claims ?? []) claimed!.add(claim)
    if (parts.at(-1)!.push(entry) === entriesMax) claimed = undefined
  }
  return parts
}
