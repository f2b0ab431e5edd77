/** How a stored value becomes text in an editor, and back. An unchanged text gives the same value. */

import './buffer.ts'
import { jsonToken, type KeyspaceView } from '@orbitkv/store/stored'
import { escapeBytes, fromJson, isPlainText, type JsonBytes, unescapeBytes, utf8, visibleJson } from './bytes.ts'
import type { Draft } from './drafts.ts'

type Text = Pick<Draft, 'text' | 'isEscaped'>

export interface ValueForm {
  textOf(value: JsonBytes): Text
  /** Throws if the text is not a value. */
  bytesOf(text: Text): Uint8Array
  /** The start of a value, on one line. */
  summaryOf(value: JsonBytes): string
}

const summaryCharsMax = 200
/** Deeper levels get no further indentation, so that the text stays in proportion to the value. */
const indentsMax = 12

export const plainForm: ValueForm = {
  textOf: (value) =>
    isPlainText(value) ? { text: value, isEscaped: false } : { text: escapeBytes(value), isEscaped: true },
  bytesOf: ({ text, isEscaped }) => (isEscaped ? unescapeBytes(text) : utf8(text)),
  summaryOf: (value) => escapeBytes(fromJson(value).subarray(0, summaryCharsMax)),
}

export function formOf(view: KeyspaceView): ValueForm {
  if (view.value === undefined || view.valueCodec === 'bytes') return plainForm
  if (view.valueCodec === 'utf8') {
    const bytesOf = (text: Text): Uint8Array => {
      const bytes = plainForm.bytesOf(text)
      view.value!.decode(bytes, 0, bytes.length)
      return bytes
    }
    return { ...plainForm, bytesOf }
  }
  return {
    textOf: (value) => ({ text: indented(visibleJson(view.valueText(fromJson(value)))), isEscaped: false }),
    bytesOf: ({ text }) => view.valueFrom(text.trim()),
    summaryOf: (value) => visibleJson(view.valueText(fromJson(value)).slice(0, summaryCharsMax)),
  }
}

/** Lays out JSON without parsing it, which would round long numbers. A tagged value, such as a Date, stays on one line. */
function indented(json: string): string {
  const tokens = json.match(jsonToken) ?? []
  /** For each open bracket, whether its content is on one line. */
  const open: boolean[] = []
  const gap = (inline: string): string => (open.at(-1) ? inline : `\n${'  '.repeat(Math.min(open.length, indentsMax))}`)
  const laidOut = (token: string, at: number): string => {
    if (token === ':') return ': '
    if (token === ',') return `,${gap(' ')}`
    if (token === '{' || token === '[') {
      open.push(open.at(-1) || /^(?:[\]}]|"\$)/.test(tokens[at + 1]))
      return token + gap('')
    }
    return (token === '}' || token === ']') && !open.pop() ? gap('') + token : token
  }
  return tokens.map(laidOut).join('')
}
