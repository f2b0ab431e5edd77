/**
 * A backup repository: an object store and an optional encryption key. It reads and writes manifests and pieces, but does
 * not decide what a backup contains.
 */

import { hasCode } from '@orbitkv/base'
import { crc32c, decodeText, encodeText } from '@orbitkv/bytes'
import { isArchived, type ObjectStore, waitingOutFailures } from '@orbitkv/objects'
import { tryDelete, tryReplace } from '@orbitkv/objects/write-once'
import type { Clock, RandomUint32, UpkeepJob } from '@orbitkv/runtime'
import { Cipher, isEncrypted, overheadBytes } from './cipher.ts'
import { backupErrors } from './errors.ts'
import { type LogPart, parsePart, partsPrefix } from './log-parts.ts'
import {
  coldPrefix,
  dataPrefix,
  formatVersion,
  keyIdOf,
  type Manifest,
  manifestKey,
  manifestPrefix,
  nextSequence,
  type Piece,
  pieceKey,
  problemOf,
  readMarkPrefix,
  type StoreBackups,
  sequenceOf,
  storeKey,
  type Unreadable,
} from './manifest.ts'
import { isKeyError, isLoss, isWithheld } from './read-results.ts'
import { isMember, memberCopyKey, memberKey, type SetMember, setsPrefix } from './sets.ts'

/** The number of manifests read concurrently. */
const concurrentReadsMax = 8
const storeIdPattern = /^[0-9a-f]{32}$/

export interface BackupRepositoryOptions {
  readonly objects: ObjectStore
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** The 32-byte encryption key. Without it, nothing is encrypted. */
  readonly key?: Uint8Array
  /** Whether reads are retried for several minutes while the service throttles or fails. */
  readonly isPatient?: boolean
  /**
   * For a restore: a manifest or member record that the service withholds then counts as unreadable, like a damaged one, and is
   * reported here. A store's newest manifest is the exception, since every restore needs it.
   */
  readonly onWithheld?: ((withheld: Unreadable) => void) | undefined
}

export class BackupRepository {
  readonly objects: ObjectStore
  readonly randomUint32: RandomUint32
  readonly #reads: Pick<ObjectStore, 'get' | 'list'>
  readonly #clock: Clock
  readonly #cipher: Cipher | undefined
  readonly #onWithheld: BackupRepositoryOptions['onWithheld']

  constructor({ objects, clock, randomUint32, key, isPatient, onWithheld }: BackupRepositoryOptions) {
    this.objects = objects
    this.randomUint32 = randomUint32
    this.#reads = isPatient ? waitingOutFailures(objects, { clock, randomUint32 }) : objects
    this.#clock = clock
    this.#onWithheld = onWithheld
    this.#cipher = key === undefined ? undefined : new Cipher(key, randomUint32)
  }

  get where(): string {
    return this.objects.where
  }

  /** Identifies the encryption key, if there is one. */
  get keyId(): string | undefined {
    return this.#cipher?.keyId
  }

  /**
   * Lists the ids of the stores that have backups here. A store whose `stores/ID` marker object is lost is still found
   * through its manifests.
   */
  async stores(): Promise<string[]> {
    const ids = (await this.keys(storeKey(''))).map((key) => key.slice(storeKey('').length))
    for (const folder of await this.#folders()) {
      const isUnlisted = storeIdPattern.test(folder) && !ids.includes(folder)
      if (isUnlisted && (await this.manifestKeys(folder)).length > 0) ids.push(folder)
    }
    return ids.filter((id) => storeIdPattern.test(id)).sort()
  }

  /** The keys of a store's manifests, in sequence order. */
  async manifestKeys(storeId: string): Promise<string[]> {
    return (await this.keys(manifestPrefix(storeId))).filter((key) => /\/\d{12}$/.test(key)).sort()
  }

  /** Reads all manifests of a store. Throws if any of them is unreadable. */
  async manifests(storeId: string): Promise<Manifest[]> {
    const { manifests, unreadable } = await this.history(storeId)
    if (unreadable[0] !== undefined) throw unreadable[0].error
    return [...manifests]
  }

