/** What can be wrong with a node or a single server, and what follows from it. Manual: docs/operating/monitoring.md */

import { OrbitError } from '@orbitkv/base'
import type { Store } from '@orbitkv/store'

export const problemKinds = [
  'disk-full',
  'damaged',
  'clock',
  'cut-off',
  'coordinator-outdated',
  'disk-failed',
  'disk-hung',
  'disk-slow',
  'link',
  'unstable',
  'crash-loop',
  'coordinator-read-only',
  'quota',
  'starved',
  'no-coordinator',
  'cannot-restart',
] as const

export interface NodeProblem {
  readonly kind: (typeof problemKinds)[number]
  readonly text: string
}

/**
 * From best to worst.
 *
 *   sound     The node may have a problem, but no other node would do better.
 *   suspect   It leads only if no other can, and leaves elections to sound nodes.
 *   stopped   It cannot store anything while most nodes can. It is not ready, and is replaced as a dead node is.
 */
export const standings = ['sound', 'suspect', 'stopped'] as const
export type Standing = (typeof standings)[number]

/** A problem, with the standing that it gives the node. */
export interface Finding extends NodeProblem {
  readonly standing: Standing
}

/** The problems that a worker finds in its stores. */
export const storeFindings: Readonly<Record<'failed' | 'damaged' | 'full' | 'quota', Finding>> = {
  failed: {
    kind: 'disk-failed',
    text: 'a write to its disk failed, and it refuses writes until it is restarted',
    standing: 'stopped',
  },
  damaged: { kind: 'damaged', text: 'a store is damaged; run orbit verify', standing: 'stopped' },
  full: { kind: 'disk-full', text: 'its disk is full', standing: 'suspect' },
  quota: {
    kind: 'quota',
    text: 'a store has used up its quota; delete keys or raise persistence.mmap.file_size_gb',
    standing: 'sound',
  },
}

/** A store refuses a write that would exceed its quota, so it never quite reaches it. */
const quotaUsedMax = 0.95

/** How full a store is. It costs a system call. */
export function spaceOf(store: Store): { readonly isDiskFull: boolean; readonly quotaUsed: number } {
  try {
    const { diskFull, quotaUsed } = store.stats().details
    return { isDiskFull: diskFull === true, quotaUsed: Number(quotaUsed) }
  } catch (error) {
    // A table reads its size from the disk, which may have failed. Its syncs reveal that.
    if (!(error instanceof OrbitError)) throw error
    return { isDiskFull: false, quotaUsed: 0 }
  }
}

export function spaceFindings(stores: readonly Store[]): Finding[] {
  const spaces = stores.map(spaceOf)
  const isFull = spaces.some(({ isDiskFull }) => isDiskFull)
  const isAtQuota = spaces.some(({ quotaUsed }) => quotaUsed >= quotaUsedMax)
  return [...(isFull ? [storeFindings.full] : []), ...(isAtQuota ? [storeFindings.quota] : [])]
}

export function restartFindings(text: string | undefined): Finding[] {
  return text === undefined ? [] : [{ kind: 'cannot-restart', text, standing: 'sound' }]
}

/** The problems among `some` whose kind is not among `others`. */
export function onlyIn<Problem extends NodeProblem>(
  some: readonly Problem[],
  others: readonly NodeProblem[],
): Problem[] {
  return some.filter(({ kind }) => !others.some((other) => other.kind === kind))
}

const standingShift = 24

/** Packs a worker's standing and the kinds of its problems into a cell of shared memory. */
export function packVerdict(standing: Standing, problems: readonly NodeProblem[]): number {
  const kinds = problems.reduce((bits, { kind }) => bits | (1 << problemKinds.indexOf(kind)), 0)
  return (standings.indexOf(standing) << standingShift) | kinds
}

export function unpackVerdict(cell: number): { standing: Standing; kinds: NodeProblem['kind'][] } {
  return { standing: standings[cell >> standingShift], kinds: problemKinds.filter((_, bit) => cell & (1 << bit)) }
}

export function worstStanding(some: readonly { readonly standing: Standing }[]): Standing {
  return standings[Math.max(0, ...some.map(({ standing }) => standings.indexOf(standing)))]
}
