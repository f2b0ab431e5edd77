/**
 * A consistency checker for tests. It reads a store's Redis data directly from the records, without using commands.
 *
 * A collection is consistent if it has as many elements as its header says, and each element is in every index of its type.
 * The elements of deleted collections and trimmed stream entries remain as orphans until they are garbage-collected.
 */

import assert from 'node:assert/strict'
import { copyKey, copyValue, type Keyspace } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import * as text from '../protocol/text.ts'
import { sortedSetTag, streamTag } from './collection.ts'
import { headerOf } from './collections.ts'
import { elementOrder, generationBytes, groupOrder, memberBytesMax, readScore, scoreOrder } from './element-keys.ts'
import { databaseCount, databasesKeyspace, elementKeyspace, keyspaceAt, redisKeyspace, stringTag } from './keyspaces.ts'
import { readState } from './stream.ts'
import { groupHead, headBytesAt, splitName } from './stream-group-names.ts'
import { consumerOrder, groupValueBytes, ownedOrder, pendingHeadBytes, pendingOrder } from './stream-groups.ts'
import { idBytes, idToBytes } from './stream-ids.ts'

export interface Contents {
  /** The value of each key, by storage index and key, plus the mapping of databases to storage indexes. */
  readonly keys: ReadonlyMap<string, string>
  /** The number of elements that no header refers to. */
  readonly orphans: number
}

/** An element record, without the generation number that starts its key. */
interface Element {
  readonly order: number
  readonly member: string
  readonly value: string
}

/** Throws if a collection is inconsistent. Omits keys that expire before `horizonMs`, which may already be gone. */
export function contentsOf(owner: Owner, horizonMs = 0): Contents {
  const keys = new Map<string, string>()
  let orphans = 0
  for (let index = 0; index < databaseCount; index++) {
    const elements = elementsOf(owner, keyspaceAt(index, elementKeyspace))
    for (const record of owner.range(keyspaceAt(index, redisKeyspace), {})) {
      const name = `${index} ${latin1(copyKey(record))}`
      const { tag, expiresAt } = record
      const found =
        tag === stringTag ? latin1(copyValue(record)) : collectionIn(elements, record.tag, headerOf(record), name)
      if (expiresAt === 0 || expiresAt > horizonMs) keys.set(name, `${tag} until ${expiresAt}: ${found}`)
    }
    for (const left of elements.values()) orphans += left.length
  }
  for (const record of owner.range(databasesKeyspace, {})) keys.set('places', latin1(copyValue(record)))
  return { keys, orphans }
}

function elementsOf(owner: Owner, keyspace: Keyspace): Map<number, Element[]> {
  const byGeneration = new Map<number, Element[]>()
  for (const record of owner.range(keyspace, {})) {
    const key = Buffer.from(copyKey(record))
    const generation = Number(key.readBigUint64BE(0))
    const elements = byGeneration.get(generation) ?? []
    byGeneration.set(generation, elements)
    const member = latin1(key.subarray(generationBytes + 1))
    elements.push({ order: key[generationBytes], member, value: latin1(copyValue(record)) })
  }
  return byGeneration
}

/** Removes the elements of one collection from `all`, checks them against its header, and returns them as text. */
function collectionIn(
  all: Map<number, Element[]>,
  tag: number,
  { generation, length, state }: ReturnType<typeof headerOf>,
  name: string,
): string {
  const lying = all.get(generation) ?? []
  const firstId = tag === streamTag ? latin1(idToBytes(readState(state).firstId)) : ''
  const heads = tag === streamTag ? headsOf(lying) : new Set()
  // Trimmed entries and deleted groups await garbage collection. In an empty stream, every remaining entry is trimmed.
  const isLeft = ({ order, member }: Element): boolean => {
    if (tag !== streamTag || order === groupOrder) return false
    if (order === elementOrder) return length === 0 || member < firstId
    return !heads.has(member.slice(0, headBytesAt(Buffer.from(member, 'latin1'), 0)))
  }
  const elements = lying.filter((element) => !isLeft(element))
  all.set(generation, lying.filter(isLeft))
  const inOrder = (order: number): Element[] => elements.filter((element) => element.order === order)
  assert.equal(inOrder(elementOrder).length, length, `${name}: the element count matches the header`)
  if (tag === sortedSetTag) assertScores(inOrder(elementOrder), inOrder(scoreOrder), name)
  if (tag === streamTag) {
    assert.equal(readState(state).firstId === 0n, length === 0, `${name}: the first entry`)
    assertGroups(inOrder, name)
  }
  return `${latin1(state)} ${elements.map(({ order, member, value }) => `${order} ${member}=${value}`).join('\n')}`
}

/** The key prefixes of a stream's consumer groups. */
function headsOf(elements: readonly Element[]): Set<unknown> {
  const groups = elements.filter(({ order }) => order === groupOrder)
  return new Set(
    groups.map(({ member, value }) => {
      const number =
        value.length === groupValueBytes ? 0n : Buffer.from(value, 'latin1').readBigUInt64BE(groupValueBytes)
      return latin1(groupHead(Buffer.from(member, 'latin1'), Number(number)))
    }),
  )
}

/** Checks that each sorted set member is indexed both by name and by score. */
function assertScores(byName: readonly Element[], byScore: readonly Element[], name: string): void {
  const scores = byScore.map(({ member }) => `${member.slice(8)} ${readScore(Buffer.from(member, 'latin1'), 0)}`)
  const named = byName.map(
    ({ member, value }) => `${member.slice(0, memberBytesMax)} ${Buffer.from(value, 'latin1').readDoubleLE(0)}`,
  )
  assert.deepEqual(scores.sort(), named.sort(), `${name}: the score index matches the members`)
}

/** Checks that each pending entry is indexed both by ID and by consumer, and that its group and consumer exist. */
function assertGroups(inOrder: (order: number) => Element[], name: string): void {
  const groups = new Set(inOrder(groupOrder).map(({ member }) => member))
  const consumers = new Set<string>()
  for (const { member } of inOrder(consumerOrder)) {
    const [group, consumer] = splitText(member)
    assert.ok(groups.has(group), `${name}: the group ${group} of a consumer`)
    consumers.add(`${group}\n${consumer}`)
  }
  const byId = inOrder(pendingOrder).map(({ member, value }) => {
    const [group, id] = splitText(member)
    const consumer = value.slice(pendingHeadBytes)
    assert.ok(consumers.has(`${group}\n${consumer}`), `${name}: the consumer ${consumer} of a pending entry`)
    return `${group}\n${consumer}\n${id}`
  })
  const byConsumer = inOrder(ownedOrder).map(({ member }) => {
    const [group, rest] = splitText(member)
    const [consumer, id] = splitText(rest)
    assert.equal(id.length, idBytes)
    return `${group}\n${consumer}\n${id}`
  })
  assert.deepEqual(byConsumer.sort(), byId.sort(), `${name}: pending entries`)
}

function splitText(member: string): [string, string] {
  const [first, rest] = splitName(Buffer.from(member, 'latin1')) ?? assert.fail('a name has its length ahead')
  return [latin1(first), latin1(rest)]
}

function latin1(bytes: Uint8Array): string {
  return text.latin1(bytes, 0, bytes.length)
}
