/** The leaders that leader-balance.ts has chosen: a shared document that maps shard ids to node ids. */

export const leadersDocument = 'leaders'

/** They are only hints, so a document that cannot be read counts as empty. */
export function parsePreferences(text: string | undefined): Readonly<Record<number, string>> {
  try {
    return Object(JSON.parse(text ?? '{}'))
  } catch {
    return {}
  }
}

/** Puts each preferred leader first, if the plan gives it a replica of that shard. */
export function preferLeaders(plan: Map<number, string[]>, text: string | undefined): Map<number, string[]> {
  const preferences = parsePreferences(text)
  for (const [shard, nodes] of plan) {
    const index = nodes.indexOf(preferences[shard])
    if (index > 0) nodes.unshift(...nodes.splice(index, 1))
  }
  return plan
}
