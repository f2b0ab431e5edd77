/**
 * Derives Redis's keyspace event names from a command and the keys it wrote. If a command leaves a key empty, its event is
 * followed by `del`.
 */

import type { Call, Command, CommandGroup } from '../core/command.ts'
import type { EventClass } from '../protocol/event-classes.ts'
import { latin1 } from '../protocol/text.ts'
import type { RecordedChange } from './recording-owner.ts'

export interface KeyEvent {
  readonly kind: EventClass
  readonly name: string
  readonly change: RecordedChange
}

/** The events of a command's changes, in order. */
export function eventsOf(command: Command, call: Call, changes: readonly RecordedChange[]): KeyEvent[] {
  const { fullName } = command
  if (fullName.startsWith('mset') && 2 * changes.length < call.arguments.count - 1) changes = ofEachPair(call, changes)
  const own = special[fullName]
  const classOf = classes[command.group] ?? 'g'
  const events: KeyEvent[] = []
  const isTargetFirst = targetsFirst.has(command.name) && changes.length === 2 && isKeyAt(call, changes[0], 1)
  const isSourceFirst = command.name === 'move' && changes[0]?.isDelete === false
  for (const change of isTargetFirst || isSourceFirst ? changes.toReversed() : changes) {
    if (recreating.has(fullName) && !change.isDelete) events.unshift({ kind: 'n', name: 'new', change })
    else if (change.isNew) events.push({ kind: 'n', name: 'new', change })
    const named = own === undefined ? [plain[fullName] ?? fullName] : own(call, change)
    for (const name of named) {
      const kind = genericNames.has(name) ? 'g' : classOf
      events.push({ kind: command.name === 'sort' && kind === 'g' && name === 'sortstore' ? 'l' : kind, name, change })
    }
    if (change.isDelete && !deletes.has(named.at(-1) ?? '') && !silent.has(fullName)) {
      events.push({ kind: 'g', name: 'del', change })
    }
  }
  return events
}

/** MSET writes a repeated key once, but Redis reports each of its pairs. */
function ofEachPair({ arguments: args }: Call, changes: readonly RecordedChange[]): RecordedChange[] {
  const byKey = new Map(changes.map((change) => [latin1(change.key, 0, change.key.length), change]))
  const pairs: RecordedChange[] = []
  for (let index = 1; index < args.count; index += 2) {
    const key = latin1(args.bytes, args.start(index), args.end(index))
    const change = byKey.get(key)
    if (change === undefined) continue
    pairs.push(change)
    byKey.set(key, { ...change, isNew: false })
  }
  return pairs
}

const classes: Partial<Record<CommandGroup, EventClass>> = {
  string: '$',
  bitmap: '$',
  hyperloglog: '$',
  list: 'l',
  hash: 'h',
  set: 's',
  'sorted-set': 'z',
  geo: 'z',
  stream: 't',
}

/** Events that belong to class `g` regardless of their command's group. */
const genericNames = new Set(['del', 'expire', 'persist'])

/** Commands whose event for the destination (argument 2) precedes the event for the source (argument 1). */
const targetsFirst = new Set(['lmove', 'blmove', 'rpoplpush', 'brpoplpush'])

/** Commands that report their destination as `new` before any other event, even if they replace it. */
const recreating = new Set(['rename', 'renamenx', 'move', 'copy', 'restore'])

/** Events that already imply deletion, so no `del` follows them. */
const deletes = new Set(['del', 'rename_from', 'move_from'])

/** Commands whose event name differs from the command name. */
const plain: Readonly<Record<string, string>> = {
  setnx: 'set',
  mset: 'set',
  msetnx: 'set',
  getset: 'set',
  incr: 'incrby',
  decr: 'incrby',
  decrby: 'incrby',
  hmset: 'hset',
  hsetnx: 'hset',
  lpushx: 'lpush',
  rpushx: 'rpush',
  blpop: 'lpop',
  brpop: 'rpop',
  bzpopmin: 'zpopmin',
  bzpopmax: 'zpopmax',
  pfmerge: 'pfadd',
  bitfield: 'setbit',
  copy: 'copy_to',
  zincrby: 'zincr',
  geoadd: 'zadd',
  unlink: 'del',
  getdel: 'del',
  'xgroup|create': 'xgroup-create',
  'xgroup|createconsumer': 'xgroup-createconsumer',
  'xgroup|delconsumer': 'xgroup-delconsumer',
  'xgroup|destroy': 'xgroup-destroy',
  'xgroup|setid': 'xgroup-setid',
}

