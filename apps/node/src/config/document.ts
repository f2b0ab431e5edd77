/**
 * Reads a small TOML or JSON document, such as a configuration or a plan, in UTF-8 or UTF-16 and with any line endings.
 */

import { MiB } from '@orbitkv/base'
import { parse as parseToml, TomlError } from 'smol-toml'
import { exactText } from '../text.ts'
import { readOperatorFile, whyUnreadable } from './operator-file.ts'

const bytesMax = 1 * MiB
const depthMax = 32
const valuesMax = 5000
const nameCharsMax = 200

export interface Document {
  readonly text: string
  readonly value: unknown
}

/** Error constructors that the caller supplies, so that failures have the caller's own error codes. */
export interface DocumentErrors {
  unreadable(reason: string, cause?: unknown): Error
  syntax(where: { problem: string; line?: number; column?: number }, cause?: unknown): Error
}

export function readDocument(path: string, language: 'TOML' | 'JSON', errors: DocumentErrors): Document {
  let bytes: Buffer
  try {
    bytes = readOperatorFile(path, bytesMax)
  } catch (error) {
    throw errors.unreadable(whyUnreadable(error), error)
  }
  const text = bytes.toString()
  const value = parse(text, language, errors)
  const problem = exceededLimit(value)
  if (problem !== undefined) throw errors.unreadable(problem)
  if (hasInvalidText(bytes, value)) throw errors.unreadable(invalidText)
  return { text, value }
}

export const invalidText = 'a value is not UTF-8; save the file as UTF-8'

/** Invalid UTF-8 is harmless in comments, so this checks only the values that were parsed from the bytes. */
export function hasInvalidText(bytes: Uint8Array, value: unknown): boolean {
  return exactText(bytes) === undefined && JSON.stringify(value).includes('\ufffd')
}

function parse(text: string, language: 'TOML' | 'JSON', errors: DocumentErrors): unknown {
  try {
    return language === 'JSON' ? JSON.parse(text) : parseToml(text)
  } catch (error) {
    if (error instanceof SyntaxError) throw errors.syntax({ problem: error.message }, error)
    if (!(error instanceof TomlError)) throw error
    // Keep only the first line of the message. The rest is an excerpt of the file.
    const problem = error.message.split('\n', 1)[0].replace('Invalid TOML document: ', '')
    throw errors.syntax({ problem, line: error.line, column: error.column }, error)
  }
}

/**
 * Describes the first size limit that the document exceeds, if any. The limits bound the work of callers, which recurse
 * into the document and compute spelling suggestions for its names.
 */
function exceededLimit(root: unknown): string | undefined {
  const queue = [{ value: root, depth: 0 }]
  for (const { value, depth } of queue) {
    if (typeof value !== 'object' || value === null) continue
    if (depth === depthMax) return `it is nested more than ${depthMax} levels deep`
    for (const name of Object.keys(value)) {
      if (name.length > nameCharsMax) return `a name has more than ${nameCharsMax} characters`
      if (queue.length > valuesMax) return `it has more than ${valuesMax} values`
      queue.push({ value: (value as Record<string, unknown>)[name], depth: depth + 1 })
    }
  }
  return undefined
}
