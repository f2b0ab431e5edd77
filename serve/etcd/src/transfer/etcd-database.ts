/**
 * Reads and writes etcd's bbolt database file, which is also its snapshot format. The data is exchanged as `Page`
 * objects (contents.ts). Spec: docs/formats/etcd-v2.md
 *
 * The bucket `key` holds every retained change. Each entry's key is: u64 revision | `_` | u64 index within the
 * revision. The numbers are big-endian, and a `t` follows for a deletion.
 */

import { bool, bytes, int53, int64, type Message, message, nested, repeated, string } from '@orbitkv/grpc'
import type { DiskFile } from '@orbitkv/runtime'
import { noAccounts, type StoredAccounts } from '../auth/accounts.ts'
import { isBcrypt, noPassword } from '../auth/passwords.ts'
import { etcdErrors } from '../errors.ts'
import { keyBytes, keyText } from '../key-range.ts'
import { KeyValue } from '../wire/kv.ts'
import { Permission } from '../wire/methods.ts'
import { BoltReader, type Entry, readBytes, writeBolt } from './bolt.ts'
import { type Loaded, type LoadOptions, nothingLoaded, type Page, paged, withPage } from './contents.ts'

const Lease = message({ id: int64(1), ttlSeconds: int53(2) })
const User = message({
  name: string(1),
  password: bytes(2),
  roles: repeated(string(3)),
  options: nested(4, message({ no_password: bool(1) })),
})
const Role = message({ name: string(1), permissions: repeated(nested(2, Permission)) })

const revisionKeyBytes = 17
const separator = 0x5f
/**
 * The `meta` keys that record etcd's compaction revision. Both exist once etcd has compacted. During a compaction, the
 * first is ahead of the second.
 */
const compactionKeys = ['scheduledCompactRev', 'finishedCompactRev']

/** Reads the leases, accounts and live keys of an etcd database. Throws `etcd.bad_snapshot` if it is invalid. */
export function* readDatabase(file: DiskFile): Generator<Page> {
  const bolt = new BoltReader(file)
  if (!bolt.hasBucket('key') || !bolt.hasBucket('meta')) {
    throw etcdErrors.bad_snapshot({ problem: "it is a bbolt database, but not etcd's" })
  }
  const [newest] = bolt.entries('key', { reverse: true })
  const compactions = [...bolt.entries('meta')].filter(({ key }) => compactionKeys.includes(key.toString()))
  // A compaction may have removed the newest change, if that was a deletion.
  const revisions = [newest?.key, ...compactions.map(({ value }) => value)].map((key) => (key ? revisionOf(key) : 1))
  const revision = Math.max(...revisions)
  const leases = Array.from(bolt.entries('lease'), ({ value }) => decode(Lease, value))
  yield { revision, leases, kvs: [], accounts: readAccounts(bolt) }
  for (const kvs of paged(liveKeys(bolt))) yield { revision, leases: [], kvs }
}

/** Yields the newest version of each key, skipping the keys whose newest change is a deletion. */
function* liveKeys(bolt: BoltReader): Generator<KeyValue> {
  const seen = new Set<string>()
  for (const { key, value } of bolt.entries('key', { reverse: true })) {
    const revision = revisionOf(key)
    const kv = decode(KeyValue, value)
    const text = keyText(kv.key)
    // A restore with --bump-revision leaves an empty record.
    if (text === '' || seen.has(text)) continue
    seen.add(text)
    if (key.length > revisionKeyBytes) continue
    if (kv.mod_revision !== revision) throw etcdErrors.bad_snapshot({ problem: `revision ${revision} is damaged` })
    yield kv
  }
}

function readAccounts(bolt: BoltReader): StoredAccounts {
  const settings = new Map(Array.from(bolt.entries('auth'), ({ key, value }) => [key.toString(), Buffer.from(value)]))
  const revision = settings.get('authRevision')
  const users = Array.from(bolt.entries('authUsers'), ({ value }) => {
    const { name, password, roles } = decode(User, value)
    const hash = keyText(password)
    return [name, isBcrypt(hash) ? { password: hash, bcrypt: hash, roles } : { password: noPassword, roles }] as const
  })
  const roles = Array.from(bolt.entries('authRoles'), ({ value }): StoredAccounts['roles'][number] => {
    const { name, permissions } = decode(Role, value)
    const known = permissions.flatMap(({ permType: type, key, range_end }) =>
      typeof type === 'number' ? [] : { type, key: keyText(key), rangeEnd: keyText(range_end) },
    )
    return [name, known]
  })
  const isEnabled = settings.get('authEnabled')?.[0] === 1
  return { isEnabled, revision: revision?.length === 8 ? Number(revision.readBigUInt64BE()) : 1, users, roles }
}

