/** Formats numbers for tick and value labels, according to the unit of the axis. */

const binary: readonly [number, string][] = ['', 'Ki', 'Mi', 'Gi', 'Ti', 'Pi', 'Ei'].map((prefix, power) => [
  1024 ** power,
  `${prefix}B`,
])

/** Decimal prefixes for all other units. The unit's name appears in the axis title. */
const thousands: readonly [number, string][] = ['', 'k', 'M', 'G', 'T', 'P'].map((prefix, power) => [
  1000 ** power,
  prefix,
])

const times: readonly [number, string][] = [
  [1e-9, 'ns'],
  [1e-6, 'µs'],
  [1e-3, 'ms'],
  [1, 's'],
  [60, 'min'],
  [3600, 'h'],
  [86_400, 'd'],
]

/**
 * Formats a value in its unit. `step`, the distance between ticks, sets the number of decimals. Without it, three
 * significant digits are shown.
 */
export function formatValue(value: number, unit: string, step?: number): string {
  switch (unit) {
    case 'bytes':
      return withUnit(value, binary, ' ', step)
    case 'bytes/s':
      return `${withUnit(value, binary, ' ', step)}/s`
    case 'seconds':
      return withUnit(value, times, ' ', step)
    case 'share':
      return `${decimal(value * 100, step === undefined ? undefined : step * 100, shareDigits(value))}%`
    default:
      return value === 0 ? '0' : withUnit(value, thousands, '', step)
  }
}

/** Returns enough significant digits to show a share's distance from 1, so that 0.99993 does not become 100%. */
function shareDigits(value: number): number {
  const distance = Math.abs(1 - value)
  return value > 0.5 && distance > 0 && distance < 0.05 ? Math.min(12, 1 + Math.ceil(-Math.log10(distance))) : 3
}

function withUnit(value: number, units: readonly [number, string][], gap: string, step: number | undefined): string {
  const [size, name] = value === 0 ? zeroUnit(units, step) : unitFor(Math.abs(value), units)
  return `${decimal(value / size, step === undefined ? undefined : step / size)}${gap}${name}`.trimEnd()
}

/** Chooses the unit after rounding, so that 999,999 becomes 1M and not 1000k. */
function unitFor(magnitude: number, units: readonly [number, string][]): [number, string] {
  const index = units.findIndex(([size], at) => {
    const next = units[at + 1]
    return next === undefined || rounded(magnitude / size) * (1 + 1e-9) < next[0] / size
  })
  return units[index]
}

/** Chooses the unit for zero from the tick step, so that it matches the neighbouring ticks. */
const zeroUnit = (units: readonly [number, string][], step = 1): [number, string] =>
  units.findLast(([least]) => step >= least) ?? units[0]

function decimal(value: number, step: number | undefined, digits = 3): string {
  const magnitude = Math.abs(value)
  if (magnitude !== 0 && (magnitude < 1e-4 || magnitude >= 1e7)) return exponent(value)
  if (step === undefined) return String(rounded(value, digits))
  // A step of 0.25 needs two decimals, and 0.2 needs one. No axis needs more than ten.
  for (let decimals = 0; decimals < 10; decimals++) {
    const scaled = step * 10 ** decimals
    if (Math.abs(scaled - Math.round(scaled)) < 1e-6 * scaled) return trimZeros(value.toFixed(decimals))
  }
  return trimZeros(value.toFixed(10))
}

/** Rounds to `digits` significant digits, but keeps the whole integer part. */
const rounded = (value: number, digits = 3): number =>
  Number(value.toPrecision(Math.max(digits, wholeDigits(Math.abs(value)))))

const wholeDigits = (magnitude: number): number =>
  magnitude < 1 ? 1 : Math.min(100, Math.floor(Math.log10(magnitude)) + 1)

const trimZeros = (text: string): string => {
  const trimmed = text.includes('.') ? text.replace(/\.?0+$/, '') : text
  return trimmed === '-0' ? '0' : trimmed
}

const exponent = (value: number): string => value.toExponential(2).replace(/\.?0*e\+?/, 'e')
