/**
 * Derives from the command table which keys and channels a command accesses, and how.
 *
 * Invariant: every key that a command may access is reported. Otherwise the command is marked as accessing unknown keys,
 * which requires permission for all keys. Malformed arguments yield no keys, because the command itself will reject them.
 */

import type { ChannelUse, KeyUse } from '@orbitkv/access'
import type { Command, KeySpec } from '../core/command.ts'
import { findKeys } from '../core/key-positions.ts'
import type { Arguments } from '../protocol/arguments.ts'

/** At most this many entries are retained for reuse by the next command. */
const entriesRetainedMax = 16

type Writable<Value> = { -readonly [Name in keyof Value]: Value[Name] }

/** The keys and channels that a command accesses. The object is reusable, so that permission checks do not allocate. */
export class Uses {
  /** Only the first `keyCount` keys and the first `channelCount` channels are valid. */
  readonly keys: Writable<KeyUse>[] = []
  readonly channels: Writable<ChannelUse>[] = []
  keyCount = 0
  channelCount = 0
  touchesUnknownKeys = false
  prefix: Uint8Array | undefined
  command = -1
  #args: Arguments | undefined
  #offset = 0
  /** How the keys of the current spec are accessed. */
  #isRead = false
  #isWritten = false

  readonly firstArgument = (): string | undefined => {
    const index = this.#offset + 1
    return this.#args !== undefined && this.#args.count > index ? this.#args.text(index) : undefined
  }

  begin(command: Command, args: Arguments, offset: number): void {
    this.command = command.right
    this.#args = args
    this.#offset = offset
    this.keyCount = 0
    this.channelCount = 0
    this.touchesUnknownKeys = false
    this.prefix = undefined
    if (this.keys.length > entriesRetainedMax) this.keys.length = entriesRetainedMax
    if (this.channels.length > entriesRetainedMax) this.channels.length = entriesRetainedMax
  }

  addKeys({ name }: Command, spec: KeySpec): void {
    const { flags } = spec
    const args = this.#args as Arguments
    if ('unknown' in spec) {
      this.prefix = spec.findPrefix?.(args, this.#offset)
      if (this.prefix !== undefined) return
    }
    const varies = flags.includes('variable_flags') ? variableUses[name]?.(args, this.#offset) : undefined
    this.#isRead = varies?.isRead ?? flags.includes('access')
    this.#isWritten =
      varies?.isWritten ?? (flags.includes('update') || flags.includes('insert') || flags.includes('delete'))
    if (findKeys(spec, args, this.#offset, this.#addKey) === 'any') this.touchesUnknownKeys = true
  }

  readonly #addKey = (index: number): void => {
    const args = this.#args as Arguments
    this.keys[this.keyCount] ??= { bytes: noBytes, start: 0, end: 0, isRead: false, isWritten: false }
    const use = this.keys[this.keyCount++]
    use.bytes = args.bytes
    use.start = args.start(index)
    use.end = args.end(index)
    use.isRead = this.#isRead
    use.isWritten = this.#isWritten
  }

  nextChannel(): Writable<ChannelUse> {
    const index = this.channelCount++
    this.channels[index] ??= { bytes: noBytes, start: 0, end: 0, isPattern: false }
    return this.channels[index]
  }
}

const noBytes = new Uint8Array(0)

/** Fills and returns `uses`. The command's arguments start at `offset`, which is nonzero for ACL DRYRUN. */
export function usesOf(command: Command, args: Arguments, offset = 0, uses: Uses = new Uses()): Uses {
  const count = args.count - offset
  uses.begin(command, args, offset)
  for (const spec of command.keys ?? noKeys) {
    if (!spec.flags.includes('not_key')) uses.addKeys(command, spec)
  }
  if (onAllKeys.has(command.name)) uses.touchesUnknownKeys = true
  addChannels(uses, command, args, offset, count)
  return uses
}

/** These name no key, but delete, move or show any. KEYS and SCAN instead leave out the keys of others. */
const onAllKeys: ReadonlySet<string> = new Set(['flushall', 'flushdb', 'swapdb', 'randomkey'])

/** Whether the shard that runs the command must know its user, to leave out the keys of others. */
export function listsKeys({ fullName }: Command): boolean {
  return fullName === 'keys' || fullName === 'scan' || fullName === 'cluster|getkeysinslot'
}

const noKeys: readonly KeySpec[] = []

type VariableUse = (args: Arguments, offset: number) => { readonly isRead: boolean; readonly isWritten: boolean }

/** Commands whose options determine how they access their key. */
const variableUses: Readonly<Record<string, VariableUse>> = {
  set: (args, offset) => ({ isRead: hasWord(args, offset + 3, 'GET'), isWritten: true }),
  bitfield: (args, offset) => {
    let index = offset + 2
    while (index < args.count && args.is(index, 'GET')) index += 3
    return { isRead: true, isWritten: index < args.count }
  },
}

/** Returns the Redis key-spec flags of a key, resolving variable flags from the arguments. */
export function flagsOfKey({ name }: Command, { flags }: KeySpec, args: Arguments, offset: number): readonly string[] {
  const varies = flags.includes('variable_flags') ? variableUses[name]?.(args, offset) : undefined
  if (varies === undefined) return flags
  if (!varies.isWritten) return ['RO', 'access']
  return varies.isRead ? ['RW', 'access', 'update'] : ['OW', 'update']
}

function hasWord(args: Arguments, first: number, word: string): boolean {
  for (let index = first; index < args.count; index++) if (args.is(index, word)) return true
  return false
}

/**
 * For each pub/sub command, the last argument that names a channel or pattern (negative values count from the end). The
 * first such argument is always argument 1.
 */
const channelArguments: Readonly<Record<string, { readonly last: number; readonly isPattern: boolean }>> = {
  publish: { last: 1, isPattern: false },
  spublish: { last: 1, isPattern: false },
  subscribe: { last: -1, isPattern: false },
  ssubscribe: { last: -1, isPattern: false },
  psubscribe: { last: -1, isPattern: true },
}

/** Whether a command takes channel arguments. */
export function usesChannels({ fullName }: Command): boolean {
  return channelArguments[fullName] !== undefined
}

function addChannels(uses: Uses, command: Command, args: Arguments, offset: number, count: number): void {
  const spec = channelArguments[command.fullName]
  if (spec === undefined) return
  const last = spec.last < 0 ? count + spec.last : Math.min(spec.last, count - 1)
  for (let index = 1; index <= last; index++) {
    const use = uses.nextChannel()
    use.bytes = args.bytes
    use.start = args.start(offset + index)
    use.end = args.end(offset + index)
    use.isPattern = spec.isPattern
  }
}