type Naming = (call: Call, change: RecordedChange) => readonly string[]

const expiring: Naming = (_, { isDelete }) => [isDelete ? 'del' : 'expire']
const setFor: Naming = () => ['set', 'expire']
/** For the STORE commands: an empty result deletes the destination, and only `del` is reported. */
const storing =
  (name: string): Naming =>
  (_, { isDelete }) => [isDelete ? 'del' : name]
const none: Naming = () => []

/** Commands whose writes produce no event. */
const silent = new Set(['xreadgroup', 'xack', 'xclaim', 'xautoclaim'])

const special: Readonly<Record<string, Naming>> = {
  set: ({ arguments: args }, { expiresAt }) => {
    for (let index = 3; index < args.count; index++) if (args.is(index, 'KEEPTTL')) return ['set']
    return expiresAt === 0 ? ['set'] : ['set', 'expire']
  },
  setex: setFor,
  psetex: setFor,
  getex: (_, { isDelete, expiresAt }) => [isDelete ? 'del' : expiresAt === 0 ? 'persist' : 'expire'],
  expire: expiring,
  pexpire: expiring,
  expireat: expiring,
  pexpireat: expiring,
  rename: (_, { isDelete }) => [isDelete ? 'rename_from' : 'rename_to'],
  renamenx: (_, { isDelete }) => [isDelete ? 'rename_from' : 'rename_to'],
  move: (_, { isDelete }) => [isDelete ? 'move_from' : 'move_to'],
  bitop: storing('set'),
  sort: storing('sortstore'),
  sinterstore: storing('sinterstore'),
  sunionstore: storing('sunionstore'),
  sdiffstore: storing('sdiffstore'),
  zinterstore: storing('zinterstore'),
  zunionstore: storing('zunionstore'),
  zdiffstore: storing('zdiffstore'),
  zrangestore: storing('zrangestore'),
  geosearchstore: storing('geosearchstore'),
  georadius: storing('georadiusstore'),
  georadiusbymember: storing('georadiusstore'),
  smove: (call, change) => [isKeyAt(call, change, 1) ? 'srem' : 'sadd'],
  zadd: ({ arguments: args }) => {
    for (let index = 2; index < args.count - 2; index++) if (args.is(index, 'INCR')) return ['zincr']
    return ['zadd']
  },
  lmove: (call, change) => moved(call, change, end(call, 3), end(call, 4)),
  blmove: (call, change) => moved(call, change, end(call, 3), end(call, 4)),
  rpoplpush: (call, change) => moved(call, change, 'r', 'l'),
  brpoplpush: (call, change) => moved(call, change, 'r', 'l'),
  lmpop: (call) => [hasWord(call, 'LEFT') ? 'lpop' : 'rpop'],
  blmpop: (call) => [hasWord(call, 'LEFT') ? 'lpop' : 'rpop'],
  zmpop: (call) => [hasWord(call, 'MIN') ? 'zpopmin' : 'zpopmax'],
  bzmpop: (call) => [hasWord(call, 'MIN') ? 'zpopmin' : 'zpopmax'],
  xreadgroup: none,
  xack: none,
  xclaim: none,
  xautoclaim: none,
}

function isKeyAt({ arguments: args }: Call, { key }: RecordedChange, index: number): boolean {
  return Buffer.compare(args.copy(index), key) === 0
}

function end({ arguments: args }: Call, index: number): 'l' | 'r' {
  return args.is(index, 'LEFT') ? 'l' : 'r'
}

/** The events for moving an item from the list in argument 1 to the list in argument 2. */
function moved(call: Call, change: RecordedChange, from: 'l' | 'r', to: 'l' | 'r'): readonly string[] {
  const isSource = isKeyAt(call, change, 1)
  if (!isSource) return [`${to}push`]
  return isKeyAt(call, change, 2) ? [`${to}push`, `${from}pop`] : [`${from}pop`]
}

/** Whether `word` is among the last three arguments. Keys precede it, and a COUNT option may follow. */
function hasWord({ arguments: args }: Call, word: string): boolean {
  for (let index = args.count - 1; index >= Math.max(0, args.count - 3); index--) if (args.is(index, word)) return true
  return false
}
