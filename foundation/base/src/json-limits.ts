/**
 * Limits the depth and value count of JSON before it is parsed, because JSON.parse blocks the thread for seconds on
 * millions of tiny or nested values.
 */

export interface JsonLimits {
  readonly depthMax: number
  readonly valuesMax: number
}

const [quote, backslash, comma, openArray, closeArray, openObject, closeObject] = Array.from('"\\,[]{}', (char) =>
  char.charCodeAt(0),
)

/** Returns the name of the first limit that the UTF-8 JSON text exceeds, if any. It does not check the syntax. */
export function exceededJsonLimit(text: Uint8Array, { depthMax, valuesMax }: JsonLimits): keyof JsonLimits | undefined {
  let depth = 0
  let values = 0
  for (let i = 0; i < text.length; i++) {
    const byte = text[i]
    if (byte === quote) {
      for (i++; i < text.length && text[i] !== quote; i++) if (text[i] === backslash) i++
    } else if (byte === closeArray || byte === closeObject) depth--
    else if (byte === comma || byte === openArray || byte === openObject) {
      if (byte !== comma) depth++
      if (depth > depthMax) return 'depthMax'
      if (++values > valuesMax) return 'valuesMax'
    }
  }
  return undefined
}
