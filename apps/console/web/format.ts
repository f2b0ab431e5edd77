/** Numbers for people. A missing value is a dash. */

export type Format = (value: number | null | undefined) => string

const threeDigits = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 })
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })

function format(known: (value: number) => string): Format {
  return (value) => (Number.isFinite(value) ? known(value as number) : '–')
}

/** Uses the largest unit that the value reaches. */
function scaled(units: Readonly<Record<string, number>>): Format {
  const ascending = Object.entries(units)
  return format((value) => {
    if (value === 0) return '0'
    const [name, size] = ascending.findLast(([, size]) => value >= size) ?? ascending[0]
    const amount = value / size
    return `${amount >= 100 ? Math.round(amount) : threeDigits.format(amount)} ${name}`
  })
}

export const integer = format((value) => Math.round(value).toLocaleString('en'))
export const count = format((value) => compact.format(value))
export const percent = format((ratio) => `${threeDigits.format(Math.round(ratio * 1000) / 10)}%`)
export const bytes = scaled({ B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40, PiB: 2 ** 50 })
export const seconds = scaled({ µs: 1e-6, ms: 1e-3, s: 1, min: 60, h: 3600, d: 86_400 })
export const timeOfDay = format((timeMs) => new Date(timeMs).toLocaleTimeString('en-GB'))
export const dateTime = format((timeMs) => new Date(timeMs).toLocaleString('sv'))
/** For a time beside the Dates of a record, which are shown in UTC. */
export const utcTime = format((timeMs) => `${new Date(timeMs).toLocaleString('sv', { timeZone: 'UTC' })} UTC`)

export function sum(values: readonly (number | null | undefined)[]): number {
  return values.reduce<number>((total, value) => total + (value ?? 0), 0)
}

/** `Map.groupBy`, which browsers from before 2024 lack. */
export function groupBy<Item, Key>(items: readonly Item[], keyOf: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>()
  for (const item of items) {
    const key = keyOf(item)
    if (groups.has(key)) groups.get(key)!.push(item)
    else groups.set(key, [item])
  }
  return groups
}
