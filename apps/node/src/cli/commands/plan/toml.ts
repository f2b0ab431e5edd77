/** Formats a plan's inputs as commented TOML, for --inputs and `orbit plan init`. */

import { type Inputs, inputSpecs } from '@orbitkv/planner'
import { stringify } from 'smol-toml'

/** Returns TOML that loads as the same plan. If `only` is given, only the numeric inputs with those ids are written. */
export function planToml(inputs: Inputs, only?: ReadonlySet<string>): string {
  const lines = new Map<string, string[]>()
  const add = (id: string, value: unknown, comment: string) => {
    const [table = '', name = ''] = id.split('.')
    lines.set(table, [
      ...(lines.get(table) ?? []),
      `${stringify({ [name]: typeof value === 'number' ? Number(value.toPrecision(12)) : value }).trim()} # ${comment}`,
    ])
  }
  for (const { id, label, unit } of inputSpecs) {
    const value = inputs.values.get(id)
    if (value === undefined || (only !== undefined && !only.has(id))) continue
    const origin = inputs.origins.get(id)
    add(id, value, `${label}${unit === '1' ? '' : ` (${unit})`}${only === undefined ? `; ${origin}` : ''}`)
  }
  add('storage.backend', inputs.backend, 'mmap, lsm, rocksdb, btree or objects')
  add('node.kind', inputs.kind, 'a kind from node-kinds.toml or --kinds')
  const title = inputs.title === '' ? [] : [stringify({ title: inputs.title }).trim()]
  const tables = [...lines].map(([table, rows]) => [`[${table}]`, ...rows].join('\n'))
  return `${[...title, ...tables].join('\n\n')}\n`
}
