/** Bounds JSON before it is parsed: JSON.parse blocks the thread for seconds on millions of tiny or nested values. */

export interface JsonLimits {
  readonly depthMax: number
  readonly valuesMax: number
}

const [quote, backslash, comma, openArray, closeArray, openObject, closeObject] = Array.from('"\\,[]{}', (char) =>
  char.charCodeAt(0),
)

/** The first limit that the UTF-8 text exceeds, if any. Does not check its syntax. */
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