  /**
   * Reads the manifests with the given keys, by default all of the store's. Damaged manifests are listed in the result.
   * Throws if the encryption key is wrong or the service is unreachable.
   */
  async history(storeId: string, keys?: readonly string[]): Promise<StoreBackups> {
    const read = (key: string): Promise<Manifest> => this.readManifest(key)
    const { values, unreadable } = await this.#readEach(keys ?? (await this.manifestKeys(storeId)), read)
    const withheld = unreadable.findLast(({ error }) => isWithheld(error))
    if (withheld !== undefined && withheld.key === (await this.manifestKeys(storeId)).at(-1)) throw withheld.error
    const locked = unreadable.find(({ error }) => isKeyError(error))
    if (locked !== undefined && values.length === 0 && !(await this.#hasKeyOf(storeId))) throw locked.error
    if (keys !== undefined) return { manifests: values, unreadable }
    return { manifests: values, unreadable: await this.#stillListed(unreadable), parts: await this.parts(storeId) }
  }

  /** One manifest, for the next backup. Undefined if it is damaged or archived, since a new chain then takes its place. */
  async usableManifest(storeId: string, key: string): Promise<Manifest | undefined> {
    try {
      return (await this.history(storeId, [key])).manifests[0]
    } catch (error) {
      if (isArchived(error)) return undefined
      throw error
    }
  }

  /** Whether a store has the manifest with this number, or a later one that may have replaced it. Throws if the key is wrong. */
  async hasReached(storeId: string, sequence: number): Promise<boolean> {
    if ((await this.history(storeId, [manifestKey(storeId, sequence)])).manifests.length > 0) return true
    if ((await this.manifestKeys(storeId)).some((key) => sequenceOf(key) >= sequence)) return true
    return this.has(manifestKey(storeId, nextSequence('incremental', sequence)))
  }

  /** Asks for the object itself, because some services list a new object only after a while. */
  async has(key: string, signal?: AbortSignal): Promise<boolean> {
    try {
      return (await this.objects.head(key, signal && { signal })) !== undefined
    } catch (error) {
      if (isLoss(error)) return false
      throw error
    }
  }

  /** The first of these unlisted objects that does not exist. */
  async findAbsent(keys: Iterable<string>): Promise<string | undefined> {
    for (const key of keys) if (!(await this.has(key))) return key
    return undefined
  }

  async hasMember(member: SetMember): Promise<boolean> {
    return this.has(memberKey(member))
  }

  async parts(storeId: string): Promise<LogPart[]> {
    return (await this.keys(partsPrefix(storeId))).flatMap((key) => parsePart(this, key) ?? [])
  }

  /** The ids of the stores that have a member record for this shard of a set. */
  async storesOf(member: SetMember): Promise<string[]> {
    const prefix = memberKey({ ...member, storeId: '' })
    return (await this.keys(prefix)).map((key) => key.slice(prefix.length)).filter((id) => storeIdPattern.test(id))
  }

  /** The shard and store of each member record of a set, from one listing. */
  async listMembers(set: string): Promise<Pick<SetMember, 'shard' | 'storeId'>[]> {
    const prefix = `${setsPrefix}${set}-`
    return (await this.keys(prefix)).flatMap((key) => {
      const match = /^(\d+)-([0-9a-f]{32})$/.exec(key.slice(prefix.length))
      return match === null ? [] : { shard: Number(match[1]), storeId: match[2] }
    })
  }

  /**
   * Reads the records that list the stores of each sharded directory or cluster backed up here (see sets.ts). A lost
   * record is read from its second copy, if there is one.
   */
  async members(): Promise<SetMember[]> {
    return (await this.memberRecords()).members
  }

  async memberRecords(): Promise<{ members: SetMember[]; unreadable: Unreadable[] }> {
    const read = (key: string): Promise<SetMember> => this.#readMember(key)
    const records = await this.#readEach(await this.keys(setsPrefix), read)
    const known = new Set(records.values.map(memberCopyKey))
    const copyKeys: string[] = []
    for (const directory of await this.shardDirectories())
      copyKeys.push(...(await this.keys(memberCopyKey({ directory, storeId: '' }))))
    const copies = await this.#readEach(
      copyKeys.filter((key) => !known.has(key)),
      read,
    )
    const members = [...records.values, ...copies.values]
    const unreadable = await this.#stillListed([...records.unreadable, ...copies.unreadable])
    const locked = unreadable.find(({ error }) => isKeyError(error))
    if (locked !== undefined && members.length === 0) throw locked.error
    return { members, unreadable }
  }

  /**
   * Writes both copies of a member record. Existing ones are replaced where the bucket allows it, so that a lifecycle
   * rule does not expire them. A restore can use a record of any age.
   */
  async writeMember(member: SetMember, signal?: AbortSignal): Promise<void> {
    for (const key of [memberKey(member), memberCopyKey(member)]) {
      const body = await this.#seal(key, encodeJson({ format: formatVersion, ...member }))
      await tryReplace(this.objects, key, body, signal === undefined ? {} : { signal })
    }
  }

  /**
   * Deletes all backups of a store, newest manifest first, so that whatever a crash leaves is complete. Stops and
   * resolves to false at an object that the bucket still retains.
   */
  async removeStore(storeId: string): Promise<boolean> {
    const manifests = (await this.manifestKeys(storeId)).reverse()
    const pieces = await this.keys(dataPrefix(storeId))
    // The pieces of an unfinished backup are the youngest objects, so their retention ends last.
    const isUnfinished = (key: string): boolean => sequenceOf(key) > sequenceOf(manifests[0] ?? '/0')
    const parts = (await this.parts(storeId)).sort((a, b) => b.after - a.after).map(({ key }) => key)
    const others = [...(await this.keys(coldPrefix(storeId))), ...(await this.keys(readMarkPrefix(storeId)))]
    const rest = [...pieces, ...others, storeKey(storeId)]
    for (const key of new Set([...parts, ...pieces.filter(isUnfinished), ...manifests, ...rest])) {
      if (!(await tryDelete(this.objects, key))) return false
    }
    return true
  }

  async readManifest(key: string): Promise<Manifest> {
    const manifest = (await this.#readJson(key)) as Manifest
    const problem = problemOf(manifest, key)
    if (problem !== undefined) throw backupErrors.damaged({ object: key, where: this.where, problem })
    return manifest
  }

  /** Commits a backup. Throws `backup.conflict` if another backup already has its sequence number. */
  async writeManifest(manifest: Manifest, signal?: AbortSignal): Promise<void> {
    const { storeId, sequence } = manifest
    const until = signal === undefined ? {} : { signal }
    const key = manifestKey(storeId, sequence)
    // Earlier versions find a store only by this marker, and a lifecycle rule may have expired it.
    if (manifest.kind === 'full' && !(await this.keys(storeKey(''))).includes(storeKey(storeId))) {
      await tryReplace(this.objects, storeKey(storeId), encodeText(`${storeId}\n`), until)
    }
    try {
      const body = await this.#seal(key, encodeJson(manifest))
      await this.objects.put(key, body, { ifAbsent: true, ...until })
    } catch (error) {
      if (hasCode(error, 'objects.exists')) throw backupErrors.conflict({ where: this.where, sequence }, error)
      throw error
    }
  }

  /** Whether an object of this listed size is too short for its contents. A service may list no size. */
  isCutShort(listedBytes: number | undefined, contentBytes: number): boolean {
    return listedBytes !== undefined && listedBytes < contentBytes + (this.#cipher === undefined ? 0 : overheadBytes)
  }

  pieceKey(storeId: string, piece: Piece): string {
    return pieceKey(storeId, piece, this.#cipher?.keyId)
  }

  async writePiece(
    storeId: string,
    piece: Piece,
    bytes: Uint8Array,
    signal?: AbortSignal,
    upkeep?: UpkeepJob,
  ): Promise<void> {
    const key = this.pieceKey(storeId, piece)
    await this.objects.put(key, await this.#seal(key, bytes), { ...(signal && { signal }), upkeep })
  }

  /** Reads, decrypts and verifies a piece. Throws `backup.damaged`, or an error of the object store. */
  async readPiece(storeId: string, piece: Piece, signal?: AbortSignal): Promise<Uint8Array> {
    const key = this.pieceKey(storeId, piece)
    const bytes = await this.#open(key, await this.#reads.get(key, signal === undefined ? {} : { signal }))
    const expected = piece.to - piece.from
    if (bytes.length !== expected) {
      const problem = `it has ${bytes.length} bytes, not ${expected}`
      throw backupErrors.damaged({ object: key, where: this.where, problem })
    }
    if (crc32c(0, bytes, 0, bytes.length) !== piece.crc32c) {
      throw backupErrors.damaged({ object: key, where: this.where, problem: 'checksum mismatch' })
    }
    return bytes
  }

  /** Writes an object whose key determines its meaning, so that one which the bucket retains may stay. */
  async writeObject(key: string, bytes: Uint8Array, signal: AbortSignal): Promise<void> {
    await tryReplace(this.objects, key, await this.#seal(key, bytes), { signal })
  }

  async readObject(key: string): Promise<Uint8Array> {
    return this.#open(key, await this.#reads.get(key))
  }

  /** Creates a JSON object that is never encrypted. Throws `objects.exists`. */
  async createClear(key: string, value: object): Promise<void> {
    await this.objects.put(key, encodeJson(value), { ifAbsent: true })
  }

  /** Writes such an object. Resolves to false if the bucket retains an earlier one or the credentials may not replace it. */
  replaceClear(key: string, value: object): Promise<boolean> {
    return tryReplace(this.objects, key, encodeJson(value), { heedsLock: false })
  }

  async readClear(key: string): Promise<unknown> {
    return this.#parseJson(key, await this.#reads.get(key))
  }

  async shardDirectories(): Promise<string[]> {
    return [...(await this.#folders())].filter((name) => /^(shard-\d+|etcd)$/.test(name))
  }

  async keys(prefix: string, shallow = false): Promise<string[]> {
    const keys: string[] = []
    for await (const key of this.#reads.list(prefix, { shallow })) keys.push(key)
    return keys
  }

  async #readEach<Value>(
    keys: readonly string[],
    read: (key: string) => Promise<Value>,
  ): Promise<{ values: Value[]; unreadable: Unreadable[] }> {
    const values: Value[] = []
    const unreadable: Unreadable[] = []
    for (let at = 0; at < keys.length; at += concurrentReadsMax) {
      const results = await Promise.allSettled(keys.slice(at, at + concurrentReadsMax).map(read))
      for (const [index, result] of results.entries()) {
        if (result.status === 'fulfilled') values.push(result.value)
        else unreadable.push(this.#unreadable(keys[at + index], result.reason))
      }
    }
    return { values, unreadable }
  }

  /** Rethrows an error that does not concern this object alone. */
  #unreadable(key: string, error: Error): Unreadable {
    if (this.#onWithheld !== undefined && isWithheld(error)) this.#onWithheld({ key, error })
    else if (!isLoss(error) && !isKeyError(error) && !hasCode(error, 'backup.newer_format')) throw error
    return { key, error }
  }

  /** Leaves out the objects that pruning has deleted between their listing and their read. */
  async #stillListed(unreadable: readonly Unreadable[]): Promise<Unreadable[]> {
    const listed = new Set<string>()
    for (const folder of new Set(unreadable.map(({ key }) => key.slice(0, key.lastIndexOf('/') + 1)))) {
      for (const key of await this.keys(folder)) listed.add(key)
    }
    return unreadable.filter(({ key }) => listed.has(key))
  }

  async #folders(): Promise<Set<string>> {
    return new Set((await this.keys('', true)).flatMap((key) => /^[^/]+(?=\/)/.exec(key) ?? []))
  }

  /**
   * Whether the store's backups were written with this repository's encryption key, judging by the key id in a piece's
   * name. This distinguishes a damaged manifest from a wrong key.
   */
  async #hasKeyOf(storeId: string): Promise<boolean> {
    for await (const key of this.#reads.list(dataPrefix(storeId))) return keyIdOf(key) === this.#cipher?.keyId
    return false
  }

  async #readMember(key: string): Promise<SetMember> {
    const member = await this.#readJson(key)
    if (isMember(member, key)) return member
    throw backupErrors.damaged({ object: key, where: this.where, problem: 'it is not a member record' })
  }

  async #readJson(key: string): Promise<unknown> {
    return this.#parseJson(key, await this.readObject(key))
  }

  #parseJson(key: string, bytes: Uint8Array): unknown {
    const text = decodeText(bytes)
    let parsed: { format: number; checksum?: number } | null
    try {
      parsed = JSON.parse(text)
    } catch (error) {
      throw backupErrors.damaged({ object: key, where: this.where, problem: 'it is not JSON' }, error)
    }
    const { checksum, ...value } = parsed ?? { format: formatVersion }
    if (value.format > formatVersion) {
      throw backupErrors.newer_format({ object: key, where: this.where, found: value.format, known: formatVersion })
    }
    if (checksum !== undefined && checksum !== checksumOf(value)) {
      throw backupErrors.damaged({ object: key, where: this.where, problem: 'checksum mismatch' })
    }
    return value
  }

  async #seal(key: string, bytes: Uint8Array): Promise<Uint8Array> {
    return this.#cipher === undefined ? bytes : this.#cipher.encrypt(key, bytes, this.#clock)
  }

  async #open(key: string, stored: Uint8Array): Promise<Uint8Array> {
    const encrypted = isEncrypted(stored)
    if (this.#cipher === undefined) {
      if (encrypted) throw backupErrors.needs_key({ object: key, where: this.where })
      return stored
    }
    // Refuse plaintext, which someone without the key could have planted.
    if (!encrypted) throw backupErrors.not_encrypted({ object: key, where: this.where })
    return this.#cipher.decrypt(key, this.where, stored, this.#clock)
  }
}

/** Embeds the checksum in the JSON, because a copy of a bucket may lack the metadata that holds the object's own checksum. */
function encodeJson(value: object): Uint8Array {
  return encodeText(`${JSON.stringify({ ...value, checksum: checksumOf(value) })}\n`)
}

function checksumOf(value: object): number {
  const bytes = encodeText(JSON.stringify(value))
  return crc32c(0, bytes, 0, bytes.length)
}
