/** What can be wrong with a node, and what the cluster does about it. Manual: docs/cluster.md */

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
