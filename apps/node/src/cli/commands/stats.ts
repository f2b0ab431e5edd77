/** `orbit stats`: prints a store's statistics. */

import { formatBytes } from '@orbitkv/base'
import { table, thousands } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { withTarget } from '../open-target.ts'

export async function stats(context: Context): Promise<number> {
  const { output, notes, json } = context
  const { label, values } = await withTarget(context, 'read', async (target) => ({
    label: target.label,
    values: await target.stats(),
  }))
  if (json) await output.json({ target: label, stats: values })
  else await output.lines([output.styles.bold(label), ...table(rows(values))])
  const { orbitkv_shards: led, orbitkv_shards_total: all = led } = (values.server ?? {}) as Record<string, string>
  if (led !== all && !json)
    notes.line(`these figures cover the ${led} of ${all} shards that are led here; \`orbit cluster status\` shows all`)
  return exitCodes.ok.code
}

/** Converts statistics to table rows. A nested object becomes a heading followed by indented rows. */
function rows(values: Readonly<Record<string, unknown>>): string[][] {
  return Object.entries(values).flatMap(([name, value]) => {
    if (typeof value !== 'object' || value === null) return [[words(name), shown(name, value)]]
    const inner = rows(value as Record<string, unknown>)
    return inner.length === 0 ? [] : [[words(name), ''], ...inner.map(([label, text]) => [`  ${label}`, text])]
  })
}

/** `keysIndexed` → `keys indexed`. */
function words(name: string): string {
  return name.replaceAll('_', ' ').replace(/[a-z][A-Z]/g, (pair) => `${pair[0]} ${(pair[1]).toLowerCase()}`)
}

function shown(name: string, value: unknown): string {
  // An empty value would make the row look like a group heading.
  if (value === '') return 'none'
  if (typeof value !== 'number') return String(value)
  return /bytes/i.test(name) ? `${formatBytes(value)} (${thousands(value)})` : thousands(value)
}
