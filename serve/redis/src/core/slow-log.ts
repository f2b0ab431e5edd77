/**
 * The slow log: the most recent slow commands, with their arguments.
 *
 * Arguments are truncated as in Redis, which bounds memory use. Secret arguments are never stored.
 */

import { decodeText } from '@orbitkv/bytes'
import type { Arguments } from '../protocol/arguments.ts'
import type { Call, Command } from './command.ts'

const argumentsMax = 32
const argumentBytesMax = 128

export interface SlowCommand {
  readonly id: number
  readonly timeMs: number
  readonly microseconds: number
  readonly arguments: readonly string[]
  readonly address: string
  readonly connectionName: string
}

export class SlowLog {
  /** Newest first. */
  entries: SlowCommand[] = []
  #entriesMax = 128
  #nextId: number
  readonly #idStep: number

  /** IDs are interleaved by shard, so they are unique within a node. */
  constructor(shard: number, shardCount: number) {
    this.#nextId = shard
    this.#idStep = shardCount
  }

  get entriesMax(): number {
    return this.#entriesMax
  }

  set entriesMax(entriesMax: number) {
    this.#entriesMax = entriesMax
    this.#trim()
  }

  add({ secretsFrom }: Command, { arguments: args, session }: Call, microseconds: number, timeMs: number): void {
    const { host, port } = session.remote
    const shown = shownArguments(args, secretsFrom ?? args.count)
    this.addEntry({
      timeMs,
      microseconds,
      arguments: shown,
      address: `${host}:${port}`,
      connectionName: session.connectionName,
    })
  }

  /** Adds an entry. Slow requests of other protocols are also recorded through this method. */
  addEntry(entry: Omit<SlowCommand, 'id'>): void {
    this.entries.unshift({ id: this.#nextId, ...entry })
    this.#nextId += this.#idStep
    this.#trim()
  }

  reset(): void {
    this.entries = []
  }

  #trim(): void {
    if (this.entries.length > this.#entriesMax) this.entries.length = this.#entriesMax
  }
}

function shownArguments(args: Arguments, secretsFrom: number): string[] {
  const { count } = args
  const shownCount = count > argumentsMax ? argumentsMax - 1 : count
  const shown: string[] = []
  for (let index = 0; index < shownCount; index++) {
    shown.push(index >= secretsFrom ? '(redacted)' : shownArgument(args, index))
  }
  if (count > argumentsMax) shown.push(`... (${count - argumentsMax + 1} more arguments)`)
  return shown
}

function shownArgument(args: Arguments, index: number): string {
  const start = args.start(index)
  const more = args.length(index) - argumentBytesMax
  const text = decodeText(args.bytes.subarray(start, Math.min(args.end(index), start + argumentBytesMax)))
  return more > 0 ? `${text}... (${more} more bytes)` : text
}
