/** Splits a transaction among the shards of its keys, and merges their replies. */

import type { SlotMap } from '@orbitkv/routing'
import type { Command } from '../core/command.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { inKeyOrder, mergeReplies } from './merge.ts'
import { slotOfText, slotsOfKeys } from './routed-keys.ts'
import { argumentsOf, type Words, type Work } from './shard-messages.ts'
import { argumentsPerKey } from './spread.ts'

/**
 * The part of a command that runs on one shard. `index` is its position among that shard's commands, and `indexes` are
 * the argument indexes of the keys that it covers.
 */
interface Fragment {
  readonly shard: number
  readonly index: number
  readonly indexes: readonly number[]
}

export class Division {
  readonly parts = new Map<number, { readonly slots: number[]; readonly work: Work }>()
  readonly #whole: Work
  readonly #commands: { readonly command: Command; readonly fragments: readonly Fragment[] }[] = []

  /** Commands without keys run on the shard `home`. */
  constructor(whole: Work, map: SlotMap, home: number, find: (args: Arguments) => Command) {
    this.#whole = whole
    this.#partOf(home)
    for (const watched of whole.watched) {
      const slot = slotOfText(watched[0].slice(1))
      const { slots, work } = this.#partOf(map.shardOfSlot(slot))
      slots.push(slot)
      work.watched.push(watched)
    }
    for (const words of whole.commands) {
      const args = argumentsOf(words)
      const command = find(args)
      const slots = slotsOfKeys(command, args)
      const shards = slots.map((slot) => map.shardOfSlot(slot))
      for (const [i, shard] of shards.entries()) this.#partOf(shard).slots.push(slots[i])
      const step = argumentsPerKey(command, args)
      const fragments = step > 0 ? this.#divide(words, shards, step) : [this.#add(shards[0] ?? home, words, [])]
      this.#commands.push({ command, fragments })
    }
  }

  merge(repliesOf: (shard: number) => readonly Uint8Array[]): Uint8Array[] {
    return this.#commands.map(({ command: { spread }, fragments }) => {
      const replies = fragments.map(({ shard, index }) => repliesOf(shard)[index])
      if (replies.length === 1) return replies[0]
      const kind = spread?.kind === 'split' ? spread.merge : 'all_succeeded'
      const indexes = fragments.map((fragment) => fragment.indexes)
      return kind === 'in_key_order' ? inKeyOrder(replies, indexes) : mergeReplies(kind, replies, () => 0)
    })
  }

  #divide(words: Words, shardByKey: readonly number[], step: number): Fragment[] {
    return [...new Set(shardByKey)].map((shard) => {
      const indexes = shardByKey.flatMap((its, i) => (its === shard ? 1 + i * step : []))
      return this.#add(shard, [words[0], ...indexes.flatMap((index) => words.slice(index, index + step))], indexes)
    })
  }

  #add(shard: number, words: Words, indexes: readonly number[]): Fragment {
    return { shard, index: this.#partOf(shard).work.commands.push(words) - 1, indexes }
  }

  #partOf(shard: number): { readonly slots: number[]; readonly work: Work } {
    const part = this.parts.get(shard) ?? { slots: [], work: { ...this.#whole, commands: [], watched: [] } }
    this.parts.set(shard, part)
    return part
  }
}
