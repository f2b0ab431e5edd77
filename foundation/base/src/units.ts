/** Byte and time units, with parsing and formatting. */

export const KiB = 1024
export const MiB = 1024 * KiB
export const GiB = 1024 * MiB

export const second = 1000
export const minute = 60 * second
export const hour = 60 * minute
export const day = 24 * hour

const byteUnits: Record<string, number> = {
  '': 1,
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  tb: 1e12,
  k: KiB,
  m: MiB,
  g: GiB,
  kib: KiB,
  mib: MiB,
  gib: GiB,
  tib: 1024 * GiB,
}

/** Milliseconds, by the lower-case name of the unit. */
export const durationUnits: Readonly<Record<string, number>> = {
  ms: 1,
  s: second,
  m: minute,
  min: minute,
  h: hour,
  d: day,
  second,
  seconds: second,
  minute,
  minutes: minute,
  hour,
  hours: hour,
  day,
  days: day,
}

/** Parses a size such as `64MiB`, `1 GB` or `4096` into bytes. Returns undefined if the text is invalid. */
export function parseBytes(text: string): number | undefined {
  return parseAmount(text, byteUnits)
}

/**
 * Parses a duration such as `100ms`, `30 days`, `1h 30m` or `250` (ms) into milliseconds. Returns undefined if it is invalid,
 * as `6M` is, which could mean months.
 */
export function parseDuration(text: string): number | undefined {
  const [first, rest] = text.split(/(?<=[a-z])\s*(?=\d)(.*)/s)
  const ms = /M\s*$/.test(first) ? undefined : parseAmount(first, { '': 1, ...durationUnits })
  if (ms === undefined || rest === undefined) return ms
  // This is the form of `formatDuration`.
  const more = /M\s*$/.test(rest) ? undefined : parseAmount(rest, durationUnits)
  return more === undefined ? undefined : ms + more
}

/** Whether the text is a number that would need a unit. Zero needs none. */
export function isBareNumber(text: string): boolean {
  return /^\s*\d+(\.\d+)?\s*$/.test(text) && Number(text) !== 0
}

function parseAmount(text: string, units: Record<string, number>): number | undefined {
  const match = /^\s*(\d+(?:\.\d+)?)\s*([a-z]*)\s*$/i.exec(text)
  if (match === null) return undefined
  const unit = match[2].toLowerCase()
  return Object.hasOwn(units, unit) ? Math.round(Number(match[1]) * units[unit]) : undefined
}

/** Formats a byte count in binary units. For example, 1536 becomes `1.5 KiB`. */
export function formatBytes(bytes: number): string {
  const names = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
  let value = bytes
  let unit = 0
  // Compare the rounded value, so that the output is never `1024 KiB`.
  while (Math.round(value) >= 1024 && unit < names.length - 1) {
    value /= 1024
    unit++
  }
  return `${unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${names[unit]}`
}

/** Formats a duration given in milliseconds, for example as `250 ms`, `1.5 s` or `1m 31s`. */
export function formatDuration(ms: number): string {
  // Compare rounded values, so that the output is never `1000 ms` or `60.0 s`.
  if (Math.round(ms) < second) return `${Math.round(ms)} ms`
  if (Math.round(ms / 100) < 600) return `${(ms / second).toFixed(1)} s`
  const seconds = Math.round(ms / second)
  const parts: [number, string][] = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'm'],
    [seconds % 60, 's'],
  ]
  const first = parts.findIndex(([count]) => count > 0)
  return parts
    .slice(first, first + 2)
    .map(([count, name]) => `${count}${name}`)
    .join(' ')
}
