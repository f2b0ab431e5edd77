/**
 * A revision for each range of slots: the content of session tokens, snapshots and watch cursors.
 *
 *   FIRST-LAST.REVISION[,FIRST-LAST.REVISION...]
 *
 * It names slots rather than shards or nodes. It therefore survives a failover, and a split whose new shards continue the
 * revisions of their parent.
 */

import type { SlotMap, SlotRange } from '@orbitkv/routing'
import { kvErrors } from './errors.ts'

export type Position = readonly (SlotRange & {
  readonly revision: number
  /** Whether a session read goes on if the shard has lost this revision. */
  readonly toleratesLoss?: boolean
})[]

/** `name` says in the error which kind of token was malformed. */
export function parsePosition(token: string, name: string): Position {
  return token.split(',').map((part) => {
    const match = /^ ?(\d{1,5})-(\d{1,5})\.(\d{1,15})$/.exec(part)
    if (match === null) throw kvErrors.bad_token({ name })
    return { first: Number(match[1]), last: Number(match[2]), revision: Number(match[3]) }
  })
}

export function formatPosition(slots: SlotMap, revisionByShard: ReadonlyMap<number, number>): string {
  return format(slots, revisionByShard, '')
}

/** `mark` goes before each revision that has fewer than 15 digits. */
function format(slots: SlotMap, revisionByShard: ReadonlyMap<number, number>, mark: string): string {
  let token = ''
  for (const { first, last, shard } of slots.ranges) {
    const revision = revisionByShard.get(shard)
    if (revision !== undefined)
      token += `${token === '' ? '' : ','}${first}-${last}.${revision < 1e14 ? mark : ''}${revision}`
  }
  return token
}

/** In a session token, a zero before a revision asks for an error if that revision is lost. A client drops it once it has been told. */
export function formatSession(slots: SlotMap, revisionByShard: ReadonlyMap<number, number>): string {
  return format(slots, revisionByShard, '0')
}

export function parseSession(token: string): Position {
  const parts = token.split(',')
  return parsePosition(token, 'session token').map((part, i) => ({ ...part, toleratesLoss: !parts[i].includes('.0') }))
}

/** The parts that name any of `slots`. A slot map from before a split would also select the part of the other half. */
export function partsWith(position: Position, slots: readonly number[]): Position {
  return position.filter(({ first, last }) => slots.some((slot) => first <= slot && slot <= last))
}

/** The highest revision that the position has for any slot of the shard. */
export function revisionOfShard(position: Position, slots: SlotMap, shard: number): number | undefined {
  const owned = slots.rangesOf(shard)
  let highest: number | undefined
  for (const { first, last, revision } of position) {
    if (owned.some((range) => range.first <= last && first <= range.last)) highest = Math.max(highest ?? 0, revision)
  }
  return highest
}
