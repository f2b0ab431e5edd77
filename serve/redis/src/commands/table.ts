/** The command table, and case-insensitive lookup by the bytes of a name, without creating a string. */

import { assert } from '@orbitkv/base'
import { auditedCommands } from '../core/audited.ts'
import type { Command, CommandSpec } from '../core/command.ts'
import { mayChange } from '../core/command.ts'
import type { Arguments } from '../protocol/arguments.ts'

export type CommandTable = ReadonlyMap<string, Command>

/** Builds the run-time table from specs. Each server has its own, because the entries hold call statistics. */
export function commandTable(specs: readonly CommandSpec[]): CommandTable {
  return new Map(specs.map((spec) => [spec.name, commandOf(spec, spec.name)]))
}

/**
 * An object with every spec field set to undefined. Spreading it first gives all commands the same fields in the same
 * order, so that V8 sees a single object shape in the executor.
 */
const oneShape: object = Object.fromEntries(
  `name arity flags group categories keys tips since deprecatedSince replacedBy complexity scalesWithArguments elementAt summary
   syntax difference secretsFrom run subcommands`
    .split(/\s+/)
    .map((field) => [field, undefined]),
)

/** Besides reads and writes of keys, the commands whose effects a miss can take back. */
const otherRestartable = new Set(
  `ping echo time select watch unwatch exec eval evalsha publish spublish info memory|stats
   cluster|countkeysinslot cluster|getkeysinslot`.split(/\s+/),
)

export function commandOf(spec: CommandSpec, fullName: string): Command {
  const byName = spec.subcommands?.map((sub) => [sub.name, commandOf(sub, `${fullName}|${sub.name}`)] as const)
  assert(spec.run !== undefined || byName !== undefined, `the command ${fullName} has a handler or subcommands`)
  return {
    ...oneShape,
    ...spec,
    fullName,
    byName: byName === undefined ? undefined : new Map(byName),
    isWrite: spec.flags.includes('write'),
    mayWrite: mayChange({ name: spec.name, isWrite: spec.flags.includes('write') }),
    mayBlock: spec.flags.includes('blocking'),
    isStoreRead: isStoreRead(spec) || connectionCommands.has(fullName),
    isRestartable: isRestartable(spec, fullName),
    isAudited: auditedCommands.has(fullName),
    isDelete: ['del', 'unlink', 'getdel'].includes(fullName),
    keyRange: spec.keys?.find((keys) => 'first' in keys),
    spread: undefined,
    right: -1,
    calls: 0,
    failures: 0,
    rejections: 0,
    durations: undefined,
    timedCalls: 0,
    nextTimedCall: 0,
  }
}

function isRestartable({ flags }: CommandSpec, fullName: string): boolean {
  if (fullName === 'orbit.watch' || fullName === 'orbit.unwatch') return false
  return flags.includes('write') || flags.includes('readonly') || otherRestartable.has(fullName)
}

/** They see no data. Holding them behind a commit would keep new clients out while the disk is full or hangs. */
const connectionCommands = new Set(['ping', 'hello', 'auth', 'select', 'client|setinfo', 'client|setname'])

function isStoreRead({ name, flags, group }: CommandSpec): boolean {
  // The replies of these groups also depend on in-memory state, which may be ahead of the committed state.
  if (['scripting', 'server', 'cluster', 'orbit'].includes(group) || flags.includes('blocking')) return false
  return flags.includes('readonly') && !mayChange({ name, isWrite: false })
}

/** The hash table's size: a power of two, large enough that most commands have their own bucket. */
const slotCount = 1024

interface Slot {
  readonly name: Uint8Array
  readonly command: Command
}

export class CommandIndex {
  readonly #slots: Slot[][] = Array.from({ length: slotCount }, () => [])

  constructor(table: CommandTable) {
    for (const [name, command] of table) {
      const bytes = Buffer.from(name)
      this.#slots[hash(bytes, 0, bytes.length)]?.push({ name: bytes, command })
    }
  }

  /** Finds the command named `bytes[start, end)`, ignoring case. */
  find(bytes: Uint8Array, start: number, end: number): Command | undefined {
    const slot = this.#slots[hash(bytes, start, end)]
    for (let i = 0; i < slot.length; i++) {
      const { name, command } = slot[i]
      if (isSame(name, bytes, start, end)) return command
    }
    return undefined
  }
}

/** Only this many bytes of a name are hashed. No command name is longer, and the limit keeps an overlong name cheap. */
const nameBytesMax = 32

function hash(bytes: Uint8Array, start: number, end: number): number {
  let mixed = end - start
  const last = Math.min(end, start + nameBytesMax)
  // Setting bit 0x20 folds ASCII letters to lowercase.
  for (let i = start; i < last; i++) mixed = (Math.imul(mixed, 31) + (bytes[i] | 0x20)) | 0
  return (mixed ^ (mixed >>> 10)) & (slotCount - 1)
}

function isSame(name: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  if (name.length !== end - start) return false
  for (let i = 0; i < name.length; i++) {
    let byte = bytes[start + i]
    if (byte >= 0x41 && byte <= 0x5a) byte += 32
    if (byte !== name[i]) return false
  }
  return true
}

/** The command or subcommand named by the arguments starting at index `index`. */
export function commandAt(table: CommandTable, args: Arguments, index: number): Command | undefined {
  const command = table.get(args.text(index).toLowerCase())
  if (command?.byName === undefined || index + 1 >= args.count) return command
  return command.byName.get(args.text(index + 1).toLowerCase())
}

/** Every command and subcommand. */
export function* commandsOf(table: CommandTable): Iterable<Command> {
  for (const command of table.values()) {
    yield command
    if (command.byName !== undefined) yield* command.byName.values()
  }
}