function decode<Value>(type: Message<Value>, encoded: Uint8Array): Value {
  try {
    return type.decode(encoded)
  } catch (error) {
    throw etcdErrors.bad_snapshot({ problem: `a record is damaged (${(error as Error).message})` }, error)
  }
}

function revisionOf(key: Uint8Array): number {
  const revision = key.length >= revisionKeyBytes && key[8] === separator && Number(Buffer.from(key).readBigUInt64BE())
  if (!Number.isSafeInteger(revision)) throw etcdErrors.bad_snapshot({ problem: 'a revision is damaged' })
  return revision as number
}

/** The location of a key in the scratch file. */
interface Spooled {
  readonly revision: number
  readonly offset: number
  readonly length: number
}

/**
 * Writes an etcd database, compacted at its newest revision, to the empty `file`. etcd orders keys by revision, so they
 * are buffered in the empty file `scratch` until all have been read and can be sorted.
 */
export async function writeDatabase(
  { file, scratch }: { readonly file: DiskFile; readonly scratch: DiskFile },
  pages: AsyncIterable<Page>,
  options: LoadOptions,
): Promise<Loaded> {
  const spooled: Spooled[] = []
  const leases: Entry[] = []
  let loaded = nothingLoaded
  let offset = 0
  for await (const page of pages) {
    for (const lease of page.leases) leases.push({ key: uint64Bytes(lease.id), value: Lease.encode(lease) })
    for (const kv of page.kvs) {
      const encoded = KeyValue.encode(kv)
      scratch.write(encoded, 0, encoded.length, offset)
      spooled.push({ revision: kv.mod_revision, offset, length: encoded.length })
      offset += encoded.length
    }
    loaded = withPage(loaded, page, options)
  }
  const compaction = compactionKeys.map((name) => ({ key: Buffer.from(name), value: revisionKey(loaded.revision, 0) }))
  writeBolt(file, {
    key: changesOf(spooled, scratch),
    meta: sorted(compaction),
    lease: sorted(leases),
    ...accountBuckets(loaded.accounts ?? noAccounts),
    alarm: [],
    cluster: [],
    members: [],
    members_removed: [],
  })
  return loaded
}

function* changesOf(spooled: Spooled[], scratch: DiskFile): Generator<Entry> {
  spooled.sort((a, b) => a.revision - b.revision)
  let index = 0
  for (const [at, { revision, offset, length }] of spooled.entries()) {
    index = spooled[at - 1]?.revision === revision ? index + 1 : 0
    yield { key: revisionKey(revision, index), value: readBytes(scratch, offset, length) }
  }
}

function accountBuckets({ isEnabled, revision, users, roles }: StoredAccounts): Record<string, Entry[]> {
  const userEntries = users.map(([name, { password, bcrypt = '', roles }]) => {
    const options = { no_password: password === noPassword }
    // etcd finds a role by binary search.
    const sortedRoles = roles.toSorted((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
    return {
      key: Buffer.from(name),
      value: User.encode({ name, password: keyBytes(bcrypt), roles: sortedRoles, options }),
    }
  })
  const roleEntries = roles.map(([name, grants]) => {
    const permissions = grants.map(({ type, key, rangeEnd }) => ({
      permType: type,
      key: keyBytes(key),
      range_end: keyBytes(rangeEnd),
    }))
    return { key: Buffer.from(name), value: Role.encode({ name, permissions }) }
  })
  return {
    auth: [
      { key: Buffer.from('authEnabled'), value: Buffer.of(Number(isEnabled)) },
      { key: Buffer.from('authRevision'), value: uint64Bytes(BigInt(revision)) },
    ],
    authUsers: sorted(userEntries),
    authRoles: sorted(roleEntries),
  }
}

function sorted(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((a, b) => Buffer.compare(a.key, b.key))
}

function revisionKey(revision: number, index: number): Buffer {
  return Buffer.concat([uint64Bytes(BigInt(revision)), Buffer.of(separator), uint64Bytes(BigInt(index))])
}

function uint64Bytes(value: bigint): Buffer {
  const encoded = Buffer.allocUnsafe(8)
  encoded.writeBigUInt64BE(BigInt.asUintN(64, value))
  return encoded
}
