/** The leaders that leader-balance.ts or an operator has chosen: a shared document that maps shard ids to node ids. */

import type { Metadata } from '@orbitkv/coordination'

export const leadersDocument = 'leaders'

/** Preferences are only hints, so a document that cannot be parsed counts as empty. */
function parsePreferences(text: string | undefined): Readonly<Record<number, string>> {
  try {
    return Object(JSON.parse(text ?? '{}'))
  } catch {
    return {}
  }
}

export async function preferLeader(metadata: Metadata, shard: number, node: string): Promise<void> {
  await metadata.update('shared', leadersDocument, (record) => ({
    ...record,
    text: JSON.stringify({ ...parsePreferences(record?.text), [shard]: node }),
    sequence: (record?.sequence ?? 0) + 1,
  }))
}

/** Returns a copy of the plan with each preferred leader first, if the plan gives it a replica of that shard. */
export function preferLeaders(plan: Map<number, string[]>, text: string | undefined): Map<number, string[]> {
  const preferences = parsePreferences(text)
  const preferred = new Map(plan)
  for (const [shard, nodes] of plan) {
    const index = nodes.indexOf(preferences[shard])
    if (index > 0) preferred.set(shard, [nodes[index], ...nodes.toSpliced(index, 1)])
  }
  return preferred
}
