/** Parses a script into its source, the digest that EVALSHA uses, and the flags in its shebang line. */

import { hash } from 'node:crypto'
import type { Script } from '../core/services.ts'
import { CommandError } from '../protocol/command-error.ts'

const knownFlags = new Set(['no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys'])

/**
 * The memory charged for each script in addition to its source. Without it, many short scripts would exhaust memory
 * long before reaching the limit.
 */
const objectBytes = 500

export function sha1(bytes: Uint8Array): string {
  return hash('sha1', bytes)
}

/** Parses a script's source. Throws a `CommandError` if the shebang line is invalid. */
export function readScript(source: Uint8Array, digest: string = sha1(source)): Script {
  const bytes = source.length + objectBytes
  const isMarked = source[0] === 0x23 && source[1] === 0x21
  if (!isMarked) return { digest, source, text: source, bytes, flags: undefined }
  const lineEnd = source.indexOf(0x0a)
  if (lineEnd < 0) throw new CommandError('ERR Invalid script shebang')
  const flags = readFlags(Buffer.from(source.subarray(0, lineEnd)).toString())
  return { digest, source, text: source.subarray(lineEnd), bytes, flags }
}

/** Returns undefined for a script that does not compile. The command that runs it reports why. */
export function unlessInvalid(read: () => Script): Script | undefined {
  try {
    return read()
  } catch (error) {
    if (error instanceof CommandError) return undefined
    throw error
  }
}

function readFlags(line: string): ReadonlySet<string> {
  const [engine, ...options] = line.split(/\s+/).filter((part) => part !== '')
  if (engine !== '#!lua') throw new CommandError(`ERR Unexpected engine in script shebang: ${engine}`)
  const flags = new Set<string>()
  for (const option of options) {
    if (!option.startsWith('flags=')) throw new CommandError(`ERR Unknown lua shebang option: ${option}`)
    for (const flag of option.slice('flags='.length).split(',')) {
      if (flag === '') continue
      if (!knownFlags.has(flag)) throw new CommandError(`ERR Unexpected flag in script shebang: ${flag}`)
      flags.add(flag)
    }
  }
  return flags
}
