/** Recorded cache traces, with keys renumbered from 0. The traces are not in this repository; see `traceFolder`. */

import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { gunzipSync } from 'node:zlib'

/** The traces are under `ORBIT_SHARED_DATA`, or next to the repository. `traceFolder` is undefined if they are missing. */
const sharedData = process.env.ORBIT_SHARED_DATA ?? fileURLToPath(new URL('../../../shared/data', import.meta.url))
const folder = join(sharedData, 'traces')
export const traceFolder: string | undefined = existsSync(folder) ? folder : undefined

export interface Trace {
  readonly name: string
  /** The key of each access, numbered from 0 in order of first appearance. */
  readonly accesses: Uint32Array
  readonly distinct: number
}

export function traceFiles(): string[] {
  return traceFolder === undefined ? [] : readdirSync(traceFolder).filter((name) => name.includes('.trace.'))
}

/** Reads a trace. The file name determines the format. */
export function readTrace(file: string): Trace {
  const path = join(folder, file)
  const name = file.replace(/^caffeine_/, '').replace(/\.trace\..*$/, '')
  if (file.endsWith('.xz')) return toTrace(name, wordsOf(execFileSync('xz', ['-dc', path], { maxBuffer: 2 ** 28 })))
  const lines = gunzipSync(readFileSync(path)).toString('latin1').split('\n')
  // Either loads and stores with addresses, or one block number per line with marker lines in between.
  if (name.startsWith('address'))
    return toTrace(
      name,
      lines.flatMap((line) => line.split(' ')[1] ?? []),
    )
  return toTrace(
    name,
    lines.map((line) => line.trim()).filter((line) => /^\d+$/.test(line)),
  )
}

function* wordsOf(bytes: Buffer): Generator<number> {
  for (let at = 0; at + 4 <= bytes.length; at += 4) yield bytes.readUInt32BE(at)
}

export function toTrace(name: string, keys: Iterable<string | number>): Trace {
  const numbers = new Map<string | number, number>()
  const accesses: number[] = []
  for (const key of keys) {
    const number = numbers.get(key) ?? numbers.size
    numbers.set(key, number)
    accesses.push(number)
  }
  return { name, accesses: Uint32Array.from(accesses), distinct: numbers.size }
}
