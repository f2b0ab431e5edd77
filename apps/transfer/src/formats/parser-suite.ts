/** Runs a parser over bytes that arrive in small blocks. */

import { isProblem, type Parsed, type Parser, sampleBytes, Window } from './window.ts'

export async function parseAll<Record>(
  parser: Parser<Record>,
  bytes: Buffer,
  blockBytes: number,
): Promise<Parsed<Record>[]> {
  async function* blocks(): AsyncGenerator<Uint8Array> {
    // This fills the window's sample.
    yield Buffer.alloc(sampleBytes, '\n')
    for (let at = 0; at < bytes.length; at += blockBytes) yield bytes.subarray(at, at + blockBytes)
  }
  const window = await Window.open(blocks())
  window.consume(window.end)
  const found: Parsed<Record>[] = []
  for (; ; await window.more()) {
    for (let parsed = parser.next(window); parsed !== undefined; parsed = parser.next(window)) {
      found.push(parsed)
      if (isProblem(parsed) && parsed.isFatal) return found
    }
    if (window.final) return found
  }
}
