/**
 * Merges the INFO output of several shards. Counters are summed, an error status on any shard is reported, and all other
 * values come from the first shard. A per-database, per-command or per-error line is included if any shard has it.
 */

import { usedMemoryFields } from '../core/process-memory.ts'

/** Counters that each shard or worker keeps separately. */
const summed =
  /^(orbitkv_shards|connected_clients|cluster_connections|blocked_clients|clients_in_timeout_table|pubsub\w*|mem_clients_normal|used_memory_dataset|maxmemory_used|rdb_changes_since_last_save|aof_current_size|log_(revision|segments|syncs)|disk_bytes|total_(?!system)\w+|instantaneous_\w+|rejected_connections|cut_connections|expired_keys|evicted_keys|keyspace_(hits|misses)|turns(_withheld)?|acl_access_denied_\w+|rate_limited_commands)$/
const largest = /^(orbitkv_has_typed_keyspaces|client_recent_max_\w+|event_loop_lag_usec|write_duration_p99_usec)$/
/** Status fields, whose value is `ok` or `err`. */
const status = /_status$/
/** Lines whose value is a list of `name=number` fields. A shard omits the lines for which it has no data. */
const withFields = /^(db\d+|cmdstat_.*|errorstat_.*)$/

/** Merges INFO texts. Values that are not merged come from the first. */
export function mergeInfo([first = '', ...others]: readonly string[]): string {
  const elsewhere = others.map(sectionsOf)
  const merged: string[] = []
  for (const [title, lines] of sectionsOf(first)) {
    const here = elsewhere.map((sections) => sections.get(title) ?? new Map<string, string>())
    merged.push(`${title}\r\n${[...mergeSection(lines, here)].map((line) => `${line}\r\n`).join('')}`)
  }
  return merged
    .join('\r\n')
    .replace('cluster_enabled:0', 'cluster_enabled:1')
    .replace('redis_mode:standalone', 'redis_mode:cluster')
}

type Lines = ReadonlyMap<string, string>

/** The lines of each section, by name. */
function sectionsOf(text: string): Map<string, Map<string, string>> {
  const sections = new Map<string, Map<string, string>>()
  let lines = new Map<string, string>()
  for (const line of text.split('\r\n')) {
    const colon = line.indexOf(':')
    if (line.startsWith('# ')) {
      lines = new Map()
      sections.set(line, lines)
    } else if (colon > 0) lines.set(line.slice(0, colon), line.slice(colon + 1))
  }
  return sections
}

function* mergeSection(first: Lines, others: readonly Lines[]): Iterable<string> {
  const limitedBytes = [first, ...others].reduce((sum, lines) => sum + Number(lines.get('maxmemory_used') ?? 0), 0)
  const memory = first.has('maxmemory_used')
    ? usedMemoryFields(Number(first.get('used_memory')), Number(first.get('used_memory_peak')), limitedBytes)
    : {}
  for (const [name, value] of first) {
    const values = [value, ...others.map((lines) => lines.get(name)).filter((found) => found !== undefined)]
    yield `${name}:${memory[name] ?? merge(name, values)}`
  }
  const missing = new Set(others.flatMap((lines) => [...lines.keys()]).filter((name) => !first.has(name)))
  for (const name of [...missing].sort()) {
    if (!withFields.test(name)) continue
    yield `${name}:${sumOfFields(others.map((lines) => lines.get(name) ?? ''))}`
  }
}

function merge(name: string, values: readonly string[]): string {
  const [first = ''] = values
  if (withFields.test(name)) return sumOfFields(values)
  if (largest.test(name)) return String(Math.max(...values.map(Number)))
  if (status.test(name)) return values.includes('err') ? 'err' : first
  if (!summed.test(name)) return first
  const total = values.reduce((sum, each) => sum + (Number(each) || 0), 0)
  return first.includes('.') ? total.toFixed(2) : String(total)
}

/** Merges values such as `calls=3,usec=12,usec_per_call=4.00`: sums the counters and recomputes the averages. */
function sumOfFields(values: readonly string[]): string {
  const sums = new Map<string, number>()
  for (const value of values) {
    for (const field of value.split(',')) {
      const [name = '', number = ''] = field.split('=')
      if (name !== '') sums.set(name, (sums.get(name) ?? 0) + Number(number))
    }
  }
  const fields = [...sums].map(([name, sum]) => {
    if (name === 'usec_per_call')
      return `${name}=${((sums.get('usec') ?? 0) / Math.max(1, sums.get('calls') ?? 0)).toFixed(2)}`
    return name === 'avg_ttl'
      ? `${name}=${Math.round(sum / values.filter((value) => value !== '').length)}`
      : `${name}=${sum}`
  })
  return fields.join(',')
}
