/**
 * The copies of cold objects in a backup target. Spec: docs/formats/backup-owner-v1.md
 *
 * A cold object never changes, so one copy serves all chains of its store. It is encrypted like a piece.
 */

import { forEachConcurrently, hasCode, second } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import type { HeldColdObject, TieredHold } from '@orbitkv/engine'
import type { ObjectStore } from '@orbitkv/objects'
import { tryDelete } from '@orbitkv/objects/write-once'
import type { Clock } from '@orbitkv/runtime'
import { lacksObject, objectKey } from '@orbitkv/tiering'
import { backupErrors } from './errors.ts'
import { type BackedUpColdObject, coldKey, coldPrefix, damageMarkOf, type Manifest } from './manifest.ts'
import type { BackupRepository } from './repository.ts'

const concurrentObjectsMax = 3

interface CopyOptions {
  readonly vault: BackupRepository
  readonly clock: Clock
  readonly bytesPerSecond?: number
  readonly signal?: AbortSignal
}

/** A cold object of which the target lists no sound copy. */
export interface Uncopied {
  readonly object: HeldColdObject
  readonly problem: 'unlisted' | 'short' | 'marked'
}

export async function findUncopied(
  vault: BackupRepository,
  storeId: string,
  objects: readonly HeldColdObject[],
): Promise<Uncopied[]> {
  if (objects.length === 0) return []
  const sizes = new Map<string, number>()
  const listed = new Set<string>()
  for await (const key of vault.objects.list(coldPrefix(storeId), { sizes })) listed.add(key)
  return objects.flatMap((object): Uncopied[] => {
    const key = coldKey(storeId, object.id)
    if (listed.has(damageMarkOf(key))) return [{ object, problem: 'marked' }]
    if (!listed.has(key)) return [{ object, problem: 'unlisted' }]
    return vault.isCutShort(sizes.get(key), object.bytes) ? [{ object, problem: 'short' }] : []
  })
}

/** The key of a copy that these manifests list, and that is missing, cut short or marked as damaged. */
export async function findLostCopy(
  vault: BackupRepository,
  storeId: string,
  manifests: readonly Manifest[],
): Promise<string | undefined> {
  const copied = coldObjectsOf(manifests).filter(({ isCopied }) => isCopied)
  for (const { object, problem } of await findUncopied(vault, storeId, copied)) {
    const key = coldKey(storeId, object.id)
    if (problem !== 'unlisted' || !(await vault.has(key))) return key
  }
  return undefined
}

/** `onCopied` is told the size of each object. */
export async function copyColdObjects(
  { storeId, readCold }: TieredHold,
  uncopied: readonly Uncopied[],
  { vault, clock, bytesPerSecond = 0, signal = new AbortController().signal }: CopyOptions,
  onCopied: (bytes: number) => void,
): Promise<void> {
  await forEachConcurrently(uncopied, bytesPerSecond === 0 ? concurrentObjectsMax : 1, async ({ object, problem }) => {
    const key = coldKey(storeId, object.id)
    if (signal.aborted) throw backupErrors.stopped()
    const startedMs = clock.monotonic()
    const unread = (reason: string, cause?: unknown): Error =>
      backupErrors.cold_unread({ object: objectKey(object.id), reason }, cause)
    if (readCold === undefined) throw unread('the store is open without its cold tier')
    const bytes = await readCold(object.id, signal).catch((error: Error) => {
      throw hasCode(error, 'objects.stopped') ? error : unread(error.message, error)
    })
    if (!matches(object, bytes)) throw unread('checksum mismatch')
    await vault.writeObject(key, bytes, signal)
    // A write-once bucket keeps the damaged copy, and so its mark.
    if (problem === 'marked') await tryDelete(vault.objects, damageMarkOf(key))
    onCopied(object.bytes)
    const dueMs = startedMs + (bytesPerSecond === 0 ? 0 : (bytes.length / bytesPerSecond) * second)
    while (clock.monotonic() < dueMs && !signal.aborted) await clock.sleep(Math.min(second, dueMs - clock.monotonic()))
  })
}

/** Reads, decrypts and verifies a copy. Throws `backup.damaged`, or an error of the object store. */
export async function readColdCopy(
  vault: BackupRepository,
  storeId: string,
  object: HeldColdObject,
): Promise<Uint8Array> {
  const key = coldKey(storeId, object.id)
  const bytes = await vault.readObject(key)
  if (matches(object, bytes)) return bytes
  throw backupErrors.damaged({ object: key, where: vault.where, problem: 'checksum mismatch' })
}

/** Gives a cold tier the copied objects that it lacks. */
export async function restoreColdObjects(
  vault: BackupRepository,
  storeId: string,
  objects: readonly BackedUpColdObject[],
  tier: ObjectStore,
): Promise<void> {
  await forEachConcurrently(
    objects.filter(({ isCopied }) => isCopied),
    concurrentObjectsMax,
    async (object) => {
      if (await lacksObject(tier, object.id, object.bytes))
        await tier.put(objectKey(object.id), await readColdCopy(vault, storeId, object))
    },
  )
}

/** Deletes the copies that only the removed backups listed. A copy that no manifest lists may belong to a running backup. */
export async function pruneColdCopies(
  vault: BackupRepository,
  storeId: string,
  removed: readonly Manifest[],
): Promise<number> {
  const unneeded = new Set(coldObjectsOf(removed).flatMap(({ id, isCopied }) => (isCopied ? id : [])))
  if (unneeded.size === 0) return 0
  const { manifests, unreadable } = await vault.history(storeId)
  if (unreadable.length > 0) return 0
  for (const { id } of coldObjectsOf(manifests)) unneeded.delete(id)
  let count = 0
  for (const id of unneeded) count += Number(await tryDelete(vault.objects, coldKey(storeId, id)))
  return count
}

/** Each object once, as the last of these manifests describes it. */
export function coldObjectsOf(manifests: readonly Manifest[]): BackedUpColdObject[] {
  return [...new Map(manifests.flatMap(({ coldObjects = [] }) => coldObjects.map((one) => [one.id, one]))).values()]
}

function matches({ bytes, checksum }: HeldColdObject, body: Uint8Array): boolean {
  return (
    (bytes === 0 || bytes === body.length) && (checksum === undefined || checksum === crc32c(0, body, 0, body.length))
  )
}
