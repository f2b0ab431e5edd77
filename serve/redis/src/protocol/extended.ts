/**
 * The arithmetic of INCRBYFLOAT. Redis adds in x87 extended precision (a 64-bit mantissa) and prints 17 decimals, which is
 * visible in its results: 0.1 + 0.2 is 0.3, but 1e15 + 0.3 is 1000000000000000.29998779296875. JavaScript has no such type,
 * so this module emulates it with BigInt, rounding to nearest with ties to even. The results match digit for digit.
 *
 * Unlike Redis, it does not accept hexadecimal numbers.
 */

/** The value `mantissa` × 2^`exponent`. The mantissa has at most 64 bits. */
export interface Finite {
  readonly mantissa: bigint
  readonly exponent: number
}

export type Extended = Finite | 'inf' | '-inf'

const mantissaBits = 64
/** The range of the exponent of a value's highest bit. Smaller values underflow to zero. */
const topBitMax = 16_383
const topBitMin = -16_445
/** Longer input is rejected, as in Redis. */
export const extendedCharsMax = 5119
const decimals = 17

export const zero: Finite = { mantissa: 0n, exponent: 0 }

/** Returns undefined if the text is not a number or is out of range. */
export function parseExtended(text: string): Extended | undefined {
  if (text.length === 0 || text.length > extendedCharsMax) return undefined
  const infinity = /^([+-]?)inf(?:inity)?$/i.exec(text)
  if (infinity !== null) return infinity[1] === '-' ? '-inf' : 'inf'
  const match = /^([+-]?)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i.exec(text)
  if (match === null) return undefined
  const [, sign, whole = '', fraction = '', power = '0'] = match
  if (whole.length + fraction.length === 0) return undefined
  const digits = BigInt(whole + fraction)
  if (digits === 0n) return zero
  const scale = Number(power) - fraction.length
  // Far out of range: reject it without building a BigInt of millions of digits.
  if (Math.abs(scale) > 3 * extendedCharsMax) return undefined
  const rounded =
    scale >= 0 ? roundQuotient(digits * 10n ** BigInt(scale), 1n) : roundQuotient(digits, 10n ** BigInt(-scale))
  if (typeof rounded === 'string' || rounded.mantissa === 0n) return undefined
  return sign === '-' ? { mantissa: -rounded.mantissa, exponent: rounded.exponent } : rounded
}

/** Returns undefined if the sum is not finite. */
export function addExtended(a: Extended, b: Extended): Finite | undefined {
  if (typeof a === 'string' || typeof b === 'string') return undefined
  const exponent = Math.min(a.exponent, b.exponent)
  const sum = (a.mantissa << BigInt(a.exponent - exponent)) + (b.mantissa << BigInt(b.exponent - exponent))
  if (sum === 0n) return zero
  const magnitude = sum < 0n ? -sum : sum
  const rounded =
    exponent >= 0 ? roundQuotient(magnitude << BigInt(exponent), 1n) : roundQuotient(magnitude, 1n << BigInt(-exponent))
  if (typeof rounded === 'string') return undefined
  return sum < 0n ? { mantissa: -rounded.mantissa, exponent: rounded.exponent } : rounded
}

/** Formats with 17 decimals, no trailing zeros and no exponent. */
export function formatExtended(value: Finite): string {
  const { mantissa, exponent } = value
  const magnitude = mantissa < 0n ? -mantissa : mantissa
  const scaled = magnitude * 10n ** BigInt(decimals)
  const units = exponent >= 0 ? scaled << BigInt(exponent) : divideToEven(scaled, 1n << BigInt(-exponent))
  const digits = units.toString().padStart(decimals + 1, '0')
  const whole = digits.slice(0, -decimals)
  const fraction = digits.slice(-decimals).replace(/0+$/, '')
  const text = fraction === '' ? whole : `${whole}.${fraction}`
  return mantissa < 0n && text !== '0' ? `-${text}` : text
}

/** Rounds `numerator / denominator`, both positive, to 64 bits. Returns 'inf' on overflow and zero on underflow. */
function roundQuotient(numerator: bigint, denominator: bigint): Extended {
  // Scale the division so that the quotient has 64 or 65 bits. A 65th bit is rounded away below.
  const shift = mantissaBits - (bitsOf(numerator) - bitsOf(denominator))
  let mantissa =
    shift >= 0
      ? divideToEven(numerator << BigInt(shift), denominator)
      : divideToEven(numerator, denominator << BigInt(-shift))
  let exponent = -shift
  if (bitsOf(mantissa) > mantissaBits) {
    // Rounding twice would differ from rounding once: divide again with one bit less.
    const less = shift - 1
    mantissa =
      less >= 0
        ? divideToEven(numerator << BigInt(less), denominator)
        : divideToEven(numerator, denominator << BigInt(-less))
    exponent = -less
  }
  const topBit = exponent + bitsOf(mantissa) - 1
  if (topBit > topBitMax) return 'inf'
  if (topBit < topBitMin) return zero
  return { mantissa, exponent }
}

function divideToEven(numerator: bigint, denominator: bigint): bigint {
  const quotient = numerator / denominator
  const twiceRest = 2n * (numerator % denominator)
  const isUp = twiceRest > denominator || (twiceRest === denominator && (quotient & 1n) === 1n)
  return isUp ? quotient + 1n : quotient
}

function bitsOf(value: bigint): number {
  const hex = value.toString(16)
  return (hex.length - 1) * 4 + (32 - Math.clz32(Number.parseInt(hex[0], 16)))
}
