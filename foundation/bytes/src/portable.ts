/** The part of this package that needs neither Node nor the addon, for code that also runs in browsers. */

export { fromBase64, fromLatin1, toBase64, toLatin1 } from './base64.ts'
export { prefixEnd } from './compare.ts'
export { decodeText, encodeText, encodeTextInto, utf8BytesPerCharMax } from './text.ts'
