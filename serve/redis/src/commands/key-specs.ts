/** Encodes the key specifications of commands for COMMAND. */

import type { Call, Command, KeysAfterKeyword } from '../core/command.ts'

export function replyKeySpecs(call: Call, { keys = [] }: Command): void {
  const { reply } = call
  reply.set(keys.reduce((sum, keySpec) => sum + ('unknown' in keySpec ? (keySpec.reported?.words.length ?? 1) : 1), 0))
  for (const keySpec of keys) {
    if ('unknown' in keySpec && keySpec.reported !== undefined) {
      for (const word of keySpec.reported.words) replyKeyAfterKeyword(call, word, keySpec.reported.from, keySpec.flags)
      continue
    }
    reply.map(3)
    reply.bulkText('flags')
    replySet(call, keySpec.flags)
    if ('unknown' in keySpec) replyUnknownKeys(call)
    else if ('keyword' in keySpec) replyKeysAfterKeyword(call, keySpec)
    else {
      replySearch(call, 'countedAt' in keySpec ? keySpec.countedAt : keySpec.first)
      reply.bulkText('find_keys')
      reply.map(2)
      reply.bulkText('type')
      if ('countedAt' in keySpec) replyNumbers(call, 'keynum', { keynumidx: 0, firstkey: 1, keystep: 1 })
      else {
        const { first, last, step } = keySpec
        replyNumbers(call, 'range', { lastkey: last < 0 ? last : last - first, keystep: step, limit: 0 })
      }
    }
  }
}

/** Encodes the spec of a single key that follows an optional keyword. */
function replyKeyAfterKeyword(call: Call, word: string, from: number, flags: readonly string[]): void {
  const { reply } = call
  reply.map(3)
  reply.bulkText('flags')
  replySet(call, flags)
  replySpan(call, { keyword: word, from, parts: 0 }, 0)
}

function replySearch(call: Call, index: number): void {
  call.reply.bulkText('begin_search')
  call.reply.map(2)
  call.reply.bulkText('type')
  replyNumbers(call, 'index', { index })
}

function replyKeysAfterKeyword(call: Call, keySpec: KeysAfterKeyword): void {
  replySpan(call, keySpec, -1)
}

function replySpan(call: Call, { keyword, from, parts }: Omit<KeysAfterKeyword, 'flags'>, lastkey: number): void {
  const { reply } = call
  reply.bulkText('begin_search')
  reply.map(2)
  reply.bulkText('type')
  replyNumbers(call, 'keyword', { keyword, startfrom: from })
  reply.bulkText('find_keys')
  reply.map(2)
  reply.bulkText('type')
  replyNumbers(call, 'range', { lastkey, keystep: 1, limit: parts })
}

/** Encodes a search type and, under `spec`, its parameters. */
function replyNumbers({ reply }: Call, kind: string, numbers: Readonly<Record<string, number | string>>): void {
  reply.bulkText(kind)
  reply.bulkText('spec')
  reply.map(Object.keys(numbers).length)
  for (const [name, value] of Object.entries(numbers)) {
    reply.bulkText(name)
    if (typeof value === 'number') reply.integer(value)
    else reply.bulkText(value)
  }
}

function replyUnknownKeys(call: Call): void {
  for (const part of ['begin_search', 'find_keys']) {
    call.reply.bulkText(part)
    call.reply.map(2)
    call.reply.bulkText('type')
    replyNumbers(call, 'unknown', {})
  }
}

/** Encodes a set in RESP3 or an array in RESP2. The elements are status replies by default. */
export function replySet(
  { reply }: Call,
  names: readonly string[],
  encode: (name: string) => void = (name) => reply.status(name),
): void {
  reply.set(names.length)
  for (const name of names) encode(name)
}
